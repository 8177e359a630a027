//! `vm-*`.

use std::path::Path;

use ev_api::ErrorCode;
use ev_api::client::{Client, ClientError};
use ev_api::devices::{DevicesChange, Extras, NicModel};
use ev_api::forecast::BackupState;
use ev_api::hardware::VmChange;
use ev_api::library::{LibraryUpload, LibraryView};
use ev_api::note::NoteSet;
use ev_api::routes::{
    ChangeCd, ChangeDevices, ChangeVm, CreateVm, DeleteVm, ForceDeleteVm, ListDeletedVms, ListVms, PurgeVm, RestoreVm,
    SetVmNote, ShowLibraryFile, ShowLibraryUpload, ShowVm, UploadLibraryFile,
};
use ev_api::typed::VM_DEFAULTS;
use ev_api::vm::{BootSpec, CdChange, CdTime, CdView, CreatedVm, DiskSpec, Done, NicSpec, VmCreate, VmRestore, VmView};

use super::confirm::confirm;
use super::upload::{Content, unreadable, upload};
use crate::args::{BootArgs, DiskBusArg, Format, Hardware, VmCreateArgs, VmSetArgs};
use crate::exit::Failure;
use crate::output::{self, or_dash, table, word};

pub async fn create(client: &Client, format: Format, mut arguments: VmCreateArgs) -> Result<(), Failure> {
    let count = arguments.existing.len() + arguments.disks.len();
    if count == 0 && arguments.boot.iso.is_none() && arguments.boot.kernel.is_none() {
        return Err(Failure::usage("a VM needs something to boot from: give --disk with --iso, or --kernel"));
    }
    let places = &arguments.places;
    if count != 1 && (places.replica.is_some() || places.overwrite.is_some()) {
        return Err(Failure::usage("--replica and --overwrite are for one disk: create the VM with that disk alone"));
    }
    // The systems that need IDE know no UEFI.
    let has_ide = matches!(arguments.hardware.extras.disk_bus, Some(DiskBusArg::Ide));
    arguments.hardware.uefi |= arguments.hardware.windows && !has_ide;
    let boot = boot(client, format, &arguments.boot).await?;
    let existing = arguments.existing.iter().map(|at| (0, places.places(Some(at.clone()))));
    let new = arguments.disks.iter().map(|size| (*size, places.places(None)));
    let disks = existing.chain(new).map(|(size, places)| DiskSpec { places, ..DiskSpec::new(size, None) }).collect();
    let new = self::new(client, format, arguments.name, arguments.hardware, disks).await?;
    let made = client.ask(CreateVm { new: VmCreate { boot, ..new } }).await?;
    for bytes in arguments.disks.iter().filter(|bytes| **bytes < 1 << 20) {
        eprintln!("a disk has only {} KiB: a size without a unit, such as G, counts bytes", bytes.div_ceil(1 << 10));
    }
    output::show(format, &made, made_text)
}

/// The request for a VM with this hardware and these disks, which boots from its first disk.
pub async fn new(
    client: &Client,
    format: Format,
    name: String,
    hardware: Hardware,
    disks: Vec<DiskSpec>,
) -> Result<VmCreate, Failure> {
    Ok(VmCreate {
        name,
        vcpus: hardware.vcpus.unwrap_or(VM_DEFAULTS.vcpus),
        memory_mib: hardware.memory.unwrap_or(VM_DEFAULTS.memory_mib),
        cpu_model: hardware.cpu,
        uefi: hardware.uefi || hardware.extras.secure_boot || hardware.extras.tpm,
        windows: hardware.windows,
        boot: BootSpec::Disk,
        disks,
        nics: hardware.nics.iter().map(|text| nic(text)).collect::<Result<_, _>>()?,
        nic_model: hardware.extras.nic_kind.map(Into::into),
        extras: hardware.extras.over(Extras::default()),
        driver_cd: given_file(client, format, hardware.driver_cd.as_deref()).await?,
        firmware_image: None,
        host: hardware.host,
        start_order: hardware.start_order.unwrap_or(VM_DEFAULTS.start_order),
        labels: hardware.labels,
        start: hardware.start,
    })
}

pub fn made_text(made: &CreatedVm) -> String {
    let job = made.job.map_or_else(String::new, |job| format!(" It is started by job {job}."));
    format!("VM {} made on {}.{job}", made.vm.name, made.vm.hosts.join(", "))
}

/// `NETWORK` or `NETWORK,mac=ADDRESS`.
pub fn nic(text: &str) -> Result<NicSpec, Failure> {
    let (network, rest) = text.split_once(',').map_or((text, None), |(network, rest)| (network, Some(rest)));
    let address = |rest: &str| match rest.split_once('=') {
        Some((key, address)) if key.trim().eq_ignore_ascii_case("mac") => Ok(address.trim().to_owned()),
        _ => Err(Failure::usage(format!("--nic {text}: only mac=ADDRESS can follow the network"))),
    };
    Ok(NicSpec { network: network.trim().to_owned(), mac: rest.map(address).transpose()? })
}

async fn boot(client: &Client, format: Format, arguments: &BootArgs) -> Result<BootSpec, Failure> {
    if let Some(iso) = &arguments.iso {
        return Ok(BootSpec::Iso { iso: library_file(client, format, iso).await? });
    }
    let Some(kernel) = &arguments.kernel else { return Ok(BootSpec::Disk) };
    let initrd = given_file(client, format, arguments.initrd.as_deref()).await?;
    let kernel = library_file(client, format, kernel).await?;
    Ok(BootSpec::Kernel { kernel, initrd, command_line: arguments.append.clone() })
}

async fn given_file(client: &Client, format: Format, path: Option<&Path>) -> Result<Option<LibraryView>, Failure> {
    match path {
        Some(path) => library_file(client, format, path).await.map(Some),
        None => Ok(None),
    }
}

/// Uploads the file to the pool's library unless the pool has it already.
async fn library_file(client: &Client, format: Format, path: &Path) -> Result<LibraryView, Failure> {
    let hash = hash_file(path).map_err(|error| unreadable(path, &error))?;
    let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    match client.ask(ShowLibraryFile { hash: hash.clone() }).await {
        // The pool's copy is damaged.
        Ok(file) if path.metadata().is_ok_and(|own| own.is_file() && own.len() != file.size_bytes) => {}
        // A file that no VM uses has no name in the pool.
        Ok(file) if file.name == hash => return Ok(LibraryView { name, ..file }),
        Ok(file) => return Ok(file),
        Err(ClientError::Api(error)) if error.error == ErrorCode::NotFound => {}
        Err(error) => return Err(error.into()),
    }
    let rest = |offset| {
        let file = LibraryUpload { name: name.clone(), offset };
        UploadLibraryFile { hash: hash.clone(), file }
    };
    let content = Content::File(path.to_owned());
    match upload(client, format, (&name, &content), rest, || ShowLibraryUpload { hash: hash.clone() }).await? {
        Some(file) => Ok(file),
        None => Ok(LibraryView { name, ..client.ask(ShowLibraryFile { hash }).await? }),
    }
}

fn hash_file(path: &Path) -> std::io::Result<String> {
    let mut hasher = blake3::Hasher::new();
    hasher.update_reader(std::fs::File::open(path)?)?;
    Ok(hasher.finalize().to_hex().to_string())
}

pub async fn list(client: &Client, format: Format) -> Result<(), Failure> {
    let vms = client.ask(ListVms {}).await?;
    output::show(format, &vms, |vms| {
        table(
            [
                "VM", "LEVEL", "POWER", "HEALTH", "ACTIVE", "STANDBY", "VCPUS", "MEMORY", "ADDRESS", "LABELS",
                "BACKUP", "UUID",
            ],
            vms.iter().map(|vm| {
                [
                    vm.name.clone(),
                    vm.level.to_string(),
                    if vm.sites.is_copy() { "off (copy)".to_owned() } else { word(&vm.power) },
                    word(&vm.health),
                    or_dash(vm.active.as_deref()),
                    or_dash(vm.standby.as_deref()),
                    vm.vcpus.to_string(),
                    format!("{} MiB", vm.memory_mib),
                    or_dash(vm.inside.addresses.first().map(ToString::to_string).as_deref()),
                    labels(vm),
                    last_backup(vm),
                    vm.uuid.to_string(),
                ]
            }),
        )
    })
}

fn last_backup(vm: &VmView) -> String {
    match (vm.last_backup, vm.backup_state) {
        (Some(time), _) => super::backup::age(time),
        (None, BackupState::None) => "no backup".to_owned(),
        (None, BackupState::Damaged) => "damaged".to_owned(),
        (None, BackupState::Good | BackupState::Unknown) => "unknown".to_owned(),
    }
}

pub fn labels(vm: &VmView) -> String {
    if vm.labels.is_empty() { "-".to_owned() } else { vm.labels.join(", ") }
}

pub async fn list_deleted(client: &Client, format: Format) -> Result<(), Failure> {
    let vms = client.ask(ListDeletedVms {}).await?;
    output::show(format, &vms, |vms| {
        table(
            ["DELETED VM", "DELETED", "DISKS KEPT UNTIL", "DISKS ON", "SPACE", "UUID"],
            vms.iter().map(|vm| {
                [
                    vm.name.clone(),
                    output::time(vm.deleted),
                    output::kept_until(vm.kept_until, vm.is_only_copy),
                    vm.hosts.join(", "),
                    or_dash(vm.bytes.map(output::bytes).as_deref()),
                    vm.uuid.to_string(),
                ]
            }),
        )
    })
}

pub async fn set(client: &Client, format: Format, arguments: VmSetArgs) -> Result<(), Failure> {
    let nic_model = arguments.nic.map(NicModel::from);
    if let Some(model) = nic_model {
        warn_of_lost_addresses(client, &arguments.vm, model, arguments.yes).await?;
    }
    let mut vm = arguments.vm;
    if let Some(text) = arguments.note {
        client.ask(SetVmNote { vm: vm.clone(), note: NoteSet { text } }).await?;
    }
    let change = VmChange {
        name: arguments.name.clone(),
        vcpus: arguments.vcpus,
        memory_mib: arguments.memory,
        cpu_model: arguments.cpu,
        machine: arguments.machine,
        start_order: arguments.start_order,
        labels: super::pool::replacing(arguments.labels),
    };
    if change != VmChange::default() {
        super::host::print_notes(&client.ask(ChangeVm { vm: vm.clone(), change }).await?);
    }
    if let Some(name) = arguments.name {
        vm = name;
    }
    let driver_cd = drive(client, format, arguments.driver_cd.as_deref()).await?;
    let (disk_bus, add_tpm, watchdog) = (arguments.disk_bus.map(Into::into), arguments.tpm, arguments.watchdog);
    let when = arguments.force_eject.then_some(CdTime::Forced).or(arguments.at_next_start.then_some(CdTime::NextStart));
    let driver_cd_when = when.filter(|_| driver_cd.is_some());
    let change = DevicesChange {
        nic_model,
        driver_cd,
        driver_cd_when,
        disk_bus,
        add_tpm,
        watchdog,
        add_certificates_2023: arguments.secure_boot_2023,
    };
    if change != DevicesChange::default() {
        follow_cd(client, format, &client.ask(ChangeDevices { vm: vm.clone(), change }).await?).await?;
    }
    let cd = drive(client, format, arguments.cd.as_deref()).await?;
    if cd.is_some() || arguments.boot_cd_once {
        let change = CdChange { cd, boot_once: arguments.boot_cd_once, when };
        follow_cd(client, format, &client.ask(ChangeCd { vm, change }).await?).await?;
    }
    Ok(())
}

/// A failed job is no failure of the command. The VM gets the CD at its next start, and scripts for release 0.2 expect no more.
async fn follow_cd(client: &Client, format: Format, done: &Done) -> Result<(), Failure> {
    super::host::print_notes(done);
    if let Some(job) = done.job {
        eprintln!("{}", super::job::over(client, job, super::running::TO_THE_END, format).await?.message);
    }
    Ok(())
}

/// What a CD-ROM drive gets: `none`, or a file.
async fn drive(client: &Client, format: Format, path: Option<&Path>) -> Result<Option<CdView>, Failure> {
    if path == Some(Path::new("none")) {
        return Ok(Some(CdView::None));
    }
    Ok(given_file(client, format, path).await?.map(CdView::Iso))
}

/// Windows keeps the fixed addresses with the adapters that it does not see any more.
async fn warn_of_lost_addresses(client: &Client, vm: &str, model: NicModel, yes: bool) -> Result<(), Failure> {
    let vm = client.ask(ShowVm { vm: vm.to_owned() }).await?;
    let next = vm.next_devices.as_ref().unwrap_or(&vm.devices);
    if !vm.windows || vm.nics.is_empty() || next.nic_model == model {
        return Ok(());
    }
    eprintln!(
        "At its next start, {} sees new network adapters, without the fixed IP addresses of the old ones. Note them down \
         first (ipconfig /all). Also install the driver first: without it, Windows has no network.",
        vm.name
    );
    confirm(yes, &vm.name, &format!("Change the network adapters of {}?", vm.name))
}

/// What a person accepts with `--force`.
pub const OWN_DISKS_MAY_LACK: &str = " Files and devices of your own may lack the newest data.";

pub async fn delete(client: &Client, vm: &str, force: bool, yes: bool) -> Result<(), Failure> {
    confirm(yes, vm, &format!("Delete {vm}?{}", if force { OWN_DISKS_MAY_LACK } else { "" }))?;
    let vm = vm.to_owned();
    let done = if force { client.ask(ForceDeleteVm { vm }).await? } else { client.ask(DeleteVm { vm }).await? };
    super::host::print_notes(&done);
    Ok(())
}

pub async fn restore(client: &Client, format: Format, vm: &str, name: Option<String>) -> Result<(), Failure> {
    let vm = client.ask(RestoreVm { vm: vm.to_owned(), how: VmRestore { name } }).await?;
    output::show(format, &vm, |vm| format!("VM {} restored on {}. It is off.", vm.name, vm.hosts.join(", ")))
}

pub async fn purge(client: &Client, vm: &str, yes: bool) -> Result<(), Failure> {
    confirm(yes, vm, &format!("Remove the disks of {vm} on all hosts? They can't be restored."))?;
    client.ask(PurgeVm { vm: vm.to_owned() }).await?;
    Ok(())
}
