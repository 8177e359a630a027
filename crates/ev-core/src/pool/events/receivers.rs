//! Receivers: who outside of the pool is told of alerts, in which way, and how far each has been told.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::alerts::Severity;
use crate::features::FeatureLevel;
use crate::ids::MemberId;
use crate::pool::command::Outcome;
use crate::pool::names::check_name;
use crate::pool::refusal::Refusal;
use crate::pool::state::PoolState;

/// Most receivers, and most readers by SNMP; one more is refused.
pub const RECEIVERS_MAX: usize = 20;

/// One receiver.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receiver {
    #[serde(flatten)]
    pub to: Target,
    /// Number of the last event that needs no more telling.
    pub told: u64,
    /// Number of the newest event in the message that is being sent. The message has the events after `told`. If the
    /// message must be sent again, no event is added to it. So the receiver can recognise the copy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sending: Option<u64>,
}

impl Receiver {
    fn note_told(&mut self, number: u64) {
        self.told = self.told.max(number);
        self.sending = self.sending.filter(|newest| *newest > self.told);
    }
}

/// What a person says of a receiver.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Target {
    pub way: Way,
    /// A password, the community of SNMP 2c, the secret that signs the messages to a webhook, or the URL or key of a chat.
    #[serde(default)]
    pub secret: Option<Sealed>,
    /// Events of less weight are not sent.
    pub least: Severity,
}

impl Target {
    /// Whether both lead to the same receiver in the same way.
    #[must_use]
    pub fn leads_where(&self, other: &Self) -> bool {
        self.way == other.way && self.secret == other.secret
    }

    /// Whether the receiver keeps an incident open until it is told that the alert is over.
    #[must_use]
    pub fn is_pager(&self) -> bool {
        matches!(self.way, Way::Chat(Chat { format: ChatFormat::PagerDuty, .. }))
    }

    /// The lowest feature level at which a member understands this kind of receiver.
    #[must_use]
    pub fn needs(&self) -> FeatureLevel {
        match self.way {
            Way::Chat(_) | Way::Mail(Mail { oauth: Some(_), .. }) => FeatureLevel::CHATS,
            Way::Webhook(Webhook { proxy: Some(_), .. }) | Way::WatchUrl(WatchUrl { proxy: Some(_), .. }) => {
                FeatureLevel::PROXIES
            }
            Way::Mail(_) | Way::Snmp(_) | Way::Webhook(_) | Way::WatchUrl(_) => FeatureLevel::FLOOR,
        }
    }
}

/// How a receiver is reached.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Way {
    Mail(Mail),
    Snmp(Snmp),
    Webhook(Webhook),
    WatchUrl(WatchUrl),
    Chat(Chat),
}

/// Mail, handed to a server by SMTP.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mail {
    pub to: String,
    pub from: String,
    /// Name or address of the server.
    pub server: String,
    pub port: u16,
    pub security: MailSecurity,
    /// The certificate that the server's is signed with, in PEM; `None`: one that the system trusts.
    pub authority: Option<String>,
    pub user: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub oauth: Option<OAuth>,
}

/// Notifications of SNMP.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Snmp {
    /// Name or address of the receiver.
    pub host: String,
    pub port: u16,
    /// Of SNMP 3; `None`: SNMP 2c.
    pub user: Option<String>,
    /// The receiver confirms each notification (informs), or none (traps).
    pub is_confirmed: bool,
}

/// Messages as JSON, sent by HTTP and signed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Webhook {
    /// It begins with `https://` or `http://`.
    pub url: String,
    /// The CA certificate that the server's is signed with, in PEM; `None`: one that the system trusts.
    pub authority: Option<String>,
    /// `http://SERVER:PORT` of the proxy through which the URL is reached.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proxy: Option<String>,
}

/// A URL of a service outside of the site. The pool master calls it every minute, whatever happens in the pool. The service notices when the calls
/// stop, and tells people.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WatchUrl {
    /// It begins with `https://` or `http://`.
    pub url: String,
    /// The CA certificate that has signed the server's certificate, in PEM. `None`: the system trusts that CA.
    pub authority: Option<String>,
    /// `http://SERVER:PORT` of the proxy through which the URL is reached.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proxy: Option<String>,
}

/// How mail signs in by OAuth 2.0 with client credentials. The receiver's password is the client secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OAuth {
    /// It begins with `https://`.
    pub token_url: String,
    pub client: String,
    /// `None`: the scope of Microsoft 365.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scope: Option<String>,
    /// `http://SERVER:PORT` of the proxy through which the token is fetched.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proxy: Option<String>,
}

/// A chat or pager. The receiver's password is the integration key of PagerDuty, the token of a Telegram bot, or else the URL.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Chat {
    pub format: ChatFormat,
    /// Only for PagerDuty and Telegram: `https://SERVER`. `None`: the service's usual server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server: Option<String>,
    /// Only for Telegram: the number of the chat, or `@channel`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub chat: Option<String>,
    /// The CA certificate that has signed the server's certificate, in PEM. `None`: the system trusts that CA.
    #[serde(default)]
    pub authority: Option<String>,
    /// `http://SERVER:PORT` of the proxy through which the service is reached.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proxy: Option<String>,
}

/// The service for which messages are written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ChatFormat {
    Slack,
    Teams,
    Discord,
    Ntfy,
    PagerDuty,
    Telegram,
}

impl ChatFormat {
    pub const ALL: [Self; 6] = [Self::Slack, Self::Teams, Self::Discord, Self::Ntfy, Self::PagerDuty, Self::Telegram];

    /// The name as people type it.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Slack => "slack",
            Self::Teams => "teams",
            Self::Discord => "discord",
            Self::Ntfy => "ntfy",
            Self::PagerDuty => "pagerduty",
            Self::Telegram => "telegram",
        }
    }

    /// Whether the secret is a key. For the other services, the URL is the secret.
    #[must_use]
    pub fn has_key(self) -> bool {
        matches!(self, Self::PagerDuty | Self::Telegram)
    }
}

/// Who may ask hosts by SNMP. Their names are those of the users of SNMP 3.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnmpReader {
    pub version: SnmpVersion,
    /// The user's password, or the community.
    pub secret: Sealed,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum SnmpVersion {
    #[serde(rename = "2c")]
    V2c,
    #[serde(rename = "3")]
    V3,
}

/// Why SNMP can't use a password or community.
#[must_use]
pub fn snmp_secret_fault(is_password: bool, text: &str) -> Option<&'static str> {
    match (is_password, text.len()) {
        // SNMP 3 makes its keys of passwords, and takes no shorter ones.
        (true, 0..8) => Some("a password for SNMP has at least 8 characters"),
        (false, 0) => Some("the community is empty"),
        _ => None,
    }
}

/// How the connection to the mail server is protected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum MailSecurity {
    /// TLS from the first byte.
    Tls,
    /// TLS after a first word in the clear. Nothing is sent if the server refuses it.
    StartTls,
    /// None: for servers in a network that nobody else can listen to.
    Plain,
}

/// A secret that only hosts can read, although quorum servers have the pool state, too. Encrypted, in Base64.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Sealed(pub String);

impl fmt::Debug for Sealed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(sealed)")
    }
}

impl PoolState {
    /// Adds a receiver, or changes one. It is told of what happens from now on.
    pub(in crate::pool) fn set_receiver(&mut self, name: String, to: Target) -> Result<Outcome, Refusal> {
        check_name(&name)?;
        // Events that did not concern the receiver until now are not sent later.
        let known = self.receivers.get(&name).filter(|known| known.to.least <= to.least && !self.is_watch_url(&name));
        let known = known.map(|receiver| (receiver.told, receiver.sending));
        if !self.receivers.contains_key(&name) && self.receivers.len() >= RECEIVERS_MAX {
            return Err(Refusal::TooMany(RECEIVERS_MAX));
        }
        let (told, sending) = known.unwrap_or_else(|| (self.next_event.saturating_sub(1), None));
        self.receivers.insert(name, Receiver { to, told, sending });
        Ok(Outcome::Done)
    }

    pub(in crate::pool) fn remove_receiver(&mut self, name: &str) -> Result<Outcome, Refusal> {
        self.receivers.remove(name).map(|_| Outcome::Done).ok_or_else(|| Refusal::NoSuchReceiver(name.to_owned()))
    }

    /// Whether the receiver of this name is a watch URL.
    pub(in crate::pool) fn is_watch_url(&self, name: &str) -> bool {
        self.receivers.get(name).is_some_and(|receiver| matches!(receiver.to.way, Way::WatchUrl(_)))
    }

    pub(in crate::pool) fn set_tells(&mut self, id: MemberId, receivers: u32) -> Result<Outcome, Refusal> {
        self.members.get(&id).ok_or(Refusal::NoSuchMember)?;
        self.tells.insert(id, receivers);
        Ok(Outcome::Done)
    }

    pub(in crate::pool) fn set_snmp_reader(&mut self, name: String, reader: SnmpReader) -> Result<Outcome, Refusal> {
        check_name(&name)?;
        if !self.snmp_readers.contains_key(&name) && self.snmp_readers.len() >= RECEIVERS_MAX {
            return Err(Refusal::TooMany(RECEIVERS_MAX));
        }
        self.snmp_readers.insert(name, reader);
        Ok(Outcome::Done)
    }

    pub(in crate::pool) fn remove_snmp_reader(&mut self, name: &str) -> Result<Outcome, Refusal> {
        self.snmp_readers.remove(name).map(|_| Outcome::Done).ok_or_else(|| Refusal::NoSuchReader(name.to_owned()))
    }

    /// Notes which message is sent next, unless an earlier one has not arrived yet.
    pub(in crate::pool) fn note_message(&mut self, name: &str, told: u64, newest: u64) -> Result<Outcome, Refusal> {
        let receiver = self.receiver_mut(name)?;
        receiver.note_told(told);
        // A command can be carried out late, when its events have arrived already.
        if receiver.sending.is_none() && newest > receiver.told {
            receiver.sending = Some(newest);
        }
        Ok(Outcome::Done)
    }

    pub(in crate::pool) fn receiver_told(&mut self, name: &str, number: u64) -> Result<Outcome, Refusal> {
        self.receiver_mut(name)?.note_told(number);
        Ok(Outcome::Done)
    }

    fn receiver_mut(&mut self, name: &str) -> Result<&mut Receiver, Refusal> {
        self.receivers.get_mut(name).ok_or_else(|| Refusal::NoSuchReceiver(name.to_owned()))
    }
}
