//! Archives as people pack them, and compressed and divided files.

use std::fs;

use ev_image::Preview;

use crate::{Shop, ovf};

#[test]
fn an_archive_is_read_however_it_was_packed() {
    let shop = Shop::new();
    shop.write("vm.ovf", ovf(&[]))
        .write("._vm.ovf", b"\0\x05\x16\x07\xb0")
        .sh("mkdir in; cp vm.ovf ._vm.ovf a.vmdk in");
    for (name, script) in [
        ("plain.ova", "tar cf plain.ova vm.ovf a.vmdk"),
        ("old.ova", "tar --format=v7 -cf old.ova vm.ovf a.vmdk"),
        ("dot.ova", "tar -C in -cf dot.ova ."),
        ("folder.ova", "tar cf folder.ova in"),
        ("saved.ovf", "cp plain.ova saved.ovf"),
        ("plain.ova.gz", "gzip -k plain.ova"),
        ("in", "true"),
    ] {
        let made = shop.sh(script).import(name);
        assert_eq!((made.machine().memory_mib, &made.disks[..]), (512, &["a"][..]), "{name}");
    }
    shop.sh("cp vm.ovf other.ovf; tar cf two.ova vm.ovf other.ovf a.vmdk").refuses("two.ova", "several VMs");
}

#[test]
fn a_file_is_found_by_each_form_of_its_name() {
    let shop = Shop::new();
    let long = "long".repeat(40);
    for (written, name) in
        [("./c.vmdk", "c.vmdk"), ("my%20disk.vmdk", "my disk.vmdk"), ("D.VMDK", "d.vmdk"), (&long, &long)]
    {
        fs::copy(shop.path("a.vmdk"), shop.path(name)).unwrap();
        assert_eq!(shop.import_ovf(&ovf(&[("a.vmdk", written)])).disks, ["a"], "{written}");
    }
}

#[test]
fn compressed_images_and_archives_of_one_disk_are_unpacked() {
    let shop = Shop::new();
    shop.sh("xz -0k a.raw; gzip -k a.vmdk; bzip2 -k a.raw; qemu-img convert -O qcow2 a.raw a.qcow2; zstd -q a.qcow2");
    shop.sh("echo hello > README; tar czf a.tar.gz README a.raw; qemu-img convert -O vdi a.raw a.vdi");
    shop.sh("qemu-img convert -O vhdx a.raw a.vhdx");
    for name in ["a.raw.xz", "a.vmdk.gz", "a.raw.bz2", "a.qcow2.zst", "a.tar.gz", "a.vdi", "a.vhdx"] {
        let made = shop.import(name);
        assert!(made.disks == ["a"] && made.description.is_none(), "{name}: {made:?}");
    }
    shop.sh("head -c -30 a.raw.xz > cut.xz").refuses("cut.xz", "can't be unpacked");
    shop.sh("head -c -512 a.vdi > cut.vdi").refuses("cut.vdi", "its end is missing");
}

#[test]
fn a_disk_of_a_vm_can_be_compressed_and_come_in_chunks() {
    let shop = Shop::new();
    shop.sh("gzip -k a.vmdk; split -b 20000 -d -a 9 a.vmdk c.vmdk.; split -b 100 -d -a 9 a.vmdk.gz c.gz.");
    let bytes = fs::metadata(shop.path("a.vmdk")).unwrap().len();
    let chunks = format!(r#"c.vmdk" ovf:chunkSize="20000" ovf:size="{bytes}"#);
    for file in [r#"a.vmdk.gz" ovf:compression="gzip"#, r#"c.gz" ovf:compression="gzip" ovf:chunkSize="100"#, &chunks] {
        assert_eq!(shop.import_ovf(&ovf(&[("a.vmdk", file)])).disks, ["a"], "{file}");
    }
    shop.sh("truncate -s -1 c.vmdk.000000001").refuses("vm.ovf", "19999 bytes");
    shop.sh("rm c.vmdk.000000001").refuses("vm.ovf", "c.vmdk.000000001");
}

#[test]
fn a_disk_that_unpacks_to_far_more_than_it_declares_is_refused() {
    let shop = Shop::new();
    shop.sh("head -c 16M /dev/zero | zstd > part; for n in $(seq 1000); do cat part; done > a.zst");
    shop.write("vm.ovf", ovf(&[("a.vmdk", "a.zst")]))
        .refuses("vm.ovf", "\"a.zst\" is refused: it unpacks to more than 72 MiB");
}

#[test]
fn an_image_that_pzstd_has_compressed_is_unpacked() {
    assert_eq!(Shop::new().sh("pzstd -q -p 1 a.raw").import("a.raw.zst").disks, ["a"]);
}

#[test]
fn a_note_names_the_unread_settings_beside_a_disk() {
    let shop = Shop::new();
    let notes = |name: &str| Preview::of(&shop.path(name)).unwrap().unread_settings(&shop.path(name));
    shop.sh("mkdir vm; cp a.raw vm");
    assert!(notes("vm").is_empty());
    for (settings, text) in [
        ("till.vbox", r#"<VirtualBox><HardDisk location="a.raw"/></VirtualBox>"#),
        ("till.xml", "<domain type='kvm'><source file='/images/a.raw'/></domain>"),
        ("100.conf", "cores: 2\nscsi0: local:100/a.raw,size=4M\n"),
    ] {
        shop.write(&format!("vm/{settings}"), text).sh("tar cf vm.tar vm");
        for name in ["vm", "vm/a.raw", "vm.tar"] {
            assert!(notes(name).concat().contains(settings), "{settings} beside {name}");
        }
        shop.sh("cp b.raw vm");
        assert!(notes("vm/b.raw").is_empty(), "{settings} does not name this disk");
        shop.sh(&format!("rm vm/b.raw vm/{settings}"));
    }
}

#[test]
fn a_gzip_file_with_a_damaged_later_header_is_refused() {
    let shop = Shop::new();
    shop.sh("head -c 2M a.raw | gzip > first; tail -c 2M a.raw | gzip > second");
    assert_eq!(shop.sh("cat first second > whole.gz").import("whole.gz").disks, ["a"]);
    shop.sh("printf X | dd of=second conv=notrunc; cat first second > damaged.gz");
    shop.refuses("damaged.gz", "only its first part");
}

#[test]
fn zeroes_or_a_signature_of_openwrt_can_follow_gzip_data() {
    let shop = Shop::new();
    shop.write("zeroes", [0_u8; 512]).write("signature", b"signedFWx0\x01\x02\x03\x04\0\0\0\0\0\0\0\x16");
    for end in ["zeroes", "signature"] {
        assert_eq!(shop.sh(&format!("gzip < a.raw | cat - {end} > a.gz")).import("a.gz").disks, ["a"], "{end}");
    }
}
