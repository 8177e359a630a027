//! The small disk from which cloud-init in a guest reads its first settings: cloud-init's data source *NoCloud*.
//!
//! It is a FAT file system with the label `CIDATA`. A CD would do as well, but the kernels of some cloud images have no driver for it.

mod keys;
mod network;

use std::io::{self, Cursor, Write};
use std::path::PathBuf;

use serde_json::{Value, json};

pub use keys::public_keys;

use crate::text::{self, shown};
use crate::{ArchiveError, ImageError, ImportedImage, Source, tar_list};

/// Longest file for cloud-init.
pub const FILE_BYTES_MAX: usize = 256 << 10;
/// Size of the disk. Each file fits, also if its decoding makes it three times as long.
pub const DISK_BYTES: u64 = 4 << 20;
/// YAML with more brackets is not checked. The parser's time grows with the square of their depth.
const BRACKETS_MAX: usize = 2_000;
const USER_DATA: &str = "user-data";
const META_DATA: &str = "meta-data";
const NETWORK_CONFIG: &str = "network-config";

/// Why a file is of no use to cloud-init.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs)]
pub enum SeedError {
    #[error("it has more than {} KiB, which is too much for cloud-init's settings", FILE_BYTES_MAX >> 10)]
    TooLong,
    #[error("cloud-init would ignore it: its first line must be #cloud-config, or that of a script")]
    NoUserData,
    #[error("it is a private key, which must stay with you: give the public one, whose name ends with .pub")]
    PrivateKey,
    #[error("it has no public key of SSH: give a file such as ~/.ssh/id_ed25519.pub")]
    NoKey,
    #[error("the SSH key in line {0} is incomplete or damaged: copy the whole key again")]
    BrokenKey(usize),
    #[error("cloud-init can't read its YAML ({0}): correct that, and indent with spaces only")]
    NoYaml(String),
    #[error("{0:?} is no IP address")]
    NoAddress(String),
    #[error("{0:?} needs the length of its prefix, as in 192.0.2.7/24")]
    NoPrefix(String),
    #[error("no machine in that network can have the address {0}")]
    ReservedAddress(String),
    #[error("{0} can't be the router of {1}: give another address of the same network")]
    UnreachableRouter(String, String),
}

/// A fixed address for the guest's first network adapter.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs)]
pub struct Address {
    pub mac: String,
    /// With its prefix, such as `192.0.2.7/24`.
    pub address: String,
    pub gateway: Option<String>,
    pub name_servers: Vec<String>,
}

/// The files of the disk, each with its name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Seed(Vec<(&'static str, String)>);

impl Seed {
    /// `instance` tells cloud-init that this is a new machine. Without `address`, the guest asks a DHCP server.
    #[must_use]
    pub fn new(
        name: &str,
        instance: &str,
        keys: &[String],
        user_data: Option<String>,
        address: Option<Address>,
    ) -> Self {
        // JSON is YAML, and quotes whatever a key's comment has.
        let meta_data = json!({"instance-id": instance, "local-hostname": name, "public-keys": keys});
        let user_data = user_data.unwrap_or_else(|| "#cloud-config\n{}\n".to_owned());
        let mut files = vec![(META_DATA, meta_data.to_string()), (USER_DATA, user_data)];
        files.extend(address.map(|address| (NETWORK_CONFIG, network_config(address).to_string())));
        Self(files)
    }

    /// The content of the disk.
    ///
    /// # Errors
    /// The files do not fit.
    pub fn disk(&self) -> io::Result<Vec<u8>> {
        let mut disk = vec![0; usize::try_from(DISK_BYTES).map_err(io::Error::other)?];
        let options = fatfs::FormatVolumeOptions::new().volume_label(*b"CIDATA     ");
        fatfs::format_volume(Cursor::new(&mut disk[..]), options)?;
        let system = fatfs::FileSystem::new(Cursor::new(&mut disk[..]), fatfs::FsOptions::new())?;
        for (name, content) in &self.0 {
            system.root_dir().create_file(name)?.write_all(content.as_bytes())?;
        }
        system.unmount()?;
        Ok(disk)
    }
}

/// Version 1 of the format, which all distributions understand.
fn network_config(Address { mac, address, gateway, name_servers }: Address) -> Value {
    let kind = if address.contains(':') { "static6" } else { "static" };
    let mut subnet = json!({"type": kind, "address": address, "dns_nameservers": name_servers});
    if let Some(gateway) = gateway {
        subnet["gateway"] = gateway.into();
    }
    json!({"version": 1, "config": [{"type": "physical", "name": "eth0", "mac_address": mac, "subnets": [subnet]}]})
}

fn decoded(bytes: &[u8]) -> Result<String, SeedError> {
    if bytes.len() > FILE_BYTES_MAX { Err(SeedError::TooLong) } else { Ok(text::decode(bytes)) }
}

/// The text of a file with user data, in whichever form an editor has saved it.
///
/// # Errors
/// It is none.
pub fn user_data(bytes: &[u8]) -> Result<String, SeedError> {
    let text = decoded(bytes)?.trim_start().to_owned();
    let beginnings = ["#cloud-", "#!", "#include", "## template:", "#part-handler", "content-type:", "mime-version:"];
    let first = shown(&text).to_ascii_lowercase();
    if first.starts_with("#cloud-config") {
        check_yaml(&text)?;
    }
    if beginnings.iter().any(|beginning| first.starts_with(beginning)) { Ok(text) } else { Err(SeedError::NoUserData) }
}

/// The parser is a port of libyaml, which reads the same dialect as cloud-init. Aliases are not expanded.
fn check_yaml(text: &str) -> Result<(), SeedError> {
    if text.matches(['[', '{']).count() > BRACKETS_MAX {
        return Ok(());
    }
    serde_norway::from_str::<serde::de::IgnoredAny>(text)
        .map(drop)
        .map_err(|error| SeedError::NoYaml(error.to_string()))
}

/// A file of an archive as the disk gets it. The console sends keys and addresses as the person has typed them.
fn checked(name: &str, bytes: &[u8]) -> Result<String, SeedError> {
    if name == USER_DATA {
        return user_data(bytes);
    }
    let text = decoded(bytes)?;
    let Ok(mut file) = serde_json::from_str::<Value>(&text) else { return check_yaml(&text).map(|()| text) };
    let texts = |list: &Value| serde_json::from_value::<Vec<String>>(list.clone()).unwrap_or_default();
    let keys = texts(&file["public-keys"]);
    if !keys.is_empty() {
        file["public-keys"] = public_keys(keys.join("\n").as_bytes())?.into();
    }
    if let Some(subnet) = file.pointer_mut("/config/0/subnets/0").filter(|subnet| subnet["netmask"].is_null())
        && let Some(address) = subnet["address"].as_str().map(str::to_owned)
    {
        let (gateway, name_servers) =
            (subnet["gateway"].as_str().map(str::to_owned), texts(&subnet["dns_nameservers"]));
        let read = Address { mac: String::new(), address, gateway, name_servers }.checked()?;
        (subnet["address"], subnet["dns_nameservers"]) = (read.address.into(), read.name_servers.into());
        if let Some(gateway) = read.gateway {
            subnet["gateway"] = gateway.into();
        }
    }
    Ok(file.to_string())
}

/// Makes the disk at `path` of an archive that begins with `meta-data`, as the console sends it. `None`: it is another archive.
pub(crate) fn import(archive: &Source, path: PathBuf) -> Result<Option<ImportedImage>, ImageError> {
    let refuse = |error: SeedError| archive.refuse(ArchiveError::from(error).into());
    let mut files = Vec::new();
    tar_list::each(archive, |name, source| {
        let known = [META_DATA, USER_DATA, NETWORK_CONFIG].into_iter().find(|known| *known == name);
        let Some(name) = known.filter(|name| files.is_empty() == (*name == META_DATA)) else { return Ok(false) };
        let bytes = source.head(FILE_BYTES_MAX + 1)?;
        files.push((name, checked(name, &bytes).map_err(refuse)?));
        Ok(files.len() < 3)
    })?;
    if files.is_empty() {
        return Ok(None);
    }
    let written = Seed(files).disk().and_then(|disk| std::fs::write(&path, disk));
    written.map_err(|error| Source::from(path.as_path()).unreadable(error))?;
    Ok(Some(ImportedImage { path, format: "cloud-init", size_bytes: DISK_BYTES }))
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    const KEY: &str = "AAAAC3NzaC1lZDI1NTE5AAAAIAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8g";

    fn output(program: &str, arguments: &[&str]) -> String {
        let output = Command::new(program).args(arguments).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    #[test]
    fn other_programs_find_the_label_and_the_files() {
        let (folder, key) = (tempfile::tempdir().unwrap(), format!("ssh-ed25519 {KEY} \"anna\": #1"));
        let address = "192.0.2.7/24".to_owned();
        let address = Address { mac: "52:54:00:00:00:01".into(), address, gateway: None, name_servers: Vec::new() };
        let seed = Seed::new("web01", "first", std::slice::from_ref(&key), None, Some(address));
        let (archive, disk) = (folder.path().join("seed.tar"), folder.path().join("seed.raw"));
        for (name, content) in &seed.0 {
            std::fs::write(folder.path().join(name), content).unwrap();
        }
        let [from, tar, raw] = [folder.path(), &archive, &disk].map(|path| path.to_str().unwrap());
        output("tar", &["-C", from, "-cf", tar, META_DATA, USER_DATA, NETWORK_CONFIG]);
        import(&archive.as_path().into(), disk.clone()).unwrap().unwrap();
        assert!(std::fs::read(&disk).unwrap() == seed.disk().unwrap());

        assert_eq!(output("blkid", &["-p", "-s", "LABEL", "-o", "value", raw]), "CIDATA\n");
        let read = |name: &str| output("mtype", &["-i", raw, &format!("::{name}")]);
        assert_eq!(serde_json::from_str::<Value>(&read(META_DATA)).unwrap()["public-keys"][0], key);
        assert!(read(USER_DATA).starts_with("#cloud-config\n") && read(NETWORK_CONFIG).contains("192.0.2.7/24"));
    }

    #[test]
    fn keys_and_settings_are_read_as_people_save_them() {
        let line = format!("ssh-ed25519 {KEY}");
        let putty = format!(
            "---- BEGIN SSH2 PUBLIC KEY ----\r\nComment: \"a\\\r\nb\"\r\n{}\r\n{}\r\n---- END SSH2 PUBLIC KEY ----\r\n",
            &KEY[..40],
            &KEY[40..]
        );
        let wide: Vec<u8> = format!("\u{feff}{line}\r\n").encode_utf16().flat_map(u16::to_le_bytes).collect();
        for file in [format!("# Anna\n\n {line} \n").as_bytes(), putty.as_bytes(), &wide] {
            assert_eq!(public_keys(file), Ok(vec![line.clone()]));
        }
        assert_eq!(public_keys(b"-----BEGIN OPENSSH PRIVATE KEY-----\nAAAA"), Err(SeedError::PrivateKey));
        assert_eq!(public_keys(b"nothing"), Err(SeedError::NoKey));
        assert_eq!(user_data(b"\xef\xbb\xbf\r\n#cloud-config\r\na: b\r\n").unwrap(), "#cloud-config\na: b\n");
        assert_eq!(user_data(b"users: []"), Err(SeedError::NoUserData));
        assert_eq!(user_data(&vec![b'#'; FILE_BYTES_MAX + 1]), Err(SeedError::TooLong));
    }

    #[test]
    fn a_wrapped_key_is_joined_and_a_part_of_a_key_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        for kind in ["rsa", "ecdsa", "ed25519"] {
            let path = folder.path().join(kind);
            output("ssh-keygen", &["-q", "-t", kind, "-N", "", "-C", "a", "-f", path.to_str().unwrap()]);
            let line = std::fs::read_to_string(path.with_extension("pub")).unwrap().replace(" a\n", "");
            let wrapped = line.as_bytes().chunks(31).collect::<Vec<_>>().join(&b"\r\n"[..]);
            let both = [&wrapped[..], b" anna\n", line.replace(' ', "\n").as_bytes()].concat();
            assert_eq!(public_keys(&both), Ok(vec![format!("{line} anna"), line.clone()]));
            let cut = format!("{line}\n{}\n{line}", &line[..line.len() - 8]);
            assert_eq!(public_keys(cut.as_bytes()), Err(SeedError::BrokenKey(2)));
        }
    }

    #[test]
    fn settings_that_would_leave_a_guest_without_a_way_in_are_refused() {
        for yaml in ["users:\n\t- name: anna\n", "a: [b\n", "a: 1\n---\nb: 2", "a: b\n c: d\n"] {
            assert!(
                matches!(user_data(format!("#cloud-config\n{yaml}").as_bytes()), Err(SeedError::NoYaml(_))),
                "{yaml}"
            );
        }
        for yaml in ["", "packages: [\n\"a\",\n\"b\"\n]", "a: \"x\"#c", "a: !!binary YQ==\nb: &c [1]\nd: *c"] {
            user_data(format!("#cloud-config\n{yaml}").as_bytes()).unwrap();
        }
        let read = |[address, gateway, servers]: [&str; 3]| {
            let (gateway, name_servers) = (Some(gateway.into()), vec![servers.into()]);
            let file = network_config(Address { mac: String::new(), address: address.into(), gateway, name_servers });
            checked(NETWORK_CONFIG, file.to_string().as_bytes())
        };
        let clean = read(["10.0.3.4/24", "10.0.3.1", "10.0.3.1 10.0.3.2"]).unwrap();
        assert_eq!(read([" 10.0.3.4 / 255.255.255.0", "10.0.3.1 ", "10.0.3.1; 10.0.3.2;"]).unwrap(), clean);
        assert!(read(["2001:db8::7/64", "fe80::1", ""]).is_ok() && read(["10.0.3.0/32", "10.9.9.9", ""]).is_ok());
        assert!(read(["192.0.2.9/29", "198.51.100.1", ""]).is_ok() && read(["10.0.4.4/24", "10.0.3.1", ""]).is_ok());
        for address in ["10.0.3.400/24", "10.0.3.4", "10.0.3.4/33", "10.0.3.255/24", "10.0.3.0/24", "10.0.3.1/24"] {
            assert!(read([address, "10.0.3.1", ""]).is_err(), "{address}");
        }
        assert!(read(["10.0.3.4/24", "10.0.3,1", ""]).is_err() && read(["10.0.3.4/24", "10.0.3.1", "dns"]).is_err());
    }
}
