//! XVA files of XenServer.

use ev_types::vm::{DiskBus, Firmware, GuestSystem};

use crate::{MIB, Shop, content};

fn structure(members: &[(&str, &str)]) -> String {
    let members =
        members.iter().map(|(name, value)| format!("<member><name>{name}</name><value>{value}</value></member>"));
    format!("<struct>{}</struct>", members.collect::<String>())
}

fn description() -> String {
    let object = |class, id, fields: &[(&str, &str)]| {
        format!("<value>{}</value>", structure(&[("class", class), ("id", id), ("snapshot", &structure(fields))]))
    };
    let drive = |id, disk, place, kind| {
        object("VBD", id, &[("VM", "Ref:1"), ("VDI", disk), ("userdevice", place), ("type", kind)])
    };
    let vm = [
        ("memory_static_max", "1073741824"),
        ("VCPUs_at_startup", "2"),
        ("HVM_boot_policy", "BIOS order"),
        ("HVM_boot_params", &structure(&[("firmware", "uefi")])),
        ("other_config", &structure(&[("base_template_name", "Windows Server 2008 R2 (64-bit)")])),
    ];
    let objects = [
        object("VM", "Ref:1", &vm),
        object("VM", "Ref:2", &[("is_a_snapshot", "<boolean>1</boolean>"), ("name_label", "monday")]),
        drive("Ref:3", "Ref:11", "1", "Disk"),
        drive("Ref:4", "Ref:10", "0", "Disk"),
        drive("Ref:5", "Ref:12", "3", "CD"),
        object("VIF", "Ref:6", &[("VM", "Ref:1"), ("device", "0"), ("network", "Ref:7"), ("MAC", "aa:00:00:00:00:01")]),
        object("network", "Ref:7", &[("name_label", "Network 0")]),
        object("VDI", "Ref:10", &[("virtual_size", "4194304")]),
        object("VDI", "Ref:11", &[("virtual_size", "2097152")]),
        object("VDI", "Ref:12", &[("name_label", "xs-tools.iso")]),
    ];
    format!(
        "<value>{}</value>",
        structure(&[("objects", &format!("<array><data>{}</data></array>", objects.concat()))])
    )
}

/// The disk `a` has an empty block, which keeps a connection alive and shifts the later numbers.
fn exported() -> Shop {
    let (shop, a, b) = (Shop::new(), content("a"), content("b"));
    shop.sh("mkdir Ref:10 Ref:11").write("ova.xml", description());
    shop.write("Ref:10/00000000", &a[..MIB]).write("Ref:10/00000002", "").write("Ref:10/00000004", &a[3 * MIB..]);
    shop.write("Ref:11/00000000", &b[..MIB]).write("Ref:11/00000001", &b[MIB..]);
    shop.sh("for block in Ref*/*; do sha1sum $block | head -c 40 > $block.checksum; done; rm Ref:10/00000002.checksum");
    // The published XXH64 of no bytes.
    shop.write("Ref:10/00000002.xxhash", "EF46DB3751D8E999");
    shop
}

const PACK: &str = "export LC_ALL=C; tar --format=v7 -cf vm.xva ova.xml Ref*/*";

#[test]
fn an_xva_file_gives_its_vm_also_when_it_is_compressed() {
    let shop = exported();
    shop.sh(PACK).sh("gzip < vm.xva > gzip.xva; zstd < vm.xva > zstd.xva");
    for name in ["vm.xva", "gzip.xva", "zstd.xva"] {
        let made = shop.import(name);
        let machine = made.machine();
        assert_eq!((machine.vcpus, machine.memory_mib, machine.firmware), (2, 1024, Firmware::Uefi));
        assert_eq!((machine.system, &made.disks[..]), (GuestSystem::Windows, &["a", "b"][..]));
        assert_eq!(machine.networks, ["Network 0"]);
        assert!(made.has_note("xs-tools.iso") && made.has_note("snapshots are not imported: monday"), "{made:?}");
    }
}

#[test]
fn an_xva_file_with_a_wrong_or_missing_block_is_refused() {
    for (damage, words) in [
        ("printf X | dd of=Ref:11/00000001 conv=notrunc", "\"Ref:11/00000001\" is damaged"),
        ("echo 0000000000000000 > Ref:10/00000002.xxhash", "\"Ref:10/00000002\" is damaged"),
        ("rm Ref:10/00000004*", "data of its disk Ref:10 is missing"),
        ("cp Ref:11/00000000 Ref:11/00000009", "\"Ref:11/00000009\" is damaged or in a wrong place"),
    ] {
        exported().sh(damage).sh(PACK).refuses("vm.xva", words);
    }
    exported().sh(PACK).sh("truncate -s 3M vm.xva").refuses("vm.xva", "its end is missing");
}

#[test]
fn xen_disks_of_an_unknown_system_get_a_note_and_no_fixed_controller() {
    let shop = exported();
    for (template, bus) in [("Other install media", None), ("Debian Bookworm 12", Some(DiskBus::Virtio))] {
        shop.write("ova.xml", description().replace("Windows Server 2008 R2 (64-bit)", template));
        let made = shop.sh(PACK).import("vm.xva");
        assert_eq!(made.description.as_ref().unwrap().extras.disk_bus, bus, "{template}");
        assert_eq!(made.has_note("Linux gets virtio disks, and Windows gets SATA disks"), bus.is_none(), "{made:?}");
    }
}

#[test]
fn a_pci_device_of_the_xen_host_is_named_in_a_note() {
    let shop = exported();
    let template = "<member><name>base_template_name";
    let device = format!("<member><name>pci</name><value>0/0000:03:00.0</value></member>{template}");
    let made = shop.write("ova.xml", description().replace(template, &device)).sh(PACK).import("vm.xva");
    assert!(made.has_note("PCI device of the host"), "{made:?}");
}
