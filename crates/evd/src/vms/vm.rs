//! One VM on this host.
//!
//! ```text
//!   Kept  -- the pool state says that this host has no part in the VM --> Leaving
//!   Leaving -- the state says otherwise again --> Kept
//!   Kept -- the host is out of service --> Resting: no Availability Manager runs -- the host is back --> Kept
//!   Leaving -- for some seconds, by a state that is up to date; the AM has ended --> gone (see `leave`)
//! ```

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context;
use ev_core::ids::VmId;
use ev_core::pool::{FilesOwner, PoolState, Stranger};
use ev_core::vm::Vm;
use ev_storage::durable;
use ev_wire::am::{AmAnswer, AmCall, AmConfig};
use tokio::sync::watch;

use super::am_config::am_config;
use super::library_files::LibraryFiles;
use super::old_data::Attempts;
use super::{Shared, kept, process, replaced};
use crate::stores::files;
use crate::uplinks::mtu_of;

/// How often the VM is looked at, whether the state changed or not: while something is to be done, and while its AM runs and has been told
/// everything. The AM's end is noticed at once.
const INTERVAL: Duration = Duration::from_millis(500);
const INTERVAL_SETTLED: Duration = Duration::from_secs(3);
/// After a failed preparation or start, doubled up to the last.
const RETRY_FIRST: Duration = Duration::from_millis(500);
const RETRY_LAST: Duration = Duration::from_secs(30);
/// A started AM has so long to take its lock before another start is tried.
const START_GRACE: Duration = Duration::from_secs(5);

pub(super) struct Work {
    pub(super) shared: Shared,
    pub(super) id: VmId,
    /// What is in `am.json`.
    written: Option<AmConfig>,
    /// What the AM was told last. `None`: since it was started or `am.json` was written, it was told nothing.
    told: Option<Vm>,
    started: Option<Instant>,
    /// The AM, if it runs and has been told everything.
    settled: Option<ev_vm::Process>,
    retry: Duration,
    not_before: Option<Instant>,
    pub(super) leaving_since: Option<Instant>,
    /// It was said that the AM's log can't be cut.
    log_warned: bool,
    /// The bridges that were made for its NICs.
    bridges: BTreeSet<String>,
    library_files: LibraryFiles,
    /// The last logged reason why the VM's AM does not end.
    pub(super) busy: Option<String>,
    pub(super) old_data: Attempts,
}

/// Until nothing of the VM is left on this host.
pub async fn run(shared: Shared, id: VmId) {
    let (mut states, mut lossy_paths) = (shared.member.states(), shared.member.ear.lossy_paths());
    let mut work = Work {
        shared,
        id,
        written: None,
        told: None,
        started: None,
        settled: None,
        retry: RETRY_FIRST,
        not_before: None,
        leaving_since: None,
        log_warned: false,
        bridges: BTreeSet::new(),
        library_files: LibraryFiles::default(),
        busy: None,
        old_data: Attempts::default(),
    };
    loop {
        let state = states.borrow_and_update().clone();
        let ours = state.vms.get(&id).filter(|vm| vm.hosts.contains(&work.shared.member.host));
        match ours {
            Some(_) if state.is_at_rest(work.shared.member.host) => {
                (work.leaving_since, work.settled) = (None, None);
                // By an older state, this host could still be out of service.
                if work.shared.member.node.is_up_to_date() {
                    work.end_manager().await;
                }
            }
            Some(vm) => {
                (work.leaving_since, work.busy) = (None, None);
                work.forget_old_data();
                work.bound_log();
                work.keep(&state, vm).await;
            }
            None => {
                work.settled = None;
                if work.leave(&state).await {
                    return;
                }
            }
        }
        tokio::select! {
            () = work.wait(&mut states) => {}
            Ok(()) = lossy_paths.changed() => {}
        }
    }
}

impl Work {
    /// Until the VM is to be looked at again.
    async fn wait(&mut self, states: &mut watch::Receiver<Arc<PoolState>>) {
        let Some(running) = &self.settled else {
            let _ = tokio::time::timeout(INTERVAL, states.changed()).await;
            return;
        };
        tokio::select! {
            _ = states.changed() => {}
            _ = running.exited() => self.settled = None,
            () = tokio::time::sleep(INTERVAL_SETTLED) => {}
        }
    }

    async fn keep(&mut self, state: &Arc<PoolState>, vm: &Vm) {
        if self.not_before.is_some_and(|time| Instant::now() < time) {
            return;
        }
        match self.try_keep(state, vm).await {
            Ok(()) => {
                self.retry = RETRY_FIRST;
                self.not_before = None;
                // One that has just been started is told at the next look.
                if self.settled.is_none() && self.told.is_some() {
                    self.settled = process::find(&files::am_pid(&self.shared.app.vm_run(self.id)));
                }
            }
            Err(error) => {
                self.settled = None;
                tracing::warn!(vm = %vm.name, error = %format!("{error:#}"), "a VM is not as it should be on this host");
                self.not_before = Some(Instant::now() + self.retry);
                self.retry = (self.retry * 2).min(RETRY_LAST);
            }
        }
    }

    /// Puts aside replicas that this host made as a member of another pool, or under another number: they must not be taken
    /// for those that the pool state speaks of.
    async fn clear_place(&self, vm: &Vm) -> anyhow::Result<()> {
        let (app, member) = (&self.shared.app, &self.shared.member);
        let own = FilesOwner { pool: member.pool, host: member.host, vm: self.id };
        let folder = app.vm_state(self.id);
        let Some(other) = kept::other_owner(&folder, &own, &app.storage) else { return Ok(()) };
        let run = app.vm_run(self.id);
        if process::is_alive(&files::am_pid(&run)) {
            process::call(&files::am_socket(&run), &AmCall::Quit, process::CALL_TIMEOUT).await?;
            anyhow::bail!("waiting for the VM to end that this host ran before it joined the pool");
        }
        let why = if other.pool == own.pool { Stranger::EarlierMembership } else { Stranger::OtherPool };
        let to = kept::put_aside(&folder, &app.vm_log(self.id), why).context("cannot put old disks aside")?;
        tracing::warn!(vm = %vm.name, folder = %to.display(), "found old disks in the VM's folder and put them aside: {why}");
        Ok(())
    }

    /// The AM's log lies on the disk of the pool state, and perhaps of the replicas, which must not become full.
    fn bound_log(&mut self) {
        let path = self.shared.app.vm_log(self.id);
        match ev_vm::log::bound(&path, ev_vm::log::Limits::AVAILABILITY_MANAGER) {
            Ok(()) => self.log_warned = false,
            Err(error) if !self.log_warned => {
                self.log_warned = true;
                tracing::warn!(path = %path.display(), %error, "could not cut the log of an Availability Manager");
            }
            Err(_) => {}
        }
    }

    async fn try_keep(&mut self, state: &PoolState, vm: &Vm) -> anyhow::Result<()> {
        if self.written.is_none() {
            self.clear_place(vm).await?;
        }
        // Storage that hangs must not keep the other tasks of this thread.
        let written = tokio::task::block_in_place(|| self.write_config(state, vm));
        if matches!(written, Ok(true)) {
            self.told = None;
        }
        let run = self.shared.app.vm_run(self.id);
        let alive = process::is_alive(&files::am_pid(&run));
        // A running AM first: what it is told may be urgent; preparations can take long, and its storage may have failed.
        if alive {
            self.tell(vm).await?;
        }
        let reload = written?;
        // A bridge that no NIC needs can be removed meanwhile.
        self.bridges.retain(|bridge| vm.config.nics.iter().any(|nic| nic.bridge == *bridge));
        let has_bridges = vm.config.nics.iter().all(|nic| self.bridges.contains(&nic.bridge));
        if !alive || reload || !self.library_files.are_ready(&self.shared, vm) || !has_bridges {
            self.prepare(vm).await?;
            self.bridges = vm.config.nics.iter().map(|nic| nic.bridge.clone()).collect();
        }
        if !alive && self.shared.member.may_start_ams() {
            self.start(vm).await?;
        }
        self.library_files.watch(&self.shared, vm, &run);
        Ok(())
    }

    /// Replaces `am.json` if something in it changed. `true`: something else than the VM's record.
    fn write_config(&mut self, state: &PoolState, vm: &Vm) -> anyhow::Result<bool> {
        let app = &self.shared.app;
        let config = am_config(app, &self.shared.member, state, vm);
        let folder = app.vm_state(self.id);
        // It can be gone: the storage may have been replaced.
        if self.written.as_ref() == Some(&config) && files::am_config(&folder).exists() {
            return Ok(false);
        }
        app.storage.check()?;
        make_folder(&folder)?;
        make_folder(&app.vm_run(self.id))?;
        let path = files::am_config(&folder);
        let text = serde_json::to_vec_pretty(&config)?;
        let same = std::fs::read(&path).is_ok_and(|old| old == text);
        if !same {
            replaced::put_metadata_aside(&folder, &config)?;
            durable::replace(&path, &text)?;
        }
        durable::remove_all(&files::adopted(&folder))?;
        let before = self.written.replace(config.clone());
        Ok(before.is_none_or(|before| AmConfig { vm: config.vm.clone(), ..before } != config) && !same)
    }

    async fn prepare(&mut self, vm: &Vm) -> anyhow::Result<()> {
        self.library_files.prepare(&self.shared, vm).await?;
        let Some(links) = &self.shared.links else { return Ok(()) };
        let state = self.shared.member.state();
        for nic in &vm.config.nics {
            // `uplinks` connects it with the network outside.
            links.ensure_bridge(&nic.bridge, mtu_of(&state, &nic.bridge)).await?;
        }
        Ok(())
    }

    async fn start(&mut self, vm: &Vm) -> anyhow::Result<()> {
        if !self.shared.member.looked.is_done() || self.started.is_some_and(|time| time.elapsed() < START_GRACE) {
            return Ok(());
        }
        let app = &self.shared.app;
        let folder = app.vm_state(self.id);
        tracing::info!(vm = %vm.name, "starting the Availability Manager");
        process::start(&app.am_program(), &files::am_config(&folder), &app.vm_log(self.id)).await?;
        self.started = Some(Instant::now());
        self.told = None;
        Ok(())
    }

    async fn tell(&mut self, vm: &Vm) -> anyhow::Result<()> {
        if self.told.as_ref() == Some(vm) {
            return Ok(());
        }
        let socket = files::am_socket(&self.shared.app.vm_run(self.id));
        // An AM reads `am.json` when it starts, and that can be just before the file was written. If its storage has failed, it can't read the file,
        // and must still learn what has become of the VM.
        let reloaded = match self.told {
            None => process::call(&socket, &AmCall::Reload, process::CALL_TIMEOUT).await?,
            Some(_) => AmAnswer::Done,
        };
        process::call(&socket, &AmCall::Vm(Box::new(vm.clone())), process::CALL_TIMEOUT).await?;
        if let AmAnswer::Refused(why) = reloaded {
            anyhow::bail!("its Availability Manager did not take its new configuration: {why}");
        }
        self.told = Some(vm.clone());
        Ok(())
    }
}

/// Guests run as another user and must be able to reach their sockets.
fn make_folder(path: &std::path::Path) -> std::io::Result<()> {
    std::fs::create_dir_all(path)
}
