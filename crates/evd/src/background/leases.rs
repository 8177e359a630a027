//! Renews the leases of all VMs on this host with one request to the pool master, and passes them on to their Availability Managers.
//!
//! No VM depends on this: an Availability Manager whose lease is not renewed here in time renews it itself.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use ev_core::availability::lease::HostLease;
use ev_core::ids::MemberId;
use ev_core::time::Instant;
use ev_wire::lease;
use ev_wire::peer::{PeerRequest, PeerResponse, RenewAnswer, RenewCall};
use tokio::time::MissedTickBehavior;

use crate::app::App;
use crate::host::clock;
use crate::pool::member::Member;
use crate::pool::peer;

/// How long the pool master may take to answer on one address. Then the next address is tried, which leads over another network.
const CALL_TIMEOUT: Duration = Duration::from_millis(500);
/// A pool master of an older release is asked again after this time. Until then the Availability Managers renew their own leases.
const OLDER_MASTER_PAUSE: Duration = Duration::from_secs(60);

/// Runs until the task is ended.
pub async fn renew_for_ever(app: Arc<App>, member: Arc<Member>) {
    let mut route = Route::default();
    let mut interval = Duration::ZERO;
    let mut ticks = tokio::time::interval(Duration::from_secs(1));
    loop {
        let wanted = Duration::from_millis(member.state().settings.report_interval_ms.max(1));
        if wanted != interval {
            interval = wanted;
            ticks = tokio::time::interval(interval);
            ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        }
        ticks.tick().await;
        let calls = calls(&app, &member);
        if calls.is_empty() {
            continue;
        }
        // Before the request is sent: the lease counts from here.
        let asked_at = clock::now();
        for answer in route.ask(&member, calls).await {
            pass_on(&app, asked_at, &answer);
        }
    }
}

/// The VMs on this host whose Availability Managers work.
fn calls(app: &App, member: &Member) -> Vec<RenewCall> {
    let (state, now) = (member.state(), clock::now());
    let call = |vm: &ev_core::vm::Vm| {
        let sign = lease::sign_of_life(&app.vm_run(vm.id)).filter(|sign| sign.is_fresh(now))?;
        Some(RenewCall { vm: vm.id, generation: sign.generation })
    };
    state.vms_on(member.host).filter_map(call).collect()
}

fn pass_on(app: &App, asked_at: Instant, answer: &RenewAnswer) {
    let RenewAnswer { vm, generation, lease_ms, report_wanted } = *answer;
    let lease = HostLease { generation, asked_at, lease: lease_ms.map(Duration::from_millis), report_wanted };
    if let Err(error) = lease::pass_on(&app.vm_run(vm), &lease) {
        tracing::debug!(%vm, %error, "could not pass a lease on; the VM's Availability Manager renews it itself");
    }
}

/// How the pool master is reached.
#[derive(Debug, Default)]
struct Route {
    /// The address that answered last.
    works: Option<SocketAddr>,
    /// The pool master that is of an older release, and when it is asked again.
    older: Option<(MemberId, Instant)>,
}

impl Route {
    /// The pool master's answers; none if there is no master, or it does not answer.
    async fn ask(&mut self, member: &Arc<Member>, calls: Vec<RenewCall>) -> Vec<RenewAnswer> {
        if member.is_master() {
            return renewed(peer::renew(member, member.host, calls).await);
        }
        let Some(master) = member.node.leader().filter(|master| master.member != member.host) else {
            return Vec::new();
        };
        if self.older.is_some_and(|(older, again_at)| older == master.member && clock::now() < again_at) {
            return Vec::new();
        }
        let mut addresses = master.addresses;
        addresses.sort_by_key(|address| Some(*address) != self.works);
        for address in addresses {
            let request = PeerRequest::Renew(calls.clone());
            match member.peers.call(address, Some(master.member), request, CALL_TIMEOUT).await {
                Ok(answer) => {
                    self.works = Some(address);
                    return renewed(answer);
                }
                Err(error) if error.is_between_versions() => {
                    tracing::info!(master = %master.member, %error, "the pool master renews leases for single VMs only");
                    self.older = Some((master.member, clock::now().after(OLDER_MASTER_PAUSE)));
                    return Vec::new();
                }
                Err(error) => tracing::debug!(%address, %error, "the pool master did not renew the leases"),
            }
        }
        Vec::new()
    }
}

fn renewed(answer: PeerResponse) -> Vec<RenewAnswer> {
    match answer {
        PeerResponse::Renewed(answers) => answers,
        // Another member has just become master.
        other => {
            tracing::debug!(?other, "the leases were not renewed");
            Vec::new()
        }
    }
}
