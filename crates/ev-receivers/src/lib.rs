//! How people describe a receiver of alerts on the command line: to the pool with `ev notify-add`, and to a quorum server with `ev-quorumd notify-add`.

mod describe;

use std::path::PathBuf;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, Subcommand, ValueEnum};
pub use describe::{Described, how, is_same_receiver, read_secret, read_text};
use ev_core::pool::ChatFormat;

#[derive(Debug, Subcommand)]
pub enum NotifyWay {
    /// By mail, through an SMTP server
    Mail(Box<MailArgs>),
    /// By SNMP, one notification for each event
    Snmp(SnmpArgs),
    /// By HTTP, as signed JSON (Standard Webhooks), or to a chat or pager (--format)
    Webhook(WebhookArgs),
}

/// What a pool can have. A quorum server calls no watch URL, because it notices itself that the hosts are silent.
#[derive(Debug, Subcommand)]
pub enum PoolNotifyWay {
    #[command(flatten)]
    Messages(NotifyWay),
    /// Call a URL every minute. The service there notices when the whole site is silent
    WatchUrl(WatchUrlArgs),
}

#[derive(Debug, Args)]
pub struct WatchUrlArgs {
    /// URL that the service outside of your site has given you: https://…
    pub url: String,
    /// What to call this receiver; without it, the name of the server
    #[arg(long)]
    pub name: Option<String>,
    /// Reach the URL through this HTTP proxy
    #[arg(long, value_name = "SERVER:PORT")]
    pub proxy: Option<String>,
    /// File with the CA certificate of the server. Needed only if this system does not trust that CA
    #[arg(long, value_name = "FILE")]
    pub authority: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub struct SnmpArgs {
    /// Name or address of the receiver, with a port if it is not 162
    #[arg(value_name = "RECEIVER[:PORT]")]
    pub host: String,
    /// What to call this receiver; without it, its name or address
    #[arg(long)]
    pub name: Option<String>,
    /// (SNMP 3) The user that the receiver knows
    #[arg(long, requires = "password_file")]
    pub user: Option<String>,
    #[command(flatten)]
    pub secret: SnmpSecretArgs,
    /// Send traps instead of informs. A lost trap is not sent again
    #[arg(long)]
    pub trap: bool,
    /// Send only events of this severity or higher
    #[arg(long, value_enum, default_value_t = SeverityArg::Warning)]
    pub least: SeverityArg,
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub struct SnmpSecretArgs {
    /// (SNMP 3) A file with the user's password; `-` reads standard input
    #[arg(long, value_name = "FILE")]
    pub password_file: Option<PathBuf>,
    /// (SNMP 2c) A file with the community; `-` reads standard input
    #[arg(long, value_name = "FILE")]
    pub community_file: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub struct WebhookArgs {
    /// URL to which Evenkeel sends the messages: https://… For PagerDuty and Telegram, only if the server is not the usual one
    #[arg(required_unless_present = "format")]
    pub url: Option<String>,
    /// A file with the secret that signs the messages, `whsec_…`. With --format: the URL of the chat, PagerDuty's integration key, or the token of the
    /// Telegram bot. `-` reads standard input
    #[arg(long, value_name = "FILE", required_unless_present = "format")]
    pub secret_file: Option<PathBuf>,
    /// Write the messages for this service
    #[arg(long, value_name = "SERVICE", value_parser = chat_formats(), ignore_case = true)]
    pub format: Option<ChatFormat>,
    /// (Telegram) The number of the chat, or @channel
    #[arg(long, requires = "format", allow_negative_numbers = true)]
    pub chat: Option<String>,
    /// What to call this receiver; without it, the name of the server or service
    #[arg(long)]
    pub name: Option<String>,
    /// Reach the URL through this HTTP proxy
    #[arg(long, value_name = "SERVER:PORT")]
    pub proxy: Option<String>,
    /// File with the CA certificate of the server. Needed only if this system does not trust that CA
    #[arg(long, value_name = "FILE")]
    pub authority: Option<PathBuf>,
    /// Send only events of this severity or higher
    #[arg(long, value_enum, default_value_t = SeverityArg::Warning)]
    pub least: SeverityArg,
}

#[derive(Debug, Args)]
pub struct MailArgs {
    /// Mail address of the receiver
    pub to: String,
    /// The mail server, with a port if it is not the usual one
    #[arg(long, value_name = "SERVER[:PORT]")]
    pub smtp: String,
    /// What to call this receiver; without it, the address up to the @
    #[arg(long)]
    pub name: Option<String>,
    /// The sender that the mail names; without it, the user if that is a mail address, or `evenkeel` at the receiver's domain
    #[arg(long, value_name = "ADDRESS")]
    pub from: Option<String>,
    /// How the connection is protected
    #[arg(long, value_enum, default_value_t = SecurityArg::StartTls)]
    pub security: SecurityArg,
    /// File with the CA certificate of the mail server. Needed only if this system does not trust that CA
    #[arg(long, value_name = "FILE")]
    pub authority: Option<PathBuf>,
    /// The user that the mail server knows
    #[arg(long, requires = "password_file")]
    pub user: Option<String>,
    /// A file with the user's password, or with the client secret of OAuth; `-` reads standard input
    #[arg(long, value_name = "FILE", requires = "user")]
    pub password_file: Option<PathBuf>,
    #[command(flatten)]
    pub oauth: OAuthArgs,
    /// Send only events of this severity or higher
    #[arg(long, value_enum, default_value_t = SeverityArg::Warning)]
    pub least: SeverityArg,
}

#[derive(Debug, Default, Args)]
pub struct OAuthArgs {
    /// Sign in by OAuth, as the application with this client ID
    #[arg(long, value_name = "ID", requires = "user")]
    pub oauth_client: Option<String>,
    /// ID or domain of your tenant at Microsoft 365
    #[arg(long, value_name = "TENANT", requires = "oauth_client", conflicts_with = "oauth_url")]
    pub oauth_tenant: Option<String>,
    /// Token URL of another provider
    #[arg(long, value_name = "URL", requires = "oauth_client")]
    pub oauth_url: Option<String>,
    /// Scope of the token; without it, the scope of Microsoft 365
    #[arg(long, value_name = "SCOPE", requires = "oauth_client")]
    pub oauth_scope: Option<String>,
    /// Fetch the token through this HTTP proxy
    #[arg(long, value_name = "SERVER:PORT", requires = "oauth_client")]
    pub oauth_proxy: Option<String>,
}

fn chat_formats() -> impl TypedValueParser<Value = ChatFormat> {
    PossibleValuesParser::new(ChatFormat::ALL.map(ChatFormat::name)).map(|name: String| {
        let format = ChatFormat::ALL.into_iter().find(|format| format.name().eq_ignore_ascii_case(&name));
        format.expect("clap has checked the name")
    })
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum SecurityArg {
    /// STARTTLS: connect, then encrypt before anything else is sent (port 587)
    StartTls,
    /// TLS from the first byte (port 465)
    Tls,
    /// None, for a server in your own network (port 25)
    Plain,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum SeverityArg {
    Info,
    Warning,
    Critical,
}
