//! What a daemon says of its host, and how the pool master gets it.

use std::path::Path;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use ev_core::availability::master::Storage;
use ev_core::pool::Member as PoolMember;
use ev_vm::accelerator::TRIAL_TIME_MAX;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::member::Member;
use super::reports::{Heard, HostStatus};
use crate::app::App;
use crate::between_hosts::ShowStatus;
use crate::host::{clock, facts, guest_support};
use crate::remote;

/// How long a command waits for a host's first status. A daemon that has just started may first try KVM twice.
const FIRST_WAIT: Duration = TRIAL_TIME_MAX.saturating_mul(2).saturating_add(Duration::from_secs(2));

/// Asks these hosts, and notes their answers. Each other host has `limit` for it.
pub async fn ask(app: &Arc<App>, member: &Arc<Member>, hosts: Vec<PoolMember>, limit: Duration) {
    let mut asked = JoinSet::new();
    for host in hosts {
        let (app, member) = (Arc::clone(app), Arc::clone(member));
        asked.spawn(async move {
            if host.id == member.host {
                member.live.host(host.id, here(&app, &member).await);
            } else if let Ok(Ok(status)) = timeout(limit, remote::ask(&member, &host, ShowStatus {})).await {
                member.live.host(host.id, status);
            }
        });
    }
    while asked.join_next().await.is_some() {}
}

/// Asks the hosts that can be reached and whose status is unknown, as it is after an election and after a host's start. Without it, a
/// command would skip its checks of these hosts, or take them for silent.
pub async fn ask_unknown(app: &Arc<App>, member: &Arc<Member>) {
    let is_due = |host: &&PoolMember| member.live.status_of(host.id).is_none() && member.is_within_reach(host.id);
    let hosts = member.state().hosts().filter(is_due).cloned().collect();
    let _ = timeout(FIRST_WAIT, ask(app, member, hosts, FIRST_WAIT)).await;
}

/// Of this host, now.
pub async fn here(app: &App, member: &Member) -> HostStatus {
    let now = clock::now();
    let heard = member.ear.last().into_iter().map(|((from, path), at)| Heard {
        from,
        path,
        ago_ms: u64::try_from(now.since(at).as_millis()).unwrap_or(u64::MAX),
    });
    let (accelerator, mut troubles) = match app.qemu_facts().await {
        Ok((_, accelerator)) => (accelerator.to_string(), accelerator.notice().into_iter().collect()),
        Err(error) => ("none".to_owned(), vec![error.message]),
    };
    let kvm_trouble = app.guest_support.accelerator(&app.qemu, &app.trial_user()).await.1;
    let io_uring_trouble = guest_support::io_uring_trouble();
    troubles.extend(io_uring_trouble.clone());
    troubles.extend(app.machine.notice().map(str::to_owned));
    let silent = member.snmp_trouble.lock().unwrap_or_else(PoisonError::into_inner).clone();
    troubles.extend(silent.map(|why| format!("SNMP: {why}")));
    troubles.extend(app.audit.trouble());
    troubles.extend(member.keys_trouble.lock().unwrap_or_else(PoisonError::into_inner).clone());
    let missing_drives = app.missing_drives.all();
    troubles.extend(missing_drives.values().cloned());
    let vms = storage(&app.config.state_dir.join("vms")).or_else(|| storage(&app.config.state_dir));
    let sensors = app.sensors.borrow().values().flatten().cloned().collect();
    HostStatus {
        cpus: app.machine.cpus,
        memory_mib: app.machine.memory_mib,
        available_mib: facts::available_mib(),
        accelerator,
        free_bytes: vms.map(|storage| storage.free_bytes),
        total_bytes: vms.map(|storage| storage.total_bytes),
        heard: heard.collect(),
        troubles,
        audit_trouble: app.audit.trouble(),
        kvm_trouble: kvm_trouble.map(|failure| failure.to_string()),
        io_uring_trouble,
        kept: app.kept.borrow().clone(),
        vms_folder: app.config.state_dir.join("vms").display().to_string(),
        folders: app.folders.borrow().iter().map(|(id, found)| (*id, found.view.clone())).collect(),
        load: app.load.look(&app.config.run_dir.join("vms")),
        usage: app.meter.look(),
        drives: app.drives.borrow().clone(),
        sensors,
        boot: Some(app.boot),
        software: app.software.borrow().clone(),
        uplinks: member.uplinks.reports(),
        reaches_isolation: *member.reaches_isolation.lock().unwrap_or_else(PoisonError::into_inner),
        missing_drives,
        unix_ms: Some(clock::unix_ms_now()),
        found: member.found().clone(),
    }
}

/// The VMs' folders may be a file system of their own; there is no such folder before the first VM.
pub fn storage(folder: &Path) -> Option<Storage> {
    let info = rustix::fs::statvfs(folder).ok()?;
    let bytes = |blocks: u64| blocks.checked_mul(info.f_frsize);
    Some(Storage { free_bytes: bytes(info.f_bavail)?, total_bytes: bytes(info.f_blocks)? })
}
