//! Adds Microsoft's certificates of 2023 to the variables of Secure Boot. Debian's templates have only those of 2011.

use std::io;
use std::ops::Range;

use ev_types::vm::variables_part;
use uuid::Uuid;

use super::store::Variable;
use crate::lacks::Lack;
use crate::spec::{FirmwareDisk, GuestSpec, StartState};
use crate::tpm::disk::Area;

const X509: Uuid = Uuid::from_u128(0xa5c059a1_94e4_4aa7_87b5_ab155c2bf072);
const MICROSOFT: Uuid = Uuid::from_u128(0x77fa9abd_0359_4d32_bd60_28f4e78f784b);
const KEK: (Uuid, &str) = (Uuid::from_u128(0x8be4df61_93ca_11d2_aa0d_00e098032b8c), "KEK");
const DB: (Uuid, &str) = (Uuid::from_u128(0xd719b2cb_3d3a_4596_a3bc_dad00e67656f), "db");
const SECTOR_BYTES: usize = 512;

/// The name of an authority of 2011, and the certificate of its successor.
type Successor = (&'static str, &'static [u8]);

const OF_KEK: [Successor; 1] =
    [("Microsoft Corporation KEK CA 2011", include_bytes!("../../certificates/kek-2k-ca-2023.der"))];
const OF_DB: [Successor; 3] = [
    ("Microsoft Windows Production PCA 2011", include_bytes!("../../certificates/windows-uefi-ca-2023.der")),
    ("Microsoft Corporation UEFI CA 2011", include_bytes!("../../certificates/uefi-ca-2023.der")),
    ("Microsoft Corporation UEFI CA 2011", include_bytes!("../../certificates/option-rom-uefi-ca-2023.der")),
];

fn contains(all: &[u8], part: &[u8]) -> bool {
    all.windows(part.len()).any(|window| window == part)
}

/// An `EFI_SIGNATURE_LIST` with one entry.
fn signature_list(certificate: &[u8]) -> Vec<u8> {
    let entry = u32::try_from(16 + certificate.len()).expect("certificates are short");
    let lengths = [28 + entry, 0, entry].map(u32::to_le_bytes).concat();
    [&X509.to_bytes_le()[..], &lengths, &MICROSOFT.to_bytes_le(), certificate].concat()
}

/// `save` gets each changed part of `flash` in turn. An authority that a person has removed gets no successor.
pub(super) fn add(flash: &mut [u8], mut save: impl FnMut(&mut [u8], Range<usize>) -> io::Result<()>) -> io::Result<()> {
    for ((vendor, name), successors) in [(KEK, &OF_KEK[..]), (DB, &OF_DB)] {
        let Some(variable) = Variable::find(flash, vendor, name).map_err(io::Error::other)? else { continue };
        let lacks = |(old, new): &&Successor| contains(variable.data, old.as_bytes()) && !contains(variable.data, new);
        let more: Vec<u8> = successors.iter().filter(lacks).flat_map(|(_, new)| signature_list(new)).collect();
        if more.is_empty() {
            continue;
        }
        for write in variable.append(&more).map_err(io::Error::other)? {
            write.apply(flash);
            save(flash, write.at..write.at + write.bytes.len())?;
        }
    }
    Ok(())
}

/// Writes through the disk's server, so both replicas get the certificates. The guest starts in any case.
pub(crate) async fn add_before_boot(spec: &GuestSpec) {
    Lack::Certificates.record(&spec.paths.run_dir, None);
    let is_due = spec.certificates_2023 && matches!(spec.start, StartState::Running | StartState::Stopped);
    let Some(disk) = spec.firmware_disk.clone().filter(|_| is_due) else { return };
    let added = tokio::task::spawn_blocking(move || add_to_disk(disk)).await;
    if let Err(error) = added.unwrap_or_else(|error| Err(error.into())) {
        tracing::error!(vm = spec.name, %error, "could not add the certificates of 2023; the next start will try again");
        let text = format!(
            "Secure Boot lacks the certificates of 2023 ({error}). To try again, shut the VM down and start it"
        );
        Lack::Certificates.record(&spec.paths.run_dir, Some(&text));
    }
}

fn add_to_disk(disk: FirmwareDisk) -> io::Result<()> {
    let mut area = Area::of_variables(disk.nbd_socket, variables_part(disk.size_bytes));
    let mut flash = area.try_read()?;
    add(&mut flash, |flash, changed| {
        let begin = changed.start / SECTOR_BYTES * SECTOR_BYTES;
        let end = changed.end.next_multiple_of(SECTOR_BYTES).min(flash.len());
        area.try_write(u64::try_from(begin).map_err(io::Error::other)?, &mut flash[begin..end])
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn template() -> Vec<u8> {
        std::fs::read(super::super::SECURE_PLACES[0].1).unwrap()
    }

    fn values(flash: &[u8]) -> [Vec<u8>; 2] {
        [KEK, DB].map(|(vendor, name)| Variable::find(flash, vendor, name).unwrap().unwrap().data.to_vec())
    }

    #[test]
    fn after_each_write_a_variable_is_old_or_new_and_a_second_attempt_ends_the_work() {
        let (mut flash, mut stages) = (template(), Vec::new());
        let keep = |flash: &mut [u8], _| {
            stages.push(flash.to_vec());
            Ok(())
        };
        add(&mut flash, keep).unwrap();
        let (old, new) = (values(&template()), values(&flash));
        assert!(contains(&new[0], OF_KEK[0].1) && OF_DB.iter().all(|(_, one)| contains(&new[1], one)));
        for mut stage in stages {
            assert!(values(&stage).iter().all(|value| old.contains(value) || new.contains(value)));
            add(&mut stage, |_, _| Ok(())).unwrap();
            assert!(values(&stage) == new);
        }
        add(&mut flash, |_, _| panic!("nothing is left to write")).unwrap();
    }

    proptest! {
        #[test]
        fn a_damaged_store_is_refused_or_keeps_its_header(changes in prop::collection::vec((48..400_usize, any::<u8>()), 1..8)) {
            let mut flash = template();
            changes.into_iter().for_each(|(at, byte)| flash[at] = byte);
            let header = flash[..100].to_vec();
            prop_assert!(add(&mut flash, |_, _| Ok(())).is_err() || flash[..100] == header);
        }
    }
}
