//! Removes this host's copies of deleted snapshots, and tells the pool when they are gone.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use ev_core::ids::{SnapshotId, VmId};
use ev_core::pool::{Command, SnapshotChange, SnapshotStanding};
use ev_storage::durable;
use ev_wire::am::{AmAnswer, AmCall};

use crate::app::App;
use crate::pool::member::Member;
use crate::stores::files;
use crate::vms::process;

/// Time between two checks for deleted snapshots.
const INTERVAL: Duration = Duration::from_secs(1);
/// A file of many extents takes a while to remove.
const DELETE_TIMEOUT: Duration = Duration::from_secs(30);

/// Runs until the task is ended.
pub async fn remove_deleted(app: Arc<App>, member: Arc<Member>) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        // Right after a start the state may be older than the files.
        if !member.node.is_up_to_date() {
            continue;
        }
        let state = member.state();
        let deleted = state.snapshots.iter().filter(|(_, snapshot)| snapshot.standing == SnapshotStanding::Deleted);
        for (id, snapshot) in deleted.filter(|(_, snapshot)| snapshot.may_be_on(member.host)) {
            // None of them runs while this host is out of service.
            let has_manager = !state.is_at_rest(member.host)
                && state.vms.get(&snapshot.vm).is_some_and(|vm| vm.hosts.contains(&member.host));
            match remove(&app, snapshot.vm, *id, has_manager).await {
                Ok(()) => {
                    let change = SnapshotChange::Gone { host: member.host, why: "it was deleted".to_owned() };
                    if let Err(error) = member.propose(Command::Snapshot { id: *id, change }).await {
                        tracing::debug!(snapshot = %id, %error, "it is not noted yet that a copy is removed");
                    }
                }
                Err(error) => {
                    let error = format!("{error:#}");
                    tracing::warn!(snapshot = %id, error, "cannot remove the copy of a deleted snapshot; will retry");
                }
            }
        }
    }
}

/// The VM's Availability Manager can still be filling the copy. A VM that has left this host has none.
pub async fn remove(app: &Arc<App>, vm: VmId, id: SnapshotId, has_manager: bool) -> anyhow::Result<()> {
    let run = app.vm_run(vm);
    if has_manager || process::is_alive(&files::am_pid(&run)) {
        let call = AmCall::SnapshotDelete { id };
        return match process::call(&files::am_socket(&run), &call, DELETE_TIMEOUT).await? {
            AmAnswer::Done => Ok(()),
            AmAnswer::Refused(why) => anyhow::bail!(why),
            answer => anyhow::bail!("its Availability Manager gave an unexpected answer: {answer:?}"),
        };
    }
    let app = Arc::clone(app);
    let work = tokio::task::spawn_blocking(move || {
        app.storage.check()?;
        let copy = files::snapshot(&app.vm_state(vm), id);
        durable::remove_all(&copy).and_then(|()| durable::remove_all(&copy.with_extension("new")))?;
        anyhow::Ok(())
    });
    work.await?.context("its files can't be removed")
}
