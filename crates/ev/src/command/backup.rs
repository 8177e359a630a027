//! `vm-backup` and `backup-*`.

use std::collections::BTreeMap;
use std::io::IsTerminal;
use std::path::{Path, PathBuf};

use ev_api::backup::{
    BackupDelete, BackupFiles, BackupMake, BackupOver, BackupRestore, BackupTargetSet, BackupVerify, BackupsChosen,
    RecoveryKey, SettingsRestore,
};
use ev_api::client::Client;
use ev_api::routes::{
    AddBackupTarget, ConfirmRecoveryKey, DeleteBackup, DownloadBackupFiles, ExtractBackupFiles, ListBackupTargets,
    ListBackups, MakeBackup, RemoveBackupTarget, RestoreBackup, RestoreBackups, RevertToBackup, SetBackupTarget,
    ShowVm, VerifyBackups,
};
use ev_api::vm::Done;
use jiff::Timestamp;

use super::confirm::{answer, confirm};
use super::host::print_notes;
use super::job::{follow, outcome, over};
use super::target::Target;
use crate::args::{BackupAccessArgs, BackupCommand, Format, Wait};
use crate::exit::Failure;
use crate::output::{self, bytes, or_dash, table, yes_no};
use crate::plain::plain;
use crate::secret;

const TO_THE_END: Wait = Wait { wait: true, timeout: u64::MAX };

pub async fn run(client: &Client, format: Format, command: BackupCommand) -> Result<(), Failure> {
    let (done, wait) = match command {
        BackupCommand::List { vm } => return list(client, format, vm).await,
        BackupCommand::TargetList => return list_targets(client, format).await,
        BackupCommand::RestoreAll { name, from_pool, wait } => {
            return restore_all(client, format, (name, from_pool), wait).await;
        }
        BackupCommand::TargetAdd { name, location, access } => {
            return add(client, format, name, settings(Some(location), access)?).await;
        }
        BackupCommand::RestoreSettings { name, from, only, yes } => {
            let how = SettingsRestore { backup: from, only, is_plan: false };
            return super::backup_settings::restore(client, format, name, how, yes).await;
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
        BackupCommand::KeyConfirm { name, key_file } => {
            let key = read(key_file)?.map_or_else(|| secret::typed("Recovery key: "), Ok)?;
            (client.ask(ConfirmRecoveryKey { name, copy: RecoveryKey { key } }).await?, TO_THE_END)
        }
        BackupCommand::TargetSet { name, location, access } => {
            (client.ask(SetBackupTarget { name, how: settings(location, access)? }).await?, TO_THE_END)
        }
        BackupCommand::TargetRemove { name, yes } => {
            confirm(yes, &name, &format!("Remove {name}? Only your copy of the recovery key then opens its backups."))?;
            (client.ask(RemoveBackupTarget { name }).await?, TO_THE_END)
        }
    };
    follow(client, format, &done, wait).await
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
    let BackupAccessArgs { key_file, user, secret_file, trust_file } = access;
    Ok(BackupTargetSet { location, key: read(key_file)?, user, secret: read(secret_file)?, trust: read(trust_file)? })
}

async fn add(client: &Client, format: Format, name: String, how: BackupTargetSet) -> Result<(), Failure> {
    let added = client.ask(AddBackupTarget { name: name.clone(), how }).await?;
    output::show(format, &added, |added| added.key.clone().unwrap_or_default())?;
    if added.key.is_some() {
        eprintln!("This recovery key is shown only once. If the pool is lost, nothing else opens the backups.");
        eprintln!("Store it outside of the pool. Then: ev backup-key-confirm {name}");
    }
    follow(client, format, &Done { notes: added.notes, job: added.job }, TO_THE_END).await
}

async fn list_targets(client: &Client, format: Format) -> Result<(), Failure> {
    let targets = client.ask(ListBackupTargets {}).await?;
    output::show(format, &targets, |targets| {
        if targets.is_empty() {
            return "The pool has no backup target. Add one with ev backup-target-add".to_owned();
        }
        table(
            ["TARGET", "LOCATION", "KEY STORED", "CHECKED", "TROUBLE"],
            targets.iter().map(|one| {
                [
                    one.name.clone(),
                    one.location.clone(),
                    yes_no(one.is_key_stored),
                    output::time(one.checked),
                    or_dash(
                        one.trouble
                            .as_deref()
                            .or(one.is_list_unknown.then_some("not listed yet"))
                            .or(one.is_away.then_some("away")),
                    ),
                ]
            }),
        )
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
            ["BACKUP", "VM", "TAKEN", "TARGET", "SCHEDULE", "READ", "SENT", "DAMAGE"],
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
    if failed == 0 { Ok(()) } else { Err(Failure::local(format!("restores that have failed: {failed}"))) }
}

async fn files(client: &Client, format: Format, id: String, which: BackupFiles, path: &Path) -> Result<(), Failure> {
    let mut file = Target::new(path)?;
    let job = client.ask(ExtractBackupFiles { id, which }).await?.job.unwrap_or_default();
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
