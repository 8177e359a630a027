//! Tests that import files in the forms that other products write, with the real `qemu-img`. All files are made here.

mod damaged;
mod descriptors;
mod packing;
mod snapshots;
mod vmware;
mod xenserver;

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;

use ev_image::{Description, Found, ImageTool, Preview};

/// The number of a user that has no account.
const USER: u32 = 70_000;
const MIB: usize = 1 << 20;

/// The content of the disks `a` (4 MiB) and `b` (2 MiB): zeroes, with data at the beginning and at the end.
fn content(disk: &str) -> Vec<u8> {
    let (length, seed) = if disk == "a" { (4 * MIB, 1) } else { (2 * MIB, 2) };
    let mut bytes = vec![0; length];
    for at in (0..70_000).chain(length - 512..length) {
        bytes[at] = u8::try_from((at * at / 7 + seed) % 251).unwrap();
    }
    bytes
}

/// A folder with the files `a.raw` and `b.raw`, and `a.vmdk` and `b.vmdk` as VMware exports them.
struct Shop(tempfile::TempDir);

/// What an import has made.
#[derive(Debug)]
struct Made {
    /// The name of each disk's content, or `other`.
    disks: Vec<&'static str>,
    description: Option<Description>,
}

impl Made {
    fn machine(&self) -> &ev_image::ovf::Machine {
        &self.description.as_ref().expect("it is a VM").machine
    }

    fn has_note(&self, words: &str) -> bool {
        self.description.iter().flat_map(|description| &description.notes).any(|note| note.contains(words))
    }
}

impl Shop {
    fn new() -> Self {
        let shop = Self(tempfile::tempdir().unwrap());
        for disk in ["a", "b"] {
            shop.write(&format!("{disk}.raw"), content(disk));
            shop.sh(&format!("qemu-img convert -O vmdk -o subformat=streamOptimized {disk}.raw {disk}.vmdk"));
        }
        shop
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) -> &Self {
        fs::write(self.path(name), content).unwrap();
        self
    }

    fn sh(&self, script: &str) -> &Self {
        let output = Command::new("sh").args(["-ec", script]).current_dir(self.0.path()).output().unwrap();
        assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
        self
    }

    /// Does what `ev` does with the file, and then what the host does.
    fn try_import(&self, name: &str) -> Result<Made, String> {
        let preview = Preview::of(&self.path(name)).map_err(|error| error.to_string())?;
        let staging = tempfile::tempdir().unwrap();
        let (upload, work) = (staging.path().join("upload"), staging.path().join("work"));
        match &preview.packed {
            Some(packed) => std::io::copy(&mut packed.reader(0).unwrap(), &mut File::create(&upload).unwrap()),
            None => fs::copy(self.path(name), &upload),
        }
        .unwrap();
        fs::create_dir(&work).unwrap();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let imported = runtime.block_on(ImageTool::installed(USER).import(&upload, &work, &|_, _| {}));
        let imported = imported.map_err(|error| error.to_string())?;
        match (&preview.found, &imported.description) {
            (Found::Machine(before), Some(after)) => assert_eq!(before.machine, after.machine, "the preview of {name}"),
            (Found::Disk { size_bytes }, None) => assert!([0, imported.images[0].size_bytes].contains(size_bytes)),
            (found, _) => assert_eq!(*found, Found::Unknown, "{name}"),
        }
        let named = |bytes: Vec<u8>| ["a", "b"].into_iter().find(|disk| content(disk) == bytes).unwrap_or("other");
        let disks = imported.images.iter().map(|image| named(fs::read(&image.path).unwrap())).collect();
        Ok(Made { disks, description: imported.description })
    }

    fn import(&self, name: &str) -> Made {
        self.try_import(name).unwrap_or_else(|error| panic!("{name}: {error}"))
    }

    /// Returns the whole message.
    fn refuses(&self, name: &str, words: &str) -> String {
        let message = self.try_import(name).expect_err(name);
        assert!(message.contains(words), "{name}: {message}");
        message
    }

    /// Imports this OVF file with the disks beside it.
    fn import_ovf(&self, text: &str) -> Made {
        self.write("vm.ovf", text).import("vm.ovf")
    }
}

/// An OVF file: Linux, BIOS, 2 processors, 512 MiB, one network adapter, and the disk `a.vmdk`. Each pair replaces a
/// text of it. The comments mark places for further parts.
fn ovf(changes: &[(&str, &str)]) -> String {
    let mut text = format!(
        r#"<?xml version="1.0" encoding="UTF-8"?>
<Envelope xmlns="http://schemas.dmtf.org/ovf/envelope/1" xmlns:ovf="http://schemas.dmtf.org/ovf/envelope/1">
  <References><File ovf:id="fa" ovf:href="a.vmdk"/><!--files--></References>
  <DiskSection><Disk ovf:diskId="a" ovf:fileRef="fa" ovf:capacity="4194304"/><!--disks--></DiskSection>
  <!--before-->
  <VirtualSystem ovf:id="till">
    <OperatingSystemSection ovf:id="96"></OperatingSystemSection>
    <VirtualHardwareSection>
      <Item><rasd:InstanceID>1</rasd:InstanceID><rasd:ResourceType>3</rasd:ResourceType><rasd:VirtualQuantity>2</rasd:VirtualQuantity></Item>
      <!--first items-->
      {}
      <Item><rasd:InstanceID>3</rasd:InstanceID><rasd:ResourceType>6</rasd:ResourceType><rasd:Address>0</rasd:Address></Item>
      {}
      <Item><rasd:ResourceType>10</rasd:ResourceType><rasd:Connection>Büro &amp; Lager</rasd:Connection><rasd:Address>00:50:56:00:00:01</rasd:Address></Item>
      <!--items-->
    </VirtualHardwareSection>
    <!--sections-->
  </VirtualSystem>
  <!--after-->
</Envelope>
"#,
        memory("", 512),
        drive("", "a", 1)
    );
    for (old, new) in changes {
        assert!(text.contains(old), "{old}");
        text = text.replace(old, new);
    }
    text
}

/// The changes that declare the disk `b`.
const WITH_B: [(&str, &str); 2] = [
    ("<!--files-->", r#"<File ovf:id="fb" ovf:href="b.vmdk"/>"#),
    (
        "<!--disks-->",
        r#"<Disk ovf:diskId="b" ovf:fileRef="fb" ovf:capacity="2" ovf:capacityAllocationUnits="byte * 2^20"/>"#,
    ),
];

fn memory(attributes: &str, mib: u32) -> String {
    format!(
        "<Item{attributes}><rasd:InstanceID>2</rasd:InstanceID><rasd:ResourceType>4</rasd:ResourceType>\
         <rasd:AllocationUnits>byte * 2^20</rasd:AllocationUnits><rasd:VirtualQuantity>{mib}</rasd:VirtualQuantity></Item>"
    )
}

fn drive(attributes: &str, disk: &str, address: u32) -> String {
    format!(
        "<Item{attributes}><rasd:InstanceID>drive-{disk}</rasd:InstanceID><rasd:ResourceType>17</rasd:ResourceType>\
         <rasd:HostResource>ovf:/disk/{disk}</rasd:HostResource><rasd:Parent>3</rasd:Parent>\
         <rasd:AddressOnParent>{address}</rasd:AddressOnParent></Item>"
    )
}

/// A text in the forms in which editors save it.
fn as_editors_save(text: &str) -> Vec<Vec<u8>> {
    let marked = format!("\u{feff}{text}");
    vec![
        text.replace('\n', "\r\n").into_bytes(),
        text.replace('\n', "\r").into_bytes(),
        format!("\n  {}", text.replace('\n', " \t\n")).trim_end().into(),
        marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        text.chars().map(|character| u8::try_from(character).unwrap()).collect(),
        marked.into_bytes(),
    ]
}
