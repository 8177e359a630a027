//! Does one piece of work with a repository of restic. `docs/internals/backups.md` describes the format.

mod backup;
mod cache;
mod catalog;
mod changes;
mod check;
mod dates;
mod extract;
mod failure;
mod kernel;
mod keys;
mod listing;
mod locks;
mod manifest;
mod notes;
mod open;
mod repair;
mod reserve;
mod restic;
mod restore;
mod retention;
mod source;
mod store;
mod target;
mod upkeep;
mod view;
mod watchdog;

use std::time::Duration;

use ev_backup::order::{Answer, Cause, Failure, Order, Survey, Work};

use crate::failure::{Context, Result, fail, is_bad_key};
use crate::restic::Restic;

/// With less room for restic's cache, a lack of room is blamed on this host.
const CACHE_ROOM_MIN_BYTES: u64 = 1 << 20;

fn main() {
    if let Some(argument) = std::env::args_os().nth(1) {
        if argument == "--version" {
            return println!("ev-backup {}", env!("CARGO_PKG_VERSION"));
        }
        eprintln!("Only evd starts ev-backup. To make a backup, see `ev vm-backup --help`.");
        std::process::exit(2);
    }
    watchdog::end(read_order().and_then(work))
}

fn read_order() -> Result<Order> {
    let mut line = String::new();
    std::io::stdin().read_line(&mut line).context("read the order")?;
    // The parser's own message could quote a secret.
    serde_json::from_str(&line)
        .or_else(|error| fail(Cause::Other, format!("the order is not valid at column {}", error.column())))
}

fn work(order: Order) -> Result<Answer> {
    kernel::give_way();
    kernel::make_mounts_private().context("make a mount namespace, which needs root")?;
    watchdog::start(Duration::from_secs(order.stall_s));
    let restic = Restic::new(&order.target, &order.cache)?;
    let outcome = match perform(&restic, order.work.clone()) {
        Err(failure) if is_bad_key(&failure) && keys::choose_sound_file(&restic) => perform(&restic, order.work),
        outcome => outcome,
    };
    outcome.map_err(|failure| name_cause(&restic, failure))
}

fn name_cause(restic: &Restic, failure: Failure) -> Failure {
    let room = rustix::fs::statvfs(&restic.cache).map(|found| found.f_bavail.saturating_mul(found.f_frsize));
    if is_bad_key(&failure) {
        keys::with_advice(failure)
    } else if failure.cause == Cause::Damaged
        && let Err(closed) = restic.text(&["cat", "config", "--no-lock"])
    {
        // No single backup is to blame if the repository does not open.
        let cure = "If its file `config` or a file in `keys` is damaged, put back a copy";
        let text = format!("the target's repository does not open. {cure}: {}", closed.text);
        Failure { cause: Cause::Unreadable, text }
    } else if failure.cause == Cause::Full && room.is_ok_and(|bytes| bytes < CACHE_ROOM_MIN_BYTES) {
        let text = format!("this host has no room in {}: {}", restic.cache.display(), failure.text);
        Failure { cause: Cause::HostFull, text }
    } else {
        failure
    }
}

fn perform(restic: &Restic, work: Work) -> Result<Answer> {
    match work {
        Work::Open { create } => open::run(restic, create),
        Work::Store { vm, unix_ms, summary, description, files, base, has_damage, pool, sizes } => {
            let request = store::Request { vm, unix_ms, summary, description, files, has_damage, pool, sizes };
            store::run(restic, &request, base.as_ref())
        }
        Work::List => {
            let backups = listing::survey(restic, false)?.backups();
            Ok(Answer::Listed(backups.into_iter().filter(|backup| backup.flaw.is_none()).collect()))
        }
        Work::Survey { is_proof } => {
            let catalog = listing::survey(restic, is_proof)?;
            let backups = catalog.backups();
            Ok(Answer::Surveyed(Survey { backups, unreadable: catalog.unreadable.into_keys().collect() }))
        }
        Work::Describe { id } => backup::with(restic, &id, |backup| Ok(backup.manifest.describe())),
        Work::Restore { id, files } => Ok(restore::run(restic, &id, &files)?.describe()),
        Work::Extract { id, disks, file_system, paths, scratch, uid, has_kvm, into } => {
            let request = extract::Request { id, disks, scratch, uid, has_kvm };
            extract::copy(restic, &request, file_system.as_deref(), &paths, &into).map(|()| Answer::Nothing)
        }
        Work::Browse { id, disks, scratch, uid, has_kvm, mailbox } => {
            extract::browse(restic, &extract::Request { id, disks, scratch, uid, has_kvm }, &mailbox)
                .map(|()| Answer::Nothing)
        }
        Work::Forget { ids, kept, remains } => upkeep::forget(restic, &ids, &kept, &remains).map(|()| Answer::Nothing),
        Work::Verify { percent } => upkeep::verify(restic, percent).map(|()| Answer::Nothing),
        Work::ReplaceKey { new } => keys::replace(restic, &new).map(|()| Answer::Nothing),
    }
}
