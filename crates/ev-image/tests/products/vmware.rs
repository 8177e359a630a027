//! The folder of a VM of ESXi or Workstation.

use ev_types::vm::{Firmware, GuestSystem};

use crate::{Shop, as_editors_save, ovf};

const VMX: &str = r#".encoding = "UTF-8"
memSize = "2048"
numvcpus = "4"
guestOS = "windows9srv-64"
firmware = "efi"
scsi0.present = "TRUE"
scsi0:10.present = "TRUE"
scsi0:10.fileName = "b.vmdk"
scsi0:2.present = "TRUE"
scsi0:2.fileName = "till.vmdk"
scsi0:3.present = "FALSE"
scsi0:3.fileName = "removed.vmdk"
sata0:0.present = "TRUE"
sata0:0.deviceType = "cdrom-image"
sata0:0.fileName = "/vmfs/volumes/store/setup.iso"
ethernet0.present = "TRUE"
ethernet0.networkName = "Büro |22A|22"
ethernet0.generatedAddress = "00:0c:29:00:00:01"
usb.present = "TRUE"
vtpm.present = "TRUE"
"#;

fn descriptor(extents: &str) -> String {
    format!("# Disk DescriptorFile\nversion=1\nCID=fffffffe\nparentCID=ffffffff\ncreateType=\"vmfs\"\n{extents}\n")
}

fn esxi() -> Shop {
    let shop = Shop::new();
    shop.sh("cp a.raw till-flat.vmdk").write("till.vmdk", descriptor(r#"RW 8192 VMFS "till-flat.vmdk""#));
    shop.write("till.vmx", VMX);
    shop
}

#[test]
fn a_vmx_file_gives_the_same_vm_in_each_form_and_from_its_folder() {
    let shop = esxi();
    let plain = shop.import("till.vmx");
    let machine = plain.machine();
    assert_eq!((machine.vcpus, machine.memory_mib, machine.firmware), (4, 2048, Firmware::Uefi));
    assert_eq!((machine.system, &plain.disks[..]), (GuestSystem::Windows, &["a", "b"][..]));
    assert_eq!(machine.networks, ["Büro \"A\""]);
    assert_eq!(plain.description.as_ref().unwrap().macs, [Some("00:0c:29:00:00:01".to_owned())]);
    assert!(["setup.iso", "USB controller", "TPM"].iter().all(|words| plain.has_note(words)), "{plain:?}");
    assert!(plain.description.as_ref().unwrap().extras.tpm && plain.has_note("gets an empty one"), "{plain:?}");
    assert_eq!(shop.import("").description, plain.description);
    let other_case = VMX.replace("memSize", "MEMSIZE").replace("fileName", "filename").replace("TRUE", "true");
    for bytes in as_editors_save(VMX).into_iter().chain([other_case.replace(" = ", "=").into_bytes()]) {
        assert_eq!(shop.write("till.vmx", bytes).import("till.vmx").description, plain.description);
    }
    assert_eq!(shop.write("till.vmx", format!("{VMX}bios.hddOrder = \"scsi0:10\"")).import("").disks, ["b", "a"]);
}

#[test]
fn a_disk_in_several_files_is_put_together() {
    let shop = esxi();
    shop.sh("qemu-img convert -O vmdk -o subformat=twoGbMaxExtentSparse a.raw one.vmdk");
    shop.sh("head -c 1M a.raw > first; tail -c 1M a.raw > last; cat b.raw first > padded");
    shop.sh("qemu-img convert -O vmdk -o subformat=twoGbMaxExtentSparse last last.vmdk");
    let mixed = descriptor("RW 2048 FLAT \"padded\" 4096\nRW 4096 ZERO\nRW 2048 SPARSE \"last-s001.vmdk\"");
    shop.write("mixed.vmdk", &mixed);
    for name in ["till.vmdk", "till-flat.vmdk", "one.vmdk", "mixed.vmdk"] {
        assert_eq!(shop.import(name).disks, ["a"], "{name}");
    }
    for bytes in as_editors_save(&mixed) {
        assert_eq!(shop.write("mixed.vmdk", bytes).import("mixed.vmdk").disks, ["a"]);
    }
    shop.refuses("one-s001.vmdk", "only one part of a disk");
    shop.sh("truncate -s -64K one-s001.vmdk").try_import("one.vmdk").expect_err("its last block is missing");
    shop.sh("truncate -s -512 till-flat.vmdk").refuses("till.vmdk", "4194304 are declared");
}

#[test]
fn no_file_is_read_that_lies_outside_of_the_folder() {
    let shop = esxi();
    shop.sh("mkdir vm; ln -s ../a.raw vm/link");
    let whole = shop.path("a.raw");
    for (name, words) in [("../a.raw", "outside"), (whole.to_str().unwrap(), "outside"), ("link", "missing")] {
        shop.write("vm/till.vmdk", descriptor(&format!("RW 8192 FLAT \"{name}\" 0"))).refuses("vm/till.vmdk", words);
        shop.sh("tar -C vm -cf vm.tar till.vmdk").refuses("vm.tar", words);
    }
    // Disks on two datastores often have the same name.
    shop.write("till.vmx", VMX.replace("b.vmdk", "/vmfs/volumes/other/till.vmdk")).refuses("till.vmx", "outside");
}

#[test]
fn a_vm_with_snapshots_or_without_its_disks_is_refused() {
    let shop = esxi();
    let changes = descriptor(r#"RW 8192 SESPARSE "till-000001-sesparse.vmdk""#).replace("=ffffffff", "=12345678");
    shop.write("till.vmdk", changes).refuses("till.vmx", "delete the VM's snapshots");
    shop.sh("rm till.vmdk").refuses("till.vmx", "\"till.vmdk\", but this file is missing");
}

#[test]
fn a_descriptor_is_recognised_if_its_first_sector_ends_within_a_character() {
    let shop = esxi();
    // Each letter has two bytes, so the sector ends within a letter in one of the two cases.
    for space in ["", " "] {
        let lines = format!("#{space}{}\nRW 8192 VMFS \"till-flat.vmdk\"", "касса".repeat(60));
        assert_eq!(shop.write("till.vmdk", descriptor(&lines)).import("till.vmx").disks, ["a", "b"]);
    }
}

#[test]
fn an_ovf_file_is_not_silently_preferred_to_a_vmx_file() {
    let shop = esxi();
    assert!(shop.write("old.ovf", ovf(&[])).refuses("", "older export").contains("till.vmx"));
    assert_eq!(shop.import("till.vmx").disks, ["a", "b"]);
    assert_eq!(shop.import("old.ovf").disks, ["a"]);
    let made = shop.sh("tar cf both.ova old.ovf till.vmx a.vmdk").import("both.ova");
    assert!(made.disks == ["a"] && made.has_note("till.vmx was not read"), "{made:?}");
}
