//! Settings of the pool, and which of them go together.

use std::net::IpAddr;

use ev_types::troubles::STORAGE_TIMEOUT_MS_DEFAULT;
use serde::{Deserialize, Serialize};

use super::command::Outcome;
use super::refusal::Refusal;
use super::state::PoolState;
use crate::access::Role;
use crate::authority::Power;
use crate::vm::{Level, Vm};

/// Settings of the pool; times in milliseconds. `docs/internals/arbitration.md` has their limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    pub lease_ms: u64,
    pub report_interval_ms: u64,
    pub grace_ms: u64,
    pub partner_timeout_ms: u64,
    pub detection_ms: u64,
    pub heartbeat_ms: u64,
    /// Most bytes per second that a copy of a disk, or of a guest's whole memory, moves; 0: no limit.
    pub copy_rate_limit_bytes: u64,
    /// Both replicas of each disk are compared in the background this often, in seconds; 0: never.
    #[serde(default = "weekly")]
    pub scrub_interval_s: u64,
    /// The disks of a deleted VM are kept this long, in seconds; 0: they are removed at once.
    #[serde(default = "one_day")]
    pub deleted_kept_s: u64,
    /// VMs of one host that may send their memory to their standbys at the same time.
    #[serde(default = "one")]
    pub sync_at_once: u32,
    /// A guest at level 3 is not to stand still for longer than about this at a time, for a synchronisation or a checkpoint.
    #[serde(default = "blackout")]
    pub blackout_ms: u64,
    /// How long the storage of a replica may take for an operation before the VM continues without that replica. A third of it at level 3,
    /// and never less than four times the longest flush of the last hour.
    #[serde(default = "storage_timeout")]
    pub storage_timeout_ms: u64,
    /// Users with this role or a higher one must have a second factor. `None`: nobody must.
    #[serde(default)]
    pub second_factor_from: Option<Role>,
    /// An unprotected VM does not start if its host could then not take over the protected VMs of another one.
    #[serde(default = "on", skip_serializing_if = "is_on")]
    pub memory_reserve: bool,
    /// In a pool of two hosts without a quorum server, a host continues alone if the other one is silent and this address answers
    /// ([`crate::isolation`]). `None`: it does not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub isolation_address: Option<IpAddr>,
}

fn on() -> bool {
    true
}

/// Members of earlier versions do not know the setting.
fn is_on(value: &bool) -> bool {
    *value
}

fn storage_timeout() -> u64 {
    STORAGE_TIMEOUT_MS_DEFAULT
}

fn blackout() -> u64 {
    300
}

fn one() -> u32 {
    1
}

fn one_day() -> u64 {
    24 * 3600
}

fn weekly() -> u64 {
    7 * 24 * 3600
}

impl Settings {
    /// Whether a pool from before feature levels lacks one of them.
    pub(super) fn need_floor(&self) -> bool {
        self.isolation_address.is_some() || !self.memory_reserve || self.second_factor_from.is_some()
    }
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            lease_ms: 2_000,
            report_interval_ms: 400,
            grace_ms: 10_000,
            partner_timeout_ms: 1_000,
            detection_ms: 400,
            heartbeat_ms: 100,
            copy_rate_limit_bytes: 0,
            scrub_interval_s: weekly(),
            deleted_kept_s: one_day(),
            sync_at_once: one(),
            blackout_ms: blackout(),
            storage_timeout_ms: storage_timeout(),
            second_factor_from: None,
            memory_reserve: on(),
            isolation_address: None,
        }
    }
}

/// A combination of times that would break a rule.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum SettingsFault {
    #[error("the lease must be 1,000 to 60,000 ms")]
    Lease,
    #[error("the report interval must be at least 100 ms and at most a third of the lease")]
    ReportInterval,
    #[error("detection must be at least four heartbeats, and a heartbeat at least 20 ms")]
    Detection,
    #[error("the partner timeout must be 200 to 30,000 ms")]
    PartnerTimeout,
}

impl PoolState {
    pub(super) fn set_settings(&mut self, settings: Settings) -> Result<Outcome, Refusal> {
        check_settings(&settings).map_err(Refusal::BadSettings)?;
        let leased = |vm: &&Vm| vm.level != Level::Unprotected && vm.authority.power != Power::Off;
        if settings.lease_ms < self.settings.lease_ms
            && let Some(vm) = self.vms.values().find(leased)
        {
            return Err(Refusal::LeasesOut(vm.name.clone()));
        }
        self.settings = settings;
        Ok(Outcome::Done)
    }
}

fn check_settings(settings: &Settings) -> Result<(), SettingsFault> {
    if !(1_000..=60_000).contains(&settings.lease_ms) {
        return Err(SettingsFault::Lease);
    }
    if settings.report_interval_ms < 100 || settings.report_interval_ms > settings.lease_ms / 3 {
        return Err(SettingsFault::ReportInterval);
    }
    if settings.heartbeat_ms < 20 || settings.detection_ms < settings.heartbeat_ms.saturating_mul(4) {
        return Err(SettingsFault::Detection);
    }
    if !(200..=30_000).contains(&settings.partner_timeout_ms) {
        return Err(SettingsFault::PartnerTimeout);
    }
    Ok(())
}
