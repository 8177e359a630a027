//! Sends events: traps, which nobody confirms, and informs, which the receiver does.

use std::time::Duration;

use async_snmp::transport::UdpHandle;
use async_snmp::{Auth, AuthProtocol, Client, ErrorKind, PrivProtocol, Retry, UsmConfig, Value, VarBind};
use ev_core::pool::{Event, EventKind};
use jiff::Timestamp;

use crate::Engine;
use crate::answers::{below, severity, text};
use crate::kinds::{self, TEST};
use crate::objects::{EVENT, NOTIFICATIONS};

/// Longest text in bytes. All texts of a notification together must fit into one packet.
pub const TEXT_MAX: usize = 400;

/// How long a receiver may take before an inform is sent again.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

/// How often an inform is sent again before it counts as lost.
const RETRIES: u32 = 2;

/// Whom to talk to, and as whom.
#[derive(Clone)]
pub struct Peer {
    /// Name or address.
    pub host: String,
    pub port: u16,
    /// Of SNMP 3; `None`: SNMP 2c.
    pub user: Option<String>,
    /// The user's password, or the community.
    pub secret: String,
}

/// Sends to one receiver.
pub struct Sender {
    client: Client<UdpHandle>,
    engine: Engine,
    is_confirmed: bool,
}

impl Sender {
    /// # Errors
    /// The receiver's name is unknown, or the password can't be used.
    pub async fn new(peer: &Peer, is_confirmed: bool, engine: Engine) -> Result<Self, String> {
        let auth = match &peer.user {
            None => Auth::v2c(&peer.secret),
            Some(user) => {
                let (secret, user) = (&peer.secret, UsmConfig::new(user.clone()));
                let user = user.auth_priv(AuthProtocol::Sha256, secret, PrivProtocol::Aes128, secret);
                Auth::Usm(user.map_err(|error| format!("the password can't be used: {error}"))?)
            }
        };
        let client = Client::builder((peer.host.as_str(), peer.port), auth)
            .request_timeout(ANSWER_TIMEOUT)
            .retry(Retry::fixed(RETRIES, Duration::ZERO).map_err(|error| error.to_string())?)
            .local_authoritative_engine(engine.engine.clone())
            .connect()
            .await
            .map_err(|error| format!("{}:{}: {error}", peer.host, peer.port))?;
        Ok(Self { client, engine, is_confirmed })
    }

    /// # Errors
    /// It did not arrive: why.
    pub async fn event(&self, event: &Event) -> Result<(), String> {
        let (state, action) = match &event.kind {
            Some(EventKind::AlertBegan { alert }) => (2, alert.action(&event.object)),
            Some(EventKind::AlertOver { .. }) => (3, String::new()),
            _ => (1, String::new()),
        };
        let at = i64::try_from(event.unix_ms).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok());
        let fields = [
            Value::Counter64(event.number),
            time(at.unwrap_or_default()),
            Value::Integer(severity(event.severity.into())),
            Value::Integer(state),
            text(&event.object),
            text(&event.text),
            text(&action),
        ];
        self.send(kinds::of(event), fields).await
    }

    /// Sends a notification that says that it is a test.
    ///
    /// # Errors
    /// It did not arrive: why.
    pub async fn test(&self, pool: &str, words: &str) -> Result<(), String> {
        let fields = [
            Value::Counter64(0),
            time(Timestamp::now()),
            Value::Integer(1),
            Value::Integer(1),
            text(pool),
            text(words),
            text(""),
        ];
        self.send(TEST.number, fields).await
    }

    async fn send(&self, kind: u32, fields: [Value; 7]) -> Result<(), String> {
        let kind = below(&[NOTIFICATIONS, kind]);
        let fields = (1..).zip(fields).map(|(number, value)| VarBind::new(below(&[EVENT, number, 0]), value)).collect();
        let up = hundredths(self.engine.up());
        let sent = if self.is_confirmed {
            self.client.send_inform(&kind, up, fields).await
        } else {
            self.client.send_trap(&kind, up, fields).await
        };
        sent.map_err(|error| match error.kind() {
            ErrorKind::Timeout => format!(
                "{} has not confirmed it: is it there, and does it know the community or user?",
                self.client.peer_addr()
            ),
            ErrorKind::Auth => format!("{} refuses the user or its password", self.client.peer_addr()),
            _ => error.to_string(),
        })
    }
}

/// As RFC 2579 has it: the year, the other parts, tenths of a second, and no difference to UTC.
pub fn time(at: Timestamp) -> Value {
    let at = at.to_zoned_datetime(jiff::tz::TimeZone::UTC);
    let year = u16::try_from(at.year()).unwrap_or_default().to_be_bytes();
    let rest = [at.month(), at.day(), at.hour(), at.minute(), at.second()].map(|part| u8::try_from(part).unwrap_or(0));
    let tenths = u8::try_from(at.millisecond() / 100).unwrap_or(0);
    Value::OctetString([&year[..], &rest[..], &[tenths, b'+', 0, 0]].concat().into())
}

/// Hundredths of a second, as SNMP counts the uptime of a program. The count starts again after 497 days.
pub fn hundredths(time: Duration) -> u32 {
    u32::try_from(time.as_millis() / 10 % (1 << 32)).unwrap_or_default()
}
