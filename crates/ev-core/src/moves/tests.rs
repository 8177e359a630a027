//! How VMs get from host 1 to host 2, and what prevents it.

use uuid::Uuid;

use super::*;
use crate::authority::AuthorityChange;
use crate::ids::MemberId;
use crate::pool::fixtures::{H1, H2, create, disk_id, member, memory_held, protect, upgraded, vm_id};
use crate::pool::{Command, Leaving, MaintenanceChange, MemberKind, MemoryTracking, PoolState, Purpose};

const H4: HostId = MemberId(4);

struct Pool {
    state: PoolState,
    online: BTreeSet<MemberId>,
    hosts: BTreeMap<HostId, HostFacts>,
}

impl Pool {
    /// Host 1 runs VM 1 at Level 3, VM 2 at Level 2 and VM 3 at Level 0. Each has 64 MiB of memory. Host 2 keeps the
    /// memory of VM 1.
    fn new() -> Self {
        let mut state = upgraded(memory_held());
        protect(&mut state, 2);
        state.must(create(3));
        for number in [2, 3] {
            state.start(number, H1, true);
        }
        Self { state, online: [H1, H2].into(), hosts: BTreeMap::new() }
    }

    fn now(&self) -> Now<'_> {
        Now { state: &self.state, voters: &self.online, online: &self.online }
    }

    fn to(&self, host: HostId, number: u8, room: Room) -> Result<Transfer, MoveObstacle> {
        transfer(Situation { now: self.now(), hosts: &self.hosts }, self.state.vm(number), host, room)
    }

    fn targets(&self, number: u8) -> Vec<HostId> {
        targets(self.now(), self.state.vm(number), H1)
    }

    /// The answer to a plan.
    fn ask(&self, number: u8) -> Result<Transfer, MoveObstacle> {
        self.to(H2, number, Room::ForAllVms)
    }

    fn facts(&mut self, host: HostId) -> &mut HostFacts {
        self.hosts.entry(host).or_default()
    }
}

#[test]
fn a_vm_keeps_running_if_its_memory_is_on_the_other_host_or_can_be_sent() {
    let pool = Pool::new();
    assert_eq!(pool.ask(1), Ok(Transfer::AtOnce));
    for number in [2, 3] {
        assert_eq!(pool.ask(number), Ok(Transfer::SendsMemory(MoveCost::of(pool.state.vm(number), None))));
    }
}

#[test]
fn a_vm_whose_memory_cannot_be_sent_can_restart_on_the_other_host() {
    let why = |change: fn(&mut Pool), number| {
        let mut pool = Pool::new();
        change(&mut pool);
        match pool.ask(number) {
            Ok(Transfer::Restart(why)) => why,
            other => panic!("{other:?}"),
        }
    };
    let untried = |pool: &mut Pool| {
        pool.state.members.get_mut(&H2).expect("a member").memory_tracking = MemoryTracking::Untried;
    };
    let slow = |pool: &mut Pool| {
        pool.facts(H2).link = Some(LinkSpeed { network: "private1".to_owned(), mbit_per_s: 99 });
    };
    let old = |pool: &mut Pool| {
        pool.facts(H1).old_managers = [vm_id(2), vm_id(3)].into();
    };
    for number in [2, 3] {
        let of_h2 = Obstacle::MemoryTrackingUntried("h2".to_owned());
        assert_eq!(why(untried, number), MoveObstacle::Unsuitable(of_h2));
        assert!(matches!(why(slow, number), MoveObstacle::Unsuitable(Obstacle::LinkTooSlow { .. })));
        assert_eq!(why(old, number), MoveObstacle::OldManager { host: "h1".to_owned(), vm: vm_id(number) });
    }
}

#[test]
fn only_a_person_can_restart_a_vm_on_a_host_that_is_too_small_for_all_its_vms() {
    let mut pool = Pool::new();
    // The host keeps the memory of VM 1. With VM 2, it needs 128 MiB.
    pool.facts(H2).memory_mib = Some(127);
    let too_small = Obstacle::NoMemory { host: "h2".to_owned(), memory_mib: 127, needed_mib: 128 };
    for number in [2, 3] {
        assert_eq!(pool.ask(number), Err(MoveObstacle::Unsuitable(too_small.clone())));
        assert!(pool.to(H2, number, Room::ForThisGuest).is_ok());
    }
    pool.facts(H2).available_mib = Some(63);
    for number in [2, 3] {
        let refused = pool.to(H2, number, Room::ForThisGuest);
        assert!(matches!(refused, Err(MoveObstacle::Unsuitable(Obstacle::NoMemoryFree { .. }))), "{refused:?}");
    }
}

#[test]
fn a_protected_vm_moves_only_to_a_host_that_has_its_newest_disks() {
    let mut pool = Pool::new();
    pool.state.must(Command::MemberAdd { member: Box::new(member(4, MemberKind::Host)) });
    pool.online.insert(H4);
    let refused = pool.to(H4, 2, Room::ForThisGuest).unwrap_err().to_string();
    assert!(refused.contains("ev vm-protect vm2 --level 2 --host h4 --wait"), "{refused}");
    assert!(pool.to(H4, 3, Room::ForAllVms).is_ok(), "the disks of an unprotected VM are copied");

    pool.state.must(pool.state.change(2, AuthorityChange::ReplicaLost { disk: disk_id(2, 0), host: H2 }));
    let out_of_date = MoveObstacle::OutOfDate { host: "h2".to_owned(), vm: "vm2".to_owned() };
    assert_eq!(pool.to(H2, 2, Room::ForThisGuest), Err(out_of_date));
}

#[test]
fn an_unprotected_vm_moves_to_the_host_with_the_fewest_vms_that_can_take_it() {
    let mut pool = Pool::new();
    pool.state.must(Command::MemberAdd { member: Box::new(member(4, MemberKind::Host)) });
    pool.online.insert(H4);
    assert_eq!((pool.targets(2), pool.targets(3)), (vec![H2], vec![H4, H2]));
    let choice = |pool: &Pool| {
        first_accepted(&pool.targets(3), |to| pool.to(to, 3, Room::ForAllVms)).map(|found| found.map(|(to, _)| to))
    };
    assert_eq!(choice(&pool), Some(Ok(H4)));
    pool.facts(H4).memory_mib = Some(63);
    assert_eq!(choice(&pool), Some(Ok(H2)));
    pool.online.remove(&H2);
    let too_small = Obstacle::TooLarge { host: "h4".to_owned(), memory_mib: 63, left_mib: 63, needed_mib: 64 };
    assert_eq!(choice(&pool), Some(Err(MoveObstacle::Unsuitable(too_small))), "h2 is down, so h4 is the best");
    pool.online.remove(&H4);
    pool.online.insert(H2);
    assert_eq!(pool.targets(3), [H2, H4]);
}

#[test]
fn no_vm_moves_to_a_host_that_is_down_or_leaving() {
    let mut pool = Pool::new();
    pool.online.remove(&H2);
    for number in [1, 2, 3] {
        let is_down = Obstacle::PartnerDown("h2".to_owned());
        assert_eq!(pool.ask(number), Err(MoveObstacle::Unsuitable(is_down)));
    }
    pool.online.insert(H2);
    let how = Leaving {
        purpose: Purpose::Reboot,
        force: false,
        stay: false,
        system_stops: false,
        at_once: false,
        until: None,
    };
    let change = MaintenanceChange::Begin { how, boot: Uuid::nil(), vms: BTreeMap::new() };
    pool.state.must(Command::Maintenance { host: H2, change });
    for number in [1, 2, 3] {
        let refused = pool.to(H2, number, Room::ForThisGuest).unwrap_err();
        assert_eq!(refused.to_string(), "h2 is leaving");
    }
}

#[test]
fn an_unprotected_vm_does_not_move_into_the_memory_that_protected_vms_need() {
    let mut pool = Pool::new();
    pool.facts(H2).memory_mib = Some(150);
    assert!(matches!(pool.ask(3), Err(MoveObstacle::Reserved { .. })), "{:?}", pool.ask(3));
    assert!(pool.ask(2).is_ok(), "the memory is kept for this one");
    pool.state.settings.memory_reserve = false;
    assert!(pool.ask(3).is_ok());
}

#[test]
fn an_availability_manager_of_an_earlier_release_takes_no_guest_of_an_older_qemu() {
    let mut pool = Pool::new();
    pool.facts(H2).needs_same_qemu = [vm_id(2)].into();
    assert!(matches!(pool.ask(2), Ok(Transfer::SendsMemory(_))));
    pool.state.members.get_mut(&H2).unwrap().qemu_version = "10.0.2".to_owned();
    assert!(matches!(pool.ask(2), Ok(Transfer::Restart(MoveObstacle::OldManager { .. }))));
    assert!(matches!(pool.ask(3), Ok(Transfer::SendsMemory(_))));
}
