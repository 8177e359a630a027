//! What all parts of the daemon share: the configuration, the machine's facts, the stores, and the membership.

use std::collections::BTreeMap;
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::Context;
use ev_api::host::DrivesView;
use ev_api::sensor::SensorView;
use ev_api::{ApiError, ErrorCode};
use ev_audit::Trail;
use ev_core::ids::StorageId;
use ev_core::pool::MemoryTracking;
use ev_core::troubles::SensorSource;
use ev_core::upgrade::Software;
use ev_image::ImageTool;
use ev_vm::control_group::{self, ControlGroupError};
use ev_vm::{Accelerator, Qemu, QemuInfo, QemuUser};
use tokio::sync::watch;
use uuid::Uuid;

use crate::answers::Answers;
use crate::config::Config;
use crate::desk::Desk;
use crate::feed::Feed;
use crate::host::boot;
use crate::host::facts::Machine;
use crate::host::guest_support::GuestSupport;
use crate::host::own_files;
use crate::host::storage::Storage;
use crate::host::trial::Trials;
use crate::host::uids::Users;
use crate::host::usage::Meter;
use crate::pool::member::Member;
use crate::pool::papers::{MemberFile, PapersFolder};
use crate::pool::reports::Kept;
use crate::stores::backups::Backups;
use crate::stores::exports::Exports;
use crate::stores::images::Images;
use crate::stores::images::staged::Staged;
use crate::stores::library::Library;
use crate::stores::library::upload::Upload;
use crate::stores::unfinished::Unfinished;
use crate::vms::found::Found;
use crate::vms::found::MissingDrives;
use crate::vms::load::Load;

/// Takes up the membership that a file names. The tasks of a membership use [`App`], so `App` can't name them: `start` does.
pub type StartMember = fn(Arc<App>, MemberFile) -> Pin<Box<dyn Future<Output = anyhow::Result<Arc<Member>>> + Send>>;

/// One per process.
pub struct App {
    pub config: Config,
    pub machine: Machine,
    pub library: Library,
    pub unfinished_files: Unfinished<Upload>,
    pub images: Images,
    pub unfinished_images: Unfinished<Staged>,
    pub exports: Exports,
    pub backups: Backups,
    pub storage: Storage,
    pub users: Users,
    /// The control group below which each VM's QEMU gets one. `None`: VMs run without limits.
    pub control_group: Option<PathBuf>,
    pub papers: PapersFolder,
    /// Identifies this host's present boot.
    pub boot: Uuid,
    /// What this host runs. `None`: it was not checked yet.
    pub software: watch::Sender<Option<Software>>,
    /// What this host keeps for no VM; brought up to date every few seconds.
    pub kept: watch::Sender<Kept>,
    /// The folders of the storages on this host, as they were found at the last look.
    pub folders: watch::Sender<BTreeMap<StorageId, Found>>,
    pub qemu: Qemu,
    pub answers: Answers,
    pub feed: Feed,
    pub load: Load,
    pub meter: Meter,
    /// `None`: the first check of the drives has not ended yet.
    pub drives: watch::Sender<Option<DrivesView>>,
    pub sensors: watch::Sender<BTreeMap<SensorSource, Vec<SensorView>>>,
    pub missing_drives: MissingDrives,
    pub desk: Desk,
    pub audit: Trail,
    member: watch::Sender<Option<Arc<Member>>>,
    start_member: StartMember,
    /// Why this host can't take part in its pool, if so, and what to do.
    trouble: Mutex<Option<String>>,
    trials: Trials,
    pub guest_support: GuestSupport,
    /// Held while the membership changes: create, join and leave come one at a time.
    pub changing: tokio::sync::Mutex<()>,
}

impl App {
    /// # Errors
    /// The state or run folder can't be used.
    pub fn new(config: Config, start_member: StartMember) -> anyhow::Result<Arc<Self>> {
        for folder in [&config.state_dir, &config.run_dir] {
            std::fs::create_dir_all(folder).with_context(|| format!("cannot make {}", folder.display()))?;
        }
        // Keys, guests' disks and the pool state are for root alone. An older version may have left the folder open.
        set_mode(&config.state_dir, |_| 0o700)?;
        // Everybody may enter the run folder. Its sockets are for root alone, and so is the folder with those of the VMs.
        set_mode(&config.run_dir, |mode| mode | 0o111)?;
        let users = Users::here(config.first_user_id);
        let library = config.state_dir.join("library");
        // Beside the VMs' folders: an image becomes a replica by a change of its name, within one file system.
        let own = own_files::identity(&config.state_dir)
            .with_context(|| format!("cannot use {}", config.state_dir.display()))?
            .to_string();
        let [staging, exports, restored] =
            [".staging", ".exports", ".backups"].map(|folder| config.state_dir.join("vms").join(folder).join(&own));
        Ok(Arc::new(Self {
            machine: Machine::here().context("cannot read /proc")?,
            library: Library::open(library.clone()).with_context(|| format!("cannot use {}", library.display()))?,
            unfinished_files: Unfinished::default(),
            images: Images::open(staging, ImageTool::installed(users.of_images())),
            unfinished_images: Unfinished::default(),
            exports: Exports::open(exports, ImageTool::installed(users.of_images())),
            backups: Backups::new(restored),
            storage: Storage::new(&config.state_dir),
            users,
            control_group: control_group(&config),
            papers: PapersFolder::new(&config.state_dir),
            boot: boot::identity(&config.run_dir)
                .with_context(|| format!("cannot write into {}", config.run_dir.display()))?,
            software: watch::Sender::default(),
            kept: watch::Sender::default(),
            folders: watch::Sender::default(),
            qemu: Qemu::at(&config.qemu, config.qemu_data_dir.as_deref()),
            answers: Answers::default(),
            feed: Feed::default(),
            load: Load::default(),
            meter: Meter::default(),
            drives: watch::Sender::new(None),
            sensors: watch::Sender::default(),
            missing_drives: MissingDrives::default(),
            desk: Desk::default(),
            audit: crate::host::audit::start(&config).context("cannot start the audit trail")?,
            member: watch::Sender::new(None),
            start_member,
            trouble: Mutex::default(),
            trials: Trials::default(),
            guest_support: GuestSupport::default(),
            changing: tokio::sync::Mutex::new(()),
            config,
        }))
    }

    /// The membership, or the refusal that tells the user to make or join a pool.
    ///
    /// # Errors
    /// This host belongs to no pool.
    pub fn member(&self) -> Result<Arc<Member>, ApiError> {
        self.member.borrow().clone().ok_or_else(|| {
            if let Some(trouble) = self.trouble.lock().unwrap_or_else(PoisonError::into_inner).clone() {
                return ApiError::new(ErrorCode::Internal, trouble);
            }
            ApiError::new(ErrorCode::Uninitialised, format!("host {} belongs to no pool", self.config.name))
                .hint("make one with ev pool-create, or join one with ev host-join")
        })
    }

    /// Starts all that runs while this host is a member. [`App::set_member`] then puts it into service.
    ///
    /// # Errors
    /// A file of the membership or the pool state can't be read, or an address is not on this host.
    pub async fn start_member(self: &Arc<Self>, file: &MemberFile) -> anyhow::Result<Arc<Member>> {
        (self.start_member)(Arc::clone(self), file.clone()).await
    }

    /// Follows the membership.
    pub fn memberships(&self) -> watch::Receiver<Option<Arc<Member>>> {
        self.member.subscribe()
    }

    /// Keeps what to answer while this host can't take part in its pool.
    pub fn set_trouble(&self, trouble: Option<String>) {
        *self.trouble.lock().unwrap_or_else(PoisonError::into_inner) = trouble;
    }

    /// Puts a started membership into service, or takes it out.
    pub fn set_member(&self, member: Option<Arc<Member>>) {
        self.member.send_replace(member);
    }

    /// What the host's QEMU can do, and how guests run on it.
    ///
    /// # Errors
    /// QEMU is missing or unusable.
    pub async fn qemu_facts(&self) -> Result<(QemuInfo, Accelerator), ApiError> {
        let info = self.qemu.probe().await.map_err(|error| {
            ApiError::new(ErrorCode::Refused, format!("QEMU on host {} cannot be used: {error}", self.config.name))
        })?;
        Ok((info, self.guest_support.accelerator(&self.qemu, &self.trial_user()).await.0))
    }

    /// Whether Level 3 can follow guests' memory here.
    pub async fn memory_tracking(&self, accelerator: &Accelerator) -> MemoryTracking {
        self.trials.memory_tracking(&self.config, &self.qemu, accelerator, &self.trial_user()).await
    }

    /// Whom trial guests run as.
    pub fn trial_user(&self) -> QemuUser {
        self.users.of_trials(&self.config.qemu_user)
    }

    /// The AM's program: as configured, or beside this one.
    #[must_use]
    pub fn am_program(&self) -> PathBuf {
        if let Some(program) = &self.config.am_program {
            return program.clone();
        }
        let own = std::env::current_exe().unwrap_or_else(|_| PathBuf::from("/usr/sbin/evd"));
        own.with_file_name("ev-am")
    }

    /// Whether the folder of a storage was there when it was looked at last.
    #[must_use]
    pub fn has_storage(&self, folder: StorageId) -> bool {
        self.folders.borrow().get(&folder).is_some_and(|found| found.view.away.is_none())
    }

    /// State folder of a VM on this host.
    #[must_use]
    pub fn vm_state(&self, vm: ev_core::ids::VmId) -> PathBuf {
        self.config.state_dir.join("vms").join(vm.to_string())
    }

    /// What a VM's AM logs. Not in the VM's state folder: that may lie on a disk whose failure the log is to tell of.
    #[must_use]
    pub fn vm_log(&self, vm: ev_core::ids::VmId) -> PathBuf {
        self.config.state_dir.join("logs").join(format!("{vm}.log"))
    }

    /// Run folder of a VM on this host.
    #[must_use]
    pub fn vm_run(&self, vm: ev_core::ids::VmId) -> PathBuf {
        self.config.run_dir.join("vms").join(vm.to_string())
    }
}

/// Prepares the control group of the VMs. Without one, VMs run without limits.
fn control_group(config: &Config) -> Option<PathBuf> {
    let found = config.control_group.clone().map_or_else(control_group::beside_own, Ok);
    let prepared = found.and_then(|group| control_group::prepare(&group).map(|()| group));
    let warn = |error: &ControlGroupError| tracing::warn!(%error, "the VMs of this host run without limits for memory and processors");
    prepared.inspect_err(warn).ok()
}

/// Changes the permissions of a folder where they differ.
fn set_mode(folder: &Path, change: impl FnOnce(u32) -> u32) -> anyhow::Result<()> {
    let set = || -> std::io::Result<()> {
        let mode = std::fs::metadata(folder)?.permissions().mode() & 0o7777;
        let wanted = change(mode);
        if mode == wanted { Ok(()) } else { std::fs::set_permissions(folder, Permissions::from_mode(wanted)) }
    };
    set().with_context(|| format!("cannot set the permissions of {}", folder.display()))
}
