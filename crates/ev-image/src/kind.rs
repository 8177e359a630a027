//! Tells by its first bytes, and by its name, what a file is. A raw disk has no mark, so all that is no disk must be known.

use crate::text::{self, has_ending};
use crate::{Format, Refusal, vmdk, vmx};

pub(crate) const QCOW_MAGIC: &[u8] = b"QFI\xfb";
pub(crate) const VMDK_MAGIC: &[u8] = b"KDMV";
pub(crate) const VHD_MAGIC: &[u8] = b"conectix";
pub(crate) const VHDX_MAGIC: &[u8] = b"vhdxfile";
pub(crate) const VDI_MAGIC: (usize, &[u8]) = (64, &[0x7f, 0x10, 0xda, 0xbe]);
/// The end of the first sector of a disk with partitions.
const BOOT_MARK: (usize, &[u8]) = (510, &[0x55, 0xaa]);

const HYPER_V: Looks = Looks::Settings { product: "Hyper-V", disks: "VHDX files" };
const VIRTUALBOX: Looks = Looks::Settings { product: "VirtualBox", disks: "VDI or VMDK files" };
const PROXMOX: Looks = Looks::Settings { product: "Proxmox", disks: "qcow2 or raw files" };
const LIBVIRT: Looks = Looks::Settings { product: "libvirt", disks: "qcow2 or raw files" };

/// The bytes by which each format is recognised, with their offset.
const KINDS: [(Looks, usize, &[u8]); 29] = [
    (Looks::Disk(Format::Qcow2), 0, QCOW_MAGIC),
    (Looks::Disk(Format::Vmdk), 0, VMDK_MAGIC),
    (Looks::Disk(Format::Vhd), 0, VHD_MAGIC),
    (Looks::Disk(Format::Vhdx), 0, VHDX_MAGIC),
    (Looks::Disk(Format::Vdi), VDI_MAGIC.0, VDI_MAGIC.1),
    (Looks::Archive, 257, b"ustar"),
    (Looks::Compressed("gzip"), 0, &[0x1f, 0x8b]),
    (Looks::Compressed("xz"), 0, b"\xfd7zXZ\0"),
    (Looks::Compressed("zstd"), 0, &[0x28, 0xb5, 0x2f, 0xfd]),
    // `pzstd` begins a file with a skippable frame.
    (Looks::Compressed("zstd"), 0, &[0x50, 0x2a, 0x4d, 0x18]),
    (Looks::Compressed("bzip2"), 0, b"BZh"),
    (Looks::Changes, 0, b"COWD"),
    (Looks::Changes, 0, b"\xbe\xba\xfe\xca\0\0\0\0"),
    (Looks::ProxmoxBackup, 0, b"VMA\0"),
    (HYPER_V, 0, &[0x14, 0x20, 0x28, 0x01]),
    (Looks::Other("QED"), 0, b"QED\0"),
    (Looks::Other("Parallels"), 0, b"WithoutFreeSpace"),
    (Looks::Other("Parallels"), 0, b"WithouFreSpacExt"),
    (Looks::Other("LUKS"), 0, b"LUKS\xba\xbe"),
    (Looks::Other("zip"), 0, b"PK\x03\x04"),
    (Looks::Other("7z"), 0, b"7z\xbc\xaf\x27\x1c"),
    (Looks::Other("lzop"), 0, b"\x89LZO"),
    (Looks::Other("lz4"), 0, &[0x04, 0x22, 0x4d, 0x18]),
    // `lz4 -l` writes this older format.
    (Looks::Other("lz4"), 0, &[0x02, 0x21, 0x4c, 0x18]),
    (Looks::Other("RAR"), 0, b"Rar!\x1a\x07"),
    (Looks::Other("PDF"), 0, b"%PDF-"),
    (Looks::Other("PNG"), 0, b"\x89PNG"),
    (Looks::Other("JPEG"), 0, &[0xff, 0xd8, 0xff]),
    (Looks::Other("program (ELF)"), 0, b"\x7fELF"),
];

/// The kind of a file, as its first bytes show it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Looks {
    Disk(Format),
    /// A tar archive, such as an OVA or XVA file.
    Archive,
    /// With the name of the program that unpacks it.
    Compressed(&'static str),
    /// The text part of a VMDK. It names the files that have the data.
    DescriptionOnly,
    /// Any XML that is not known as something else. An OVF file can begin with a long comment.
    Ovf,
    Vmx,
    /// The settings of a VM that can't be read.
    Settings {
        product: &'static str,
        disks: &'static str,
    },
    /// A snapshot of ESXi.
    Changes,
    ProxmoxBackup,
    Other(&'static str),
}

impl Looks {
    /// The format, or why such a file alone is no disk image.
    pub(crate) fn format(self) -> Result<Format, Refusal> {
        Err(match self {
            Self::Disk(format) => return Ok(format),
            Self::Archive => Refusal::Unsupported { format: "tar" },
            Self::Compressed(format) | Self::Other(format) => Refusal::Unsupported { format },
            Self::DescriptionOnly => Refusal::DataFile,
            Self::Ovf => Refusal::WithoutDisks { kind: "an OVF or other XML file" },
            Self::Vmx => Refusal::WithoutDisks { kind: "a .vmx file" },
            Self::Settings { product, disks } => Refusal::OnlySettings { product, disks },
            Self::Changes => Refusal::OnlyChanges,
            Self::ProxmoxBackup => Refusal::ProxmoxBackup,
        })
    }
}

fn has(head: &[u8], (at, bytes): (usize, &[u8])) -> bool {
    head.get(at..).is_some_and(|rest| rest.starts_with(bytes))
}

pub(crate) fn looks(head: &[u8]) -> Looks {
    let known = KINDS.iter().find(|(_, at, bytes)| has(head, (*at, bytes))).map(|(looks, ..)| *looks);
    let archive = || is_tar_header(head).then_some(Looks::Archive);
    known.or_else(archive).or_else(|| of_text(head)).unwrap_or(Looks::Disk(Format::Raw))
}

/// The oldest form of tar has no mark, only a checksum. XenServer writes it.
fn is_tar_header(head: &[u8]) -> bool {
    let Some(block) = head.first_chunk::<512>() else { return false };
    let mut header = tar::Header::from_byte_slice(block).clone();
    let stated = header.cksum().ok();
    header.set_cksum();
    block[0] != 0 && stated.is_some() && stated == header.cksum().ok()
}

fn of_text(head: &[u8]) -> Option<Looks> {
    const OF_PROXMOX: [&str; 7] = ["boot: ", "bootdisk: ", "cores: ", "memory: ", "net0: ", "ostype: ", "smbios1: "];
    // The head can end within a character. The text would then be read in another encoding, with control characters.
    let cut = std::str::from_utf8(head).err().filter(|error| error.error_len().is_none());
    let text = text::decode(&head[..cut.map_or(head.len(), |error| error.valid_up_to())]);
    let text = text.trim_start();
    if text.contains(|character: char| character.is_control() && !character.is_whitespace()) {
        return None;
    }
    let is_xml =
        ["<?xml", "<!--", "<Envelope", "<ovf:", "<domain", "<VirtualBox"].iter().any(|tag| text.starts_with(tag));
    if is_xml {
        let known = [("<VirtualBox", VIRTUALBOX), ("<domain", LIBVIRT), ("<configuration", HYPER_V)];
        return Some(known.into_iter().find(|(tag, _)| text.contains(tag)).map_or(Looks::Ovf, |(_, looks)| looks));
    }
    let is_of_proxmox = text.lines().any(|line| OF_PROXMOX.iter().any(|key| line.starts_with(key)));
    let kinds = [
        (vmdk::is_descriptor(text), Looks::DescriptionOnly),
        (vmx::is_vmx(text), Looks::Vmx),
        (is_of_proxmox, PROXMOX),
    ];
    kinds.into_iter().find(|(is_it, _)| *is_it).map(|(_, looks)| looks)
}

/// Like [`looks`], but a file that would be taken for a raw disk is also judged by its name.
pub(crate) fn looks_with_name(head: &[u8], name: &str) -> Result<Looks, Refusal> {
    const STATE: [&str; 10] =
        [".nvram", ".vmem", ".vmsd", ".vmsn", ".vmss", ".vmxf", ".vswp", "-ctk.vmdk", ".vmgs", ".vmrs"];
    const MARKED: [&str; 6] = [".qcow2", ".vdi", ".vhdx", ".ova", ".xva", ".vmdk"];
    let looks = looks(head);
    if looks != Looks::Disk(Format::Raw) || has(head, BOOT_MARK) {
        return Ok(looks);
    }
    let texts =
        [(".ovf", Looks::Ovf), (".vmx", Looks::Vmx), (".vbox", VIRTUALBOX), (".vmcx", HYPER_V), (".conf", PROXMOX)];
    if let Some((_, looks)) = texts.into_iter().find(|(ending, _)| has_ending(name, ending)) {
        return Ok(looks);
    }
    if let Some(ending) = STATE.into_iter().find(|ending| has_ending(name, ending)) {
        return Err(Refusal::NoDisk { ending });
    }
    match MARKED.into_iter().find(|ending| has_ending(name, ending)) {
        Some(ending) if !has_ending(name, "-flat.vmdk") => Err(Refusal::NotAsNamed { ending }),
        _ => Ok(looks),
    }
}
