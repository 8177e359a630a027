//! Says what would become of each VM if something failed now.
//!
//! It works out which members would be left, and asks the pool master's own rules (`Placement`) what they do then. `ev-sim` makes the
//! failures happen and compares.

mod fitness;

use std::collections::{BTreeMap, BTreeSet};

use crate::authority::Power;
use crate::availability::master::Path;
use crate::availability::master::placement::{Placement, Takeover};
use crate::ids::{HostId, MemberId, NetworkId, VmId};
use crate::pool::{AlertKind, MemberKind, PoolState};
use crate::troubles::PathFault;
use crate::vm::{Desired, Level, Vm};

/// The network between all members.
const MANAGEMENT: Path = Path(0);

/// The pool at this moment.
#[derive(Debug, Clone, Copy)]
pub struct Now<'a> {
    pub state: &'a PoolState,
    /// More than half of them must reach each other, or nothing is decided.
    pub voters: &'a BTreeSet<MemberId>,
    /// Members that answer.
    pub online: &'a BTreeSet<MemberId>,
}

impl Now<'_> {
    fn gets_vote_of(self, member: MemberId) -> bool {
        self.voters.contains(&member) && self.state.gets_vote_of(member)
    }

    fn votes_of(self, members: &BTreeSet<MemberId>) -> usize {
        members.iter().filter(|member| self.gets_vote_of(**member)).count()
    }
}

/// Something that can fail.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Failure {
    Host(HostId),
    /// All disks in a host that keep replicas.
    Storage(HostId),
    QuorumServer(MemberId),
    /// The management network or a private link, for all members that use it.
    Network(Path),
    /// One host's connection to the management network.
    Management(HostId),
    /// One host's connection to a network of VMs.
    VmNetwork(HostId, NetworkId),
}

/// How a failure affects a VM.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fate {
    Stops,
    /// From its disks, as after a power failure.
    Restarts,
    /// Its guest notices nothing, or a short pause.
    Continues,
}

/// What becomes of a VM, and why.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outlook {
    pub fate: Fate,
    pub why: String,
    /// What ends this state; `None`: nothing is worse than before.
    pub until: Option<String>,
    /// The VM's level promises more.
    pub is_less_than_promised: bool,
    /// The guest runs, but its clients can't reach it over one of its networks.
    pub is_cut_off: bool,
}

/// Everything that works and could fail.
#[must_use]
pub fn failures(now: Now<'_>) -> Vec<Failure> {
    let online = now.state.members.values().filter(|member| now.online.contains(&member.id));
    let hosts = online.clone().filter(|member| member.kind == MemberKind::Host).map(|host| host.id);
    let servers = online.clone().filter(|member| member.kind == MemberKind::QuorumServer).map(|server| server.id);
    let of_hosts = hosts.clone().map(Failure::Host).chain(hosts.clone().map(Failure::Storage));
    let of_members = of_hosts.chain(servers.map(Failure::QuorumServer));

    let used: Vec<Path> = online.flat_map(|member| paths(now, None, member.id)).collect();
    // With one member alone on it, a network carries nothing.
    let is_shared = |path: &Path| used.iter().filter(|one| *one == path).count() > 1;
    let shared: BTreeSet<Path> = used.iter().copied().filter(is_shared).collect();
    let cables = hosts.filter(|host| shared.contains(&MANAGEMENT) && paths(now, None, *host).contains(&MANAGEMENT));
    let of_networks = shared.iter().copied().map(Failure::Network).chain(cables.map(Failure::Management));

    let of_vm = |vm: &Vm| {
        let active = vm.authority.active.filter(|host| vm.authority.power != Power::Off && now.online.contains(host));
        let networks = vm.config.nics.iter().map(|nic| nic.network);
        active
            .into_iter()
            .flat_map(move |host| networks.clone().map(move |network| (host, network)))
            .collect::<Vec<_>>()
    };
    let of_vms: BTreeSet<_> = now.state.vms.values().flat_map(of_vm).collect();
    let of_vms = of_vms.into_iter().map(|(host, network)| Failure::VmNetwork(host, network));
    of_members.chain(of_networks).chain(of_vms).collect()
}

/// The pool after a failure.
pub struct After<'a> {
    now: Now<'a>,
    failure: Failure,
    /// The members that work together then: a host that can be pool master, and all that it reaches.
    group: BTreeSet<MemberId>,
    /// The memory of the hosts that have reported it.
    memory_mib: BTreeMap<HostId, u64>,
    /// The VMs whose Availability Managers know that the last host needs no lease.
    with_last_hosts: BTreeSet<VmId>,
    /// The VMs whose active host reports that their guest has not started, or has ended.
    idle: BTreeSet<VmId>,
}

impl<'a> After<'a> {
    #[must_use]
    pub fn new(now: Now<'a>, failure: Failure) -> Self {
        let lost = match failure {
            Failure::Host(member) | Failure::QuorumServer(member) => Some(member),
            Failure::Storage(_) | Failure::Network(_) | Failure::Management(_) | Failure::VmNetwork(..) => None,
        };
        // A VM continues on its other host only with a majority, so a quorum server inside it can't help.
        let is_inside = |member: MemberId| {
            let vm = now.state.vm_of_quorum_server(member).and_then(|vm| now.state.vms.get(&vm));
            vm.and_then(|vm| vm.authority.active).is_some_and(|host| failure == Failure::Host(host))
        };
        let left = now.online.iter().filter(|member| Some(**member) != lost && !is_inside(**member));
        let left: BTreeMap<MemberId, BTreeSet<Path>> =
            left.map(|member| (*member, paths(now, Some(failure), *member))).collect();
        let masters = now.state.hosts().filter(|host| now.gets_vote_of(host.id));
        let groups = masters.filter_map(|master| {
            let own = left.get(&master.id)?;
            let is_reached = |member: &MemberId, paths| *member == master.id || !own.is_disjoint(paths);
            Some(left.iter().filter(|(member, paths)| is_reached(member, paths)).map(|(member, _)| *member).collect())
        });
        let group = groups.max_by_key(|group: &BTreeSet<_>| (now.votes_of(group), group.len()));
        let group = group.unwrap_or_default();
        Self {
            now,
            failure,
            group,
            memory_mib: BTreeMap::new(),
            with_last_hosts: BTreeSet::new(),
            idle: BTreeSet::new(),
        }
    }

    /// Lets the forecast know how much memory each host has.
    #[must_use]
    pub fn with_memory(self, memory_mib: BTreeMap<HostId, u64>) -> Self {
        Self { memory_mib, ..self }
    }

    /// Lets the forecast know which VMs need no lease on their last host.
    #[must_use]
    pub fn with_last_hosts(self, with_last_hosts: BTreeSet<VmId>) -> Self {
        Self { with_last_hosts, ..self }
    }

    /// Lets the forecast know which guests do not run, although their records say so.
    #[must_use]
    pub fn with_idle(self, idle: BTreeSet<VmId>) -> Self {
        Self { idle, ..self }
    }

    /// What the failure would do to a VM. `None`: the VM is off, and nobody wants it to run.
    #[must_use]
    pub fn outlook(&self, vm: &Vm) -> Option<Outlook> {
        if vm.authority.power == Power::Off && vm.desired != Desired::Running {
            return None;
        }
        if let Some((fate, why, until)) = self.down_already(vm) {
            return Some(Outlook { fate, why, until, is_less_than_promised: false, is_cut_off: false });
        }
        let mut is_cut_off = false;
        let (fate, why, until) = match self.failure {
            Failure::Storage(host) => self.without_storage(host, vm),
            Failure::VmNetwork(host, network) => {
                is_cut_off =
                    vm.authority.active == Some(host) && vm.config.nics.iter().any(|nic| nic.network == network);
                let why =
                    if is_cut_off { "its clients can't reach it over this network" } else { "it is not concerned" };
                (Fate::Continues, why.to_owned(), is_cut_off.then(|| self.repaired()))
            }
            Failure::Host(_) | Failure::QuorumServer(_) | Failure::Network(_) | Failure::Management(_) => {
                let (mut verdict, host) = self.without_members(vm);
                // A guest that does not run can't continue, and its start needs a lease.
                if verdict.0 == Fate::Continues && host == vm.authority.active && self.idle.contains(&vm.id) {
                    let has_lease = self.can_decide() && host.is_some_and(|host| self.group.contains(&host));
                    let fate = if has_lease { Fate::Restarts } else { Fate::Stops };
                    verdict = (fate, "its guest does not run now".to_owned(), verdict.2);
                }
                match host.and_then(|host| self.shortage(vm, host, verdict.0)) {
                    Some(shortage) => {
                        is_cut_off = matches!(shortage, fitness::Shortage::Network { .. });
                        shortage.verdict()
                    }
                    None => verdict,
                }
            }
        };
        let promised = match (self.failure, vm.level) {
            (Failure::QuorumServer(_) | Failure::Network(_) | Failure::VmNetwork(..), _) | (_, Level::System) => {
                Fate::Continues
            }
            (Failure::Storage(_) | Failure::Management(_), Level::Component) => Fate::Continues,
            (_, Level::Restart | Level::Component) => Fate::Restarts,
            (_, Level::Unprotected) => Fate::Stops,
        };
        Some(Outlook {
            fate,
            why,
            until,
            is_less_than_promised: fate < promised && !self.idle.contains(&vm.id),
            is_cut_off,
        })
    }

    /// Whether the pool still has a pool master then.
    #[must_use]
    pub fn can_decide(&self) -> bool {
        let votes = self.now.votes_of(&self.group);
        let continues_alone =
            votes > 0 && matches!(self.failure, Failure::Host(host) if self.now.state.survives_loss_of(host));
        votes * 2 > self.now.voters.len() || continues_alone
    }

    fn name(&self, member: MemberId) -> String {
        self.now.state.member_name(member)
    }

    /// What ends the failure.
    fn repaired(&self) -> String {
        match self.failure {
            Failure::Host(member) | Failure::QuorumServer(member) => format!("{} is back", self.name(member)),
            Failure::Storage(host) => format!("{} has working storage again", self.name(host)),
            Failure::Network(path) => format!("{path} works again"),
            Failure::Management(host) => format!("{} is back on {MANAGEMENT}", self.name(host)),
            Failure::VmNetwork(host, _) => format!("{} is back on it", self.name(host)),
        }
    }

    /// A VM that no connected host can run now, or that fails at each start. A further failure does not make that worse.
    fn down_already(&self, vm: &Vm) -> Option<Verdict> {
        let fails = |kind: &AlertKind| matches!(kind, AlertKind::VmFailing { vm: of, .. } if *of == vm.id);
        if self.now.state.alerts_where(fails).next().is_some() {
            return Some((Fate::Stops, "it does not run now, because it ends again and again".to_owned(), None));
        }
        let is_online = |host: &HostId| self.now.online.contains(host);
        let runs = vm.authority.active.as_ref().is_some_and(is_online);
        if runs || vm.hosts.iter().any(|host| is_online(host) && vm.authority.holds_all_good(*host)) {
            return None;
        }
        let why = match vm.authority.last_host().filter(|_| vm.authority.power != Power::Off) {
            Some(last) => format!(
                "it is unknown whether {} still runs it, and no other host has its newest disks",
                self.name(last)
            ),
            None => "it does not run now, because no connected host has the newest state of its disks".to_owned(),
        };
        Some((Fate::Stops, why, self.holders_back(vm)))
    }

    /// The return of a host that has all disks of a VM.
    fn holders_back(&self, vm: &Vm) -> Option<String> {
        let holders = vm.hosts.iter().filter(|host| vm.authority.holds_all_good(**host));
        let holders = holders.map(|host| self.name(*host)).reduce(|all, one| format!("{all} or {one}"));
        holders.map(|names| format!("{names} is back"))
    }

    /// Also returns the host on which the guest runs then.
    fn without_members(&self, vm: &Vm) -> (Verdict, Option<HostId>) {
        let now = self.now;
        let left = |member: &MemberId| self.group.contains(member);
        let needs_no_vote = vm.level == Level::Unprotected
            && vm
                .authority
                .active
                .is_some_and(|host| now.online.contains(&host) && self.failure != Failure::Host(host));
        if let Some(last) = self.last_host(vm).filter(|last| !(self.can_decide() && left(last))) {
            let why = format!("no other host could start it, so {} needs no majority", self.name(last));
            return ((Fate::Continues, why, None), Some(last));
        }
        let is_other_host = |host: HostId| now.online.contains(&host) && self.failure != Failure::Host(host);
        if !now.state.hosts().any(|host| is_other_host(host.id)) {
            return ((Fate::Stops, "no host would be left".to_owned(), self.holders_back(vm)), None);
        }
        if !self.can_decide() && !needs_no_vote {
            return (self.without_majority(now.votes_of(&self.group)), None);
        }
        let has_disks = vm
            .config
            .all_disks()
            .all(|(_, disk)| vm.authority.good.get(&disk.id).is_some_and(|good| good.iter().any(left)));
        let running = vm.authority.active.filter(|_| vm.authority.power != Power::Off);
        if let Some(active) = running.filter(|active| left(active) && has_disks && self.can_decide()) {
            let is_lost = |host: &HostId| now.online.contains(host) && !left(host);
            let until = vm.hosts.iter().any(is_lost).then(|| self.repaired());
            return ((Fate::Continues, format!("it runs on {}", self.name(active)), until), Some(active));
        }
        if needs_no_vote {
            return ((Fate::Continues, "at level 0 it needs no vote".to_owned(), None), vm.authority.active);
        }
        let decision = match running {
            Some(active) => self.takeover(vm, active),
            None => self.host_for_start(vm).map_or(Takeover::Wait, Takeover::Restart),
        };
        let on = |host, fate, has| ((fate, format!("{} {has}", self.name(host)), Some(self.repaired())), Some(host));
        match decision {
            Takeover::Continue(host) => on(host, Fate::Continues, "holds its memory"),
            Takeover::Restart(host) => on(host, Fate::Restarts, "has its disks"),
            Takeover::End => ((Fate::Stops, "it was asked to shut down, so it stays off".to_owned(), None), None),
            Takeover::Wait => (self.without_host(vm), None),
        }
    }

    /// The VM's last host, if that survives the failure. While the other host takes part, its replicas can be proposed as good at any moment.
    fn last_host(&self, vm: &Vm) -> Option<HostId> {
        let takes_part = |host: &HostId| self.now.online.contains(host) && !self.now.state.is_at_rest(*host);
        let last = vm.authority.last_host().filter(|_| self.with_last_hosts.contains(&vm.id))?;
        let survives = self.now.online.contains(&last) && self.failure != Failure::Host(last);
        let is_alone = vm.level != Level::Unprotected && !vm.hosts.iter().filter(|host| **host != last).any(takes_part);
        (survives && is_alone).then_some(last)
    }

    fn without_host(&self, vm: &Vm) -> Verdict {
        let has_disks = |host: &&HostId| self.group.contains(host) && vm.authority.holds_all_good(**host);
        let spared = vm.hosts.iter().filter(has_disks).find_map(|host| Some((*host, self.now.state.stage_of(*host)?)));
        if let Some((host, stage)) = spared {
            return (Fate::Stops, format!("{} {stage}", self.name(host)), Some(self.repaired()));
        }
        let until = self.holders_back(vm).unwrap_or_else(|| self.repaired());
        (Fate::Stops, "no other host has the newest state of its disks".to_owned(), Some(until))
    }

    fn without_majority(&self, votes: usize) -> Verdict {
        let all = self.now.voters.len();
        let why = format!("only {votes} of {all} voting members would be left together, which is no majority");
        let until = match self.failure {
            Failure::Host(_) | Failure::QuorumServer(_) => {
                let is_missing = |voter: &&MemberId| !self.group.contains(voter) || !self.now.gets_vote_of(**voter);
                let silent = self.now.voters.iter().filter(is_missing).map(|voter| self.name(*voter));
                format!("{} is back", silent.collect::<Vec<_>>().join(" or "))
            }
            Failure::Storage(_) | Failure::Network(_) | Failure::Management(_) | Failure::VmNetwork(..) => {
                self.repaired()
            }
        };
        (Fate::Stops, why, Some(until))
    }

    fn without_storage(&self, host: HostId, vm: &Vm) -> Verdict {
        if !vm.hosts.contains(&host) {
            return (Fate::Continues, format!("it has no disks on {}", self.name(host)), None);
        }
        let until = Some(self.repaired());
        let is_whole = |other: &&HostId| {
            **other != host && self.now.online.contains(*other) && vm.authority.holds_all_good(**other)
        };
        // From the first checkpoint on, the other replica is behind the guest. Only the guest's memory there would fit it.
        let record = &vm.authority;
        let runs_here = record.active == Some(host) && record.power != Power::Off;
        let can_be_ahead = runs_here && vm.sends_memory() && record.memory.is_none();
        match vm.hosts.iter().find(is_whole) {
            Some(other) if can_be_ahead => {
                (Fate::Restarts, format!("{} has its disks, but not its memory", self.name(*other)), until)
            }
            Some(other) => (Fate::Continues, format!("{} serves its disks", self.name(*other)), until),
            None => (Fate::Stops, "no other host has the newest state of its disks".to_owned(), until),
        }
    }
}

impl Placement for After<'_> {
    fn state(&self) -> &PoolState {
        self.now.state
    }

    fn is_alive(&self, host: HostId) -> bool {
        self.group.contains(&host)
    }

    fn is_heard(&self, host: HostId) -> bool {
        self.is_alive(host)
    }

    /// Within a moment the record says so.
    fn has_failed_disk(&self, _: VmId, _: HostId) -> bool {
        false
    }
}

type Verdict = (Fate, String, Option<String>);

/// The networks on which a member reaches others, now or after a failure. Hosts do everything over a private link that they do over the management
/// network. A quorum server has the management network alone.
fn paths(now: Now<'_>, failure: Option<Failure>, member: MemberId) -> BTreeSet<Path> {
    let private = now.state.members.get(&member).map_or(0, |member| member.private.len());
    let all = (0..=u8::try_from(private).unwrap_or(u8::MAX)).map(Path);
    let silent = |path: Path| AlertKind::NetworkSilent { host: member, path: path.0, network: String::new(), for_s: 0 };
    let works = |path: &Path| {
        let is_cut = failure == Some(Failure::Network(*path))
            || *path == MANAGEMENT && failure == Some(Failure::Management(member));
        // A path that only loses some packets still carries votes and disks.
        let carries = now.state.fault_of_path(member, path.0).is_none_or(|fault| fault == PathFault::Loss);
        // Another host can reach a quorum server that the pool master does not. Which host lacks the network is then unknown.
        let alerts = [silent(*path), AlertKind::QuorumServerSilent { server: member }];
        !is_cut && carries && !alerts.iter().any(|kind| now.state.alerts.contains_key(&kind.key()))
    };
    all.filter(works).collect()
}

/// The backup from which a VM could be restored if all hosts were lost now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LastBackup {
    Good {
        unix_ms: u64,
    },
    /// The VM has backups, but each of them is damaged.
    Damaged,
    None,
    /// No good backup is listed, but a target has not been listed yet.
    Unknown,
}

/// When a drill last proved that a backup of a VM boots.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProvenBoot {
    At {
        unix_ms: u64,
    },
    /// No drill of this pool has proved it.
    Never,
    /// Drills ran before the pool recorded their boots.
    Unknown,
}

#[must_use]
pub fn last_backup(state: &PoolState, vm: VmId) -> LastBackup {
    match state.last_good_backup(vm) {
        Some((_, backup)) => LastBackup::Good { unix_ms: backup.unix_ms },
        None if !state.are_backups_known() => LastBackup::Unknown,
        None if crate::drill::newest_backup(state, vm).is_some() => LastBackup::Damaged,
        None => LastBackup::None,
    }
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    use super::*;
    use crate::authority::AuthorityChange;
    use crate::pool::fixtures::{H1, H2, NETWORK, QUORUM, disk_id, memory_held, place, protected, upgraded};
    use crate::pool::{Alert, Command, Settings};

    fn all() -> BTreeSet<MemberId> {
        BTreeSet::from([H1, H2, QUORUM])
    }

    fn look(state: &PoolState, online: &[MemberId], failure: Failure) -> Option<Outlook> {
        let (voters, online) = (all(), online.iter().copied().collect());
        After::new(Now { state, voters: &voters, online: &online }, failure).outlook(state.vm(1))
    }

    fn fate(state: &PoolState, online: &[MemberId], failure: Failure) -> (Fate, bool) {
        let outlook = look(state, online, failure).expect("it is to run");
        (outlook.fate, outlook.is_less_than_promised)
    }

    /// Gives each host an address on a private link.
    fn linked(mut state: PoolState) -> PoolState {
        for host in [H1, H2] {
            let host = state.members.get_mut(&host).expect("it is a member");
            host.private = vec![host.peer.ip()];
        }
        state
    }

    #[test]
    fn a_quorum_server_that_the_pool_master_misses_does_not_count_where_another_host_reaches_it() {
        let mut state = linked(protected());
        state.start(1, H1, true);
        let management = AlertKind::NetworkSilent { host: H2, path: 0, network: String::new(), for_s: 3 };
        for kind in [management, AlertKind::QuorumServerSilent { server: QUORUM }] {
            state.must(Command::AlertRaise { key: kind.key(), alert: Alert::new(0, "h2", kind) });
        }
        assert_eq!(fate(&state, &[H1, H2, QUORUM], Failure::Host(H2)).0, Fate::Stops);
    }

    #[test]
    fn only_its_last_host_helps_a_vm_and_a_silent_one_may_still_run_it() {
        let mut state = protected();
        state.start(1, H1, true);
        state.must(state.change(1, AuthorityChange::StandbyLost { host: H2 }));
        let lost = look(&state, &[H1, QUORUM], Failure::Host(H1)).unwrap();
        assert_eq!((lost.why.as_str(), lost.until.as_deref()), ("no host would be left", Some("h1 is back")));
        assert!(look(&state, &[H2, QUORUM], Failure::Host(H2)).unwrap().why.starts_with("it is unknown whether h1"));
    }

    #[test]
    fn a_dead_host_costs_what_the_level_does_not_cover() {
        let everybody = [H1, H2, QUORUM];
        let mut state = memory_held();
        assert_eq!(fate(&state, &everybody, Failure::Host(H1)), (Fate::Continues, false));
        state.must(state.change(1, AuthorityChange::StandbyLost { host: H2 }));
        assert!(fate(&state, &everybody, Failure::Host(H1)).1, "level 3 promises more");
        let mut state = protected();
        assert_eq!(look(&state, &everybody, Failure::Host(H1)), None);
        state.start(1, H1, true);
        assert_eq!(fate(&state, &everybody, Failure::Host(H1)), (Fate::Restarts, false));
        assert_eq!(fate(&state, &everybody, Failure::Host(H2)), (Fate::Continues, false));
        assert_eq!(fate(&state, &everybody, Failure::Storage(H1)), (Fate::Continues, false));
        state.must(state.change(1, AuthorityChange::ReplicaLost { disk: disk_id(1, 0), host: H2 }));
        assert_eq!(fate(&state, &everybody, Failure::Host(H1)), (Fate::Stops, true));
        assert_eq!(fate(&state, &everybody, Failure::Storage(H1)), (Fate::Stops, true));
        state.must(place(1, Level::Unprotected, &[H1]));
        assert_eq!(fate(&state, &everybody, Failure::Host(H1)), (Fate::Stops, false));
        let mut state = protected();
        state.start(1, H1, true);
        state.must(state.change(1, AuthorityChange::ReplicaLost { disk: disk_id(1, 0), host: H1 }));
        assert_eq!(fate(&state, &everybody, Failure::Host(H2)), (Fate::Stops, true), "h2 alone has its disks");
    }

    #[test]
    fn a_guest_that_the_pool_master_would_leave_off_is_said_to_stop() {
        let mut state = memory_held();
        state.wish(1, Desired::ForceOff);
        assert_eq!(fate(&state, &[H1, H2, QUORUM], Failure::Host(H1)), (Fate::Stops, true));
    }

    fn lose_uplink(state: &mut PoolState, host: HostId, through: &str) {
        let (name, uplink, through) = ("vm".to_owned(), "eno2".to_owned(), Some(through.to_owned()));
        let kind = AlertKind::UplinkDown { host, network: NETWORK, name, uplink, through, why: String::new() };
        state.must(Command::AlertRaise { key: kind.key(), alert: Alert::new(1, "host", kind) });
    }

    #[test]
    fn a_guest_continues_only_on_a_host_that_reaches_its_networks_then() {
        // The first guest would continue on a host without an uplink. The second one would lose the host that carries its frames.
        for (without, carrier, name) in [(H2, H1, "h1"), (H1, H2, "h2")] {
            let mut state = memory_held();
            lose_uplink(&mut state, without, name);
            let said = look(&state, &[H1, H2, QUORUM], Failure::Host(carrier)).expect("it runs");
            assert!(said.fate == Fate::Stops && said.is_cut_off && said.why.contains("network vm"), "{said:?}");
            assert_eq!(fate(&state, &[H1, H2, QUORUM], Failure::Host(without)), (Fate::Continues, false));
        }
    }

    #[test]
    fn a_guest_restarts_only_on_a_host_that_is_large_enough() {
        let (mut state, all) = (protected(), all());
        state.start(1, H1, true);
        let said = |memory_mib| {
            let after = After::new(Now { state: &state, voters: &all, online: &all }, Failure::Host(H1));
            after.with_memory([(H2, memory_mib)].into()).outlook(state.vm(1)).expect("it runs")
        };
        assert_eq!((said(64).fate, said(63).fate), (Fate::Restarts, Fate::Stops));
        assert_eq!(said(63).why, "h2 has 63 MiB of memory, and the VM needs 64 MiB");
    }

    #[test]
    fn without_a_majority_everything_stops_that_needs_a_vote() {
        let mut state = protected();
        state.start(1, H1, true);
        assert_eq!(fate(&state, &[H1, H2, QUORUM], Failure::QuorumServer(QUORUM)), (Fate::Continues, false));
        assert_eq!(fate(&state, &[H1, QUORUM], Failure::QuorumServer(QUORUM)), (Fate::Stops, true));
        assert_eq!(fate(&state, &[H1, H2], Failure::Host(H2)), (Fate::Stops, true));
        state.must(place(1, Level::Unprotected, &[H1]));
        assert_eq!(fate(&state, &[H1, H2], Failure::Host(H2)), (Fate::Continues, false));
    }

    #[test]
    fn the_last_host_needs_no_majority_if_its_manager_knows_that_and_the_other_host_is_away() {
        let (mut state, voters) = (protected(), all());
        state.start(1, H1, false);
        let said = |online: &[MemberId], with_rule: &[VmId], failure| {
            let now = Now { state: &state, voters: &voters, online: &online.iter().copied().collect() };
            let after = After::new(now, failure).with_last_hosts(with_rule.iter().copied().collect());
            after.outlook(state.vm(1)).expect("it runs").fate
        };
        let (vm, quorum) = (state.vm(1).id, Failure::QuorumServer(QUORUM));
        assert_eq!(said(&[H1, QUORUM], &[vm], quorum), Fate::Continues);
        assert_eq!(said(&[H1, QUORUM], &[vm], Failure::Network(MANAGEMENT)), Fate::Continues);
        assert_eq!(said(&[H1, QUORUM], &[vm], Failure::Host(H1)), Fate::Stops);
        assert_eq!(said(&[H1, QUORUM], &[], quorum), Fate::Stops);
        assert_eq!(said(&[H1, H2], &[vm], Failure::Host(H2)), Fate::Stops);
    }

    #[test]
    fn two_hosts_with_an_isolation_address_survive_the_loss_of_one_if_the_other_reaches_it() {
        let address = IpAddr::from([192, 0, 2, 200]);
        let mut state = upgraded(protected());
        state.must(Command::MemberRemove { id: QUORUM });
        let settings = Settings { isolation_address: Some(address), ..Settings::default() };
        state.must(Command::SettingsSet { settings });
        state.start(1, H1, true);
        let hosts = BTreeSet::from([H1, H2]);
        let fate = |state: &PoolState| {
            let now = Now { state, voters: &hosts, online: &hosts };
            After::new(now, Failure::Host(H1)).outlook(state.vm(1)).expect("it is to run").fate
        };
        assert_eq!(fate(&state), Fate::Restarts);
        let kind = AlertKind::IsolationAddressSilent { host: H2, address };
        state.must(Command::AlertRaise { key: kind.key(), alert: Alert::new(1, "h2", kind) });
        assert_eq!(fate(&state), Fate::Stops);
    }

    #[test]
    fn a_vm_whose_only_host_is_dead_is_down_whatever_else_fails() {
        let mut state = protected();
        state.start(1, H1, true);
        state.must(place(1, Level::Unprotected, &[H1]));
        for failure in [Failure::Storage(H2), Failure::VmNetwork(H2, NETWORK), Failure::Host(H2)] {
            let outlook = look(&state, &[H2, QUORUM], failure).expect("it is to run");
            assert_eq!((outlook.fate, outlook.is_less_than_promised), (Fate::Stops, false), "{failure:?}");
            assert_eq!(outlook.until.as_deref(), Some("h1 is back"));
        }
    }

    #[test]
    fn a_host_without_its_management_network_is_lost_only_if_it_has_no_private_link() {
        let (everybody, management) = ([H1, H2, QUORUM], Failure::Management(H1));
        let mut state = protected();
        state.start(1, H1, true);
        assert_eq!(fate(&state, &everybody, management), (Fate::Restarts, true), "level 2 promises more");
        assert_eq!(fate(&state, &everybody, Failure::Network(MANAGEMENT)), (Fate::Stops, true));
        let mut state = linked(state);
        for failure in [management, Failure::Network(MANAGEMENT), Failure::Network(Path(1))] {
            assert_eq!(fate(&state, &everybody, failure), (Fate::Continues, false), "{failure:?}");
        }
        let network = Path(1).to_string();
        let kind = AlertKind::NetworkSilent { host: H2, path: 1, network, for_s: 3 };
        state.must(Command::AlertRaise { key: kind.key(), alert: Alert::new(1, "h2", kind) });
        assert_eq!(fate(&state, &everybody, management), (Fate::Restarts, true), "the private link is down already");
        state.must(place(1, Level::Unprotected, &[H1]));
        assert_eq!(fate(&state, &everybody, management), (Fate::Continues, false));
    }

    #[test]
    fn what_can_fail_has_not_failed_yet_and_is_used() {
        let (voters, online) = (all(), all());
        let known = |state: &PoolState| failures(Now { state, voters: &voters, online: &online });
        let mut state = linked(protected());
        assert_eq!(
            known(&state)[5..],
            [Failure::Network(MANAGEMENT), Failure::Network(Path(1)), Failure::Management(H1), Failure::Management(H2)]
        );
        state.start(1, H1, true);
        assert_eq!(known(&state).last(), Some(&Failure::VmNetwork(H1, NETWORK)));
        let cut_off = look(&state, &[H1, H2, QUORUM], Failure::VmNetwork(H1, NETWORK)).expect("it runs");
        assert_eq!((cut_off.fate, cut_off.is_cut_off), (Fate::Continues, true));
        assert!(!look(&state, &[H1, H2, QUORUM], Failure::VmNetwork(H2, NETWORK)).expect("it runs").is_cut_off);
        for path in [0, 1] {
            let kind = AlertKind::NetworkSilent { host: H2, path, network: String::new(), for_s: 3 };
            state.must(Command::AlertRaise { key: kind.key(), alert: Alert::new(1, "h2", kind) });
        }
        assert_eq!(
            known(&state)[5..],
            [Failure::Network(MANAGEMENT), Failure::Management(H1), Failure::VmNetwork(H1, NETWORK)]
        );
    }
}
