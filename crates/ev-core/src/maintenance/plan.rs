//! Plans how each VM leaves when its host goes out of service, and finds the obstacles.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use crate::authority::Power;
use crate::forecast::Now;
use crate::ids::{HostId, VmId};
use crate::move_cost::{MoveCost, disk_bytes};
use crate::moves::{HostFacts, Room, Situation, Transfer, first_accepted, targets, transfer};
use crate::pool::{Exit, Stage, needs_host};
use crate::vm::{Level, Vm};
use crate::votes::Turnout;

/// What a person has asked for.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Wanted {
    /// Also move VMs at Level 0, with their disks.
    pub move_all: bool,
    /// Shut down VMs that can't move. It overrides no obstacle of [`Plan::obstacles`].
    pub force: bool,
    /// The time in which VMs can move. `None`: any.
    pub moves_s: Option<u64>,
}

/// How a VM leaves its host, or why the VM stays.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Way {
    /// The other host has its memory already.
    MovesAtOnce {
        to: HostId,
    },
    Moves {
        to: HostId,
        cost: MoveCost,
    },
    /// The VM shuts down on the leaving host and starts on host `to`, because its memory can't be sent.
    Restarts {
        to: HostId,
        why: String,
    },
    /// The VM shuts down, and starts again when its host is back. `why`: the reason why a requested move is impossible. `instead`: how the VM could move.
    ShutsDown {
        why: Option<String>,
        instead: Option<(HostId, MoveCost)>,
    },
    /// The VM can't leave, so its host must stay in service.
    Stays {
        why: String,
    },
}

/// What happens if a host leaves now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Plan {
    /// Obstacles that keep the host in service even if all VMs can leave. No option overrides them.
    pub obstacles: Vec<String>,
    /// Each VM that needs the host.
    pub vms: Vec<(VmId, Way)>,
}

/// Makes the plan for a host.
#[must_use]
pub fn plan(situation: Situation<'_>, host: HostId, wanted: Wanted) -> Plan {
    let mut planner = Planner { now: situation.now, hosts: situation.hosts.clone(), from: host, wanted };
    let mut vms: Vec<&Vm> = situation.now.state.vms.values().filter(|vm| needs_host(vm, host)).collect();
    // The better a VM is protected, the earlier it gets room on another host.
    vms.sort_by_key(|vm| (Reverse(vm.level), vm.config.start_order, vm.id));
    let vms = vms.into_iter().map(|vm| (vm.id, planner.way(vm))).collect();
    let obstacles = lost_majority(situation.now, host).into_iter().chain(restored_disks(situation.now, host)).collect();
    Plan { obstacles, vms }
}

impl Plan {
    /// Whether the host can leave. With force, no VM stays.
    #[must_use]
    pub fn is_possible(&self) -> bool {
        self.obstacles.is_empty() && !self.vms.iter().any(|(_, way)| matches!(way, Way::Stays { .. }))
    }

    /// How each VM leaves that can.
    #[must_use]
    pub fn exits(&self) -> BTreeMap<VmId, Exit> {
        self.vms.iter().filter_map(|(vm, way)| Some((*vm, way.exit()?))).collect()
    }
}

impl Way {
    #[must_use]
    pub fn exit(&self) -> Option<Exit> {
        match self {
            Self::MovesAtOnce { to } | Self::Moves { to, .. } => Some(Exit::Moves { to: *to }),
            Self::Restarts { to, .. } => Some(Exit::Restarts { to: *to }),
            Self::ShutsDown { .. } => Some(Exit::ShutsDown),
            Self::Stays { .. } => None,
        }
    }

    /// The same for people. `host` is the one that leaves.
    #[must_use]
    pub fn words(&self, host: &str, name: impl Fn(HostId) -> String) -> String {
        match self {
            Self::MovesAtOnce { to } => format!("moves to {} at once", name(*to)),
            Self::Moves { to, cost } => format!("moves to {}{}", name(*to), cost.words()),
            Self::Restarts { to, why } => format!("restarts on {}, because {why}", name(*to)),
            Self::ShutsDown { why: None, .. } => format!("shuts down, and starts again when {host} is back"),
            Self::ShutsDown { why: Some(why), .. } => {
                format!("shuts down, and starts again when {host} is back: it can't move, because {why}")
            }
            Self::Stays { why } => format!("can't leave, because {why}"),
        }
    }
}

/// Without a majority of the voting members, VMs on the other hosts would pause.
fn lost_majority(now: Now<'_>, host: HostId) -> Option<String> {
    let serves = |other: HostId| now.online.contains(&other) && now.state.stage_of(other) != Some(Stage::Out);
    let has_others = now.state.hosts().any(|other| other.id != host && serves(other.id));
    let may_pause = |vm: &Vm| vm.level != Level::Unprotected && vm.authority.power != Power::Off;
    let left = Turnout::of(now.voters, |voter| *voter != host && now.online.contains(voter));
    // The other host of a pair gets the vote (`crate::votes`).
    let is_lost = !now.state.is_pair() && !left.is_majority();
    (is_lost && has_others && now.state.vms.values().any(may_pause)).then(|| {
        format!(
            "without {}, only {} of {} voting members would answer, and protected VMs on other hosts would pause: \
             start the silent members, or remove those that are lost for good (ev pool-show, ev host-remove, ev quorum-remove)",
            now.state.member_name(host),
            left.answering,
            left.voters
        )
    })
}

/// A VM whose disks are restored only in part can't start.
fn restored_disks(now: Now<'_>, host: HostId) -> Option<String> {
    let (number, job) = now.state.restoring_job(host)?;
    let (vm, host) = (&job.object, now.state.member_name(host));
    Some(format!("job {number} restores disks of {vm} on {host}: wait until it is over (ev job-show {number} --wait)"))
}

struct Planner<'a> {
    now: Now<'a>,
    /// VMs that are planned to move to a host have already taken their memory and space there.
    hosts: BTreeMap<HostId, HostFacts>,
    from: HostId,
    wanted: Wanted,
}

impl Planner<'_> {
    fn way(&mut self, vm: &Vm) -> Way {
        match self.way_out(vm) {
            Way::Stays { why } if self.wanted.force => Way::ShutsDown { why: Some(why), instead: None },
            way => way,
        }
    }

    fn way_out(&mut self, vm: &Vm) -> Way {
        let state = self.now.state;
        if let Some(active) = vm.authority.active.filter(|active| *active != self.from) {
            let (active, from) = (state.member_name(active), state.member_name(self.from));
            let why = format!(
                "it runs on {active}, but only {from} has its newest disks: wait until they are copied (ev vm-sync {})",
                vm.name
            );
            return Way::Stays { why };
        }
        let found = first_accepted(&targets(self.now, vm, self.from), |to| self.way_to(vm, to));
        let found = found.unwrap_or_else(|| Err("there is no other host".to_owned()));
        if vm.level == Level::Unprotected && !self.wanted.move_all {
            let instead = if let Ok((to, Way::Moves { cost, .. })) = found { Some((to, cost)) } else { None };
            return Way::ShutsDown { why: None, instead };
        }
        match found {
            Ok((to, way)) => {
                self.take(vm, to);
                way
            }
            Err(why) => Way::Stays { why },
        }
    }

    /// Says why a VM can't go there if so.
    fn way_to(&self, vm: &Vm, to: HostId) -> Result<Way, String> {
        let situation = Situation { now: self.now, hosts: &self.hosts };
        let found = transfer(situation, vm, to, Room::ForAllVms).map_err(|obstacle| obstacle.to_string())?;
        let why = match found {
            Transfer::AtOnce => return Ok(Way::MovesAtOnce { to }),
            Transfer::SendsMemory(cost) if !self.is_late(cost) => return Ok(Way::Moves { to, cost }),
            Transfer::SendsMemory(_) => "there is not enough time to send its memory".to_owned(),
            Transfer::Restart(obstacle) => obstacle.to_string(),
        };
        // At Level 0, the other host has no disks to start from. Maintenance copies disks only for VMs that keep running.
        if vm.level == Level::Unprotected { Err(why) } else { Ok(Way::Restarts { to, why }) }
    }

    fn is_late(&self, cost: MoveCost) -> bool {
        cost.time.zip(self.wanted.moves_s).is_some_and(|(time, left_s)| time > Duration::from_secs(left_s))
    }

    fn take(&mut self, vm: &Vm, to: HostId) {
        let Some(facts) = self.hosts.get_mut(&to) else { return };
        let less = |has: Option<u64>, taken: u64| has.map(|has| has.saturating_sub(taken));
        facts.free_bytes = less(facts.free_bytes, disk_bytes(vm));
        // At Level 3 its memory is there already.
        if vm.level != Level::System {
            let memory_mib = u64::from(vm.config.memory_mib);
            facts.memory_mib = less(facts.memory_mib, memory_mib);
            facts.available_mib = less(facts.available_mib, memory_mib);
        }
    }
}
