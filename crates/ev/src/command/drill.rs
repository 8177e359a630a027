//! `drill`, `drill-list` and `drill-show`.

use std::fs::File;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use ev_api::client::Client;
use ev_api::drill::{DrillBegin, DrillPlan, DrillReport, DrillView};
use ev_api::job::JobView;
use ev_api::routes::{BeginDrill, CancelDrill, ListDrills, PlanDrill, ShowDrill, ShowDrillPage};

use super::confirm::confirm_plan;
use super::host::print_notes;
use super::job;
use crate::args::{DrillArgs, DrillCommand, Format, Wait};
use crate::exit::Failure;
use crate::output::{self, table};

/// After a week, only this command stops following the job.
const FOLLOW: Wait = Wait { wait: true, timeout: 7 * 24 * 3_600 };

pub async fn run(client: &Client, format: Format, command: DrillCommand) -> Result<(), Failure> {
    match command {
        DrillCommand::Run(args) if args.cancel => {
            print_notes(&client.ask(CancelDrill {}).await?);
            Ok(())
        }
        DrillCommand::Run(args) => Box::pin(drill(client, format, args)).await,
        DrillCommand::List => output::show(format, client.ask(ListDrills {}).await?.as_slice(), list),
        DrillCommand::Show { number, page } => {
            let newest = client.ask(ListDrills {}).await?.pop().map(|drill| drill.number);
            let number =
                number.or(newest).ok_or_else(|| Failure::local("there is no report yet").hint("run ev drill"))?;
            match page {
                Some(path) => save(client, number, &path).await,
                None => show(client, format, number).await,
            }
        }
    }
}

async fn drill(client: &Client, format: Format, args: DrillArgs) -> Result<(), Failure> {
    let how = DrillBegin { vms: args.vms, boot_s: args.boot_seconds };
    let plan = client.ask(PlanDrill { how: how.clone() }).await?;
    if args.plan {
        return output::show(format, &plan, describe);
    }
    // Scripts read errors as JSON from the same stream.
    let say = |text: &str| {
        if matches!(format, Format::Table) || !args.yes {
            eprintln!("{text}");
        }
    };
    say(&describe(&plan));
    confirm_plan(args.yes, "the drill may begin")?;
    let done = client.ask(BeginDrill { how }).await?;
    let Some(number) = done.job else { return Ok(()) };
    say(&format!("Job {number} continues after Ctrl+C. To stop it: ev drill --cancel"));
    if args.no_wait {
        return output::show(format, &done, |_| String::new());
    }
    let mut last = String::new();
    let step = |job: JobView| {
        if job.message != last {
            say(&job.message);
        }
        last = job.message;
    };
    let job = job::watch(client, number, FOLLOW, step).await?;
    let listed = client.ask(ListDrills {}).await?.into_iter().find(|drill| drill.number == number);
    if listed.is_some() {
        show(client, format, number).await?;
    }
    job::outcome(&job)?;
    if args.strict && !listed.is_some_and(|drill| drill.passed) {
        return Err(Failure::local(format!("drill {number} has not passed: {}", job.message)));
    }
    Ok(())
}

async fn show(client: &Client, format: Format, number: u64) -> Result<(), Failure> {
    let text = |report: &DrillReport| {
        let what = if report.is_abridged { "For printing" } else { "With screens, for printing" };
        format!("{}\n\n{what}: ev drill-show {number} --page drill-{number}.html", report.text())
    };
    output::show(format, &client.ask(ShowDrill { drill: number.to_string() }).await?, text)
}

async fn save(client: &Client, number: u64, path: &Path) -> Result<(), Failure> {
    let html = client.ask(ShowDrillPage { drill: number.to_string() }).await?.html;
    let report = client.ask(ShowDrill { drill: number.to_string() }).await;
    let file = File::options().write(true).create_new(true).mode(0o600).open(path);
    file.and_then(|mut file| file.write_all(html.as_bytes())).map_err(|error| {
        Failure::local(format!("cannot write {}: {error}", path.display()))
            .hint("name a new file in a folder that exists")
    })?;
    let note = if report.is_ok_and(|report| report.is_abridged) {
        "It lacks the parts that only administrators may see, so its SHA-256 is not in the audit trail"
    } else {
        "ev audit-list has its SHA-256"
    };
    eprintln!("Saved {}. {note}.", path.display());
    Ok(())
}

fn describe(plan: &DrillPlan) -> String {
    let rows = plan.tests.iter().map(|test| {
        [
            test.promise.clone(),
            test.skipped.as_ref().map_or_else(|| test.expected.clone(), |why| format!("skipped: {why}")),
        ]
    });
    format!("{}\n\n{}", table(["PROMISE", "EXPECTED"], rows), plan.notes.join("\n"))
}

fn list(drills: &[DrillView]) -> String {
    if drills.is_empty() {
        return "There was no drill yet. To see what one would do: ev drill --plan".to_owned();
    }
    let rows = drills.iter().map(|drill| [drill.number.to_string(), output::time(drill.ended), drill.summary.clone()]);
    table(["DRILL", "ENDED", "RESULT"], rows)
}
