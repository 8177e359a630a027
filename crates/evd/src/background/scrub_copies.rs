//! On the pool master: compares the disks of VMs whose standby holds their memory, by the copies of short-lived snapshots.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ev_api::{ApiError, ErrorCode};
use ev_core::ids::{SnapshotId, VmId};
use ev_core::pool::{Author, Command, SnapshotChange};
use ev_core::scrub::copies::{self, Step};

use crate::app::App;
use crate::host::clock::unix_ms_now;
use crate::ops::{Call, snapshots};
use crate::pool::member::Member;

/// How often the pool master looks whether a comparison is due.
const INTERVAL: Duration = Duration::from_secs(10);
/// The pool master repeats an unfinished comparison after this time, or after the regular interval if that is shorter.
const AGAIN: Duration = Duration::from_secs(24 * 3600);

/// Runs until the task is ended.
pub async fn run(app: Arc<App>, member: Arc<Member>) {
    let call = Call::of_master(app, Arc::clone(&member), Author::Pool);
    let mut tried: BTreeMap<VmId, Instant> = BTreeMap::new();
    loop {
        tokio::time::sleep(INTERVAL).await;
        let state = member.state();
        if !member.is_master() || !member.node.is_up_to_date() {
            continue;
        }
        let again = AGAIN.min(Duration::from_secs(state.settings.scrub_interval_s));
        tried.retain(|_, at| at.elapsed() < again);
        let outcome = match copies::next(&state, unix_ms_now(), |vm| !tried.contains_key(&vm)) {
            Step::Wait => Ok(()),
            Step::Take(vm) => {
                tried.insert(vm, Instant::now());
                match state.vms.get(&vm) {
                    Some(vm) => snapshots::take_for_comparison(&call, vm).await,
                    None => Ok(()),
                }
            }
            Step::Compare(id) => {
                match snapshots::compare(&call, id).await {
                    // The new pool master compares the same copies.
                    Err(error) if error.error == ErrorCode::NotMaster => Err(error),
                    compared => compared.and(delete(&member, id).await),
                }
            }
            Step::Delete(id) => delete(&member, id).await,
        };
        if let Err(error) = outcome {
            tracing::info!(%error, "the regular comparison of a VM at Level 3 comes later");
        }
    }
}

async fn delete(member: &Member, id: SnapshotId) -> Result<(), ApiError> {
    member.propose(Command::Snapshot { id, change: SnapshotChange::Delete }).await.map(drop)
}
