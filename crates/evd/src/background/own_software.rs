//! Finds out what this host runs, and has its package manager do its part of an upgrade.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use ev_core::ids::VmId;
use ev_core::upgrade::{RELEASE, Software, Updates, report_release, task_of};
use ev_vm::spec::PID_FILE;
use tokio::sync::watch;
use tokio::time::Instant;

use super::own_maintenance::is_service;
use crate::app::App;
use crate::host::clock::unix_ms_now;
use crate::host::old_code::{OldCode, needs_reboot};
use crate::host::packages;
use crate::pool::member::Member;
use crate::stores::files;
use crate::vms::process;

/// The pool master asks for the result just as often.
const INTERVAL: Duration = Duration::from_secs(2);
/// After a start or an installation, the host waits this long before it looks for updates.
const SETTLING: Duration = Duration::from_secs(120);
const UPDATES_INTERVAL: Duration = Duration::from_secs(6 * 3_600);

/// Runs until the task is ended.
pub async fn watch(app: Arc<App>, member: Arc<Member>) {
    let updates = watch::Sender::new(None);
    tokio::join!(look_for_updates(&updates), report(&app, &member, &updates));
}

async fn look_for_updates(updates: &watch::Sender<Option<Updates>>) {
    let (mut known, mut due) = (None, Instant::now() + SETTLING);
    loop {
        let installed = tokio::fs::metadata("/var/lib/dpkg/status").await.and_then(|file| file.modified()).ok();
        if installed != known {
            (known, due) = (installed, Instant::now() + SETTLING);
            updates.send_replace(None);
        } else if Instant::now() >= due {
            let (offer, unix_ms) = (packages::waiting().await, unix_ms_now());
            updates.send_replace(offer.map(|it| Updates {
                count: it.packages.len(),
                is_incomplete: it.is_incomplete,
                unix_ms,
            }));
            due = Instant::now() + UPDATES_INTERVAL;
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

async fn report(app: &App, member: &Member, updates: &watch::Sender<Option<Updates>>) {
    let mut old_code = OldCode::default();
    let linux = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    loop {
        // In this order: the state is not older than that.
        let is_up_to_date = member.node.is_up_to_date();
        let state = member.state();
        let ended = match task_of(&state, member.host, app.boot).filter(|_| is_up_to_date) {
            Some((job, task)) => packages::carry_out(&app.config.run_dir, job, task).await,
            None => None,
        };
        let qemu = app.qemu.probe().await.map(|info| info.version.to_string()).unwrap_or_default();
        let software = tokio::task::block_in_place(|| {
            old_code.refresh();
            let mut old = |pid_file: fn(&Path) -> PathBuf| -> BTreeSet<VmId> {
                let vms = state.vms_on(member.host).map(|vm| vm.id);
                vms.filter(|vm| holder(&pid_file(&app.vm_run(*vm))).is_some_and(|pid| old_code.runs_in(pid))).collect()
            };
            Software {
                release: RELEASE.to_owned(),
                linux: linux.trim().to_owned(),
                qemu,
                boot: app.boot,
                needs_reboot: is_service() && needs_reboot(),
                failed_uplink: member.uplinks.reports().into_iter().find(|one| !one.works).map(|one| one.interface),
                old_managers: old(files::am_pid),
                old_qemus: old(|run| run.join(PID_FILE)),
                ended,
                updates: *updates.borrow(),
            }
        });
        app.software.send_replace(Some(software));
        if let Some(command) = report_release(&state, member.host, unix_ms_now()).filter(|_| is_up_to_date)
            && let Err(error) = member.propose(command).await
        {
            tracing::debug!(%error, "could not report this host's release yet");
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

fn holder(pid_file: &Path) -> Option<u32> {
    std::fs::read_to_string(pid_file).ok()?.trim().parse().ok().filter(|_| process::is_alive(pid_file))
}
