//! The devices on the command line, for each kind of guest.

use std::collections::BTreeSet;

use ev_types::ids::MacAddress;
use ev_types::vm::{Bus, DISKS_MAX, Firmware, NICS_MAX, NicModel};

use super::*;
use crate::accelerator::WhyNotKvm;
use crate::spec::{DiskSource, GuestPaths, Memory, NicSource};

pub(crate) fn spec(system: GuestSystem, disks: usize) -> GuestSpec {
    let paths = GuestPaths { run_dir: "/run/vm".into(), state_dir: "/state".into(), library_dir: "/library".into() };
    let disk =
        |place| DiskSource { nbd_socket: paths.nbd(place), serial: format!("serial-{place}"), place, bus: Bus::Root };
    let nic = |place| NicSource { mac: MacAddress([0x52, 0x54, 0, 0, 0, 1]), place, bus: Bus::Root };
    GuestSpec {
        name: "guest".to_owned(),
        uuid: uuid::Uuid::nil(),
        machine: "pc-q35-7.2".to_owned(),
        cpu_model: "Nehalem".to_owned(),
        vcpus: 1,
        memory_mib: 64,
        memory: Memory::Own,
        firmware: Firmware::Bios,
        firmware_disk: None,
        boot: BootSource::Iso("/library/installer".into()),
        system,
        has_bridge: true,
        disks: (0..disks).map(disk).collect(),
        nics: (0..NICS_MAX).map(nic).collect(),
        nic_model: if system == GuestSystem::Windows { NicModel::Intel } else { NicModel::Virtio },
        has_offloads: false,
        has_timers: false,
        generation_id: None,
        certificates_2023: false,
        trays: Vec::new(),
        extras: ev_types::vm::Extras::default(),
        is_paused_often: false,
        driver_cd: Some("/library/drivers".into()),
        agent_port: false,
        start: StartState::Running,
        paths,
        user: "nobody".into(),
        control_group: None,
    }
}

fn words(spec: &GuestSpec) -> Vec<String> {
    let files = OpenFiles { iso: Some(5), driver_cd: Some(6), ..OpenFiles::default() };
    let emulated = Accelerator::Tcg { reason: WhyNotKvm::NoDevice };
    let line = command_line(&Qemu::at(Path::new("qemu"), None), &emulated, spec, &files);
    line.into_iter().map(|word| word.into_string().unwrap()).collect()
}

fn devices(spec: &GuestSpec) -> Vec<Value> {
    let words = words(spec);
    let values = words.windows(2).filter(|pair| pair[0] == "-device");
    values.map(|pair| serde_json::from_str(&pair[1]).unwrap()).collect()
}

fn drivers(spec: &GuestSpec) -> BTreeSet<String> {
    devices(spec).iter().map(|device| device["driver"].as_str().unwrap().to_owned()).collect()
}

#[test]
fn windows_gets_only_devices_that_it_has_drivers_for() {
    let windows = spec(GuestSystem::Windows, 1);
    let known = ["VGA", "e1000", "ich9-ahci", "ide-cd", "ide-hd", "pcie-pci-bridge", "qemu-xhci", "usb-tablet"];
    assert_eq!(drivers(&windows), known.map(str::to_owned).into());
    let line = words(&windows).join(" ");
    assert!(line.contains("-rtc base=localtime") && line.contains("-cpu Nehalem,hv-relaxed"), "{line}");
    let line = words(&spec(GuestSystem::Linux, 1)).join(" ");
    assert!(line.contains("-rtc base=utc") && line.contains("-cpu Nehalem -smp"), "{line}");
}

#[test]
fn the_hardware_clock_of_a_guest_is_that_of_its_host() {
    for system in [GuestSystem::Linux, GuestSystem::Windows] {
        let words = words(&spec(system, 1));
        let clock = words.iter().position(|word| word == "-rtc").map(|place| &words[place + 1]);
        assert!(clock.is_some_and(|clock| clock.ends_with(",clock=host")), "{clock:?}");
    }
}

#[test]
fn the_port_of_the_guest_agent_is_added_without_changing_anything_else() {
    for system in [GuestSystem::Linux, GuestSystem::Windows] {
        let without = spec(system, DISKS_MAX);
        let with = devices(&GuestSpec { agent_port: true, ..without.clone() });
        let added: Vec<&Value> = with.iter().filter(|device| !devices(&without).contains(device)).collect();
        assert_eq!(added.len(), 2, "{added:?}");
        assert_eq!(added[1]["name"], "org.qemu.guest_agent.0");
        assert!(with.iter().all(|device| device == added[0] || device["addr"] != added[0]["addr"]), "{with:?}");
    }
}

#[test]
fn the_network_adapter_cuts_long_tcp_segments_itself() {
    let newer = GuestSpec { machine: "pc-q35-10.0".to_owned(), ..spec(GuestSystem::Windows, 1) };
    assert!(drivers(&newer).contains("e1000e") && !drivers(&newer).contains("e1000"));
    let virtio = GuestSpec { nic_model: NicModel::Virtio, ..newer };
    assert!(drivers(&virtio).contains("virtio-net-pci"));
}

#[test]
fn no_sata_disk_offers_trim_during_which_qemu_could_not_be_stopped() {
    let devices = devices(&spec(GuestSystem::Windows, DISKS_MAX));
    let disks: Vec<&Value> = devices.iter().filter(|device| device["driver"] == "ide-hd").collect();
    assert_eq!(disks.len(), DISKS_MAX);
    assert!(disks.iter().all(|disk| disk["discard_granularity"] == 0), "{disks:?}");
}

#[test]
fn each_device_has_a_place_of_its_own_and_keeps_it_when_disks_are_added() {
    for system in [GuestSystem::Linux, GuestSystem::Windows] {
        let all = devices(&spec(system, DISKS_MAX));
        let places: BTreeSet<String> =
            all.iter().map(|device| format!("{}{}", device["bus"], device["addr"])).collect();
        assert_eq!(places.len(), all.len(), "{all:?}");
        for disks in 0..DISKS_MAX {
            assert!(devices(&spec(system, disks)).iter().all(|device| all.contains(device)), "{disks} disks");
        }
    }
}

#[test]
fn a_disk_that_is_removed_moves_no_other_device() {
    for system in [GuestSystem::Linux, GuestSystem::Windows] {
        let all = devices(&spec(system, DISKS_MAX));
        for place in 0..DISKS_MAX {
            let mut left = spec(system, DISKS_MAX);
            left.disks.remove(place);
            let place_of = |device: &Value| (device["id"].clone(), device["bus"].clone(), device["addr"].clone());
            let before: Vec<_> = all.iter().map(place_of).collect();
            assert!(devices(&left).iter().all(|device| before.contains(&place_of(device))), "without disk {place}");
        }
    }
}

#[test]
fn devices_that_came_later_are_behind_the_bridge_and_keep_their_slots() {
    let mut later = spec(GuestSystem::Linux, DISKS_MAX);
    later.disks.iter_mut().for_each(|disk| disk.bus = Bus::Bridge);
    later.nics.iter_mut().for_each(|nic| nic.bus = Bus::Bridge);
    let behind: Vec<Value> = devices(&later).into_iter().filter(|device| device["bus"] == "bridge").collect();
    let slots: BTreeSet<&str> = behind.iter().map(|device| device["addr"].as_str().unwrap()).collect();
    assert_eq!((behind.len(), slots.len()), (DISKS_MAX + NICS_MAX, DISKS_MAX + NICS_MAX));
    assert!(slots.contains("0x1") && slots.contains("0x11") && slots.contains("0x18"), "{slots:?}");
    let windows = GuestSpec { machine: "pc-q35-10.0".to_owned(), nic_model: NicModel::Intel, ..later };
    assert!(!drivers(&windows).contains("e1000e"), "that one is for PCI Express only");
}

#[test]
fn the_arguments_for_kvm_give_disks_a_thread_of_their_own_unless_the_guest_is_paused_often() {
    let has = |is_paused_often, word: &str| {
        let spec = GuestSpec { is_paused_often, ..spec(GuestSystem::Linux, 1) };
        let line = command_line(&Qemu::at(Path::new("qemu"), None), &Accelerator::Kvm, &spec, &OpenFiles::default());
        line.iter().any(|argument| argument == word)
    };
    let words = ["iothread,id=disks,poll-max-ns=0", "virtio-blk-pci.ioeventfd=off"];
    assert_eq!([false, true].map(|often| words.map(|word| has(often, word))), [[true, false], [false, true]]);
}

#[test]
fn only_an_emulated_guest_that_boots_is_offered_no_event_index() {
    let lacks = |accelerator: &Accelerator, start| {
        let spec = GuestSpec { start, ..spec(GuestSystem::Linux, 1) };
        let line = command_line(&Qemu::at(Path::new("qemu"), None), accelerator, &spec, &OpenFiles::default());
        line.iter().any(|argument| argument == "virtio-device.event_idx=off")
    };
    let tcg = Accelerator::Tcg { reason: WhyNotKvm::NoDevice };
    assert!(lacks(&tcg, StartState::Running) && lacks(&tcg, StartState::Throwaway));
    assert!(!lacks(&tcg, StartState::Waiting) && !lacks(&tcg, StartState::Never), "a running guest may use it");
    assert!(!lacks(&Accelerator::Kvm, StartState::Running));
}

#[test]
fn windows_gets_the_timers_of_hyper_v_only_with_a_machine_type_of_qemu_10() {
    let has_them = |system, machine: &str, has_timers| {
        words(&GuestSpec { machine: machine.to_owned(), has_timers, ..spec(system, 1) }).join(" ").contains("hv-stimer")
    };
    assert!(has_them(GuestSystem::Windows, "pc-q35-10.0", true));
    assert!(!has_them(GuestSystem::Windows, "pc-q35-10.0", false), "its standby must get what the running guest has");
    assert!(!has_them(GuestSystem::Windows, "pc-q35-7.2", true) && !has_them(GuestSystem::Linux, "pc-q35-10.0", true));
}
