//! Alerts about hosts that are down or report a trouble, about the networks between them, and about receivers.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{SILENCE, Wanted, isolation};
use crate::availability::master::hosts::Path;
use crate::availability::master::view::View;
use crate::ids::HostId;
use crate::pool::{AlertKind, Member, PoolState, Purpose, Stage};
use crate::processor;
use crate::time::Instant;

/// A host that has just joined, or is new to this master, may take so long until its first heartbeat.
const ARRIVAL: Duration = Duration::from_secs(10);
/// A host that reboots for longer counts as down.
const REBOOT_MS: u64 = 15 * 60 * 1000;

#[derive(Debug, Default)]
pub(super) struct Members {
    /// Since when hosts that were never heard are awaited.
    awaited: BTreeMap<HostId, Instant>,
}

impl Members {
    /// Notes since when hosts that were never heard are awaited.
    pub(super) fn note_newcomers(&mut self, view: View<'_>) {
        let is_heard = |id| view.hosts.was_ever_heard(id);
        let awaited = |id| self.awaited.get(&id).copied().unwrap_or(view.now);
        let never_heard = view.state.hosts().map(|host| host.id).filter(|id| !is_heard(*id));
        self.awaited = never_heard.map(|id| (id, awaited(id))).collect();
    }

    /// It is silent because it has not begun to speak yet.
    fn is_on_its_way(&self, now: Instant, host: HostId) -> bool {
        self.awaited.get(&host).is_some_and(|since| now.since(*since) < ARRIVAL)
    }

    pub(super) fn add(&self, view: View<'_>, wanted: &mut Wanted) {
        let state = view.state;
        for host in state.hosts().chain(state.awaited_hosts()) {
            if let Some(kind) = alert_of_maintenance(host.id, state, wanted.unix_ms) {
                wanted.add(&host.name, kind);
                continue;
            }
            if state.awaited.contains(&host.id) {
                if !isolation::has_forked(view, host) {
                    wanted.add(&host.name, AlertKind::HostAwaited { host: host.id });
                }
                continue;
            }
            if !view.is_alive(host.id) {
                let kind = AlertKind::HostDown { host: host.id };
                if self.is_on_its_way(view.now, host.id) {
                    wanted.keep(state.alerts.get_key_value(&kind.key()));
                } else if view.has_reporting_vms(host.id) {
                    wanted.add(&host.name, AlertKind::DaemonSilent { host: host.id });
                } else {
                    wanted.add(&host.name, kind);
                }
                continue;
            }
            for path in silent_paths(view, host) {
                let (network, for_s) = (path.to_string(), SILENCE.as_secs());
                wanted.add(&host.name, AlertKind::NetworkSilent { host: host.id, path: path.0, network, for_s });
            }
        }
        if state.is_pair() && !state.decides_by_isolation() {
            let pool = state.pool.as_ref().map_or("", |pool| pool.name.as_str());
            wanted.add(pool, AlertKind::NoQuorumServer);
        }
    }
}

pub(super) fn add_receivers(view: View<'_>, wanted: &mut Wanted) {
    let state = view.state;
    let pool = state.pool.as_ref().map_or("", |pool| pool.name.as_str());
    for name in state.receivers.keys() {
        let tried = view.findings.receiver(name);
        let why = tried.cloned().flatten().unwrap_or_default();
        let kind = AlertKind::ReceiverAway { receiver: name.clone(), why };
        match state.alerts.get_key_value(&kind.key()) {
            // Mail servers word each refusal in another way, which must not make a new event of each. A new master has not tried yet.
            Some(standing) if tried.is_none_or(Option::is_some) => wanted.keep([standing]),
            None if tried.is_some_and(Option::is_some) => wanted.add(pool, kind),
            Some(_) | None => {}
        }
    }
}

pub(super) fn add_troubles(view: View<'_>, wanted: &mut Wanted) {
    let mut raise =
        |host: &Member, reported: Option<&Option<String>>, alert: fn(HostId, String) -> AlertKind| match reported {
            None => wanted.keep(view.state.alerts.get_key_value(&alert(host.id, String::new()).key())),
            Some(None) => {}
            Some(Some(why)) => wanted.add(&host.name, alert(host.id, why.clone())),
        };
    for host in view.state.hosts() {
        raise(host, view.findings.audit_trouble(host.id), |host, why| AlertKind::AuditTrailFails { host, why });
        raise(host, view.findings.kvm_trouble(host.id), |host, why| AlertKind::KvmTrialFails { host, why });
    }
}

/// The networks on which a host, though alive, has not been heard for long.
fn silent_paths(view: View<'_>, host: &Member) -> Vec<Path> {
    let paths = (0..=u8::try_from(host.private.len()).unwrap_or(u8::MAX)).map(Path);
    paths.filter(|path| view.hosts.silence_on(view.now, host.id, *path) >= SILENCE).collect()
}

/// The one alert about a host that is out of service. Its silence is none.
fn alert_of_maintenance(host: HostId, state: &PoolState, unix_ms: u64) -> Option<AlertKind> {
    let known = state.maintenance.get(&host).filter(|known| known.stage == Stage::Out)?;
    let purpose = known.how.purpose;
    let is_late = purpose == Purpose::Reboot && unix_ms > known.since_unix_ms.saturating_add(REBOOT_MS);
    (!is_late).then_some(AlertKind::HostOutOfService { host, purpose })
}

pub(super) fn add_processors(state: &PoolState, wanted: &mut Wanted) {
    for host in state.hosts() {
        let (features, vms) = processor::lost_features(state, host);
        if !vms.is_empty() {
            wanted.add(&host.name, AlertKind::ProcessorFeatureLost { host: host.id, features, vms });
        }
    }
}
