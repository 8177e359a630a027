//! `backup-restore-settings`.

use ev_api::backup::{SettingsRestore, SettingsRestored};
use ev_api::client::Client;
use ev_api::routes::RestoreSettings;
use ev_api::vm::Done;

use super::confirm::confirm_plan;
use super::host::print_notes;
use crate::args::Format;
use crate::exit::Failure;
use crate::output;
use crate::plain::plain;

/// Shows the plan first, because a backup can bring users with it.
pub async fn restore(
    client: &Client,
    format: Format,
    name: String,
    mut how: SettingsRestore,
    yes: bool,
) -> Result<(), Failure> {
    if !yes {
        let plan = client
            .ask(RestoreSettings { name: name.clone(), how: SettingsRestore { is_plan: true, ..how.clone() } })
            .await?;
        if !plan.restored.is_empty() {
            eprintln!("{}", text(&plan, "The pool will get"));
            confirm_plan(false, "the settings may be restored")?;
        }
        how.backup = Some(plan.backup);
    }
    let done = client.ask(RestoreSettings { name, how }).await?;
    output::show(format, &done, |done| text(done, "The pool has got"))?;
    print_notes(&Done::noting(done.notes));
    Ok(())
}

fn text(done: &SettingsRestored, verb: &str) -> String {
    let pool = done.pool.as_ref().map_or_else(String::new, |pool| format!(" of the pool {pool}"));
    let source = format!("backup {:.8}{pool}, from {}", done.backup, output::time(done.taken));
    if done.restored.is_empty() {
        return format!("There is nothing to restore from {source}");
    }
    done.restored.iter().fold(format!("{verb} from {source}:"), |text, what| format!("{text}\n  {}", plain(what)))
}
