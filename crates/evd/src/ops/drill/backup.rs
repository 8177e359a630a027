//! Restores the newest backup of a VM on this host, boots it, and removes it again.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ev_core::drill::{self, BootSigns, MARGIN_MIB};
use ev_core::ids::VmId;
use ev_core::schedules::is_low_on_space;
use ev_core::vm::{Boot, Level, Vm};
use ev_storage::durable::remove_all;
use ev_vm::throwaway::{self, Seen};
use ev_vm::{BootSource, GuestPaths, GuestSpec, control_group};
use tokio::sync::{Mutex, MutexGuard};
use tokio::task::spawn_blocking;

use super::{CANCELLED, Found, is_cancelled, until};
use crate::host::clock::timestamp;
use crate::host::facts::available_mib;
use crate::ops::{Call, backups};

/// The report has the end of the serial output up to this length.
const SERIAL_CHARACTERS_MAX: usize = 2_000;

/// Held while a drill uses its folders. At all other times, their content is left over.
static FOLDERS: Mutex<()> = Mutex::const_new(());

/// A backup whose disks are in the drill's folder.
pub(super) struct Restored {
    /// With the hardware that the backup has.
    vm: Box<Vm>,
    _folders: MutexGuard<'static, ()>,
}

/// The folders for the disks and for the sockets.
fn folders(call: &Call) -> [PathBuf; 2] {
    let config = &call.app.config;
    [config.state_dir.join(format!("vms/.staging/drill-{}", call.member.host)), config.run_dir.join("drill")]
}

async fn clear(call: &Call) -> io::Result<()> {
    if let Some(parent) = &call.app.control_group {
        control_group::remove(parent, throwaway::GROUP);
    }
    let folders = folders(call);
    spawn_blocking(move || folders.iter().try_for_each(|folder| remove_all(folder))).await?
}

/// Removes the files of a test that is over, or that a crash has interrupted.
pub async fn remove_leftovers(call: &Call) {
    let _folders = FOLDERS.lock().await;
    if let Err(error) = clear(call).await {
        tracing::debug!(%error, "could not remove the files of a drill; will retry");
    }
}

async fn prepare(call: &Call) -> io::Result<()> {
    clear(call).await?;
    let (app, folders) = (Arc::clone(&call.app), folders(call));
    let create = move || -> io::Result<()> {
        app.storage.check().map_err(|away| io::Error::other(away.to_string()))?;
        folders.iter().try_for_each(std::fs::create_dir_all)
    };
    spawn_blocking(create).await?
}

/// A drill gives its room up at twice the reserve, because below the reserve the pool deletes old snapshots and deleted VMs.
fn why_stop(call: &Call) -> Option<String> {
    if is_low_on_space(&call.state(), call.member.host) {
        return Some(format!("the storage of {} is nearly full", call.app.config.name));
    }
    is_cancelled(call).then(|| CANCELLED.to_owned())
}

pub(super) async fn restore(call: &Call, vm: VmId) -> Result<(Restored, String), Found> {
    let (state, held) = (call.state(), FOLDERS.lock().await);
    let (Some(vm), Some((id, backup))) = (state.vms.get(&vm), drill::newest_backup(&state, vm)) else {
        return Err(Found::skipped("the VM has no backup"));
    };
    let host = &call.app.config.name;
    prepare(call)
        .await
        .map_err(|error| Found::broken(format!("{host} could not make a folder for the disks: {error}")))?;
    let time = timestamp(backup.unix_ms).strftime("%Y-%m-%d %H:%M UTC").to_string();
    let which = format!("the backup of {time} from {}", backup.target);
    let ([disks, _], start) = (folders(call), Instant::now());
    let config = tokio::select! {
        config = Box::pin(backups::restore_into(call, id, &disks)) => config,
        why = until(|| why_stop(call)) => return Err(Found::skipped(why)),
    };
    let config =
        config.map_err(|error| Found::broken(format!("{host} could not restore {which}: {}", error.message)))?;
    let vm = Box::new(Vm { config, level: Level::Unprotected, ..vm.clone() });
    Ok((Restored { vm, _folders: held }, format!("{host} restored {which} in {:.1} s", start.elapsed().as_secs_f64())))
}

fn spec(call: &Call, vm: &Vm) -> GuestSpec {
    let [state_dir, run_dir] = folders(call);
    let paths = GuestPaths { run_dir, state_dir, library_dir: call.app.library.folder().to_owned() };
    let mut spec = GuestSpec::of_vm(vm, paths, call.app.trial_user());
    // A system that boots from a CD proves nothing about the disks.
    if matches!(spec.boot, BootSource::Iso(_) | BootSource::IsoFirst(_)) {
        spec.boot = BootSource::Disk;
    }
    let (name, control_group) = (format!("evenkeel-drill-{}", vm.name), call.app.control_group.clone());
    GuestSpec { name, control_group, driver_cd: None, ..spec }
}

fn signs(seen: &Seen, needs_disk: bool) -> BootSigns<'_> {
    let read_bytes = seen.read_bytes.filter(|_| needs_disk);
    BootSigns { agent_answers: seen.agent_answers, has_stopped: seen.has_stopped, serial: &seen.serial, read_bytes }
}

pub(super) async fn boot(call: &Call, restored: &Restored, boot_s: u64) -> Found {
    let (app, host, vm) = (&call.app, call.member.host, &restored.vm);
    let guest_mib = u64::from(vm.config.memory_mib);
    // Real VMs come first, also those that start during the test.
    let must_stop = |free_mib_min: u64| {
        let is_spare = drill::spare_mib(&call.state(), host, app.machine.memory_mib) >= guest_mib;
        if !is_spare || available_mib().is_some_and(|mib| mib < free_mib_min) {
            Some(format!("{} can't spare {guest_mib} MiB of memory beside its VMs", app.config.name))
        } else {
            why_stop(call)
        }
    };
    if let Some(why) = must_stop(guest_mib + MARGIN_MIB) {
        return Found::skipped(why);
    }
    let accelerator = match app.qemu_facts().await {
        Ok((_, accelerator)) => accelerator,
        Err(error) => return Found::broken(error.message),
    };
    let is_enough = move |seen: &Seen| seen.after.as_secs() >= boot_s || signs(seen, false).early_verdict().is_some();
    let seen = tokio::select! {
        seen = throwaway::boot(app.qemu.clone(), accelerator, spec(call, vm), is_enough) => seen,
        why = until(|| must_stop(MARGIN_MIB / 2)) => return Found::skipped(why),
    };
    let seen = match seen {
        Ok(seen) => seen,
        Err(error) => return Found::broken(format!("the guest could not be started: {error}")),
    };
    let (verdict, why) = signs(&seen, matches!(vm.config.boot, Boot::Disk)).verdict();
    let found = Found::new(verdict, format!("after {} s, {why}", seen.after.as_secs()));
    Found { serial: printable_end(&seen.serial), screen: seen.screen.map(|png| STANDARD.encode(png)), ..found }
}

/// Drops colours and other orders for terminals.
fn printable_end(serial: &str) -> Option<String> {
    let mut is_order = false;
    let is_text = |letter: &char| {
        let hides = is_order || *letter == '\x1b';
        is_order = hides && !letter.is_ascii_alphabetic();
        !hides && (*letter == '\n' || !letter.is_control())
    };
    let letters: Vec<char> = serial.chars().filter(is_text).collect();
    let end = String::from_iter(&letters[letters.len().saturating_sub(SERIAL_CHARACTERS_MAX)..]);
    (!end.trim().is_empty()).then_some(end)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn serial_output_loses_its_colours_and_keeps_its_end() {
        assert_eq!(printable_end("[\x1b[0;32m OK \x1b[0m] up\r\n").unwrap(), "[ OK ] up\n");
        assert_eq!(printable_end(&format!("a{}", "ä".repeat(2_000))).unwrap(), "ä".repeat(2_000));
        assert_eq!(printable_end("\x1b[2J\r\n"), None);
    }
}
