//! A new VM: its hardware, checked and completed.

use std::collections::{BTreeMap, BTreeSet};

use ev_api::library::LibraryView;
use ev_api::storage::DiskPlaces;
use ev_api::vm::{BootSpec, DiskSpec, NicSpec, VmCreate};
use ev_api::{ApiError, ErrorCode};
use ev_core::features::FeatureLevel;
use ev_core::ids::{DiskId, MacAddress};
use ev_core::pool::{Member as PoolMember, PoolState, Refusal};
use ev_core::vm::{
    Boot, Bus, Devices, DiskConfig, Firmware, GuestSystem, LibraryFile, NicConfig, NicModel, Presence, SECTOR_BYTES,
    TPM_AREA_BYTES, Trays, VmConfig,
};
use uuid::Uuid;

use super::{devices, firmware};
use crate::errors::refuse;
use crate::host::clock::unix_ms_now;
use crate::ops::disks::disk_places;
use crate::ops::protection::placement;
use crate::ops::{Call, resolve};
use crate::pool::member::Member;
use crate::pool::refusals;

/// Most memory of a VM; more is a slip of the finger.
const MEMORY_MIB_MAX: u32 = 16 << 20;
/// Least memory that firmware and a kernel need.
const MEMORY_MIB_MIN: u32 = 16;
/// Most virtual processors that q35 machines take.
const VCPUS_MAX: u16 = 255;
/// The text of a kernel's command line that QEMU and Linux take.
const COMMAND_LINE_BYTES_MAX: usize = 2047;

pub fn check_size(vcpus: u16, memory_mib: u32) -> Result<(), ApiError> {
    if !(MEMORY_MIB_MIN..=MEMORY_MIB_MAX).contains(&memory_mib) {
        return refuse(
            ErrorCode::Invalid,
            format!("{memory_mib} MiB of memory is not possible"),
            format!("give {MEMORY_MIB_MIN} to {MEMORY_MIB_MAX} MiB"),
        );
    }
    if !(1..=VCPUS_MAX).contains(&vcpus) {
        return refuse(
            ErrorCode::Invalid,
            format!("{vcpus} virtual processors are not possible"),
            format!("give 1 to {VCPUS_MAX}"),
        );
    }
    Ok(())
}

/// See [`ev_core::candidacy::check_size`].
///
/// # Errors
/// The host is too small.
pub fn check_fits(guest_mib: u32, host: &str, memory_mib: u64, left_mib: u64) -> Result<(), ApiError> {
    ev_core::candidacy::check_size(guest_mib, host, memory_mib, left_mib)
        .or_else(|why| refuse(ErrorCode::Refused, why.to_string(), format!("give at most {left_mib} MiB")))
}

pub async fn config(
    call: &Call,
    state: &PoolState,
    home: &PoolMember,
    request: &VmCreate,
) -> Result<VmConfig, ApiError> {
    let member = &call.member;
    if let Some(why) = placement::without_disks(member, home) {
        return Err(ApiError::new(ErrorCode::Refused, why));
    }
    let cpu_model = placement::cpu_model(state, None, request.cpu_model.as_deref())?;
    let mut disks = Vec::new();
    for (place, spec) in request.disks.iter().enumerate() {
        disks.push(DiskConfig { begins_with_data: spec.image.is_some(), ..disk(call, home, place, spec).await? });
    }
    let firmware_disk = if request.uefi { firmware::new_disk() } else { None };
    let for_tpm = if request.extras.tpm { TPM_AREA_BYTES } else { 0 };
    let firmware_disk = firmware_disk.map(|disk| DiskConfig { size_bytes: disk.size_bytes + for_tpm, ..disk });
    let has_variables = request.firmware_image.is_some();
    let is_of_today = state.features_at(unix_ms_now()) >= FeatureLevel::GUESTS_OF_TODAY;
    Ok(VmConfig {
        vcpus: request.vcpus,
        memory_mib: request.memory_mib,
        firmware: if request.uefi { Firmware::Uefi } else { Firmware::Bios },
        firmware_disk: firmware_disk.map(|disk| DiskConfig { begins_with_data: has_variables, ..disk }),
        machine: ev_core::qemu_versions::newest_machine(state).map_err(|error| placement::no_machine(&error))?,
        cpu_model,
        boot: boot(member, &request.boot)?,
        disks,
        nics: nics(state, &request.nics)?,
        start_order: request.start_order,
        system: if request.windows { GuestSystem::Windows } else { GuestSystem::Linux },
        devices: Devices {
            nic_model: match request.nic_model {
                Some(asked) => devices::nic_model(asked),
                None if request.windows => NicModel::Intel,
                None => NicModel::Virtio,
            },
            driver_cd: request.driver_cd.as_ref().map(|cd| library_file(member, cd)).transpose()?,
            has_bridge: true,
            has_offloads: state.features_at(unix_ms_now()) >= FeatureLevel::OFFLOADS,
            has_timers: request.windows && state.features_at(unix_ms_now()) >= FeatureLevel::EXTRA_DEVICES,
            extras: request.extras.into(),
            has_new_macs: is_of_today && request.nics.first().is_some_and(|nic| nic.mac.is_none()),
            generation_seed: (is_of_today && request.windows).then(draw_seed),
            certificates_2023: is_of_today && request.extras.secure_boot && !has_variables,
            trays: if state.features_at(unix_ms_now()) >= FeatureLevel::CD_CHANGES {
                Trays::Usual
            } else {
                Trays::None
            },
        },
        agent_port: false,
    })
}

/// The hardware of a new VM that is made of another one's disks. Its disks and network adapters have identities of their own.
pub fn copied(state: &PoolState, of: &VmConfig) -> Result<VmConfig, ApiError> {
    let mut config = of.clone();
    let is_of_today = state.features_at(unix_ms_now()) >= FeatureLevel::GUESTS_OF_TODAY;
    config.devices.generation_seed = (is_of_today && of.system == GuestSystem::Windows).then(draw_seed);
    config.devices.has_new_macs = is_of_today;
    for disk in config.disks.iter_mut().chain(&mut config.firmware_disk) {
        // The copies lie in the default folder, and the guest has all of them from the beginning.
        (disk.id, disk.storages, disk.presence) = (DiskId(Uuid::new_v4()), BTreeMap::new(), Presence::Now);
        disk.begins_with_data = true;
    }
    // The other VM may still have waited for its next start to get one.
    config.devices.has_bridge |= config.disks.iter().any(|disk| disk.bus == Bus::Bridge);
    config.devices.has_bridge |= config.nics.iter().any(|nic| nic.bus == Bus::Bridge);
    let mut taken = macs(state);
    for nic in &mut config.nics {
        nic.presence = Presence::Now;
        // A network that was removed and added again has another identity and the same bridge.
        let network = state.networks.values().find(|network| network.bridge == nic.bridge);
        let removed = || refusals::of_state(&Refusal::NetworkRemoved(nic.bridge.clone()));
        nic.network = network.ok_or_else(removed)?.id;
        nic.mac = draw_mac(&taken);
        taken.insert(nic.mac);
    }
    Ok(config)
}

async fn disk(call: &Call, home: &PoolMember, place: usize, spec: &DiskSpec) -> Result<DiskConfig, ApiError> {
    if spec.image.is_some() && spec.places != DiskPlaces::default() {
        let hint = "import it without a storage, or write it to a raw file or volume and use that (--existing-disk)";
        return refuse(ErrorCode::Invalid, "an uploaded image can only become a disk on the storage default", hint);
    }
    // An image may end in the middle of a sector; a disk that was asked for by size may not.
    let size_bytes = match spec.image {
        Some(_) => spec.size_bytes.next_multiple_of(SECTOR_BYTES),
        None => spec.size_bytes,
    };
    let (storages, size_bytes) = disk_places::of_new_disk(call, home, &spec.places, size_bytes).await?;
    Ok(DiskConfig { storages, ..DiskConfig::new(place, DiskId(Uuid::new_v4()), size_bytes) })
}

/// A file that this host has, so that the others can fetch it.
pub fn library_file(member: &Member, file: &LibraryView) -> Result<LibraryFile, ApiError> {
    if !member.library.has(&file.blake3) {
        return Err(ApiError::new(ErrorCode::NotFound, format!("{} is not in the pool's library", file.name))
            .hint("upload it first; ev vm-create and ev vm-set do so automatically"));
    }
    // Hosts would take their whole copies for damaged ones if the record had a wrong size.
    let size_bytes = tokio::task::block_in_place(|| member.library.true_size_bytes(&file.blake3, file.size_bytes));
    Ok(LibraryFile { name: file.name.clone(), blake3: file.blake3.clone(), size_bytes })
}

fn boot(member: &Member, spec: &BootSpec) -> Result<Boot, ApiError> {
    let file = |file| library_file(member, file);
    match spec {
        BootSpec::Disk => Ok(Boot::Disk),
        BootSpec::Iso { iso } | BootSpec::IsoOnce { iso } => Ok(Boot::Iso(file(iso)?)),
        BootSpec::Kernel { command_line, .. } if command_line.len() > COMMAND_LINE_BYTES_MAX => {
            Err(ApiError::new(ErrorCode::Invalid, "the kernel's command line is too long")
                .hint(format!("at most {COMMAND_LINE_BYTES_MAX} bytes are possible")))
        }
        BootSpec::Kernel { kernel, initrd, command_line } => Ok(Boot::Kernel {
            kernel: file(kernel)?,
            initrd: initrd.as_ref().map(file).transpose()?,
            command_line: command_line.clone(),
        }),
    }
}

fn nics(state: &PoolState, specs: &[NicSpec]) -> Result<Vec<NicConfig>, ApiError> {
    let mut taken = macs(state);
    let mut nics = Vec::new();
    for (place, spec) in specs.iter().enumerate() {
        let nic = nic(state, &taken, place, spec)?;
        taken.insert(nic.mac);
        nics.push(nic);
    }
    Ok(nics)
}

/// The addresses of all NICs.
pub fn macs(state: &PoolState) -> BTreeSet<MacAddress> {
    state.vms.values().flat_map(|vm| &vm.config.nics).map(|nic| nic.mac).collect()
}

pub fn nic(
    state: &PoolState,
    taken: &BTreeSet<MacAddress>,
    place: usize,
    spec: &NicSpec,
) -> Result<NicConfig, ApiError> {
    let network = resolve::network(state, &spec.network)?;
    let mac = match &spec.mac {
        Some(text) => text
            .parse::<MacAddress>()
            .map_err(|error| ApiError::new(ErrorCode::Invalid, format!("MAC address {text}: {error}")))?,
        None => draw_mac(taken),
    };
    if mac.0[0] & 1 == 1 {
        return Err(ApiError::new(ErrorCode::Invalid, format!("{mac} is a group address"))
            .hint("the first byte of a NIC's address is even, such as 52"));
    }
    Ok(NicConfig::new(place, mac, network.id, network.bridge.clone()))
}

fn draw_seed() -> u64 {
    Uuid::new_v4().as_u64_pair().1
}

/// In QEMU's range, and free.
fn draw_mac(taken: &BTreeSet<MacAddress>) -> MacAddress {
    loop {
        let [a, b, c, ..] = *Uuid::new_v4().as_bytes();
        let mac = MacAddress([0x52, 0x54, 0x00, a, b, c]);
        if !taken.contains(&mac) {
            return mac;
        }
    }
}

#[cfg(test)]
mod tests {
    use ev_core::ids::MemberId;
    use ev_core::replica_place::{GivenReplica, ReplicaPlace};

    use super::*;

    #[test]
    fn a_vm_that_is_made_of_a_snapshot_shares_no_disk_and_has_all_of_them_at_once() {
        let given = GivenReplica { path: "/dev/vg0/web01".to_owned(), device: None, overwrites: None };
        let disk = DiskConfig {
            bus: Bus::Bridge,
            presence: Presence::FromNextStart,
            storages: BTreeMap::from([(MemberId(1), ReplicaPlace::Given(given))]),
            ..DiskConfig::new(1, DiskId(Uuid::from_u128(1)), 512)
        };
        let of = VmConfig {
            vcpus: 1,
            memory_mib: 64,
            firmware: Firmware::Bios,
            machine: "pc-q35-7.2".to_owned(),
            cpu_model: "qemu64".to_owned(),
            boot: Boot::Disk,
            disks: vec![disk.clone()],
            firmware_disk: None,
            nics: Vec::new(),
            start_order: 0,
            system: GuestSystem::Linux,
            devices: Devices::default(),
            agent_port: false,
        };
        let state = PoolState { features: FeatureLevel::SUPPORTED, ..PoolState::default() };
        let copy = copied(&state, &of).unwrap();
        let (id, storages) = (copy.disks[0].id, BTreeMap::new());
        let expected = DiskConfig { id, presence: Presence::Now, storages, begins_with_data: true, ..disk };
        assert_eq!(copy.disks, [expected]);
        assert!(copy.disks[0].id != of.disks[0].id && copy.devices.has_bridge);
    }
}
