//! Every reason against a level, one at a time.

use uuid::Uuid;

use super::*;
use crate::availability::master::Storage;
use crate::pool::fixtures::{H1, H2, config, place, pool, protect, protected, upgraded, vm_id};
use crate::pool::{Command, StorageChange};
use crate::replica_place::{ReplicaPlace, StorageFolder};

fn cpu(flags: &[&str]) -> CpuFacts {
    CpuFacts {
        model: "some processor".to_owned(),
        vendor: "GenuineIntel".to_owned(),
        flags: flags.iter().map(|flag| (*flag).to_owned()).collect(),
        accelerator: "kvm".to_owned(),
        offer: None,
    }
}

fn question<'a>(state: &'a PoolState, level: Level, partner: &'a Member) -> Question<'a> {
    Question {
        guest_qemu: None,
        vm: state.vm(1),
        level,
        partner,
        partner_alive: true,
        partner_free_bytes: None,
        partner_folders: None,
        partner_memory_mib: Some(100),
        home_available_mib: Some(128),
        partner_available_mib: Some(64),
    }
}

/// What stands against level 3 after the pool's members and the VM were changed.
fn at_level_3(change: impl FnOnce(&mut PoolState)) -> Vec<Obstacle> {
    let mut state = protected();
    change(&mut state);
    let partner = &state.members[&H2];
    obstacles(&question(&state, Level::System, partner), &state)
}

fn host(state: &mut PoolState, id: HostId) -> &mut Member {
    state.members.get_mut(&id).expect("it is one of the two")
}

#[test]
fn level_3_asks_more_of_both_hosts() {
    assert_eq!(at_level_3(|_| {}), []);
    assert_eq!(at_level_3(|state| host(state, H2).qemu_version = "10.0.2".to_owned()), []);
    let other = at_level_3(|state| host(state, H1).qemu_version = "10.0.2".to_owned());
    assert!(
        matches!(&other[..], [Obstacle::OtherQemu { theirs, ours, .. }] if theirs == "7.2.0" && ours == "10.0.2"),
        "{other:?}"
    );
    for id in [H1, H2] {
        let untried = at_level_3(|state| host(state, id).memory_tracking = MemoryTracking::Untried);
        assert!(matches!(untried[..], [Obstacle::MemoryTrackingUntried(_)]), "{untried:?}");
        let why = "Linux 6.7 or newer is needed".to_owned();
        let fails = at_level_3(|state| host(state, id).memory_tracking = MemoryTracking::Fails(why.clone()));
        assert!(matches!(&fails[..], [Obstacle::NoMemoryTracking { why: told, .. }] if *told == why), "{fails:?}");
    }
    let slow = at_level_3(|state| host(state, H2).cpu.accelerator = "tcg".to_owned());
    assert!(matches!(slow[..], [Obstacle::OtherAccelerator { .. }]), "{slow:?}");
    let machine = at_level_3(|state| host(state, H2).machines.clear());
    assert!(matches!(machine[..], [Obstacle::MachineMissing { .. }]), "{machine:?}");
}

#[test]
fn level_3_needs_memory_that_is_not_in_use_on_both_hosts() {
    let state = protected();
    let partner = &state.members[&H2];
    let ask = |state: &PoolState, home, there| {
        let (home_available_mib, partner_available_mib) = (Some(home), Some(there));
        let question = question(state, Level::System, partner);
        obstacles(&Question { home_available_mib, partner_available_mib, ..question }, state)
    };
    assert_eq!(ask(&state, 80, 64), []);
    let there = ask(&state, 128, 63);
    assert!(matches!(&there[..], [Obstacle::NoMemoryFree { host, .. }] if host == "h2"), "{there:?}");
    let here = ask(&state, 79, 64);
    assert!(
        matches!(&here[..], [Obstacle::NoMemoryFree { host, needed_mib: 80, .. }] if host == "h1"),
        "the guest is off and will need its own memory as well: {here:?}"
    );
    let mut runs = state.clone();
    runs.start(1, H1, true);
    assert_eq!(ask(&runs, 16, 64), []);
    assert_eq!(ask(&runs, 15, 64).len(), 1);
    let mut is_there = state.clone();
    is_there.must(place(1, Level::System, &[H1, H2]));
    assert_eq!(ask(&is_there, 1, 1), [], "the VM itself uses it");
}

#[test]
fn level_3_needs_processors_of_one_maker_and_with_all_of_the_model() {
    let of = |model: &str, change: fn(&mut CpuFacts)| {
        at_level_3(|state| {
            for vm in state.vms.values_mut() {
                vm.config.cpu_model = model.to_owned();
            }
            for member in state.members.values_mut() {
                member.cpu.flags = FLAGS_V2.iter().map(|flag| (*flag).to_owned()).collect();
            }
            change(&mut host(state, H2).cpu);
        })
    };
    assert_eq!(of("Nehalem", |_| {}), []);
    let other = of("Nehalem", |cpu| cpu.vendor = "AuthenticAMD".to_owned());
    assert!(matches!(&other[..], [Obstacle::OtherMaker { theirs, .. }] if theirs == "AuthenticAMD"), "{other:?}");
    assert_eq!(of("Nehalem", |cpu| cpu.vendor.clear()), [], "a host that does not tell is tried");
    let less = |cpu: &mut CpuFacts| cpu.flags.retain(|flag| flag != "sse4_2");
    let lacking = of("Nehalem", less);
    assert!(matches!(&lacking[..], [Obstacle::ModelMissing { missing, .. }] if missing == "sse4_2"), "{lacking:?}");
    assert_eq!(of("qemu64", less), []);
    assert!(matches!(&of("Cascadelake-Server", less)[..], [Obstacle::ModelMissing { .. }]));
}

#[test]
fn a_partner_is_judged_by_the_models_that_its_qemu_reports() {
    let with = |models: &[(&str, &[&str])]| {
        at_level_3(|state| {
            state.vms.values_mut().for_each(|vm| vm.config.cpu_model = "Haswell-v2".to_owned());
            let owned = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
            let models = models.iter().map(|(name, missing)| ((*name).to_owned(), owned(missing))).collect();
            host(state, H2).cpu.offer = Some(crate::processor::Offer { models, ..Default::default() });
        })
    };
    assert_eq!(with(&[("Haswell-v2", &[])]), []);
    let lacking = with(&[("Haswell-v2", &["avx2"])]);
    assert!(matches!(&lacking[..], [Obstacle::ModelMissing { missing, .. }] if missing == "avx2"), "{lacking:?}");
    assert!(matches!(&with(&[])[..], [Obstacle::ModelMissing { missing, .. }] if missing.contains("QEMU")));
}

#[test]
fn level_3_needs_a_processor_that_is_the_same_everywhere_and_at_any_time() {
    let of_model = |model: &str| {
        at_level_3(|state| {
            for vm in state.vms.values_mut() {
                vm.config.cpu_model = model.to_owned();
            }
            for member in state.members.values_mut() {
                member.cpu.accelerator = "tcg".to_owned();
            }
        })
    };
    for model in ["max", "host", "max,-sse4a", "Nehalem,+invtsc", "Nehalem,invtsc=on"] {
        assert_eq!(of_model(model), [Obstacle::ImmovableProcessorModel(model.to_owned())]);
    }
    for model in ["qemu64", "Nehalem", "Nehalem,-invtsc"] {
        assert_eq!(of_model(model), []);
    }
}

#[test]
fn the_memory_of_all_that_is_or_may_be_there_must_fit() {
    let taken = |level, host| {
        at_level_3(|state| {
            protect(state, 2);
            state.must(place(2, level, &[H1, H2]));
            state.start(2, host, true);
        })
    };
    let none = Obstacle::NoMemory { host: "h2".to_owned(), memory_mib: 100, needed_mib: 128 };
    assert_eq!(taken(Level::Component, H1), []);
    assert_eq!(taken(Level::Component, H2), std::slice::from_ref(&none));
    assert_eq!(taken(Level::System, H1), [none]);
}

#[test]
fn no_level_protects_a_vm_with_a_host_that_is_smaller_than_the_vm() {
    let state = protected();
    for level in [Level::Restart, Level::Component, Level::System] {
        let small = Question { partner_memory_mib: Some(63), ..question(&state, level, &state.members[&H2]) };
        assert!(obstacles(&small, &state).iter().any(|why| why.to_string().contains("h2 has 63 MiB")), "{level:?}");
    }
}

#[test]
fn level_2_asks_for_none_of_it() {
    let mut state = protected();
    let partner = host(&mut state, H2);
    partner.qemu_version = "10.0.2".to_owned();
    partner.memory_tracking = MemoryTracking::Untried;
    let partner = &state.members[&H2];
    assert_eq!(obstacles(&question(&state, Level::Component, partner), &state), []);
}

#[test]
fn older_qemus_leave_the_screen_behind() {
    let mut state = protected();
    assert!(limitations(host(&mut state, H1)).is_some_and(|note| note.starts_with("QEMU 7.2.0 on h1")));
    host(&mut state, H1).qemu_version = "10.0.2".to_owned();
    assert_eq!(limitations(host(&mut state, H1)), None);
}

#[test]
fn adapters_that_make_each_checkpoint_longer_are_named() {
    let mut state = protected();
    assert_eq!(costly_adapters(state.vm(1)), None);
    let vm = state.vms.values_mut().next().expect("there is one");
    vm.config.devices.nic_model = NicModel::Intel;
    assert!(costly_adapters(vm).is_some_and(|note| note.ends_with("(ev vm-set vm1 --nic virtio)")));
}

#[test]
fn missing_flags_are_named_and_many_are_counted() {
    assert_eq!(flags_missing(&cpu(&["nx", "sse2"]), &cpu(&["nx", "sse2", "avx"])), None);
    assert_eq!(flags_missing(&cpu(&["nx", "sse2"]), &cpu(&["sse2"])), Some("nx".to_owned()));
    let many: Vec<String> = (0..12).map(|n| format!("f{n:02}")).collect();
    let many: Vec<&str> = many.iter().map(String::as_str).collect();
    let text = flags_missing(&cpu(&many), &cpu(&[])).unwrap();
    assert!(text.ends_with("and 4 more flags"), "{text}");
}

#[test]
fn a_slow_link_is_said_and_one_that_is_too_slow_refused_with_what_it_carried() {
    let state = protected();
    let verdict = |mbit_per_s| {
        let speed = LinkSpeed { network: "private1".to_owned(), mbit_per_s };
        link_verdict(&state.members[&H1], &state.members[&H2], speed)
    };
    assert_eq!((verdict(800), verdict(9_000)), (LinkVerdict::Fast, LinkVerdict::Fast));
    for (mbit_per_s, part) in [(799, "(private1) reached 799 Mbit/s"), (100, "from h1 to h2")] {
        let LinkVerdict::Slow(note) = verdict(mbit_per_s) else { panic!("{mbit_per_s} is slow") };
        assert!(note.contains(part), "{note}");
    }
    let LinkVerdict::TooSlow(obstacle) = verdict(99) else { panic!("it is too slow") };
    assert!(
        obstacle.to_string().contains("reached 99 Mbit/s in a test, and Level 3 and moves need at least 100"),
        "{obstacle}"
    );
}

#[test]
fn disks_need_room_in_the_folder_that_they_are_to_lie_in() {
    let mut state = upgraded(pool());
    let id = StorageId(Uuid::from_u128(1));
    let folder = StorageFolder { id, path: "/srv/fast".to_owned() };
    state.must(Command::Storages {
        change: StorageChange::Add { name: "fast".to_owned(), host: H2, folder: folder.clone() },
    });
    let mut config = config(1);
    config.disks[0].storages.insert(H2, ReplicaPlace::Storage(folder));
    let (name, size_bytes) = ("vm1".to_owned(), config.disks[0].size_bytes);
    state.must(Command::VmCreate { id: vm_id(1), name, config: Box::new(config), host: H1 });
    let ask = |away: Option<&str>, free_bytes| {
        let room = Some(Storage { free_bytes, total_bytes: 1 << 40 });
        let folders: BTreeMap<_, _> = [(id, FolderView { away: away.map(str::to_owned), room })].into();
        let question = question(&state, Level::Component, &state.members[&H2]);
        obstacles(&Question { partner_free_bytes: Some(0), partner_folders: Some(&folders), ..question }, &state)
    };
    assert_eq!(ask(None, size_bytes), [], "the default folder is full, and not needed");
    let full = ask(None, size_bytes - 1);
    assert!(matches!(&full[..], [Obstacle::NoRoom { host, .. }] if host == "storage fast of h2"), "{full:?}");
    let away = ask(Some("not mounted"), size_bytes);
    assert!(matches!(&away[..], [Obstacle::StorageAway { .. }]), "{away:?}");
}

#[test]
fn a_vm_loses_its_protection_only_on_a_host_that_is_there() {
    let mut state = protected();
    let kept =
        |state: &PoolState, there: &[HostId]| without_protection(state, state.vm(1), H1, |host| there.contains(&host));
    assert_eq!(kept(&state, &[H1, H2]), Some(H1));
    assert_eq!(kept(&state, &[H1]), Some(H1));
    assert_eq!(kept(&state, &[H2]), Some(H2), "the VM is off, and its last host can be lost for good");
    assert_eq!(kept(&state, &[]), None);
    let mut behind = state.clone();
    behind.vms.get_mut(&vm_id(1)).unwrap().authority.good.values_mut().for_each(|good| *good = [H1].into());
    assert_eq!(kept(&behind, &[H2]), None, "the older state on the second host can be the last one");
    state.start(1, H1, true);
    assert_eq!(kept(&state, &[H2]), None, "the second host is about to take over");
}
