//! Alerts: what is wrong now. The pool master raises and clears them.

use serde::{Deserialize, Serialize};

use super::alert_kind::AlertKind;
use super::event_kind::EventKind;
use crate::ids::{HostId, MemberId, VmId};
use crate::pool::command::Outcome;
use crate::pool::refusal::Refusal;
use crate::pool::state::PoolState;
use crate::tolerant::or_default;
use crate::troubles::{DiskFault, PathFault};

/// Most active alerts; one more is refused (and raised when another one is over).
pub const ALERTS_MAX: usize = 10_000;

/// How much an event or alert matters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Severity {
    Info,
    Warning,
    /// A person must act.
    Error,
}

/// Something that is wrong now.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Alert {
    pub since_unix_ms: u64,
    /// Name of the host, VM or pool that it is about.
    pub object: String,
    /// `None`: it was raised by an older or a newer release.
    #[serde(default, deserialize_with = "or_default")]
    pub kind: Option<AlertKind>,
    pub severity: Severity,
    /// Made of the kind, as is `action`.
    pub text: String,
    /// What a person should do about it.
    pub action: String,
    /// Number of the first event with the same cause. The pool state notes it when the alert begins.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<u64>,
}

impl Alert {
    #[must_use]
    pub fn new(since_unix_ms: u64, object: &str, kind: AlertKind) -> Self {
        Self {
            since_unix_ms,
            severity: kind.severity(),
            object: object.to_owned(),
            text: kind.to_string(),
            action: kind.action(object),
            kind: Some(kind),
            cause: None,
        }
    }
}

impl PoolState {
    pub(in crate::pool) fn raise_alert(&mut self, key: String, mut alert: Alert) -> Result<Outcome, Refusal> {
        match self.alerts.get(&key) {
            Some(old) if old.text == alert.text && old.severity == alert.severity => return Ok(Outcome::Done),
            Some(old) => alert.since_unix_ms = old.since_unix_ms,
            None if self.alerts.len() >= ALERTS_MAX => return Err(Refusal::TooMany(ALERTS_MAX)),
            None => {}
        }
        let kind = alert.kind.clone().map(|alert| EventKind::AlertBegan { alert });
        self.add_told(alert.since_unix_ms, alert.severity, alert.object.clone(), alert.text.clone(), kind);
        self.alerts.insert(key, alert);
        Ok(Outcome::Done)
    }

    pub(in crate::pool) fn clear_alert(&mut self, key: &str, unix_ms: u64) -> Outcome {
        if let Some(alert) = self.alerts.remove(key) {
            let kind = alert.kind.map(|alert| EventKind::AlertOver { alert });
            self.add_told(unix_ms, Severity::Info, alert.object, format!("over: {}", alert.text), kind);
        }
        Outcome::Done
    }
}

/// What the alerts say about members and paths. The forecast and the links of VMs follow it.
impl PoolState {
    pub(crate) fn alerts_where(&self, fits: impl Fn(&AlertKind) -> bool) -> impl Iterator<Item = (&String, &Alert)> {
        self.alerts.iter().filter(move |(_, alert)| alert.kind.as_ref().is_some_and(&fits))
    }

    fn alert_like(&self, kind: &AlertKind) -> Option<(&String, &Alert)> {
        self.alerts.get_key_value(&kind.key())
    }

    /// The alerts about a member that answers, and whose vote is in doubt.
    pub(crate) fn alerts_of_vote(&self, member: MemberId) -> impl Iterator<Item = (&String, &Alert)> {
        let kinds = [
            AlertKind::SystemDiskFails { member, fault: DiskFault::Full, votes: false },
            AlertKind::VoteMissing { member, why: String::new() },
            AlertKind::QuorumServerSlow { server: member, ms: 0, votes: false },
        ];
        kinds.into_iter().filter_map(|kind| self.alert_like(&kind))
    }

    /// `false`: the member may answer, but the pool master can't get its vote.
    #[must_use]
    pub fn gets_vote_of(&self, member: MemberId) -> bool {
        self.alerts_of_vote(member).all(|(_, alert)| {
            matches!(
                alert.kind,
                Some(AlertKind::SystemDiskFails { votes: true, .. } | AlertKind::QuorumServerSlow { votes: true, .. })
            )
        })
    }

    #[must_use]
    pub fn has_wrong_clock(&self) -> bool {
        self.alerts_where(|kind| matches!(kind, AlertKind::ClockWrong { .. })).next().is_some()
    }

    /// The VM of this pool in which a quorum server runs.
    #[must_use]
    pub fn vm_of_quorum_server(&self, server: MemberId) -> Option<VmId> {
        let like = AlertKind::QuorumServerInPool { server, vm: VmId(uuid::Uuid::nil()), vm_name: String::new() };
        let AlertKind::QuorumServerInPool { vm, .. } = self.alert_like(&like)?.1.kind.as_ref()? else { return None };
        Some(*vm)
    }

    /// What is wrong with a path of a host, although heartbeats arrive on it.
    #[must_use]
    pub fn fault_of_path(&self, host: HostId, path: u8) -> Option<PathFault> {
        let (network, host_ids, hosts) = Default::default();
        let like = AlertKind::NetworkFaulty { path, network, host_ids, hosts, fault: PathFault::Loss };
        let AlertKind::NetworkFaulty { host_ids, fault, .. } = self.alert_like(&like)?.1.kind.as_ref()? else {
            return None;
        };
        host_ids.contains(&host).then_some(*fault)
    }
}
