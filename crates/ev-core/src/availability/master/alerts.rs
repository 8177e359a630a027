//! What a person should know, and do: raised when it becomes so, cleared when it is over.

mod access;
mod clocks;
mod differences;
mod isolation;
mod kept;
mod members;
mod memory;
mod sensors;
mod shutdowns;
mod storage;
mod trials;
mod uplinks;
mod vms;
mod voters;

use std::collections::BTreeMap;
use std::time::Duration;

use self::voters::Voters;
use super::guests::Guests;
use super::proposals::Proposals;
use super::view::View;
use crate::pool::{Alert, AlertKind, Causes, Command, PoolState, Severity};
use crate::time::Instant;

/// A network or a quorum server of which nothing was heard for so long is an alert; shorter gaps happen.
const SILENCE: Duration = Duration::from_secs(3);

/// A daemon that has crashed is back within this time. Its host is not called down for that.
const DAEMON_RESTART: Duration = Duration::from_secs(2);

/// Hosts find a fault of a path or a storage within this time, and report it.
const CAUSE_FOUND: Duration = Duration::from_secs(12);

/// What is wrong now.
struct Wanted {
    unix_ms: u64,
    alerts: BTreeMap<String, Alert>,
}

impl Wanted {
    fn add(&mut self, object: &str, kind: AlertKind) {
        self.alerts.insert(kind.key(), Alert::new(self.unix_ms, object, kind));
    }

    /// Keeps alerts that stand: a new master has not heard yet whether they are over.
    fn keep<'a>(&mut self, standing: impl IntoIterator<Item = (&'a String, &'a Alert)>) {
        self.alerts.extend(standing.into_iter().map(|(key, alert)| (key.clone(), alert.clone())));
    }
}

/// What the alerts need to remember. No decision about a guest depends on it.
#[derive(Debug, Default)]
pub(super) struct Alerts {
    pub(super) voters: Voters,
    members: members::Members,
    vms: vms::Vms,
    shutdowns: shutdowns::Shutdowns,
    /// Since when each alert waits that is not raised yet, by its key.
    held_back: BTreeMap<String, Instant>,
}

impl Alerts {
    pub(super) fn settle(
        &mut self,
        view: View<'_>,
        unix_ms: u64,
        (guests, proposals): (&Guests, &Proposals),
        out: &mut Vec<Command>,
    ) {
        let View { now, state, .. } = view;
        self.vms.note_lacking_memory(view);
        self.members.note_newcomers(view);
        let mut wanted = Wanted { unix_ms, alerts: BTreeMap::new() };
        self.members.add(view, &mut wanted);
        access::add_tokens(state, &mut wanted);
        access::add_certificate(state, &mut wanted);
        for kind in state
            .backup_alerts()
            .into_iter()
            .chain(state.alerts_of_secrets())
            .chain(crate::sites::alerts(state, unix_ms))
        {
            wanted.add(state.pool.as_ref().map_or("", |pool| pool.name.as_str()), kind);
        }
        members::add_receivers(view, &mut wanted);
        members::add_troubles(view, &mut wanted);
        members::add_processors(state, &mut wanted);
        self.vms.add(view, guests, proposals, &mut wanted);
        self.shutdowns.add(view, &mut wanted);
        memory::add(view, guests, &mut wanted);
        kept::add_put_aside(view, &mut wanted);
        kept::add_missing_storages(view, &mut wanted);
        storage::add(view, &mut wanted);
        uplinks::add(view, &mut wanted);
        isolation::add(view, &mut wanted);
        differences::add(view, &mut wanted);
        self.voters.add(view, &mut wanted);
        trials::add(view, &mut wanted);
        clocks::add(view, &mut wanted);
        sensors::add(view, &mut wanted);
        for (object, kind) in crate::schedules::alerts(state, wanted.unix_ms) {
            wanted.add(object, kind);
        }
        if let Some((pool, kind)) = state.pool.as_ref().zip(state.alert_of_drills()) {
            wanted.add(&pool.name, kind);
        }
        let mut wanted = wanted.alerts;
        self.hold_back(now, state, &mut wanted);
        for (key, alert) in &wanted {
            let stands =
                state.alerts.get(key).is_some_and(|old| old.text == alert.text && old.severity == alert.severity);
            // The troubles of a VM are numbered, so a mere notice can get the key of a warning. Receivers must learn that it is over.
            let is_notice = alert.kind.as_ref().is_some_and(|kind| kind.worst() == Severity::Info);
            if is_notice && state.alerts.get(key).is_some_and(|old| old.severity > Severity::Info) {
                out.push(Command::AlertClear { key: key.clone() });
            } else if !stands {
                out.push(Command::AlertRaise { key: key.clone(), alert: alert.clone() });
            }
        }
        for key in state.alerts.keys().filter(|key| !wanted.contains_key(*key)) {
            out.push(Command::AlertClear { key: key.clone() });
        }
    }

    /// The first alert must name the cause, which can take some seconds to be found. So an alert that says only what a VM lacks
    /// waits until another alert explains it, or until [`CAUSE_FOUND`] has passed.
    fn hold_back(&mut self, now: Instant, state: &PoolState, wanted: &mut BTreeMap<String, Alert>) {
        // The troubles of a VM are numbered, so a lack can get the key of another trouble.
        let is_lack = |alert: &Alert| alert.kind.as_ref().is_some_and(|kind| kind.lacking_vm().is_some());
        let new = wanted
            .iter()
            .filter(|(key, alert)| state.alerts.get(*key).is_none_or(|old| is_lack(alert) && !is_lack(old)));
        let new: Vec<_> = new.filter_map(|(key, alert)| Some((key, alert.kind.as_ref()?))).collect();
        let causes = (!new.is_empty()).then(|| Causes::of(state, &state.alerts));
        let is_explained = |key, kind| causes.as_ref().is_some_and(|causes| causes.cause_of(key, kind).is_some());
        let (before, mut waiting) = (std::mem::take(&mut self.held_back), Vec::new());
        for (key, kind) in new {
            let wait = match kind {
                AlertKind::LinkPortsBlocked { .. } | AlertKind::DriveUnusable { .. } => SILENCE * 2,
                AlertKind::HostDown { .. } | AlertKind::DaemonSilent { .. } => DAEMON_RESTART,
                // It has waited already.
                AlertKind::MemoryNotHeld { .. } => continue,
                _ if kind.lacking_vm().is_some() && !is_explained(key, kind) => CAUSE_FOUND,
                _ => continue,
            };
            let since = before.get(key).copied().unwrap_or(now);
            self.held_back.insert(key.clone(), since);
            waiting.extend((now.since(since) < wait).then(|| key.clone()));
        }
        for key in waiting {
            wanted.remove(&key);
        }
    }
}
