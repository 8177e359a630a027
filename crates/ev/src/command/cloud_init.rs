//! The disk with the first settings of a cloud image, made from the options of `vm-import`.

use std::io::{Read, Write};
use std::path::Path;

use ev_core::ids::MacAddress;
use ev_image::cloud_init::{self, Address, FILE_BYTES_MAX, Seed, SeedError};
use tempfile::NamedTempFile;
use uuid::Uuid;

use super::upload::unreadable;
use crate::args::CloudArgs;
use crate::exit::Failure;

/// `None`: no option asks for it. With a fixed address, the first of `nics` gets a MAC address, by which the guest finds it.
pub fn disk(name: &str, cloud: &CloudArgs, nics: &mut [String]) -> Result<Option<NamedTempFile>, Failure> {
    if cloud.ssh_keys.is_empty() && cloud.cloud_init.is_none() && cloud.address.is_none() {
        return Ok(None);
    }
    let keys = cloud.ssh_keys.iter().map(|path| read(path, cloud_init::public_keys)).collect::<Result<Vec<_>, _>>()?;
    let user_data = cloud.cloud_init.as_deref().map(|path| read(path, cloud_init::user_data)).transpose()?;
    let address = match cloud.address.clone() {
        Some(address) => Some(Address {
            mac: first_mac(nics)?.to_string(),
            address,
            gateway: cloud.gateway.clone(),
            name_servers: cloud.dns.clone(),
        }),
        None => None,
    };
    let address = address.map(Address::checked).transpose().map_err(|error| Failure::usage(error.to_string()))?;
    let seed = Seed::new(name, &Uuid::new_v4().to_string(), &keys.concat(), user_data, address);
    let write = || {
        let mut file = tempfile::Builder::new().prefix("cloud-init-").suffix(".raw").tempfile()?;
        file.write_all(&seed.disk()?).map(|()| Some(file))
    };
    write().map_err(|error| Failure::local(format!("cannot write the disk for cloud-init: {error}")))
}

fn read<T>(path: &Path, parse: fn(&[u8]) -> Result<T, SeedError>) -> Result<T, Failure> {
    let (mut bytes, most) = (Vec::new(), u64::try_from(FILE_BYTES_MAX + 1).unwrap_or(u64::MAX));
    let read = std::fs::File::open(path).and_then(|file| file.take(most).read_to_end(&mut bytes));
    read.map_err(|error| unreadable(path, &error))?;
    parse(&bytes).map_err(|error| Failure::usage(format!("{}: {error}", path.display())))
}

fn first_mac(nics: &mut [String]) -> Result<MacAddress, Failure> {
    let nic = nics.first_mut().ok_or_else(|| Failure::usage("--address needs a network adapter: add --nic NETWORK"))?;
    if let Some(text) = super::vm::nic(nic)?.mac {
        return text.parse().map_err(|error| Failure::usage(format!("MAC address {text}: {error}")));
    }
    let [a, b, c, ..] = *Uuid::new_v4().as_bytes();
    let mac = MacAddress([0x52, 0x54, 0x00, a, b, c]);
    nic.push_str(&format!(",mac={mac}"));
    Ok(mac)
}
