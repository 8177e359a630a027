//! `backup-target-*` and `backup-key-*`.

use std::io::IsTerminal;
use std::path::{Path, PathBuf};

use ev_api::backup::{BackupPlace, BackupTargetSet, BackupTargetView, RecoveryKey};
use ev_api::client::{Client, ClientError};
use ev_api::route::Route;
use ev_api::routes::{
    AddBackupTarget, ConfirmBackupPlace, ConfirmRecoveryKey, ListBackupTargets, ListRemovedBackupTargets,
    RemoveBackupTarget, ReplaceRecoveryKey, SetBackupTarget, UndoBackupTarget,
};
use ev_api::vm::Done;
use ev_api::{ApiError, ErrorCode};

use super::confirm::{confirm, confirm_plan};
use super::host::print_notes;
use super::job::follow;
use crate::args::{BackupAccessArgs, BackupTargetCommand, Format};
use crate::exit::Failure;
use crate::output::{self, bytes, or_dash, table, yes_no};
use crate::plain::plain;
use crate::secret;

pub async fn run(client: &Client, format: Format, command: BackupTargetCommand) -> Result<(), Failure> {
    let done = match command {
        BackupTargetCommand::List { removed: false } => return list(client, format).await,
        BackupTargetCommand::List { removed: true } => return list_removed(client, format).await,
        BackupTargetCommand::Add { name, location, access } => {
            return add(client, format, name, settings(Some(location), *access)?).await;
        }
        BackupTargetCommand::KeyReplace { name } => return replace_key(client, format, name).await,
        BackupTargetCommand::Undo { name, wait } => {
            return follow(client, format, &client.ask(UndoBackupTarget { name }).await?, wait).await;
        }
        BackupTargetCommand::KeyConfirm { name, key_file } => {
            let key = read(key_file)?.map_or_else(|| secret::typed("Recovery key: "), Ok)?;
            client.ask(ConfirmRecoveryKey { name, copy: RecoveryKey { key } }).await?
        }
        BackupTargetCommand::Set { name, location, access } => {
            name_place(client, settings(location, *access)?, |how| SetBackupTarget { name: name.clone(), how }).await?
        }
        BackupTargetCommand::Confirm { name } => confirm_place(client, name).await?,
        BackupTargetCommand::Remove { name, yes } => {
            confirm(yes, &name, &format!("Remove {name}? Only your copy of the recovery key then opens its backups."))?;
            client.ask(RemoveBackupTarget { name }).await?
        }
    };
    print_notes(&done);
    Ok(())
}

/// `-` is standard input.
fn read(file: Option<PathBuf>) -> Result<Option<String>, Failure> {
    let Some(file) = file else { return Ok(None) };
    let text =
        if file == Path::new("-") { std::io::read_to_string(std::io::stdin()) } else { ev_receivers::read_text(&file) };
    text.map(Some).map_err(|error| {
        Failure::local(format!("cannot read {}: {error}", file.display())).hint("name a text file in UTF-8")
    })
}

fn settings(location: Option<String>, access: BackupAccessArgs) -> Result<BackupTargetSet, Failure> {
    Ok(BackupTargetSet {
        location,
        key: read(access.key_file)?,
        user: access.user,
        secret: read(access.secret_file)?,
        trust: read(access.trust_file)?,
        region: access.region,
        proxy: access.proxy,
        is_virtual_host: access.virtual_host,
        is_append_only: access.append_only,
        allow_local: access.allow_local,
    })
}

/// Sends the settings. A person is asked before a drive of a host is used. A script gets a warning instead.
async fn name_place<R: Route>(
    client: &Client,
    how: BackupTargetSet,
    request: impl Fn(BackupTargetSet) -> R,
) -> Result<R::Answer, Failure> {
    if how.allow_local.is_some() || !std::io::stdin().is_terminal() {
        return Ok(client.ask(request(how)).await?);
    }
    let allow_local = match client.ask(request(BackupTargetSet { allow_local: Some(false), ..how.clone() })).await {
        // The pool is of a release that does not know the field.
        Err(ClientError::Api(ApiError { error: ErrorCode::Invalid, field: Some(field), .. }))
            if field == "allow_local" =>
        {
            None
        }
        Err(ClientError::Api(ApiError { message, field: Some(field), .. })) if field == "allow_local" => {
            eprintln!("{}. Is the target's own drive not mounted?", plain(&message));
            confirm_plan(false, "the place is intended")?;
            Some(true)
        }
        answer => return Ok(answer?),
    };
    Ok(client.ask(request(BackupTargetSet { allow_local, ..how })).await?)
}

async fn add(client: &Client, format: Format, name: String, how: BackupTargetSet) -> Result<(), Failure> {
    let added = name_place(client, how, |how| AddBackupTarget { name: name.clone(), how }).await?;
    output::show(format, &added, |added| added.key.clone().unwrap_or_default())?;
    if added.key.is_some() {
        eprintln!("This recovery key is shown only once. If the pool is lost, nothing else opens the backups.");
        eprintln!("Store it outside of the pool. Then: ev backup-key-confirm {name}");
    }
    follow(client, format, &Done { notes: added.notes, job: added.job }, super::backup::TO_THE_END).await
}

async fn replace_key(client: &Client, format: Format, name: String) -> Result<(), Failure> {
    let next = client.ask(ReplaceRecoveryKey { name: name.clone() }).await?;
    output::show(format, &next, |next| next.key.clone())?;
    eprintln!("Store this new recovery key outside of the pool, and keep the old one for now.");
    eprintln!("This then replaces the old key: ev backup-key-confirm {name}");
    Ok(())
}

async fn confirm_place(client: &Client, name: String) -> Result<Done, Failure> {
    let found = client.ask(ListBackupTargets {}).await?.into_iter().find(|target| target.name == name);
    // The pool names the error if it has no such target.
    let (location, proxy) = found.map(|target| (target.location, target.proxy)).unwrap_or_default();
    if !location.is_empty() && std::io::stdin().is_terminal() {
        let through = proxy.as_ref().map_or_else(String::new, |proxy| format!(" through {proxy}"));
        eprintln!("Whoever runs this place gets the backups: {}", plain(&format!("{location}{through}")));
        confirm_plan(false, "the place is yours")?;
    }
    Ok(client.ask(ConfirmBackupPlace { name, place: BackupPlace { location, proxy } }).await?)
}

fn troubles(one: &BackupTargetView) -> Option<String> {
    let all = [
        one.is_unconfirmed.then(|| "no person has confirmed this place".to_owned()),
        one.local_drive.as_ref().map(|drive| format!("it is on {drive}")),
        one.is_key_pending.then(|| "its new key is not confirmed".to_owned()),
        one.is_list_unknown.then(|| "not listed yet".to_owned()),
        one.is_away.then(|| "away".to_owned()),
        one.trouble.clone(),
        one.last_failure
            .as_ref()
            .map(|last| format!("job {} failed at {}: {}", last.job, output::time(last.time), last.message)),
    ];
    all.into_iter().flatten().reduce(|all, next| format!("{all}; {next}"))
}

async fn list(client: &Client, format: Format) -> Result<(), Failure> {
    let targets = client.ask(ListBackupTargets {}).await?;
    output::show(format, &targets, |targets| {
        if targets.is_empty() {
            return "The pool has no backup target. Add one with ev backup-target-add".to_owned();
        }
        let row = |one: &BackupTargetView| {
            let room =
                one.free_bytes.zip(one.total_bytes).map(|(free, total)| format!("{} of {}", bytes(free), bytes(total)));
            [
                one.name.clone(),
                one.location.clone(),
                yes_no(one.is_key_stored),
                if one.is_unchecked { "not yet".to_owned() } else { output::time(one.checked) },
                yes_no(one.is_append_only),
                or_dash(room.as_deref()),
                or_dash(troubles(one).as_deref()),
            ]
        };
        table(
            ["TARGET", "LOCATION", "KEY STORED", "CHECKED", "APPEND-ONLY", "FREE", "TROUBLE"],
            targets.iter().map(row),
        )
    })
}

async fn list_removed(client: &Client, format: Format) -> Result<(), Failure> {
    let targets = client.ask(ListRemovedBackupTargets {}).await?;
    output::show(format, &targets, |targets| {
        if targets.is_empty() {
            return "The pool keeps no removed target.".to_owned();
        }
        let rows = targets.iter().map(|one| {
            let kept = one.left_s.map_or_else(|| "until a person removes it".to_owned(), super::backup::time_left);
            [one.name.clone(), one.location.clone(), output::time(one.removed), kept]
        });
        table(["TARGET", "LOCATION", "REMOVED", "KEPT"], rows)
    })
}
