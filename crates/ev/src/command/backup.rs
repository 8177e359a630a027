//! `vm-backup`, and the commands for the backups in a target.

use std::collections::BTreeMap;
use std::io::IsTerminal;
use std::path::Path;

use ev_api::backup::{
    BackupDelete, BackupFiles, BackupMake, BackupOver, BackupRestore, BackupVerify, BackupsChosen, DeletedBackupView,
    KeptBecause, SettingsRestore,
};
use ev_api::client::Client;
use ev_api::note::NoteSet;
use ev_api::routes::{
    CancelJob, DeleteBackup, DownloadBackupFiles, ExtractBackupFiles, KeepBackup, ListBackupTargets, ListBackups,
    ListDeletedBackups, MakeBackup, ReleaseBackup, RestoreBackup, RestoreBackups, RevertToBackup, SetBackupNote,
    ShowVm, UndeleteBackup, VerifyBackups,
};
use ev_api::vm::Done;
use jiff::Timestamp;

use super::confirm::{answer, confirm};
use super::host::print_notes;
use super::job::{follow, outcome, over};
use super::target::Target;
use crate::args::{BackupCommand, Format, Wait};
use crate::exit::Failure;
use crate::output::{self, bytes, or_dash, table};
use crate::plain::plain;

pub const TO_THE_END: Wait = Wait { wait: true, timeout: u64::MAX };

pub async fn run(client: &Client, format: Format, command: BackupCommand) -> Result<(), Failure> {
    let (done, wait) = match command {
        BackupCommand::List { vm, deleted: false } => return list(client, format, vm).await,
        BackupCommand::List { vm, deleted: true } => return list_deleted(client, format, vm).await,
        BackupCommand::Set { backup, note, keep } => return set(client, backup, note, keep).await,
        BackupCommand::Undelete { backup, .. } => return undelete(client, backup).await,
        BackupCommand::Target(command) => return Box::pin(super::backup_target::run(client, format, command)).await,
        BackupCommand::RestoreAll { name, from_pool, wait } => {
            return restore_all(client, format, (name, from_pool), wait).await;
        }
        BackupCommand::RestoreSettings { name, from, only, yes } => {
            let how = SettingsRestore { backup: from, only, is_plan: false };
            return super::backup_settings::restore(client, format, name, how, yes).await;
        }
        BackupCommand::Browse { backup, path, file_system } => {
            return super::browse::list(
                client,
                format,
                backup,
                ev_api::browse::BrowseAt { file_system, path, offset: 0 },
            )
            .await;
        }
        BackupCommand::Files { backup, paths, into, file_system } => {
            return files(client, format, backup, BackupFiles { paths, file_system }, &into).await;
        }
        BackupCommand::Make { vm, to, no_freeze, wait } => {
            (client.ask(MakeBackup { vm, how: BackupMake { target: to, no_freeze } }).await?, wait)
        }
        BackupCommand::Restore { backup: id, over: true, give_up_present, overwrite_disk, wait, .. } => {
            let overwrite_disks = overwrite_disk.iter().map(usize::to_string).reduce(|all, one| format!("{all},{one}"));
            (client.ask(RevertToBackup { id, how: BackupOver { give_up_present, overwrite_disks } }).await?, wait)
        }
        BackupCommand::Restore { backup: id, name, host, wait, .. } => {
            (client.ask(RestoreBackup { id, how: BackupRestore { name, host } }).await?, wait)
        }
        BackupCommand::Verify { name, percent, wait } => {
            (client.ask(VerifyBackups { name, how: BackupVerify { percent } }).await?, wait)
        }
        BackupCommand::Delete { backup: id, force, yes, wait } => {
            confirm(yes, &id, &format!("Delete the backup {id}?"))?;
            (client.ask(DeleteBackup { id, how: BackupDelete { force } }).await?, wait)
        }
    };
    follow(client, format, &done, wait).await
}

async fn set(client: &Client, id: String, note: Option<String>, keep: Option<bool>) -> Result<(), Failure> {
    if let Some(text) = note {
        client.ask(SetBackupNote { id: id.clone(), note: NoteSet { text } }).await?;
    }
    match keep {
        Some(true) => print_notes(&client.ask(KeepBackup { id }).await?),
        Some(false) => print_notes(&client.ask(ReleaseBackup { id }).await?),
        None => {}
    }
    Ok(())
}

async fn undelete(client: &Client, id: Option<String>) -> Result<(), Failure> {
    let mut ids: Vec<String> = id.into_iter().collect();
    if ids.is_empty() {
        let deleted = client.ask(ListDeletedBackups {}).await?.into_iter();
        ids.extend(deleted.filter(|one| one.because != KeptBecause::AppendOnly).map(|one| one.id));
        eprintln!("Backups to undelete: {}", ids.len());
    }
    // One backup that fails must not cost the others.
    let mut outcome = Ok(());
    for id in ids {
        outcome = outcome.and(client.ask(UndeleteBackup { id }).await.map(|done| print_notes(&done)));
    }
    Ok(outcome?)
}

/// The rest of a grace period.
pub fn time_left(left_s: u64) -> String {
    match left_s / 3600 {
        0 => "for less than an hour".to_owned(),
        hours @ 1..48 => format!("for {hours} h"),
        hours => format!("for {} days", hours / 24),
    }
}

async fn list_deleted(client: &Client, format: Format, vm: Option<String>) -> Result<(), Failure> {
    let mut backups = client.ask(ListDeletedBackups {}).await?;
    backups.retain(|backup| vm.as_ref().is_none_or(|vm| *vm == backup.vm || *vm == format!("uuid={}", backup.vm_uuid)));
    output::show(format, &backups, |backups| {
        if backups.is_empty() {
            return "No target keeps such a deleted backup.".to_owned();
        }
        let row = |one: &DeletedBackupView| {
            let kept = match one.left_s {
                None => "until the server removes it".to_owned(),
                Some(0) => "until the VM has a good backup there".to_owned(),
                Some(left_s) => time_left(left_s),
            };
            let (taken, deleted, damage) =
                (output::time(one.taken), output::time(one.deleted), or_dash(one.damaged.as_deref()));
            [
                format!("{:.8}", one.id),
                one.vm.clone(),
                taken,
                one.target.clone(),
                deleted,
                output::word(&one.because),
                kept,
                damage,
            ]
        };
        table(["BACKUP", "VM", "TAKEN", "TARGET", "DELETED", "BECAUSE", "KEPT", "DAMAGE"], backups.iter().map(row))
    })
}

async fn list(client: &Client, format: Format, vm: Option<String>) -> Result<(), Failure> {
    let mut backups = client.ask(ListBackups {}).await?;
    match vm {
        Some(vm) if backups.iter().any(|backup| backup.vm == vm) => backups.retain(|backup| backup.vm == vm),
        Some(vm) => {
            let uuid = client.ask(ShowVm { vm }).await?.uuid;
            backups.retain(|backup| backup.vm_uuid == uuid);
        }
        None => {}
    }
    // The operator of a single VM may not see the targets.
    let targets = client.ask(ListBackupTargets {}).await.unwrap_or_default();
    let unknown: Vec<&str> = targets.iter().filter(|one| one.is_list_unknown).map(|one| one.name.as_str()).collect();
    for target in &unknown {
        eprintln!(
            "The backups in {target} are unknown: the target has not been listed yet. ev job-list shows the progress"
        );
    }
    output::show(format, &backups, |backups| {
        if backups.is_empty() && !unknown.is_empty() {
            return "No backups are known yet".to_owned();
        }
        if backups.is_empty() {
            return "There are no backups. Make one with ev vm-backup".to_owned();
        }
        table(
            ["BACKUP", "VM", "TAKEN", "TARGET", "SCHEDULE", "READ", "SENT", "DAMAGE", "KEPT", "NOTE"],
            backups.iter().map(|one| {
                [
                    format!("{:.8}", one.id),
                    one.vm.clone(),
                    output::time(one.taken),
                    one.target.clone(),
                    or_dash(one.schedule.as_deref()),
                    or_dash(one.read_bytes.map(bytes).as_deref()),
                    or_dash(one.sent_bytes.map(bytes).as_deref()),
                    or_dash(one.damaged.as_deref()),
                    output::yes_no(one.is_kept),
                    output::one_line(&one.note),
                ]
            }),
        )
    })
}

/// Asks a person at a terminal whose backups are restored, if several pools have made backups of one VM.
async fn choose_pool(client: &Client, target: &str) -> Result<Option<String>, Failure> {
    let mut newest = BTreeMap::<_, BTreeMap<String, Timestamp>>::new();
    for backup in
        client.ask(ListBackups {}).await?.into_iter().filter(|one| one.target == target && one.damaged.is_none())
    {
        newest.entry((backup.vm_uuid, backup.vm)).or_default().extend(backup.pool.map(|pool| (pool, backup.taken)));
    }
    newest.retain(|_, pools| pools.len() > 1);
    if newest.is_empty() || !std::io::stdin().is_terminal() {
        return Ok(None);
    }
    eprintln!("Several pools have made backups of these VMs. One of them can have been a rehearsal.");
    for ((_, vm), pools) in &newest {
        pools.iter().for_each(|(pool, taken)| {
            eprintln!("  {vm}: the newest backup of {pool} is from {}", output::time(*taken))
        });
    }
    answer("Restore the backups of which pool? ").map(Some)
}

async fn restore_all(
    client: &Client,
    format: Format,
    (name, from_pool): (String, Option<String>),
    wait: Wait,
) -> Result<(), Failure> {
    let from_pool = if from_pool.is_none() { choose_pool(client, &name).await? } else { from_pool };
    let all = client.ask(RestoreBackups { name, which: BackupsChosen { from_pool } }).await?;
    output::show(format, &all, |all| format!("VMs to restore: {}. ev job-list shows the progress", all.jobs.len()))?;
    print_notes(&Done::noting(all.notes));
    let mut failed = 0;
    for job in all.jobs.into_iter().filter(|_| wait.wait) {
        let job = over(client, job, wait, format).await?;
        eprintln!("{}: {}", job.what, plain(&job.message));
        failed += usize::from(outcome(&job).is_err());
    }
    if failed > 0 {
        return Err(Failure::local(format!("restores that have failed: {failed}")));
    }
    if wait.wait && !all.without_good_backup.is_empty() {
        let missing =
            format!("not restored, because no backup is good: {}", plain(&all.without_good_backup.join(", ")));
        return Err(Failure::local(missing).hint("try a damaged backup: ev backup-list, then ev backup-restore ID"));
    }
    Ok(())
}

async fn files(client: &Client, format: Format, id: String, which: BackupFiles, path: &Path) -> Result<(), Failure> {
    let file = Target::new(path)?;
    let job = client.ask(ExtractBackupFiles { id, which }).await?.job.unwrap_or_default();
    eprintln!("The host reads the files as job {job}. Ctrl+C cancels it.");
    tokio::select! {
        fetched = fetch(client, format, job, file, path) => return fetched,
        Ok(()) = tokio::signal::ctrl_c() => {}
    }
    // Restores would wait for a job whose files nobody wants.
    client.ask(CancelJob { job: job.to_string() }).await?;
    Err(Failure::local(format!("job {job} is cancelled, and {} was not written", path.display())))
}

async fn fetch(client: &Client, format: Format, job: u64, mut file: Target, path: &Path) -> Result<(), Failure> {
    outcome(&over(client, job, TO_THE_END, format).await?)?;
    let mut download = client.download(DownloadBackupFiles { job: job.to_string() }, 0).await?;
    while let Some(part) = download.next().await? {
        file.write(&part)?;
    }
    let size_bytes = file.done_bytes;
    file.complete(path)?;
    eprintln!("{}: {}", path.display(), bytes(size_bytes));
    Ok(())
}

/// How long ago a backup was taken. A time in the future shows that a clock is wrong.
pub fn age(taken: Timestamp) -> String {
    match Timestamp::now().duration_since(taken).as_mins() {
        ..0 => output::time(taken),
        minutes @ 0..120 => format!("{minutes} min ago"),
        minutes @ 120..2880 => format!("{} h ago", minutes / 60),
        minutes => format!("{} days ago", minutes / 1440),
    }
}
