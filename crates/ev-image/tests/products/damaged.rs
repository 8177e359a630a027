//! Files that are no disks, and damage that a package shows.

use crate::{MIB, Shop, ovf};

#[test]
fn a_file_that_is_no_disk_is_refused_as_what_it_is() {
    let shop = Shop::new();
    let files: [(&str, &[u8], &str); 9] = [
        ("till-000001-sesparse.vmdk", b"\xbe\xba\xfe\xca\0\0\0\0\x01", "only the changes since a snapshot"),
        ("backup", b"VMA\0\0\0\0\x01", "backup of Proxmox"),
        ("hyper-v", b"\x14\x20\x28\x01", "import the VM's disks (its VHDX files)"),
        ("100", b"cores: 2\nmemory: 2048\n", "settings of a VM of Proxmox"),
        ("libvirt", b"<domain type='kvm'>", "settings of a VM of libvirt"),
        ("virtualbox", b"<?xml version=\"1.0\"?>\n<VirtualBox>", "settings of a VM of VirtualBox"),
        ("till.vmx", b"memSize = \"512\"\n", "only the settings of a VM"),
        ("till.nvram", b"MRVN", "a VM's state"),
        ("till.qcow2", b"\x01\x02", "does not begin like a .qcow2 file"),
    ];
    for (name, beginning, words) in files {
        for length in [beginning.len(), MIB] {
            let mut bytes = beginning.to_vec();
            bytes.resize(length, 0);
            assert!(!shop.write(name, bytes).refuses(name, words).contains("truncate"), "{name}");
        }
    }
}

#[test]
fn a_checkpoint_of_hyper_v_is_refused_as_one() {
    let shop = Shop::new();
    let mut bytes =
        std::fs::read(shop.sh("qemu-img create -f vhdx -o block_size=8M a.vhdx 4M").path("a.vhdx")).unwrap();
    // The parameters are the first item: the size of a block, then flags. The size of the disk follows.
    let parameters = [(8_u64 << 20).to_le_bytes(), (4_u64 << 20).to_le_bytes()].concat();
    let at = bytes.windows(parameters.len()).position(|window| window == parameters).unwrap();
    bytes[at + 4] = 2;
    shop.write("a.avhdx", bytes).refuses("a.avhdx", "only the changes since a snapshot or checkpoint");
}

#[test]
fn damage_is_found_by_each_form_of_a_manifest() {
    let shop = Shop::new();
    shop.write("vm.ovf", ovf(&[("a.vmdk", "c.raw")]));
    for manifest in [
        "sha256sum --tag c.raw vm.ovf",
        "sha256sum --tag c.raw vm.ovf | sed 's/SHA256 /SHA-256/; s/ =/=/'",
        "printf '\\357\\273\\277'; sha1sum --tag c.raw vm.ovf | sed 's/$/\\r/'",
        "sha512sum c.raw vm.ovf",
        "sha256sum --binary ./c.raw vm.ovf",
    ] {
        let made = shop.sh(&format!("cp a.raw c.raw; ({manifest}) > vm.mf")).import("vm.ovf");
        assert!(!made.has_note("manifest"), "{manifest}: {made:?}");
        shop.sh("printf X | dd of=c.raw conv=notrunc").refuses("vm.ovf", "c.raw\" is damaged");
    }
    assert!(shop.sh("md5sum c.raw > vm.mf").import("vm.ovf").has_note("no checksum that can be compared for: c.raw"));
}

#[test]
fn a_file_that_is_shorter_than_declared_is_refused_unless_its_format_shows_that_it_is_whole() {
    let shop = Shop::new();
    shop.sh("head -c 2M a.raw > half.img; qemu-img convert -O vpc a.raw a.vhd; head -c -512 a.vhd > cut.vhd");
    shop.sh("head -c -1M a.vhd > short.vhd").refuses("short.vhd", "its end is missing");
    for name in ["half.img", "cut.vhd"] {
        let file = format!(r#"{name}" ovf:size="8000000"#);
        shop.write("vm.ovf", ovf(&[("a.vmdk", &file)]));
        assert!(shop.refuses("vm.ovf", "8000000 are declared").contains(name));
    }
    let made = shop.import_ovf(&ovf(&[("a.vmdk", r#"a.vmdk" ovf:size="4194304"#)]));
    assert!(made.disks == ["a"] && made.has_note("instead of the declared 4194304"), "{made:?}");
}

#[test]
fn a_sparse_vmdk_that_ends_within_its_last_block_is_refused() {
    let shop = Shop::new();
    shop.sh("qemu-img convert -O vmdk a.raw one.vmdk");
    shop.sh("qemu-img convert -O vmdk -o subformat=twoGbMaxExtentSparse a.raw split.vmdk");
    for (name, data) in [("one.vmdk", "one.vmdk"), ("split.vmdk", "split-s001.vmdk")] {
        assert_eq!(shop.import(name).disks, ["a"], "{name}");
        shop.sh(&format!("truncate -s -4096 {data}")).refuses(name, "its end is missing");
    }
}

#[test]
fn a_vm_whose_vmdk_has_lost_its_header_is_refused() {
    let shop = Shop::new();
    shop.write("vm.ovf", ovf(&[])).sh("dd if=/dev/zero of=a.vmdk count=1 conv=notrunc; tar czf vm.tgz vm.ovf a.vmdk");
    // Only the host sees the disk of a compressed archive.
    for name in ["vm.ovf", "vm.tgz"] {
        shop.refuses(name, "does not begin like a .vmdk file");
    }
}

#[test]
fn an_archive_with_a_second_disk_that_is_unreadable_is_refused() {
    let shop = Shop::new();
    shop.sh("head -c 1M /dev/zero > c.vhdx; head -c 70001 b.raw > cut.raw; qemu-img convert -O qed b.raw b.qed");
    shop.write("secret", b"LUKS\xba\xbe").sh("truncate -s 1M secret");
    for second in ["c.vhdx", "cut.raw", "b.qed", "secret"] {
        shop.sh(&format!("tar cf two.tar a.vmdk {second}")).refuses("two.tar", "nor exactly one disk");
    }
}

#[test]
fn lz4_and_rar_files_are_not_taken_for_raw_disks() {
    let shop = Shop::new();
    let files: [(&str, &[u8], &str); 4] = [
        ("new.lz4", b"\x04\x22\x4d\x18", "lz4 file"),
        ("old.lz4", b"\x02\x21\x4c\x18", "lz4 file"),
        ("new.rar", b"Rar!\x1a\x07\x01\0", "RAR file"),
        ("old.rar", b"Rar!\x1a\x07\0", "RAR file"),
    ];
    for (name, beginning, words) in files {
        shop.write(name, beginning).sh(&format!("truncate -s 1M {name}")).refuses(name, words);
    }
    shop.sh("tar cf two.tar a.vmdk new.lz4").refuses("two.tar", "nor exactly one disk");
}

fn vhdx(shop: &Shop) -> Vec<u8> {
    std::fs::read(shop.sh("qemu-img convert -O vhdx a.raw a.vhdx").path("a.vhdx")).unwrap()
}

/// Writes the CRC-32C of a header or log entry of a VHDX.
fn set_checksum(block: &mut [u8]) {
    block[4..8].fill(0);
    let mut sum = u32::MAX;
    for byte in block.iter() {
        sum ^= u32::from(*byte);
        for _ in 0..8 {
            sum = (sum >> 1) ^ (0x82f6_3b78 * (sum & 1));
        }
    }
    block[4..8].copy_from_slice(&(!sum).to_le_bytes());
}

#[test]
fn a_vhdx_is_refused_until_its_log_is_replayed() {
    const LOG_GUID: [u8; 16] = [7; 16];
    let shop = Shop::new();
    let mut bytes = vhdx(&shop);
    for at in [64_usize << 10, 128 << 10] {
        let header = &mut bytes[at..at + 4096];
        header[48..64].copy_from_slice(&LOG_GUID);
        set_checksum(header);
    }
    assert_eq!(shop.write("a.vhdx", &bytes).import("a.vhdx").disks, ["a"], "the log has no entries");
    // A log entry has a mark, its length, a sequence number, and the GUID of its log.
    let entry = &mut bytes[MIB..MIB + 4096];
    entry.fill(0);
    entry[..4].copy_from_slice(b"loge");
    entry[8..12].copy_from_slice(&4096_u32.to_le_bytes());
    entry[16] = 1;
    entry[32..48].copy_from_slice(&LOG_GUID);
    set_checksum(entry);
    shop.write("a.vhdx", bytes).refuses("a.vhdx", "was not closed properly");
    assert_eq!(shop.sh("qemu-img check -r all a.vhdx").import("a.vhdx").disks, ["a"]);
}

#[test]
fn a_vhdx_is_refused_if_its_logical_sectors_have_4_kib() {
    let shop = Shop::new();
    let mut bytes = vhdx(&shop);
    // The size of a logical sector comes first, then the size of a physical sector.
    let sizes = 512_u32.to_le_bytes().repeat(2);
    let at = bytes.windows(sizes.len()).position(|window| window == sizes).unwrap();
    bytes[at + 4..at + 8].copy_from_slice(&4096_u32.to_le_bytes());
    assert_eq!(shop.write("a.vhdx", &bytes).import("a.vhdx").disks, ["a"]);
    bytes[at..at + 4].copy_from_slice(&4096_u32.to_le_bytes());
    shop.write("a.vhdx", bytes).refuses("a.vhdx", "logical sectors of 4 KiB");
}
