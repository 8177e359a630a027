//! Finds the secrets that a removed host knew, and that nobody has replaced since.

use derive_more::Display;
use serde::{Deserialize, Serialize};

use crate::pool::backups::{BackupAccess, BackupTarget};
use crate::pool::events::alert_kind::AlertKind;
use crate::pool::events::receivers::Way;
use crate::pool::state::PoolState;

/// A kind of secret in the pool state. The own certificate has an alert of its own, and the pool renews its authorities.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Display)]
#[serde(rename_all = "kebab-case")]
pub enum SecretKind {
    #[display("the recovery key of the backup target")]
    RecoveryKey,
    #[display("the credentials of the backup target")]
    TargetCredentials,
    #[display("the password, secret or URL of the receiver")]
    Receiver,
    #[display("the password or community of the SNMP reader")]
    SnmpReader,
    #[display("the hash of the password of")]
    Password,
    #[display("the second factor of")]
    SecondFactor,
    #[display("the token for the copies from")]
    StandbyToken,
}

impl SecretKind {
    pub(in crate::pool) fn key(self) -> &'static str {
        match self {
            Self::RecoveryKey => "recovery-key",
            Self::TargetCredentials => "target-credentials",
            Self::Receiver => "receiver",
            Self::SnmpReader => "snmp-reader",
            Self::Password => "password",
            Self::SecondFactor => "second-factor",
            Self::StandbyToken => "standby-token",
        }
    }

    /// How the secret of `name` is replaced.
    pub(in crate::pool) fn action(self, name: &str) -> String {
        match self {
            Self::RecoveryKey => format!(
                "replace it: ev backup-key-replace {name}. restic's master key stays the same. Against a thief who has \
                 opened the repository already, only a new target with new credentials helps"
            ),
            Self::TargetCredentials => {
                format!(
                    "revoke them on the server, and give the pool new ones: ev backup-target-set {name} --secret-file FILE"
                )
            }
            Self::Receiver => {
                "get a new one from the service, and set the receiver again (ev notify-list shows it)".to_owned()
            }
            Self::SnmpReader => {
                format!("choose a new one, and set it here (ev snmp-add {name}) and in the monitoring system")
            }
            Self::StandbyToken => format!(
                "make a new one on that site (ev standby-token), and enter it here: ev standby-set {name} --secret-file FILE"
            ),
            Self::Password => format!("let {name} set a new password: ev user-invite {name}"),
            Self::SecondFactor => {
                format!("let {name} set up a new second factor (ev second-factor-off, ev second-factor-on)")
            }
        }
    }
}

/// Recognises a sealed text or a URL without keeping a copy of it (FNV-1a). All members must compute the same number.
fn fingerprint(text: &str) -> u64 {
    text.bytes().fold(0xcbf2_9ce4_8422_2325, |sum, byte| (sum ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3))
}

fn of_access(access: &BackupAccess) -> impl Iterator<Item = (SecretKind, &str)> {
    let credentials = access.secret.iter().map(|secret| (SecretKind::TargetCredentials, secret.0.as_str()));
    credentials.chain([(SecretKind::RecoveryKey, access.key.0.as_str())])
}

impl PoolState {
    /// Each secret in use: its kind, the name of its owner, and its text in the pool state.
    fn secrets(&self) -> Vec<(SecretKind, &str, &str)> {
        let mut all = Vec::new();
        for (name, target) in &self.backup_targets {
            all.extend(of_access(&target.access).map(|(kind, text)| (kind, name.as_str(), text)));
        }
        for (name, receiver) in &self.receivers {
            let url = if let Way::WatchUrl(watch) = &receiver.to.way { Some(&watch.url) } else { None };
            let text = receiver.to.secret.as_ref().map(|secret| &secret.0).or(url);
            all.extend(text.map(|text| (SecretKind::Receiver, name.as_str(), text.as_str())));
        }
        for (name, reader) in &self.snmp_readers {
            all.push((SecretKind::SnmpReader, name.as_str(), reader.secret.0.as_str()));
        }
        for (name, source) in &self.sites.sources {
            all.push((SecretKind::StandbyToken, name.as_str(), source.pulling.token.0.as_str()));
        }
        for (name, user) in &self.users {
            all.extend(user.password.iter().map(|hash| (SecretKind::Password, name.as_str(), hash.0.as_str())));
            let factor = user.second_factor.iter();
            all.extend(factor.map(|factor| (SecretKind::SecondFactor, name.as_str(), factor.secret.0.as_str())));
        }
        all
    }

    /// The shared keys are being renewed, because somebody outside of the pool can open all that they have sealed.
    pub(super) fn expose_secrets(&mut self) {
        let mut texts: Vec<&str> = self.secrets().into_iter().map(|(.., text)| text).collect();
        // These can come into use later.
        let removed = self.guard.removed.values().map(|removed| &removed.target);
        for BackupTarget { access, guard, .. } in self.backup_targets.values().chain(removed) {
            texts.extend(std::iter::once(access).chain(&guard.former).flat_map(of_access).map(|(_, text)| text));
            texts.extend(guard.next_key.iter().map(|key| key.0.as_str()));
        }
        self.exposed = texts.into_iter().map(fingerprint).collect();
    }

    pub(crate) fn alerts_of_secrets(&self) -> Vec<AlertKind> {
        if self.exposed.is_empty() {
            return Vec::new();
        }
        let known = self.secrets().into_iter().filter(|(.., text)| self.exposed.contains(&fingerprint(text)));
        known.map(|(secret, name, _)| AlertKind::SecretKnown { secret, name: name.to_owned() }).collect()
    }
}
