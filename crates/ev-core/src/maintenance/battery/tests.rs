//! Power failures in a pool with VMs at each level.

use proptest::prelude::*;

use super::*;
use crate::maintenance::tests::World;
use crate::pool::fixtures::{H1, H2, vm_id};
use crate::pool::{Author, MemoryTracking, Stamped};
use crate::troubles::Supply::{Battery, LowBattery, Mains, Unknown, Unwatched};

const AT_HOME: [HostId; 4] = [H1, H1, H1, H2];

struct Site {
    world: World,
    engine: BatteryMoves,
    moves_succeed: bool,
    /// The VM of each move that was begun.
    moves: Vec<VmId>,
}

impl Site {
    fn new() -> Self {
        Self { world: World::new(), engine: BatteryMoves::default(), moves_succeed: true, moves: Vec::new() }
    }

    fn decide(&mut self, supplies: [Supply; 2]) {
        self.world.hosts.values_mut().zip(supplies).for_each(|(facts, supply)| facts.supply = supply);
        for command in self.engine.next(self.world.now, self.world.situation()) {
            self.moves.extend(if let Command::Job { vm, .. } = command { Some(vm) } else { None });
            self.world.state.must(command);
        }
    }

    /// Returns the hosts of the VMs after this time.
    fn pass(&mut self, seconds: u64, supplies: [Supply; 2]) -> [HostId; 4] {
        for _ in 0..seconds / 5 {
            self.decide(supplies);
            self.world.pass(5, self.moves_succeed);
            assert!(self.world.state.vms.values().all(|vm| vm.desired == Desired::Running));
        }
        [1, 2, 3, 4].map(|number| self.world.state.vm(number).authority.active.unwrap())
    }
}

#[test]
fn protected_vms_leave_first_and_a_new_pool_master_brings_all_back() {
    let mut site = Site::new();
    assert_eq!(site.pass(30, [Battery, Mains]), AT_HOME);
    site.decide([LowBattery, Mains]);
    assert_eq!(site.moves, [vm_id(1), vm_id(2)]);
    assert_eq!(site.pass(60, [LowBattery, Mains]), [H2; 4]);
    assert!(site.world.state.takes_vms(H1) && site.world.state.is_in_sync(H1));
    site.engine = BatteryMoves::default();
    assert_eq!(site.pass(600, [Unknown, Mains]), [H2; 4]);
    assert_eq!(site.pass(295, [Mains, Mains]), [H2; 4]);
    assert_eq!(site.pass(60, [Mains, Mains]), AT_HOME);
    assert!(site.world.state.homes.is_empty() && site.moves.len() == 6);
}

#[test]
fn nothing_moves_unless_one_host_reports_battery_and_the_other_one_mains() {
    let mut site = Site::new();
    for supplies in
        [[Unknown, Mains], [Unwatched, Mains], [Battery, Unknown], [Battery, Unwatched], [LowBattery, Battery]]
    {
        site.pass(600, supplies);
    }
    // The mains are back, and one UPS says so a little earlier.
    site.pass(10, [Battery, Mains]);
    assert_eq!(site.moves, []);
}

#[test]
fn vms_leave_again_if_their_new_host_stays_on_battery() {
    let mut site = Site::new();
    assert_eq!(site.pass(90, [Battery, Mains]), [H2; 4]);
    assert_eq!(site.pass(85, [Mains, Battery]), [H2, H2, H2, H1]);
    assert_eq!(site.pass(60, [Mains, Battery]), [H1; 4]);
}

#[test]
fn a_guest_whose_memory_cannot_be_sent_is_not_restarted() {
    let mut site = Site::new();
    site.world.state.members.get_mut(&H2).unwrap().memory_tracking = MemoryTracking::Untried;
    assert_eq!(site.pass(600, [Battery, Mains]), [H2, H1, H1, H2]);
}

#[test]
fn a_move_ends_if_the_other_host_loses_its_mains_too() {
    let mut site = Site::new();
    site.pass(30, [Battery, Mains]);
    site.decide([Battery, Mains]);
    assert!(site.world.state.vm(2).moving.is_some());
    site.decide([Battery, Battery]);
    assert!(site.world.state.vm(2).moving.is_none());
}

#[test]
fn a_failed_move_is_repeated_with_pauses_and_a_return_only_three_times() {
    let mut site = Site { moves_succeed: false, ..Site::new() };
    let count = |site: &mut Site| site.moves.drain(..).filter(|vm| *vm == vm_id(2)).count();
    site.pass(120, [Battery, Mains]);
    assert_eq!(count(&mut site), 4);
    site.moves_succeed = true;
    assert_eq!((site.pass(120, [Battery, Mains]), count(&mut site)), ([H2; 4], 1));
    site.moves_succeed = false;
    site.pass(1_000, [Mains, Mains]);
    assert!(count(&mut site) == 3 && site.world.state.homes.is_empty());
}

#[test]
fn a_vm_that_a_person_has_moved_has_no_home_to_go_back_to() {
    let mut site = Site::new();
    site.pass(90, [Battery, Mains]);
    let state = &mut site.world.state;
    assert_eq!(state.homes.get(&vm_id(2)), Some(&H1));
    let command = begin_move(state, state.vm(2), H1);
    state.apply(Stamped { unix_ms: 1_000, by: Some(Author::User("anna".to_owned())), command });
    assert_eq!(state.homes.get(&vm_id(2)), None);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 16, ..ProptestConfig::default() })]

    #[test]
    fn failures_that_alternate_between_the_hosts_move_each_vm_at_most_once(
        seconds in proptest::collection::vec([5..70_u64, 0..70, 5..70, 0..70], 50)
    ) {
        let mut site = Site::new();
        let turns = [[Battery, Mains], [Mains, Mains], [Mains, Battery], [Mains, Mains]].into_iter().cycle();
        let (mut hosts, mut changes) = (AT_HOME, [0; 4]);
        for (seconds, supplies) in seconds.concat().into_iter().zip(turns) {
            let before = std::mem::replace(&mut hosts, site.pass(seconds, supplies));
            (0..4).for_each(|vm| changes[vm] += u32::from(before[vm] != hosts[vm]));
        }
        prop_assert_eq!(changes, [1; 4]);
    }
}
