//! Restores the newest backup or copy of a VM on this host, boots it, and removes it again.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ev_api::{ApiError, ErrorCode};
use ev_core::drill::{Answer, BootSigns};
use ev_core::ids::VmId;
use ev_core::vm::{Boot, Level, Vm, VmConfig};
use ev_storage::durable::remove_all;
use ev_vm::throwaway::{self, Seen};
use ev_vm::{BootSource, GuestPaths, GuestSpec, control_group};
use tokio::sync::{Mutex, MutexGuard, OnceCell};
use tokio::task::spawn_blocking;

use crate::ops::Call;

/// The report has the end of the serial output up to this length.
const SERIAL_CHARACTERS_MAX: usize = 2_000;
/// Most bytes of screens and serial output in a report, which must fit into one answer. Later guests get none.
const EVIDENCE_BYTES_MAX: usize = 5 << 20;

/// Held while a drill uses its folders. At all other times, their content is left over.
static FOLDERS: Mutex<()> = Mutex::const_new(());

/// The folders of one drill, and what its test guests have shown.
#[derive(Default)]
pub(super) struct TestBed {
    folders: OnceCell<MutexGuard<'static, ()>>,
    /// The VM whose disks are in the folder, with the hardware that its backup has.
    restored: Mutex<Option<Box<Vm>>>,
    evidence: Mutex<BTreeMap<VmId, Evidence>>,
}

/// What a person can judge a test guest by.
#[derive(Default)]
pub(super) struct Evidence {
    /// PNG in Base64.
    pub screen: Option<String>,
    pub serial: Option<String>,
    /// A part is left out, because the report has no room for it.
    pub is_cut: bool,
}

impl Evidence {
    fn of(seen: &Seen, mut left_bytes: usize) -> Self {
        let mut is_cut = false;
        let parts = [printable_end(&seen.serial), seen.screen.as_ref().map(|png| STANDARD.encode(png))];
        let [serial, screen] = parts.map(|mut part| {
            is_cut |= part.take_if(|text| text.len() > left_bytes).is_some();
            left_bytes -= part.as_ref().map_or(0, String::len);
            part
        });
        Self { screen, serial, is_cut }
    }

    fn bytes(&self) -> usize {
        self.screen.iter().chain(&self.serial).map(String::len).sum()
    }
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

/// Removes the files that a drill has left behind, for example by a crash.
pub async fn remove_leftovers(call: &Call) {
    let Ok(_folders) = FOLDERS.try_lock() else { return };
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

fn failed(message: String) -> ApiError {
    ApiError::new(ErrorCode::Refused, message)
}

impl TestBed {
    /// `fill` puts the disks into a folder, and returns their hardware.
    pub(super) async fn restore<F: Future<Output = Result<VmConfig, ApiError>>>(
        &self,
        call: &Call,
        vm: VmId,
        fill: impl FnOnce(PathBuf) -> F,
    ) -> Result<Answer, ApiError> {
        let vm = call.state().vms.get(&vm).cloned().map(Box::new);
        let mut vm = vm.ok_or_else(|| failed("the VM was deleted".to_owned()))?;
        self.folders.get_or_init(|| FOLDERS.lock()).await;
        prepare(call).await.map_err(|error| failed(format!("could not make a folder for the disks: {error}")))?;
        let [disks, _] = folders(call);
        vm.config = Box::pin(fill(disks)).await?;
        vm.level = Level::Unprotected;
        let guest_mib = u64::from(vm.config.memory_mib);
        *self.restored.lock().await = Some(vm);
        Ok(Answer::Restored { guest_mib })
    }

    pub(super) async fn boot(&self, call: &Call, limit_s: u64) -> Result<Answer, ApiError> {
        let vm = self.restored.lock().await.take().ok_or_else(|| failed("no backup was restored".to_owned()))?;
        let (_, accelerator) = call.app.qemu_facts().await?;
        let is_enough =
            move |seen: &Seen| seen.after.as_secs() >= limit_s || signs(seen, false).early_verdict().is_some();
        let seen = throwaway::boot(call.app.qemu.clone(), accelerator, spec(call, &vm), is_enough).await;
        let seen = seen.map_err(|error| failed(error.to_string()))?;
        let mut all = self.evidence.lock().await;
        let left_bytes = EVIDENCE_BYTES_MAX - all.values().map(Evidence::bytes).sum::<usize>();
        all.insert(vm.id, Evidence::of(&seen, left_bytes));
        let (_, sign) = signs(&seen, matches!(vm.config.boot, Boot::Disk)).verdict();
        Ok(Answer::Booted { after_s: seen.after.as_secs(), sign })
    }

    pub(super) async fn clear(&self, call: &Call) -> Result<Answer, ApiError> {
        self.folders.get_or_init(|| FOLDERS.lock()).await;
        clear(call).await.map(|()| Answer::Done).map_err(|error| failed(error.to_string()))
    }

    /// Also releases the folders.
    pub(super) fn into_evidence(self) -> BTreeMap<VmId, Evidence> {
        self.evidence.into_inner()
    }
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
