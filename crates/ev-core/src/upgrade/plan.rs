//! Plans an upgrade: which hosts need it, in which order, and what prevents it.

use std::collections::{BTreeMap, BTreeSet};

use super::software::{Offer, Software, numbers, release_of};
use crate::forecast::Now;
use crate::ids::{HostId, VmId};
use crate::maintenance::{self, Wanted, Way};
use crate::moves::Situation;
use crate::pool::{Exit, MemberKind, PoolState, Stage};

const EVENKEEL: &str = "evenkeel";
const QEMU: &str = "qemu-system-x86";

type Hosts = BTreeMap<HostId, (Software, Offer)>;

/// What an upgrade would do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Plan {
    pub turns: Vec<Turn>,
    /// Each one says what to do.
    pub obstacles: Vec<String>,
    pub notes: Vec<String>,
}

/// A host that needs the upgrade.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Turn {
    pub host: HostId,
    /// How its present VMs leave. Empty if that depends on the upgrade of an earlier host.
    pub vms: Vec<(VmId, Way)>,
}

impl Plan {
    /// The VMs that restart or shut down.
    #[must_use]
    pub fn interrupts(&self) -> BTreeMap<VmId, Exit> {
        let exits = self.turns.iter().flat_map(|turn| &turn.vms).filter_map(|(vm, way)| Some((*vm, way.exit()?)));
        exits.filter(|(_, exit)| !matches!(exit, Exit::Moves { .. })).collect()
    }
}

/// Makes the plan from what the hosts have answered.
#[must_use]
pub fn plan(situation: Situation<'_>, hosts: &Hosts, allows_restarts: bool) -> Plan {
    let state = situation.now.state;
    let held = state.upgrade.as_ref().and_then(|stopped| stopped.holds);
    let needs = |host: &HostId| {
        let (software, offer) = &hosts[host];
        held == Some(*host) || software.runs_old_code() || offer.is_unfinished || !offer.packages.is_empty()
    };
    let mut order: Vec<HostId> = hosts.keys().copied().filter(needs).collect();
    // Guests can't move to an older QEMU, and must not move to a host that is half installed.
    let rank = |host: &HostId| (held != Some(*host), !hosts[host].1.is_unfinished, numbers(&hosts[host].0.qemu));
    order.sort_by_key(rank);
    let mut obstacles: Vec<String> = unwell(situation.now, held).into_iter().collect();
    if state.hosts().count() < 2 {
        obstacles.push("the pool has one host, so no VM can move away. Upgrade it with: apt full-upgrade".to_owned());
    }
    let mut turns = Vec::new();
    let is_well = obstacles.is_empty();
    for host in &order {
        let found = (is_well && rank(host) == rank(&order[0])).then(|| ways(situation, *host));
        obstacles.extend(found.iter().flat_map(|found| interruptions(state, *host, found, |_, _| allows_restarts)));
        turns.push(Turn { host: *host, vms: found.map(|found| found.vms).unwrap_or_default() });
    }
    obstacles.extend(hosts.iter().flat_map(|(host, (_, offer))| bad_packages(state, *host, offer)));
    obstacles.extend(other_qemus(state, hosts));
    obstacles.extend(hosts.iter().filter_map(|(host, (software, _))| cut_off(state, *host, software)));
    obstacles.extend(turns.iter().rev().skip(1).filter_map(|turn| no_way_back(situation, turn)));
    let mut notes = notes(state, hosts);
    if turns.iter().rev().skip(1).flat_map(|turn| &turn.vms).any(|(_, way)| matches!(way, Way::Restarts { .. })) {
        notes.push("A VM that restarts on another host may restart again when that host has its turn".to_owned());
    }
    Plan { turns, obstacles, notes }
}

/// How the VMs leave a host. Unprotected VMs move, too.
pub(super) fn ways(situation: Situation<'_>, host: HostId) -> maintenance::Plan {
    maintenance::plan(situation, host, Wanted { move_all: true, force: true, moves_s: None })
}

/// Why a host can't be emptied as requested.
pub(super) fn interruptions(
    state: &PoolState,
    host: HostId,
    found: &maintenance::Plan,
    is_allowed: impl Fn(VmId, &Way) -> bool,
) -> Vec<String> {
    let interrupted = found.vms.iter().filter_map(|(vm, way)| match way {
        Way::Restarts { why, .. } | Way::ShutsDown { why: Some(why), .. } if !is_allowed(*vm, way) => Some(format!(
            "{} can't leave {} while it runs, because {why}. To let it restart: ev pool-upgrade --allow-restarts",
            state.vms.get(vm)?.name,
            state.member_name(host)
        )),
        _ => None,
    });
    found.obstacles.iter().cloned().chain(interrupted).collect()
}

/// The guests of such a host depend on the uplink of another one.
pub(super) fn cut_off(state: &PoolState, host: HostId, software: &Software) -> Option<String> {
    let uplink = software.failed_uplink.as_ref()?;
    Some(format!("the uplink {uplink} of {} does not work. Repair it (ev network-list)", state.member_name(host)))
}

/// Unprotected VMs must return when their new host has its turn. Their old host still keeps their old disks then.
fn no_way_back(situation: Situation<'_>, turn: &Turn) -> Option<String> {
    let needed = turn.vms.iter().map(|(_, way)| if let Way::Moves { cost, .. } = way { cost.disk_bytes } else { 0 });
    (situation.hosts.get(&turn.host)?.free_bytes? < needed.sum()).then(|| {
        format!(
            "{} has too little free space to get its unprotected VMs back. Protect them (ev vm-protect), or shut them down",
            situation.now.state.member_name(turn.host)
        )
    })
}

/// A member that is silent, a host on battery, or a host that somebody else has taken out of service.
pub(super) fn absent(now: Now<'_>, held: Option<HostId>) -> Option<String> {
    now.state.members.values().chain(now.state.awaited_hosts()).find_map(|member| {
        let name = &member.name;
        if !now.online.contains(&member.id) {
            return Some(format!("{name} does not answer. Start it, or repair its network (ev alert-list)"));
        }
        if now.state.alerts.contains_key(&crate::pool::AlertKind::OnBattery { host: member.id, low: false }.key()) {
            return Some(format!("{name} runs on battery. Wait until its mains power is back"));
        }
        let stage =
            now.state.stage_of(member.id).filter(|stage| *stage != Stage::Returning && held != Some(member.id))?;
        Some(format!("{name} {stage}. Put it back: ev host-maintenance {name} --end"))
    })
}

/// A host in service that lacks the newest disks of a VM.
pub(super) fn lagging(state: &PoolState) -> Option<&str> {
    state.hosts().find(|host| state.takes_vms(host.id) && !state.is_in_sync(host.id)).map(|host| host.name.as_str())
}

fn unwell(now: Now<'_>, held: Option<HostId>) -> Option<String> {
    let lags = |name| format!("{name} lacks the newest disks of a VM. Wait until they are copied (ev vm-list)");
    absent(now, held).or_else(|| lagging(now.state).map(lags))
}

fn bad_packages(state: &PoolState, host: HostId, offer: &Offer) -> Vec<String> {
    let host = state.member_name(host);
    let removed = [EVENKEEL, QEMU].into_iter().filter(|name| offer.package(name).is_some_and(|one| one.to.is_none()));
    let removed =
        removed.map(|name| format!("apt would remove {name} from {host}. See why, there: apt --simulate full-upgrade"));
    let too_old = || {
        let (new, oldest) = (offer.package(EVENKEEL)?.to.as_ref()?, offer.oldest_release.as_ref()?);
        let mut releases = state.members.values().filter_map(|one| Some((one, release_of(state, one.id)?)));
        let (member, old) = releases.find(|(_, release)| numbers(release) < numbers(oldest))?;
        let package = if member.kind == MemberKind::Host { EVENKEEL } else { "evenkeel-quorum" };
        Some(format!(
            "{host} would get Evenkeel {new}, which can't work with {old} on {}. First give each member release {oldest}: apt install '{package}={oldest}.*'",
            member.name
        ))
    };
    removed.chain(too_old()).collect()
}

/// Guests that have reached a newer QEMU have no standby, and no way back, on a host that keeps an older one.
fn other_qemus(state: &PoolState, hosts: &Hosts) -> Option<String> {
    let offered = |offer: &Offer| offer.package(QEMU).and_then(|one| one.to.clone()).or_else(|| offer.qemu.clone());
    let after = |(software, offer): &(Software, Offer)| offered(offer).unwrap_or_else(|| software.qemu.clone());
    // Debian leaves the third number out of some versions.
    let series: BTreeSet<Vec<u64>> =
        hosts.values().map(|host| numbers(&after(host)).into_iter().take(2).collect()).collect();
    let exact: BTreeSet<String> = hosts.values().filter_map(|(_, offer)| offered(offer)).collect();
    (series.len() > 1 || exact.len() > 1).then(|| {
        let all: Vec<String> = hosts.iter().map(|(id, host)| format!("{} on {}", after(host), state.member_name(*id))).collect();
        format!("the hosts would have different versions of QEMU: {}. Give them the same package sources (apt policy {QEMU})", all.join(", "))
    })
}

fn notes(state: &PoolState, hosts: &Hosts) -> Vec<String> {
    let after = |(software, offer): &(Software, Offer)| {
        numbers(offer.package(EVENKEEL).and_then(|one| one.to.as_ref()).unwrap_or(&software.release))
    };
    let warnings = hosts.iter().flat_map(|(host, (_, offer))| {
        offer.warnings.iter().map(|warning| format!("{}: {warning}", state.member_name(*host)))
    });
    warnings.chain(older_servers(state, &hosts.values().map(after).max().unwrap_or_default())).collect()
}

/// Quorum servers have no privileges, so they can't upgrade their own machines.
pub(super) fn older_servers(state: &PoolState, release: &[u64]) -> Vec<String> {
    let servers = state.members.values().filter(|member| member.kind == MemberKind::QuorumServer);
    let older =
        servers.filter(|server| release_of(state, server.id).is_some_and(|own| numbers(own).as_slice() < release));
    older
        .map(|server| {
            format!("Upgrade the quorum server {} after the hosts, there: apt update && apt full-upgrade", server.name)
        })
        .collect()
}
