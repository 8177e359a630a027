//! Debian comes from another product, boots at Level 2, and lets its owner in by SSH.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use ev_tests::{DebianGuest, Pool, TestLab, eventually};

const LIMIT: Duration = Duration::from_secs(400);
const ADDRESS: &str = "10.10.3.21";

fn descriptor(kind: u8, subtype: &str, adapter: &str) -> String {
    format!(
        r#"<Envelope xmlns="http://schemas.dmtf.org/ovf/envelope/1" xmlns:ovf="http://schemas.dmtf.org/ovf/envelope/1"
  xmlns:r="http://schemas.dmtf.org/wbem/wscim/1/cim-schema/2/CIM_ResourceAllocationSettingData">
<References><File ovf:id="f" ovf:href="disk.vmdk"/></References>
<DiskSection><Disk ovf:diskId="d" ovf:fileRef="f" ovf:capacity="2147483648"/></DiskSection>
<VirtualSystem ovf:id="shop"><OperatingSystemSection ovf:id="96"/><VirtualHardwareSection>
<Item><r:InstanceID>1</r:InstanceID><r:ResourceType>3</r:ResourceType><r:VirtualQuantity>1</r:VirtualQuantity></Item>
<Item><r:AllocationUnits>byte * 2^20</r:AllocationUnits><r:InstanceID>2</r:InstanceID><r:ResourceType>4</r:ResourceType>
  <r:VirtualQuantity>768</r:VirtualQuantity></Item>
<Item><r:InstanceID>3</r:InstanceID><r:ResourceSubType>{subtype}</r:ResourceSubType><r:ResourceType>{kind}</r:ResourceType></Item>
<Item><r:HostResource>ovf:/disk/d</r:HostResource><r:InstanceID>4</r:InstanceID><r:Parent>3</r:Parent>
  <r:ResourceType>17</r:ResourceType></Item>
<Item><r:Connection>VM Network</r:Connection><r:InstanceID>5</r:InstanceID><r:ResourceSubType>{adapter}</r:ResourceSubType>
  <r:ResourceType>10</r:ResourceType></Item>
</VirtualHardwareSection></VirtualSystem></Envelope>"#
    )
}

fn by_ssh(lab: &TestLab, key: &Path, script: &str) -> Result<String, String> {
    let mut ssh = lab.command("client", "ssh").expect("the client is on");
    for option in ["StrictHostKeyChecking=no", "UserKnownHostsFile=/dev/null", "BatchMode=yes", "ConnectTimeout=30"] {
        ssh.args(["-o", option]);
    }
    let output = ssh.args(["-F", "none", "-i"]).arg(key).arg(format!("debian@{ADDRESS}")).arg(script).output();
    let output = output.expect("ssh is installed");
    let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
}

/// `place` is part of the path of the guest's first disk in its `/sys`.
fn boots(descriptor: &str, place: &str) -> (TestLab, tempfile::TempDir) {
    let lab = TestLab::up(2, 1);
    let pool = Pool::create(&lab);
    let folder = tempfile::tempdir().expect("a folder");
    let path = |name: &str| folder.path().join(name).display().to_string();
    std::fs::copy(DebianGuest::of_another_product(), path("disk.vmdk")).expect("room");
    std::fs::write(path("shop.ovf"), descriptor).expect("room");
    let settings = "#cloud-config\nbootcmd:\n  - echo by hand > /run/greeting\n";
    std::fs::write(path("settings.yaml"), settings).expect("room");
    let made = Command::new("ssh-keygen").args(["-q", "-t", "ed25519", "-N", "", "-f", &path("key")]).status();
    assert!(made.expect("ssh-keygen is installed").success());

    let cloud = ["--ssh-key", &path("key.pub"), "--cloud-init", &path("settings.yaml")];
    let import = ["vm-import", "shop", &path("shop.ovf"), "--address", &format!("{ADDRESS}/24")];
    println!("{}", pool.ok("h1", &[&import[..], &cloud].concat()));
    pool.ok("h1", &["vm-protect", "shop", "--level", "2", "--wait"]);
    pool.ok("h1", &["vm-start", "shop"]);
    let script = "hostname; cat /run/greeting; readlink -f /sys/dev/block/$(mountpoint -d /)";
    let said = eventually("a login", LIMIT, || by_ssh(&lab, Path::new(&path("key")), script));
    assert!(said.starts_with("shop\nby hand\n") && said.contains(place), "{said}");
    let inside = pool.wait_vm("h1", "shop", "the agent's words", LIMIT, |vm| vm.inside.system.is_some()).inside;
    assert!(inside.addresses.iter().any(|address| address.to_string() == ADDRESS), "{inside:?}");
    assert_eq!(pool.wait_in_sync("h1", "shop", LIMIT).level, 2);
    (lab, folder)
}

#[test]
fn debian_that_had_ide_disks_boots() {
    boots(&descriptor(5, "PIIX4", "PCNet32"), "/0000:00:01.1/ata");
}

#[test]
fn debian_that_had_sata_disks_boots_and_gets_the_same_hardware_for_scsi_and_nvme() {
    let (lab, folder) = boots(&descriptor(20, "AHCI", "E1000"), "/ata");
    let pool = Pool::of(&lab);
    let hardware = |name: &str| {
        let vm = pool.vm("h1", name);
        (vm.devices, vm.machine, vm.firmware, vm.boot, vm.disks.len(), vm.nics.len())
    };
    for (name, kind, controller, adapter) in
        [("scsi", 6, "VirtualSCSI", "VmxNet3"), ("nvme", 20, "vmware.nvme.controller", "E1000e")]
    {
        let file = folder.path().join(format!("{name}.ovf"));
        std::fs::write(&file, descriptor(kind, controller, adapter)).expect("room");
        let address = format!("{ADDRESS}/24");
        pool.ok("h1", &["vm-import", name, &file.display().to_string(), "--address", &address]);
        assert_eq!(hardware(name), hardware("shop"), "{name}");
    }
}

#[test]
fn debian_that_had_virtio_disks_boots_and_its_clone_has_a_network() {
    let (lab, folder) = boots(&descriptor(6, "virtio", "virtio"), "/virtio");
    let pool = Pool::of(&lab);
    pool.ok("h1", &["vm-shutdown", "shop", "--wait"]);
    pool.ok("h1", &["vm-snapshot", "shop", "--name", "first", "--wait"]);
    pool.ok("h1", &["snapshot-clone", "shop", "first", "copy", "--wait"]);
    pool.ok("h1", &["vm-start", "copy"]);
    let said =
        eventually("a login", LIMIT, || by_ssh(&lab, &folder.path().join("key"), "cat /sys/class/net/e*/address"));
    assert_eq!(said.trim(), pool.vm("h1", "copy").nics[0].mac);
}
