//! VMs that exist: their power, protection, console and disks.

use std::time::{Duration, Instant};

use ev_api::client::Client;
use ev_api::devices::{DevicesView, Extras};
use ev_api::hardware::Presence;
use ev_api::inside::FileSystemView;
use ev_api::routes::{
    CancelMove, ChangePower, CompareDisks, ListDisks, ListDisksOfVm, ListVms, MoveVm, OpenConsole, ProtectVm,
    PutBlocksBack, RevertVm, ShowCandidacy, ShowVm, SwitchVm,
};
use ev_api::vm::{
    BootSpec, DesiredChange, DesiredState, DiskView, Done, FIRMWARE_DISK_PLACE, Level3State, PowerState, Protect,
    PutBack, Revert, SwitchTo, Verify, VmMove, VmView,
};
use ev_core::vm::{DiskBus, GuestSystem};

use super::job::{follow, outcome, over};
use crate::args::{Command, Format, PowerArgs, VmMoveArgs, Wait};
use crate::exit::Failure;
use crate::output::{self, bytes, facts, or_dash, table, word, yes_no};
use crate::{terminal, wait};

/// Writing back what a copy had overwritten may take long.
pub const TO_THE_END: Wait = Wait { wait: true, timeout: 24 * 3_600 };

pub async fn dispatch(client: &Client, format: Format, command: Command) -> Result<(), Failure> {
    match command {
        Command::VmProtect { vm, level, host, overwrite, wait } => {
            protect(client, format, &vm, Protect { level, host, overwrite }, wait).await
        }
        Command::VmUnprotect { vm, wait } => {
            protect(client, format, &vm, Protect { level: 0, host: None, overwrite: Vec::new() }, wait).await
        }
        Command::VmCandidacy { vm, level, measure: Some(seconds) } => {
            super::measure::measure(client, format, vm, level, seconds).await
        }
        Command::VmCandidacy { vm, level, measure: None } => candidacy(client, format, &vm, level).await,
        Command::VmStart(power) => change_power(client, format, &power, DesiredState::Running).await,
        Command::VmShutdown(power) => change_power(client, format, &power, DesiredState::Shutdown).await,
        Command::VmForceOff(power) => change_power(client, format, &power, DesiredState::ForceOff).await,
        Command::VmReboot { power, force } => {
            let desired = if force { DesiredState::ForceReboot } else { DesiredState::Reboot };
            change_power(client, format, &power, desired).await
        }
        Command::VmRevert { vm, host, give_up_newer_writes } => {
            let request = RevertVm { vm, how: Revert { host, give_up_newer_writes } };
            follow(client, format, &client.ask(request).await?, TO_THE_END).await
        }
        Command::VmSwitch { vm, to, wait } => switch(client, &vm, SwitchTo { host: to }, wait).await,
        Command::VmMove(arguments) => move_vm(client, format, arguments).await,
        Command::VmStats { vm, follow, interval } => {
            let follow = follow.then(|| Duration::from_secs(interval));
            super::stats::stats(client, format, &vm, follow).await
        }
        Command::VmShow { vm } => show(client, format, &vm).await,
        Command::VmSync { vm, wait } => sync(client, format, &vm, wait).await,
        Command::VmConsole { vm } => {
            let stream = client.open(OpenConsole { vm: vm.clone() }).await?;
            eprintln!("Connected to {vm}; leave with Ctrl-]\r");
            terminal::join(stream).await
        }
        Command::DiskShow { vm } => disks(client, format, vm.as_deref()).await,
        Command::DiskVerify { vm, repair, repair_from, disk, wait } => {
            verify(client, format, &vm, Verify { repair, repair_from, disk }, wait).await
        }
        Command::DiskPutBack { vm, host } => {
            let done = client.ask(PutBlocksBack { vm, how: PutBack { host } }).await?;
            follow(client, format, &done, TO_THE_END).await
        }
        Command::EventList { since, follow } => super::event::list(client, format, since, follow).await,
        Command::AlertList { all } => super::event::alerts(client, format, all).await,
        other => Err(Failure::local(format!("this command is not known here: {other:?}"))),
    }
}

async fn protect(client: &Client, format: Format, vm: &str, request: Protect, wait: Wait) -> Result<(), Failure> {
    let done = client.ask(ProtectVm { vm: vm.to_owned(), how: request }).await?;
    follow(client, format, &done, wait).await
}

async fn candidacy(client: &Client, format: Format, vm: &str, only: Option<u8>) -> Result<(), Failure> {
    let mut levels = client.ask(ShowCandidacy { vm: vm.to_owned() }).await?;
    levels.retain(|view| only.is_none_or(|level| level == view.level));
    output::show(format, &levels, |levels| {
        table(
            ["LEVEL", "CANDIDATE", "WHY"],
            levels.iter().map(|level| [level.level.to_string(), yes_no(level.candidate), level.reasons.join("\n")]),
        )
    })
}

/// Does it to one VM after the other; goes on after a refusal and ends with the first one.
async fn change_power(
    client: &Client,
    format: Format,
    arguments: &PowerArgs,
    desired: DesiredState,
) -> Result<(), Failure> {
    let names = if arguments.all {
        let vms = client.ask(ListVms {}).await?;
        vms.into_iter().filter(|vm| concerns(vm, desired)).map(|vm| vm.name).collect()
    } else {
        arguments.vms.clone()
    };
    let mut first_failure = Ok(());
    let mut changed = Vec::new();
    for name in names {
        match client.ask(ChangePower { vm: name.clone(), change: DesiredChange { desired } }).await {
            Ok(done) => {
                // All begin before the first is waited for.
                changed.push(done);
            }
            Err(error) if first_failure.is_ok() => first_failure = Err(error.into()),
            Err(error) => eprintln!("ev: {error}"),
        }
    }
    for done in changed {
        follow(client, format, &done, arguments.wait).await?;
    }
    first_failure
}

async fn move_vm(client: &Client, format: Format, arguments: VmMoveArgs) -> Result<(), Failure> {
    let VmMoveArgs { vm, to, restart, cancel, no_wait, wait: _ } = arguments;
    if cancel {
        super::host::print_notes(&client.ask(CancelMove { vm }).await?);
        return Ok(());
    }
    let done = client.ask(MoveVm { vm: vm.clone(), how: VmMove { host: to, restart } }).await?;
    super::host::print_notes(&done);
    if !no_wait && done.job.is_some() {
        eprintln!("Ctrl+C leaves the move running. To cancel it: ev vm-move {vm} --cancel");
    }
    follow(client, format, &Done { notes: Vec::new(), ..done }, Wait { wait: !no_wait, ..TO_THE_END }).await
}

/// With `--wait` until the guest runs there, and says how long that took.
async fn switch(client: &Client, vm: &str, to: SwitchTo, wait: Wait) -> Result<(), Failure> {
    let before = client.ask(ShowVm { vm: vm.to_owned() }).await?;
    let start = Instant::now();
    let done = client.ask(SwitchVm { vm: vm.to_owned(), to }).await?;
    super::host::print_notes(&done);
    if !wait.wait || done.job.is_none() {
        return Ok(());
    }
    let mut after = None;
    wait::until(client, vm, wait, &format!("the switch of {vm}"), |view| {
        let runs_there = view.active.is_some() && view.active != before.active && view.power == PowerState::Running;
        after = Some(view.clone());
        Ok(runs_there && view.level3.is_some())
    })
    .await?;
    let (took, view) = (start.elapsed().as_millis(), after.expect("it was looked at"));
    let blackout = view.level3.and_then(|level3| level3.blackout_us).map(|us| format!("at most {} ms", us / 1_000));
    let blackout = blackout.unwrap_or_else(|| "a boot, as it was started from its disks".to_owned());
    let host = view.active.unwrap_or_default();
    output::print(&format!("it runs on {host}, {took} ms after the request, with a blackout of {blackout}\n"))
}

/// Whether `--all` means this VM too.
fn concerns(vm: &VmView, desired: DesiredState) -> bool {
    let off = vm.power == PowerState::Off;
    match desired {
        DesiredState::Running => vm.desired != DesiredState::Running || off,
        DesiredState::Shutdown | DesiredState::ForceOff | DesiredState::Reboot | DesiredState::ForceReboot => !off,
    }
}

pub fn level3_state(state: &Level3State) -> String {
    match state {
        Level3State::Simplex(why) => format!("simplex: {why}"),
        Level3State::Queued { position } => {
            format!("queued: number {position} of those that wait to be synchronised (ev pool-set --sync-at-once)")
        }
        Level3State::Synchronising => "synchronising: the guest's memory is on its way to the standby".to_owned(),
        Level3State::Joining => "joining: the pool must confirm the standby".to_owned(),
        Level3State::Protected => "protected: the standby can continue the guest at any moment".to_owned(),
        Level3State::Parting => "parting: the standby was dropped, and the pool must confirm that".to_owned(),
    }
}

async fn show(client: &Client, format: Format, vm: &str) -> Result<(), Failure> {
    let vm = client.ask(ShowVm { vm: vm.to_owned() }).await?;
    output::show(format, &vm, |vm| {
        let addresses: Vec<String> = vm.inside.addresses.iter().map(ToString::to_string).collect();
        let mut text = facts([
            ("VM", vm.name.clone()),
            ("UUID", vm.uuid.to_string()),
            ("Level", vm.level.to_string()),
            ("Power", format!("{} (wanted: {})", word(&vm.power), word(&vm.desired))),
            ("Health", word(&vm.health)),
            ("Active host", active_host(vm)),
            ("Standby host", or_dash(vm.standby.as_deref())),
            ("Memory held on", or_dash(vm.memory.as_deref())),
            ("Level 3", vm.level3.as_ref().map_or_else(|| "-".to_owned(), |level3| level3_state(&level3.state))),
            ("Generation", vm.generation.to_string()),
            ("Hardware", hardware(vm)),
            ("Processor", processor(vm)),
            ("Accelerator", or_dash(vm.accelerator.as_deref())),
            ("Start order", vm.start_order.to_string()),
            ("Labels", super::vm::labels(vm)),
            ("Note", crate::output::one_line(&vm.note)),
            ("Boots from", boots_from(vm)),
            ("Devices", devices(vm)),
            ("IP addresses", or_dash(Some(addresses.join(", ")).filter(|list| !list.is_empty()).as_deref())),
            ("System", or_dash(vm.inside.system.as_deref())),
        ]);
        for (name, value) in super::site_list::around(&vm.sites) {
            text.push_str(&format!("\n{name}: {value}"));
        }
        for FileSystemView { path, total_bytes, free_bytes } in &vm.inside.file_systems {
            text.push_str(&format!("\nFile system {path}: {} of {} free", bytes(*free_bytes), bytes(*total_bytes)));
        }
        for nic in &vm.nics {
            let (number, presence) = (nic.index, presence(nic.presence));
            text.push_str(&format!("\nNIC {number}: {} on {} ({}){presence}", nic.mac, nic.network, nic.bridge));
        }
        if !vm.disks.is_empty() {
            text.push_str("\n\n");
            text.push_str(&disk_table(&vm.disks));
        }
        for disk in &vm.removed_disks {
            let (index, size, until) =
                (disk.index, bytes(disk.size_bytes), output::kept_until(disk.kept_until, disk.is_only_copy));
            text.push_str(&format!("\nDisk {index} with {size} was removed. Its files are kept until {until}"));
        }
        if let Some(better) = &vm.better_cpu_model {
            let name = &vm.name;
            text.push_str(&format!("\nA better processor model is available: {better}"));
            text.push_str(&format!("\nTo get it: ev vm-set {name} --cpu best. Then restart the VM"));
        }
        for trouble in &vm.troubles {
            text.push_str(&format!("\n! {trouble}"));
        }
        text
    })
}

fn processor(vm: &VmView) -> String {
    let next = vm.next_cpu_model.as_ref().map(|next| format!("; from the next start on: {next}"));
    format!("{}{}", vm.cpu_model, next.unwrap_or_default())
}

fn hardware(vm: &VmView) -> String {
    let size = |vcpus: u16, memory_mib: u32| format!("{vcpus} vCPUs, {memory_mib} MiB");
    let next_size = vm.next_size.map(|next| size(next.vcpus, next.memory_mib));
    let next = next_size.into_iter().chain(vm.next_machine.clone()).collect::<Vec<_>>().join(", ");
    let next = if next.is_empty() { next } else { format!("; from the next start on: {next}") };
    let qemu = vm.qemu_version.as_ref().map_or_else(String::new, |version| format!(" on QEMU {version}"));
    format!("{}, {}, {}{qemu}{next}", size(vm.vcpus, vm.memory_mib), vm.firmware, vm.machine)
}

/// What is to be said of a device that the guest does not have for good.
fn presence(presence: Presence) -> &'static str {
    match presence {
        Presence::Now => "",
        Presence::FromNextStart => ", from the next start on",
        Presence::UntilNextStart => ", until the next start",
    }
}

fn active_host(vm: &VmView) -> String {
    let host = or_dash(vm.active.as_deref());
    vm.moving_to.as_ref().map_or_else(|| host.clone(), |to| format!("{host}, moving to {to}"))
}

fn boots_from(vm: &VmView) -> String {
    let place = |boot: &BootSpec| match boot {
        BootSpec::Disk => "disk 0".to_owned(),
        BootSpec::Iso { iso } => format!("disk 0, or the CD-ROM {} while the disk has nothing to boot", iso.name),
        BootSpec::IsoOnce { iso } => format!("the CD-ROM {} this time", iso.name),
        BootSpec::Kernel { kernel, .. } => format!("the kernel {}", kernel.name),
    };
    match &vm.next_boot {
        Some(next) => format!("{}; from the next start on: {}", place(&vm.boot), place(next)),
        None => place(&vm.boot),
    }
}

pub fn device_words(devices: &DevicesView, is_windows: bool) -> String {
    let Extras { disk_bus, secure_boot, tpm, watchdog } = devices.extras;
    let system = if is_windows { GuestSystem::Windows } else { GuestSystem::Linux };
    let bus = disk_bus.map_or(DiskBus::of(system), Into::into).name();
    let others = [
        (secure_boot, ", Secure Boot"),
        (devices.certificates_2023, " of 2023"),
        (tpm, ", TPM"),
        (watchdog, ", watchdog"),
    ];
    let others: String = others.into_iter().filter_map(|(has_it, name)| has_it.then_some(name)).collect();
    let cd = devices.driver_cd.as_ref().map_or_else(String::new, |cd| format!(", driver CD-ROM {}", cd.name));
    format!("{bus} disks, {} network adapters{others}{cd}", word(&devices.nic_model))
}

fn devices(vm: &VmView) -> String {
    let words = |devices: &DevicesView| device_words(devices, vm.windows);
    let system = if vm.windows { "for Windows: " } else { "" };
    match &vm.next_devices {
        Some(next) => format!("{system}{}; from the next start on: {}", words(&vm.devices), words(next)),
        None => format!("{system}{}", words(&vm.devices)),
    }
}

async fn sync(client: &Client, format: Format, vm: &str, wait: Wait) -> Result<(), Failure> {
    if wait.wait {
        wait::in_sync(client, vm, wait, format).await?;
    }
    disks(client, format, Some(vm)).await
}

async fn disks(client: &Client, format: Format, vm: Option<&str>) -> Result<(), Failure> {
    let disks = match vm {
        Some(vm) => client.ask(ListDisksOfVm { vm: vm.to_owned() }).await?,
        None => client.ask(ListDisks {}).await?,
    };
    output::show(format, &disks, |disks| disk_table(disks))
}

fn disk_table(disks: &[DiskView]) -> String {
    table(
        ["VM", "DISK", "SIZE", "REPLICAS", "IN SYNC", "COPY", "COMPARED"],
        disks.iter().map(|disk| {
            let replicas: Vec<String> = disk
                .replicas
                .iter()
                .map(|replica| {
                    let counts = if replica.good { "good" } else { "not up to date" };
                    let kept = match replica.replaced_bytes {
                        0 => String::new(),
                        size => format!(", keeps {} that a repair replaced", bytes(size)),
                    };
                    let place = match replica.place.as_str() {
                        "" | "default" => String::new(),
                        place => format!(" on {place}"),
                    };
                    format!("{}{place}: {}, {counts}{kept}", replica.host, word(&replica.state))
                })
                .collect();
            [
                disk.vm.clone(),
                disk_name(disk),
                bytes(disk.size_bytes),
                replicas.join("\n"),
                yes_no(disk.in_sync),
                copy_text(disk),
                compared_text(disk),
            ]
        }),
    )
}

fn disk_name(disk: &DiskView) -> String {
    let what = if disk.index == FIRMWARE_DISK_PLACE { " (UEFI variables)" } else { "" };
    format!("{}{what}{}", disk.index, presence(disk.presence))
}

fn copy_text(disk: &DiskView) -> String {
    let Some(copy) = &disk.copy else { return disk.trouble.clone().unwrap_or_else(|| "-".to_owned()) };
    let kind = if copy.full { "full" } else { "delta" };
    let moved = bytes(copy.moved_bytes);
    if !copy.running {
        return format!("{kind}, ended: {moved} moved of {}", bytes(copy.total_bytes));
    }
    let left = copy.left_s.map_or_else(String::new, |seconds| format!(", {seconds} s left"));
    format!("{kind}: {} of {}, {moved} moved{left}", bytes(copy.done_bytes), bytes(copy.total_bytes))
}

async fn verify(client: &Client, format: Format, vm: &str, request: Verify, wait: Wait) -> Result<(), Failure> {
    let only = request.disk;
    let done = client.ask(CompareDisks { vm: vm.to_owned(), how: request }).await?;
    let Some(number) = done.job.filter(|_| wait.wait) else { return follow(client, format, &done, wait).await };
    let job = over(client, number, wait, format).await?;
    let mut disks = client.ask(ListDisksOfVm { vm: vm.to_owned() }).await?;
    disks.retain(|disk| only.is_none_or(|index| index == disk.index));
    output::show(format, &disks, |disks| disks.iter().map(compared_line).collect::<Vec<_>>().join("\n"))?;
    outcome(&job)
}

fn compared_line(disk: &DiskView) -> String {
    format!("disk {}: {}", disk.index, comparison_text(disk))
}

fn comparison_text(disk: &DiskView) -> String {
    let Some(comparison) = &disk.comparison else { return "-".to_owned() };
    let done = bytes(comparison.compared_bytes);
    let of = bytes(comparison.total_bytes);
    match (comparison.ended, comparison.complete) {
        (None, _) => format!("{done} of {of} compared"),
        (Some(_), false) => format!("stopped after {done} of {of}"),
        (Some(at), true) if comparison.different_bytes == 0 => format!("alike, {}", output::time(at)),
        (Some(at), true) => {
            let places: Vec<String> = comparison.differences.iter().map(|place| place.offset.to_string()).collect();
            let named: u64 = comparison.differences.iter().map(|place| place.bytes).sum();
            let more = if named < comparison.different_bytes { " and more" } else { "" };
            let different = format!("{} differed at {}{more}", bytes(comparison.different_bytes), places.join(", "));
            let repaired = comparison.repaired_from.as_ref().map_or_else(String::new, |host| {
                format!(", {} replaced by those of {host}", bytes(comparison.repaired_bytes))
            });
            format!("{different}{repaired}, {}", output::time(at))
        }
    }
}

/// The last comparison, and since when there should have been another one.
fn compared_text(disk: &DiskView) -> String {
    let last = comparison_text(disk);
    match disk.not_compared_since {
        Some(since) if disk.comparison.is_none() => format!("not since {}", output::time(since)),
        Some(since) => format!("{last}\nnot since {}", output::time(since)),
        None => last,
    }
}
