//! VMs and disks in the words of the API.

use std::collections::BTreeMap;

use crate::host::clock::{timestamp, unix_ms_now};
use crate::ops::transfer::library::view as file;
use ev_api::devices::DevicesView;
use ev_api::forecast::{BackupState, BootProof};
use ev_api::hardware::{self, RemovedDiskView, SizeView};
use ev_api::vm::{
    BootSpec, ComparisonView, CopyView, DesiredState, DifferenceView, DiskReplica, DiskView, Health, NicView,
    PowerState, ReplicaView, VmView,
};
use ev_core::authority::Power;
use ev_core::forecast::{self, LastBackup, ProvenBoot};
use ev_core::ids::{DiskId, HostId};
use ev_core::pool::{Alert, AlertKind, Compared, DEFAULT_STORAGE, PoolState, Refusal};
use ev_core::processor;
use ev_core::replica_place::ReplicaPlace;
use ev_core::report::{AmReport, Comparison, CopyProgress, Difference, DiskReport, GuestState, ReplicaState};
use ev_core::vm::{
    Boot, Desired, Devices, DiskConfig, Firmware, GuestSystem, Level, NicConfig, Presence, RemovedDisk, Size, Vm,
};
use jiff::Timestamp;

type Reports = BTreeMap<HostId, AmReport>;

/// One VM; `reports` are the fresh ones of its AMs.
#[must_use]
pub fn vm_view(state: &PoolState, vm: &Vm, reports: &Reports) -> VmView {
    let record = &vm.authority;
    let name = |host| state.member_name(host);
    let disks = disk_views(state, vm, reports);
    let power = power(vm, reports);
    let active_report = record.active.and_then(|host| reports.get(&host));
    let ((backup_state, last_backup), (boot_proof, last_proven_boot)) = (backup(state, vm), proven_boot(state, vm));
    VmView {
        uuid: vm.id.0,
        name: vm.name.clone(),
        number: vm.number,
        last_backup,
        backup_state,
        boot_proof,
        last_proven_boot,
        sites: crate::ops::sites::view::around(state, vm.id),
        level: vm.level.number(),
        power,
        desired: desired(vm.desired),
        health: health(vm, power, &disks, reports),
        active: record.active.map(name),
        standby: record.standby.map(name),
        memory: record.memory.map(name),
        moving_to: vm.moving.map(|moving| name(moving.to)),
        level3: active_report.and_then(|report| report.level3.clone()).map(Into::into),
        hosts: vm.hosts.iter().map(|host| name(*host)).collect(),
        generation: record.generation.0,
        vcpus: vm.config.vcpus,
        memory_mib: vm.config.memory_mib,
        firmware: match vm.config.firmware {
            Firmware::Bios => "bios",
            Firmware::Uefi => "uefi",
        }
        .to_owned(),
        machine: vm.config.machine.clone(),
        next_machine: vm.next_machine.clone(),
        qemu_version: active_report.and_then(|report| report.qemu.clone()),
        cpu_model: vm.config.cpu_model.clone(),
        next_cpu_model: vm.next_cpu_model.clone(),
        better_cpu_model: processor::better(state, vm),
        boot: boot(&vm.config.boot),
        next_boot: vm.next_boot.as_ref().map(boot),
        windows: vm.config.system == GuestSystem::Windows,
        devices: devices(&vm.config.devices),
        next_devices: vm.next_devices.as_ref().map(devices).filter(|next| *next != devices(&vm.config.devices)),
        next_size: vm.next_size.map(|Size { vcpus, memory_mib }| SizeView { vcpus, memory_mib }),
        accelerator: active_report.and_then(|report| report.accelerator.clone()),
        disks,
        removed_disks: vm.removed_disks.iter().filter_map(|removed| removed_disk(state, removed)).collect(),
        nics: vm.config.nics.iter().map(|nic| nic_view(state, nic)).collect(),
        start_order: vm.config.start_order,
        labels: vm.labels.iter().cloned().collect(),
        note: state.notes.of(&ev_core::pool::Noted::Vm(vm.id)),
        inside: active_report.filter(|_| record.power != Power::Off).map(super::inside::of).unwrap_or_default(),
        troubles: troubles(state, vm, reports),
    }
}

fn troubles(state: &PoolState, vm: &Vm, reports: &Reports) -> Vec<String> {
    let name = |host| state.member_name(host);
    let mut troubles: Vec<String> = Vec::new();
    for (host, report) in reports {
        troubles.extend(report.troubles.iter().map(|trouble| format!("{}: {trouble}", name(*host))));
    }
    let is_fork = |alert: &&Alert| matches!(&alert.kind, Some(AlertKind::VmForked { vm: of, .. }) if *of == vm.id);
    troubles.extend(state.alerts.values().find(is_fork).map(|alert| format!("{}. {}", alert.text, alert.action)));
    troubles.extend(vm.reverting.map(|_| Refusal::Reverting(vm.name.clone()).to_string()));
    let away = state.shut_down_for(vm.id).map(name);
    troubles.extend(away.map(|host| format!("{host} leaves service: the VM starts again when {host} is back")));
    troubles
}

fn backup(state: &PoolState, vm: &Vm) -> (BackupState, Option<Timestamp>) {
    match forecast::last_backup(state, vm.id) {
        LastBackup::Good { unix_ms } => (BackupState::Good, Some(timestamp(unix_ms))),
        LastBackup::Damaged => (BackupState::Damaged, None),
        LastBackup::None => (BackupState::None, None),
        LastBackup::Unknown => (BackupState::Unknown, None),
    }
}

fn proven_boot(state: &PoolState, vm: &Vm) -> (BootProof, Option<Timestamp>) {
    match state.last_proven_boot(vm.id) {
        ProvenBoot::At { unix_ms } => (BootProof::Proved, Some(timestamp(unix_ms))),
        ProvenBoot::Never => (BootProof::Never, None),
        ProvenBoot::Unknown => (BootProof::Unknown, None),
    }
}

fn nic_view(state: &PoolState, nic: &NicConfig) -> NicView {
    NicView {
        mac: nic.mac.to_string(),
        network: state.network_name(nic.network),
        bridge: nic.bridge.clone(),
        index: nic.place,
        presence: presence(nic.presence),
    }
}

fn presence(presence: Presence) -> hardware::Presence {
    match presence {
        Presence::Now => hardware::Presence::Now,
        Presence::FromNextStart => hardware::Presence::FromNextStart,
        Presence::UntilNextStart => hardware::Presence::UntilNextStart,
    }
}

/// `None`: its files are being deleted.
fn removed_disk(state: &PoolState, removed: &RemovedDisk) -> Option<RemovedDiskView> {
    let kept_ms = state.settings.deleted_kept_s.saturating_mul(1_000);
    (!removed.is_purged).then(|| RemovedDiskView {
        uuid: removed.disk.id.0,
        index: removed.disk.place,
        size_bytes: removed.disk.size_bytes,
        removed: timestamp(removed.unix_ms),
        kept_until: timestamp(removed.unix_ms.saturating_add(kept_ms)),
        is_only_copy: removed.is_only_copy,
    })
}

fn desired(desired: Desired) -> DesiredState {
    match desired {
        Desired::Running => DesiredState::Running,
        Desired::Shutdown => DesiredState::Shutdown,
        Desired::ForceOff => DesiredState::ForceOff,
        Desired::Reboot => DesiredState::Reboot,
        Desired::ForceReboot => DesiredState::ForceReboot,
    }
}

fn devices(devices: &Devices) -> DevicesView {
    DevicesView {
        certificates_2023: devices.certificates_2023,
        nic_model: devices.nic_model.into(),
        driver_cd: devices.driver_cd.as_ref().map(file),
        extras: devices.extras.into(),
    }
}

fn boot(boot: &Boot) -> BootSpec {
    match boot {
        Boot::Disk => BootSpec::Disk,
        Boot::Iso(iso) => BootSpec::Iso { iso: file(iso) },
        Boot::IsoFirst(iso) => BootSpec::IsoOnce { iso: file(iso) },
        Boot::Kernel { kernel, initrd, command_line } => BootSpec::Kernel {
            kernel: file(kernel),
            initrd: initrd.as_ref().map(file),
            command_line: command_line.clone(),
        },
    }
}

/// What the guest does, by the record and by what its active AM last said under this record.
fn power(vm: &Vm, reports: &Reports) -> PowerState {
    let Power::On { since } = vm.authority.power else {
        return if vm.desired == Desired::Running { PowerState::Starting } else { PowerState::Off };
    };
    let report = vm.authority.active.and_then(|host| reports.get(&host));
    match report.map(|report| &report.guest) {
        None => PowerState::Unknown,
        Some(GuestState::Running { since: under }) if *under == since => match vm.desired {
            Desired::Running => PowerState::Running,
            Desired::Shutdown | Desired::ForceOff | Desired::Reboot | Desired::ForceReboot => PowerState::Stopping,
        },
        Some(GuestState::Paused { since: under }) if *under == since => PowerState::Paused,
        Some(GuestState::Ended { since: under, .. }) if *under == since => PowerState::Stopping,
        Some(
            GuestState::Absent
            | GuestState::Starting { .. }
            | GuestState::Running { .. }
            | GuestState::Paused { .. }
            | GuestState::Ended { .. },
        ) => PowerState::Starting,
    }
}

fn health(vm: &Vm, power: PowerState, disks: &[DiskView], reports: &Reports) -> Health {
    let whole = disks.iter().all(|disk| disk.in_sync && disk.trouble.is_none())
        && promised_hosts(vm).all(|host| reports.contains_key(&host))
        && (vm.level != Level::System || vm.authority.memory.is_some() || vm.authority.power == Power::Off);
    match power {
        PowerState::Unknown | PowerState::Paused => Health::Down,
        PowerState::Starting => Health::Degraded,
        PowerState::Running | PowerState::Stopping | PowerState::Off if whole => Health::Good,
        PowerState::Running | PowerState::Stopping | PowerState::Off => Health::Degraded,
    }
}

/// The hosts whose replicas the level asks for. At level 0 a VM has another host only while it moves.
fn promised_hosts(vm: &Vm) -> impl Iterator<Item = HostId> {
    let is_only_target =
        move |host| vm.level == Level::Unprotected && vm.moving.is_some() && vm.authority.active != Some(host);
    vm.hosts.iter().copied().filter(move |host| !is_only_target(*host))
}

/// The disks of a VM.
#[must_use]
pub fn disk_views(state: &PoolState, vm: &Vm, reports: &Reports) -> Vec<DiskView> {
    let speaker = vm.authority.active.and_then(|active| Some((active, reports.get(&active)?)));
    vm.config
        .all_disks()
        .map(|(index, disk)| {
            let good = vm.authority.good.get(&disk.id);
            let is_good = |host: HostId| good.is_some_and(|good| good.contains(&host));
            let of_speaker = speaker.and_then(|(host, report)| Some((host, find(report, disk.id)?)));
            let replicas = vm.hosts.iter().map(|host| DiskReplica {
                host: state.member_name(*host),
                state: replica(*host, disk.id, of_speaker, reports),
                good: is_good(*host),
                place: place(state, disk, *host),
                replaced_bytes: reports
                    .get(host)
                    .and_then(|report| find(report, disk.id))
                    .map_or(0, |report| report.replaced_bytes),
            });
            let any = || reports.values().filter_map(|report| find(report, disk.id));
            DiskView {
                uuid: disk.id.0,
                vm: vm.name.clone(),
                index,
                size_bytes: disk.size_bytes,
                replicas: replicas.collect(),
                in_sync: promised_hosts(vm).all(is_good),
                copy: of_speaker
                    .and_then(|(_, report)| report.copy)
                    .or_else(|| any().find_map(|report| report.copy))
                    .map(copy),
                comparison: of_speaker
                    .and_then(|(_, report)| report.comparison.as_ref())
                    .map(|told| comparison(state, told))
                    .or_else(|| state.compared.get(&disk.id).and_then(|last| compared(state, last))),
                not_compared_since: not_compared_since(state, vm, disk.id, unix_ms_now()).map(timestamp),
                read_bytes: of_speaker.map_or(0, |(_, report)| report.read_bytes),
                write_bytes: of_speaker.map_or(0, |(_, report)| report.write_bytes),
                trouble: of_speaker
                    .and_then(|(_, report)| report.trouble.clone())
                    .or_else(|| any().find_map(|report| report.trouble.clone())),
                presence: presence(disk.presence),
            }
        })
        .collect()
}

/// The name of the storage that a replica lies on, or the path of a file or device that a person has named.
fn place(state: &PoolState, disk: &DiskConfig, host: HostId) -> String {
    match disk.storages.get(&host) {
        None => DEFAULT_STORAGE.to_owned(),
        Some(ReplicaPlace::Storage(folder)) => state.storage_name(folder.id).unwrap_or(&folder.path).to_owned(),
        Some(ReplicaPlace::Given(given)) => given.path.clone(),
    }
}

fn find(report: &AmReport, disk: DiskId) -> Option<&DiskReport> {
    report.disks.iter().find(|one| one.disk == disk)
}

/// The coordinator knows both replicas; without one each AM speaks for its own.
fn replica(host: HostId, disk: DiskId, speaker: Option<(HostId, &DiskReport)>, reports: &Reports) -> ReplicaView {
    let told = match speaker {
        Some((active, report)) if active == host => Some(report.local),
        Some((_, report)) if report.partner.is_some() => report.partner,
        Some(_) | None => reports.get(&host).and_then(|report| find(report, disk)).map(|report| report.local),
    };
    match told {
        Some(ReplicaState::Online) => ReplicaView::Online,
        Some(ReplicaState::Copying) => ReplicaView::Copying,
        Some(ReplicaState::Failed) => ReplicaView::Failed,
        Some(ReplicaState::Stale) => ReplicaView::Stale,
        Some(ReplicaState::Unreachable) | None => ReplicaView::Unreachable,
    }
}

fn comparison(state: &PoolState, told: &Comparison) -> ComparisonView {
    ComparisonView {
        running: told.ended_unix_ms.is_none(),
        total_bytes: told.total_bytes,
        compared_bytes: told.compared_bytes,
        different_bytes: told.different_bytes,
        repaired_bytes: told.repaired_bytes,
        complete: told.complete,
        ended: told.ended_unix_ms.map(timestamp),
        differences: differences(&told.differences),
        repaired_from: told.right.map(|host| state.member_name(host)),
    }
}

/// What is on record, when the AM that did it is no more.
fn compared(state: &PoolState, last: &Compared) -> Option<ComparisonView> {
    (last.compared_bytes > 0).then(|| ComparisonView {
        running: false,
        total_bytes: last.compared_bytes,
        compared_bytes: last.compared_bytes,
        different_bytes: last.different_bytes,
        repaired_bytes: last.repaired_bytes,
        complete: true,
        ended: Some(timestamp(last.unix_ms)),
        differences: differences(&last.differences),
        repaired_from: last.right.map(|host| state.member_name(host)),
    })
}

fn differences(places: &[Difference]) -> Vec<DifferenceView> {
    places.iter().map(|place| DifferenceView { offset: place.offset, bytes: place.bytes }).collect()
}

/// Since when a mirrored disk has not been compared, if that is longer than the pool's settings ask for.
fn not_compared_since(state: &PoolState, vm: &Vm, disk: DiskId, now_unix_ms: u64) -> Option<u64> {
    let last = state.compared.get(&disk).filter(|_| vm.hosts.len() > 1)?;
    let interval_ms = state.settings.scrub_interval_s.saturating_mul(1_000);
    let overdue = interval_ms > 0 && now_unix_ms.saturating_sub(last.unix_ms) > interval_ms.saturating_mul(2);
    (last.compared_bytes == 0 || overdue).then_some(last.unix_ms)
}

fn copy(copy: CopyProgress) -> CopyView {
    CopyView {
        full: copy.full,
        running: copy.done_bytes < copy.total_bytes,
        total_bytes: copy.total_bytes,
        done_bytes: copy.done_bytes,
        moved_bytes: copy.moved_bytes,
        left_s: copy.left_s,
    }
}
