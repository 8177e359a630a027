//! Comparisons in the background: looks now and then whether one is due on this host, and has it begun. They change nothing.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ev_core::ids::VmId;
use ev_core::pool::{Compared, PoolState};
use ev_core::scrub::{SCRUB_BYTES_PER_S, due};
use ev_wire::am::{AmAnswer, AmCall};

use crate::app::App;
use crate::host::clock;
use crate::stores::files;
use crate::vms::process;

/// How often it looks. One that is under way is not begun again.
const INTERVAL: Duration = Duration::from_secs(10);
/// A comparison that was broken off, or whose outcome the pool did not take, is begun again after this time, or after the interval between
/// comparisons if that is shorter.
const AGAIN: Duration = Duration::from_secs(24 * 3600);

/// A comparison that was begun, and the outcomes that the pool had of the VM's disks by then.
struct Begun {
    at: Instant,
    outcomes: Vec<Option<Compared>>,
}

fn outcomes(state: &PoolState, vm: VmId) -> Vec<Option<Compared>> {
    let disks = state.vms.get(&vm).into_iter().flat_map(|vm| vm.config.all_disks());
    disks.map(|(_, disk)| state.compared.get(&disk.id).cloned()).collect()
}

/// Runs as long as the daemon.
pub async fn run(app: Arc<App>) {
    let mut look = tokio::time::interval(INTERVAL);
    let mut begun: HashMap<VmId, Begun> = HashMap::new();
    loop {
        look.tick().await;
        let Ok(member) = app.member() else { continue };
        let state = member.state();
        let again = AGAIN.min(Duration::from_secs(state.settings.scrub_interval_s));
        begun.retain(|vm, begun| begun.at.elapsed() < again && outcomes(&state, *vm) == begun.outcomes);
        let Some(vm) = due(&state, member.host, clock::unix_ms_now(), |vm| !begun.contains_key(&vm)) else { continue };
        let socket = files::am_socket(&app.vm_run(vm));
        if is_busy(&socket).await {
            continue;
        }
        let call = AmCall::Verify { repair: false, bytes_per_s: Some(SCRUB_BYTES_PER_S) };
        match process::call(&socket, &call, process::CALL_TIMEOUT).await {
            Ok(_) => {
                begun.insert(vm, Begun { at: Instant::now(), outcomes: outcomes(&state, vm) });
                tracing::info!(%vm, "the regular comparison of both replicas has begun");
            }
            Err(error) => tracing::debug!(%vm, %error, "its AM does not answer; the comparison comes later"),
        }
    }
}

/// Whether a copy or a comparison is under way, or it can't be told.
async fn is_busy(socket: &std::path::Path) -> bool {
    let Ok(AmAnswer::Status(report)) = process::call(socket, &AmCall::Status, process::CALL_TIMEOUT).await else {
        return true;
    };
    report.disks.iter().any(|disk| {
        let copying = disk.copy.is_some_and(|copy| copy.done_bytes < copy.total_bytes);
        let comparing = disk.comparison.as_ref().is_some_and(|comparison| comparison.ended_unix_ms.is_none());
        copying || comparing
    })
}
