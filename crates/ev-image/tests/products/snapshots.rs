//! Disks of VMs that have snapshots. No single file has the current data of such a disk.

use crate::Shop;

const ID: &str = "0a1b2c3d-1111-2222-3333-444455556666";
const OUTDATED: &str = "has the newer data";

#[test]
fn a_disk_of_virtualbox_with_a_snapshot_is_refused() {
    let shop = Shop::new();
    let settings = |child: &str| {
        format!(
            r#"<?xml version="1.0"?><VirtualBox><Machine><MediaRegistry><HardDisks>
            <HardDisk location="till.vdi">{child}</HardDisk>
            </HardDisks></MediaRegistry></Machine></VirtualBox>"#
        )
    };
    shop.sh("mkdir vm; qemu-img convert -O vdi a.raw vm/till.vdi");
    assert_eq!(shop.write("vm/till.vbox", settings("")).import("vm/till.vdi").disks, ["a"]);
    shop.write("vm/till.vbox", settings(&format!(r#"<HardDisk location="Snapshots/{ID}.vdi"/>"#)));
    for name in ["vm", "vm/till.vdi"] {
        assert!(shop.refuses(name, OUTDATED).contains(ID), "{name}");
    }
    assert_eq!(shop.sh("cp b.raw vm").import("vm/b.raw").disks, ["b"]);
}

#[test]
fn a_disk_of_hyper_v_with_a_checkpoint_is_refused() {
    let shop = Shop::new();
    shop.sh("qemu-img convert -O vhdx a.raw till.vhdx");
    assert_eq!(shop.write(&format!("till_data_{ID}.avhdx"), "").import("till.vhdx").disks, ["a"]);
    shop.write(&format!("till_{ID}.avhdx"), "").refuses("till.vhdx", OUTDATED);
}

#[test]
fn a_disk_of_vmware_with_a_snapshot_is_refused() {
    let shop = Shop::new();
    shop.sh("qemu-img convert -O vmdk -o subformat=monolithicFlat a.raw till.vmdk");
    assert_eq!(shop.sh("cp b.vmdk till-241231.vmdk").import("till.vmdk").disks, ["a"], "a date is no snapshot");
    shop.sh("qemu-img create -f vmdk -F vmdk -b till.vmdk till-000001.vmdk");
    for name in ["till.vmdk", "till-flat.vmdk"] {
        assert!(shop.refuses(name, OUTDATED).contains("till-000001.vmdk"), "{name}");
    }
}

#[test]
fn a_vmdk_with_the_changes_since_a_snapshot_of_virtualbox_is_refused() {
    let shop = Shop::new();
    let whole = std::fs::read(shop.sh("qemu-img convert -O vmdk a.raw c.vmdk").path("c.vmdk")).unwrap();
    // The description begins in the second sector, and zeroes follow it.
    let end = 512 + whole[512..].iter().position(|byte| *byte == 0).unwrap();
    let with_parent = |id: &str| {
        let (mut bytes, line) = (whole.clone(), format!("ddb.uuid.parent=\"{id}\"\n"));
        bytes[end..end + line.len()].copy_from_slice(line.as_bytes());
        bytes
    };
    assert_eq!(shop.write("c.vmdk", with_parent("00000000-0000-0000-0000-000000000000")).import("c.vmdk").disks, ["a"]);
    shop.write("c.vmdk", with_parent(ID)).refuses("c.vmdk", "only the changes since a snapshot");
}
