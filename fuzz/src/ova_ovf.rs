//! An exported VM: the input is tried as an OVF file, and as an OVA archive with its manifest.

use ev_image::ovf::{self, ExportedFile, Machine, MachineDisk, OwnSettings};
use ev_image::{Ova, Preview};
use ev_types::vm::{DiskFormat, Firmware, GuestSystem, NicModel};

const BLOCK_BYTES: usize = 512;

pub fn run(input: &[u8]) -> bool {
    let text = String::from_utf8_lossy(input);
    let is_ovf = ovf::named_files(&text).is_ok() & ovf::read(&text).is_ok();
    let file = crate::file_with(&with_checksums(input.to_vec()));
    is_ovf | Preview::of(file.path()).is_ok() & Ova::open(file.path()).is_ok_and(|ova| ova.verify().is_ok())
}

/// Gives each block that looks like a header of tar its checksum.
fn with_checksums(mut archive: Vec<u8>) -> Vec<u8> {
    for block in archive.as_chunks_mut::<BLOCK_BYTES>().0.iter_mut().filter(|block| block[257..].starts_with(b"ustar"))
    {
        let mut header = tar::Header::from_byte_slice(block).clone();
        header.set_cksum();
        block.copy_from_slice(header.as_bytes());
    }
    archive
}

/// An OVF file as Evenkeel writes it, and an archive with it.
pub fn seeds() -> Vec<Vec<u8>> {
    let machine = Machine {
        vcpus: 2,
        memory_mib: 512,
        firmware: Firmware::Uefi,
        system: GuestSystem::Windows,
        disks: vec![MachineDisk { size_bytes: 1 << 20, file: Some("disk".to_owned()) }],
        networks: vec!["vm".to_owned()],
        own: Some(OwnSettings {
            level: 2,
            start_order: 1,
            nic_model: NicModel::Virtio,
            extras: ev_types::vm::Extras::default(),
            macs: Vec::new(),
            variables: None,
        }),
    };
    let files = [ExportedFile { name: "disk".to_owned(), size_bytes: 0 }];
    let text = ovf::write("db01", &machine, &files, DiskFormat::Qcow2);
    let manifest = "SHA256(disk)= e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855\n";
    let mut archive = tar::Builder::new(Vec::new());
    for (name, content) in [("db01.ovf", text.as_str()), ("db01.mf", manifest), ("disk", "")] {
        let mut header = tar::Header::new_ustar();
        header.set_size(u64::try_from(content.len()).expect("it is short"));
        archive.append_data(&mut header, name, content.as_bytes()).expect("a write into memory");
    }
    vec![archive.into_inner().expect("a write into memory"), text.into_bytes()]
}
