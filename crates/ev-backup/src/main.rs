//! Does one piece of work with a repository of restic. `docs/internals/backups.md` describes the format.

mod catalog;
mod changes;
mod extract;
mod failure;
mod kernel;
mod locks;
mod manifest;
mod open;
mod restic;
mod restore;
mod retention;
mod store;
mod target;
mod upkeep;
mod view;
mod watchdog;

use std::time::Duration;

use ev_backup::order::{Answer, Cause, Order, Work};

use crate::catalog::Catalog;
use crate::failure::{Context, Result, fail};
use crate::manifest::Manifest;
use crate::restic::Restic;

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
    match order.work {
        Work::Open { create } => open::run(&restic, create),
        Work::Store { vm, unix_ms, summary, description, files, base, has_damage, pool, sizes } => {
            let request = store::Request { vm, unix_ms, summary, description, files, has_damage, pool, sizes };
            store::run(&restic, &request, base.as_ref())
        }
        Work::List => Ok(Answer::Listed(Catalog::read(&restic)?.backups())),
        Work::Survey { .. } | Work::ReplaceKey { .. } => fail(Cause::Other, "this ev-backup does not know this work"),
        Work::Describe { id } => Ok(Manifest::load(&restic, &id)?.describe()),
        Work::Restore { id, files } => Ok(restore::run(&restic, &id, &files)?.describe()),
        Work::Extract { id, disks, file_system, paths, scratch, uid, has_kvm, into } => {
            let request = extract::Request { id, disks, file_system, paths, scratch, uid, has_kvm, into };
            extract::run(&restic, &request).map(|()| Answer::Nothing)
        }
        Work::Forget { ids, kept } => upkeep::forget(&restic, &ids, &kept).map(|()| Answer::Nothing),
        Work::Verify { percent } => upkeep::verify(&restic, percent).map(|()| Answer::Nothing),
    }
}
