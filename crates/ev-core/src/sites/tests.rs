//! The rules of sites that the simulation does not reach.

use std::collections::BTreeMap;

use uuid::Uuid;

use super::*;
use crate::ids::{PoolId, SnapshotId};
use crate::pool::fixtures::{H1, disk_id, pool, protected, upgraded, vm_id};
use crate::pool::{AlertKind, Command, PoolState, Refusal, Sealed, SnapshotChange, SnapshotPurpose};
use crate::schedules::Keep;
use crate::vm::{DiskConfig, VmConfig};

fn command(change: SitesChange) -> Command {
    Command::Sites(Box::new(change))
}

fn of_vm(vm: u8, change: CustodyChange) -> Command {
    command(SitesChange::Vm { id: vm_id(vm), change })
}

fn id(number: u8) -> SnapshotId {
    SnapshotId(Uuid::from_u128(number.into()))
}

fn config() -> VmConfig {
    VmConfig { nics: Vec::new(), ..protected().vm(1).config.clone() }
}

fn receive(vm: u8, source: &str, round: u64, snapshot: u8) -> Command {
    let (snapshot, stance) = (id(snapshot), Stance::Owner { term: 0 });
    let staged = Staged { round, snapshot, stance, unix_ms: 0, began_as: Beginning::Empty, done: BTreeMap::new() };
    of_vm(
        vm,
        CustodyChange::Receive {
            source: source.into(),
            staged,
            host: H1,
            config: config_of(vm),
            figures: RoundFigures::default(),
        },
    )
}

fn config_of(vm: u8) -> Box<VmConfig> {
    Box::new(VmConfig { disks: vec![DiskConfig::new(0, disk_id(vm, 0), 512)], start_order: vm.into(), ..config() })
}

/// Has the VMs 1 and 2 from `office`, each with a state of its own number. `plant` offers the same VMs.
fn standby() -> PoolState {
    let mut state = upgraded(pool());
    for (number, site) in [(71, "office"), (72, "plant")] {
        let (addresses, networks, from_backups) = Default::default();
        let (token, vms, keep) = (Sealed(String::new()), Choice::All, Keep::default());
        let pulling =
            Pulling { addresses, token, vms, every_s: 300, limit_bytes_per_s: 0, networks, keep, from_backups };
        state.must(command(SitesChange::Pull { site: site.into(), pool: PoolId(Uuid::from_u128(number)), pulling }));
        let vms = [1, 2]
            .map(|vm| (vm_id(vm), SeenVm { name: String::new(), stance: Stance::Owner { term: 0 }, obstacle: None }));
        state.must(command(SitesChange::Saw { site: site.into(), seen: Seen { trouble: None, vms: vms.into() } }));
    }
    for vm in [1, 2] {
        let (source, name) = ("office".into(), format!("vm{vm}"));
        state.must(of_vm(
            vm,
            CustodyChange::Create { source, name, config: config_of(vm), host: H1, has_no_files: false },
        ));
        state.must(receive(vm, "office", 0, vm));
        state.must(Command::Snapshot { id: id(vm), change: SnapshotChange::Complete { host: H1 } });
    }
    state
}

#[test]
fn a_source_can_neither_replace_a_state_nor_write_to_the_copy_of_another_source() {
    let mut state = standby();
    for taken in [1, 2] {
        assert!(matches!(state.must_refuse(receive(1, "office", 1, taken)), Refusal::NameTaken(_)));
    }
    state.must_refuse(receive(1, "plant", 1, 3));
    state.must_refuse(of_vm(1, CustodyChange::Expire { ids: vec![id(1)] }));
    state.must(command(SitesChange::EndPulling { site: "office".into() }));
    state.must(receive(1, "plant", 1, 3));
}

#[test]
fn a_source_cannot_make_a_round_due_early() {
    let mut state = standby();
    let stance = Stance::HandedOver { term: 0, to: state.pool_id() };
    state.sites.sources.get_mut("office").unwrap().seen.vms.values_mut().for_each(|seen| seen.stance = stance);
    assert_eq!([299_999, 300_000].map(|now| due_round(&state, vm_id(1), H1, now).is_some()), [false, true]);
    state.must(of_vm(1, CustodyChange::Await { stance }));
    assert!(due_round(&state, vm_id(1), H1, 1).is_some(), "a person waits for it");
}

#[test]
fn a_copy_is_late_after_two_intervals_and_a_minute_also_if_its_source_hides_the_vm() {
    let mut state = standby();
    state.must(command(SitesChange::Saw { site: "office".into(), seen: Seen::default() }));
    assert_eq!(alerts(&state, 660_000), []);
    let late = AlertKind::CopiesLate { site: "office".into(), vms: vec!["vm1".into(), "vm2".into()] };
    assert_eq!(alerts(&state, 660_001), [late]);
}

#[test]
fn a_vm_waits_for_a_lower_start_order_unless_that_start_has_trouble() {
    let mut state = standby();
    for vm in [1, 2] {
        state.must(of_vm(vm, CustodyChange::Seize { from: Some(id(vm)) }));
    }
    state.must(of_vm(2, CustodyChange::Fit { id: id(2) }));
    state.must_refuse(Command::Snapshot { id: id(2), change: SnapshotChange::Delete });
    state.must(Command::Snapshot { id: id(2), change: SnapshotChange::Revert { off_at: state.generation(2) } });
    assert_eq!(next_step(&state, vm_id(2)), None);
    state.must(of_vm(1, CustodyChange::Note { round: 2, trouble: Some("broken".into()), percent: None }));
    assert!(matches!(next_step(&state, vm_id(2)), Some(Step::Replace { .. })));
}

#[test]
fn a_token_reads_only_the_snapshots_that_were_taken_for_its_site_and_its_vms() {
    let mut state = upgraded(protected());
    let allow = |vms| command(SitesChange::Allow { site: "depot".into(), token_hash: String::new(), vms });
    state.must(allow(Choice::All));
    let all = [
        ("for depot 1", SnapshotPurpose::Standby),
        ("for shed 1", SnapshotPurpose::Standby),
        ("monday", SnapshotPurpose::Person),
    ];
    for (number, (name, purpose)) in (1..).zip(all) {
        for change in [
            SnapshotChange::Begin { vm: vm_id(1), name: name.into(), hosts: [H1].into(), purpose },
            SnapshotChange::Taken { unix_ms: 0, not_quiesced: None, off_at: None },
            SnapshotChange::Complete { host: H1 },
        ] {
            state.must(Command::Snapshot { id: id(number), change });
        }
        assert_eq!(may_read(&state, "depot", id(number), true).is_some(), number == 1, "{name}");
    }
    state.must(allow(Choice::Label("shop".into())));
    assert!(may_read(&state, "depot", id(1), false).is_none() && catalog(&state, "depot").unwrap().vms.is_empty());
    state.must(command(SitesChange::Revoke { site: "depot".into() }));
    assert_eq!(state.snapshots_of(vm_id(1)).map(|(id, _)| id).collect::<Vec<_>>(), [id(2), id(3)]);
}

#[test]
fn hardware_that_the_host_lacks_or_that_is_damaged_does_not_fit() {
    let mut state = upgraded(pool());
    state.members.get_mut(&H1).unwrap().machines = vec![config().machine];
    let misfit = |config| {
        fit(&state, &Described { config, networks: Vec::new() }, &BTreeMap::new(), &state.members[&H1]).unwrap_err()
    };
    assert!(matches!(misfit(VmConfig { machine: "pc,dumpdtb=/etc/x".into(), ..config() }), Misfit::Machine { .. }));
    assert!(matches!(misfit(VmConfig { cpu_model: "EPYC-Genoa".into(), ..config() }), Misfit::Processor(_)));
    assert_eq!(misfit(VmConfig { disks: vec![DiskConfig::new(16, disk_id(1, 0), 512)], ..config() }), Misfit::Damaged);
}

#[test]
fn new_keys_end_the_token_of_a_standby_site() {
    let mut state = upgraded(protected());
    state.must(command(SitesChange::Allow { site: "depot".into(), token_hash: "ab".into(), vms: Choice::All }));
    let mut keys = state.shared_keys.clone();
    keys.generation += 1;
    state.must(Command::KeysRenewed { keys });
    assert_eq!(state.sites.standbys["depot"].token_hash, "");
}

#[test]
fn a_state_that_cannot_be_read_is_no_copy_and_lets_no_good_one_expire() {
    let mut state = standby();
    let expiring =
        |state: &PoolState| expired(state, vm_id(1), Keep { last: 1, ..Keep::default() }, &jiff::tz::TimeZone::UTC);
    state.must(receive(1, "office", 1, 3));
    state.must(Command::Snapshot { id: id(3), change: SnapshotChange::Complete { host: H1 } });
    state.snapshots.get_mut(&id(3)).unwrap().unix_ms = 300_000;
    state.must(of_vm(1, CustodyChange::Inspected { id: id(3), is_unreadable: true }));
    assert_eq!(due_round(&state, vm_id(1), H1, 300_001).unwrap().bases, [id(1)]);
    assert_eq!(expiring(&state), []);
    state.must_refuse(of_vm(1, CustodyChange::Expire { ids: vec![id(1)] }));
    state.must(of_vm(1, CustodyChange::Inspected { id: id(3), is_unreadable: false }));
    assert_eq!(expiring(&state), [id(1)]);
}

#[test]
fn the_replacement_of_a_lost_last_state_is_compared_too() {
    let mut state = standby();
    let stance = Stance::HandedOver { term: 0, to: state.pool_id() };
    let compares_all = |state: &PoolState, vm| state.sites.custody[&vm_id(vm)].compares_all;
    state.must(of_vm(1, CustodyChange::Await { stance }));
    for vm in [1, 2] {
        state.must(of_vm(vm, CustodyChange::CompareAll));
        state.must(receive(vm, "office", 2, vm + 2));
    }
    assert!(compares_all(&state, 1), "the start can need a further round");
    assert!(!compares_all(&state, 2), "no start waits");
}
