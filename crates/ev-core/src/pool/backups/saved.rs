//! The pool's own settings as each backup keeps them, and the commands that give them to a new pool.
//!
//! A restore adds what the pool lacks, and replaces nothing that a person has set.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::ids::HostId;
use crate::pool::access::users::User;
use crate::pool::command::Command;
use crate::pool::events::receivers::{Sealed, SnmpReader, Target};
use crate::pool::networks::Network;
use crate::pool::schedules::{Plan, ScheduleChange, Work};
use crate::pool::settings::Settings;
use crate::pool::state::PoolState;

/// All later releases must read it, so new fields need defaults.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SavedSettings {
    settings: Settings,
    licence: Option<String>,
    networks: Vec<Network>,
    /// The names of the hosts that networks name.
    hosts: Vec<(HostId, String)>,
    users: BTreeMap<String, User>,
    receivers: BTreeMap<String, Target>,
    snmp_readers: BTreeMap<String, SnmpReader>,
    schedules: BTreeMap<String, Plan>,
    /// The identity of each target's repository. No backup has the keys or credentials of a target.
    repositories: BTreeMap<String, String>,
}

/// A kind of settings that can be restored alone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SettingsPart {
    Pool,
    Networks,
    Users,
    Receivers,
    Schedules,
}

/// Why a saved object is not restored.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LeftOut {
    #[error("the pool has another one of this name")]
    NameTaken,
    #[error("the pool lacks its target {0}: add that target with its recovery key, and repeat the command")]
    NoTarget(String),
    #[error("the pool has no host {0}: add the network with ev network-add")]
    NoHost(String),
}

/// One saved object that the pool lacks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Missing {
    pub part: SettingsPart,
    /// Such as `the user anna (administrator)`.
    pub what: String,
    pub command: Result<Command, LeftOut>,
}

impl SavedSettings {
    /// Only the pool that has sealed a secret can open it.
    pub fn secrets(&mut self) -> impl Iterator<Item = &mut Sealed> {
        let of_users = self.users.values_mut().flat_map(|User { password, second_factor, .. }| {
            password.iter_mut().chain(second_factor.iter_mut().map(|factor| &mut factor.secret))
        });
        let of_receivers = self.receivers.values_mut().filter_map(|receiver| receiver.secret.as_mut());
        of_users.chain(of_receivers).chain(self.snmp_readers.values_mut().map(|reader| &mut reader.secret))
    }
}

impl PoolState {
    #[must_use]
    pub fn saved_settings(&self) -> SavedSettings {
        let user =
            |(name, user): (&String, &User)| (name.clone(), User { invitation: None, offered: None, ..user.clone() });
        SavedSettings {
            settings: self.settings,
            licence: self.licence.clone(),
            networks: self.networks.values().cloned().collect(),
            hosts: self.hosts().map(|host| (host.id, host.name.clone())).collect(),
            users: self.users.iter().map(user).collect(),
            receivers: self.receivers.iter().map(|(name, receiver)| (name.clone(), receiver.to.clone())).collect(),
            snmp_readers: self.snmp_readers.clone(),
            schedules: self.schedules.iter().map(|(name, schedule)| (name.clone(), schedule.plan.clone())).collect(),
            repositories: self
                .backup_targets
                .iter()
                .map(|(name, one)| (name.clone(), one.repository.clone()))
                .collect(),
        }
    }

    /// What this pool lacks of the saved settings, whose secrets it has sealed again.
    #[must_use]
    pub fn missing_settings(&self, saved: &SavedSettings) -> Vec<Missing> {
        let mut all = Vec::new();
        let mut add = |part, what: String, command| all.push(Missing { part, what, command });
        let settings = merged(self.settings, saved.settings);
        if settings != self.settings {
            add(SettingsPart::Pool, "the settings of ev pool-set".to_owned(), Ok(Command::SettingsSet { settings }));
        }
        if let Some(text) = saved.licence.clone().filter(|_| self.licence.is_none()) {
            add(SettingsPart::Pool, "the licence".to_owned(), Ok(Command::LicenceSet { text }));
        }
        for network in &saved.networks {
            if let Some(command) = self.network_command(saved, network).transpose() {
                add(SettingsPart::Networks, format!("the network {}", network.name), command);
            }
        }
        for (name, user) in saved.users.iter().filter(|(name, _)| !self.users.contains_key(*name)) {
            let role =
                user.grants.iter().map(|grant| grant.role).max().map(|role| role.to_string()).unwrap_or_default();
            let command = Command::UserRestore { name: name.clone(), user: Box::new(user.clone()) };
            add(SettingsPart::Users, format!("the user {name} ({role})"), Ok(command));
        }
        for (name, to) in saved.receivers.iter().filter(|(name, _)| !self.receivers.contains_key(*name)) {
            let command = Command::ReceiverSet { name: name.clone(), to: Box::new(to.clone()) };
            add(SettingsPart::Receivers, format!("the receiver {name}"), Ok(command));
        }
        for (name, reader) in saved.snmp_readers.iter().filter(|(name, _)| !self.snmp_readers.contains_key(*name)) {
            let command = Command::SnmpReaderSet { name: name.clone(), reader: reader.clone() };
            add(SettingsPart::Receivers, format!("the SNMP reader {name}"), Ok(command));
        }
        for (name, plan) in saved.schedules.iter().filter(|(name, _)| !self.schedules.contains_key(*name)) {
            let command =
                |plan| Command::Schedule { name: name.clone(), change: Box::new(ScheduleChange::Add { plan }) };
            add(
                SettingsPart::Schedules,
                format!("the schedule {name} ({})", plan.work),
                self.own_plan(saved, plan).map(command),
            );
        }
        all
    }

    /// `None`: the pool has this network. Each new pool has a first network without settings, which gets the saved ones.
    fn network_command(&self, saved: &SavedSettings, network: &Network) -> Result<Option<Command>, LeftOut> {
        let mut settings = network.settings.clone();
        for (host, interface) in std::mem::take(&mut settings.uplinks) {
            let Some((_, name)) = saved.hosts.iter().find(|(id, _)| *id == host) else { continue };
            let host = self.member_named(name).ok_or_else(|| LeftOut::NoHost(name.clone()))?;
            settings.uplinks.insert(host.id, interface);
        }
        match self.networks.values().find(|known| known.name == network.name) {
            None => Ok(Some(Command::NetworkAdd { network: Network { settings, ..network.clone() } })),
            Some(known) if known.settings == settings => Ok(None),
            Some(known) if known.settings.is_default() => {
                Ok(Some(Command::NetworkSet { id: known.id, settings: Box::new(settings) }))
            }
            Some(_) => Err(LeftOut::NameTaken),
        }
    }

    /// A schedule belongs to a repository, which can have another name in this pool.
    fn own_plan(&self, saved: &SavedSettings, plan: &Plan) -> Result<Plan, LeftOut> {
        let mut plan = plan.clone();
        if let Work::Backup { target, .. } = &mut plan.work {
            let own =
                self.backup_targets.iter().find(|(_, one)| Some(&one.repository) == saved.repositories.get(target));
            *target = own.ok_or_else(|| LeftOut::NoTarget(target.clone()))?.0.clone();
        }
        Ok(plan)
    }
}

/// Each setting that still has its default gets the saved value. A person must confirm an isolation address for the new site.
fn merged(own: Settings, saved: Settings) -> Settings {
    let default = Settings::default();
    macro_rules! merge {
        ($($field:ident),*) => {
            Settings {
                $($field: if own.$field == default.$field { saved.$field } else { own.$field },)*
                isolation_address: own.isolation_address,
            }
        };
    }
    merge!(
        lease_ms,
        report_interval_ms,
        grace_ms,
        partner_timeout_ms,
        detection_ms,
        heartbeat_ms,
        copy_rate_limit_bytes,
        scrub_interval_s,
        deleted_kept_s,
        sync_at_once,
        blackout_ms,
        storage_timeout_ms,
        second_factor_from,
        memory_reserve
    )
}
