//! From arguments to a receiver, and to words again.

use std::io::BufRead;
use std::path::Path;

use ev_core::pool::{
    Chat, ChatFormat, Mail, MailSecurity, OAuth, Severity, Snmp, WatchUrl, Way, Webhook, snmp_secret_fault,
};

use crate::{
    MailArgs, NotifyWay, OAuthArgs, PoolNotifyWay, SecurityArg, SeverityArg, SnmpArgs, SnmpSecretArgs, WatchUrlArgs,
    WebhookArgs,
};

/// A receiver as somebody has described it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Described {
    pub name: String,
    /// Nobody has chosen the name, so it must not take the place of another receiver.
    pub is_name_made: bool,
    pub way: Way,
    /// A password, community, or secret that signs messages.
    pub secret: Option<String>,
    pub least: Severity,
}

impl NotifyWay {
    /// Reads the files that the arguments name.
    ///
    /// # Errors
    /// What is wrong, and with which argument.
    pub fn describe(self) -> Result<Described, String> {
        match self {
            Self::Mail(arguments) => mail(*arguments),
            Self::Snmp(arguments) => snmp(arguments),
            Self::Webhook(arguments) => webhook(arguments),
        }
    }
}

impl PoolNotifyWay {
    /// Reads the files that the arguments name.
    ///
    /// # Errors
    /// What is wrong, and with which argument.
    pub fn describe(self) -> Result<Described, String> {
        match self {
            Self::Messages(way) => way.describe(),
            Self::WatchUrl(arguments) => watch_url(arguments),
        }
    }
}

impl SnmpSecretArgs {
    /// The password or the community.
    ///
    /// # Errors
    /// The file can't be read.
    pub fn read(&self) -> Result<String, String> {
        let file = self.password_file.as_deref().or(self.community_file.as_deref());
        read_secret(file.unwrap_or(Path::new("-")))
    }
}

fn mail(arguments: MailArgs) -> Result<Described, String> {
    let no_address = || format!("{} is not a mail address", arguments.to);
    let (person, domain) = arguments.to.split_once('@').ok_or_else(no_address)?;
    let (security, usual_port) = match arguments.security {
        SecurityArg::StartTls => (MailSecurity::StartTls, 587),
        SecurityArg::Tls => (MailSecurity::Tls, 465),
        SecurityArg::Plain => (MailSecurity::Plain, 25),
    };
    if arguments.security == SecurityArg::Plain && arguments.user.is_some() {
        return Err("Evenkeel sends no password over a connection that others can read: use TLS, or leave --user out"
            .to_owned());
    }
    let (server, port) = server(&arguments.smtp, usual_port)?;
    // Microsoft 365 and others take mail only from the mailbox that has signed in.
    let mailbox = arguments.user.clone().filter(|user| user.contains('@'));
    Ok(Described {
        is_name_made: arguments.name.is_none(),
        name: arguments.name.unwrap_or_else(|| person.to_owned()),
        secret: arguments.password_file.as_deref().map(read_secret).transpose()?,
        least: severity(arguments.least),
        way: Way::Mail(Mail {
            from: arguments.from.or(mailbox).unwrap_or_else(|| format!("evenkeel@{domain}")),
            to: arguments.to,
            server,
            port,
            security,
            authority: arguments.authority.as_deref().map(read_certificate).transpose()?,
            user: arguments.user,
            oauth: oauth(arguments.oauth)?,
        }),
    })
}

fn oauth(arguments: OAuthArgs) -> Result<Option<OAuth>, String> {
    let Some(client) = arguments.oauth_client else { return Ok(None) };
    let of_tenant = |tenant: String| format!("https://login.microsoftonline.com/{}/oauth2/v2.0/token", tenant.trim());
    let token_url = arguments.oauth_url.or(arguments.oauth_tenant.map(of_tenant));
    let token_url = token_url.ok_or("OAuth needs --oauth-tenant for Microsoft 365, or else --oauth-url")?;
    Ok(Some(OAuth { token_url, client, scope: arguments.oauth_scope, proxy: arguments.oauth_proxy.map(with_scheme) }))
}

fn snmp(arguments: SnmpArgs) -> Result<Described, String> {
    if arguments.secret.password_file.is_some() && arguments.user.is_none() {
        return Err("whose password is it? Name the user with --user".to_owned());
    }
    let secret = arguments.secret.read()?;
    if let Some(fault) = snmp_secret_fault(arguments.user.is_some(), &secret) {
        return Err(fault.to_owned());
    }
    let (host, port) = server(&arguments.host, 162)?;
    Ok(Described {
        is_name_made: arguments.name.is_none(),
        // Not all that an address consists of may stand in a name.
        name: arguments.name.unwrap_or_else(|| host.replace(':', "-")),
        secret: Some(secret),
        least: severity(arguments.least),
        way: Way::Snmp(Snmp { host, port, user: arguments.user, is_confirmed: !arguments.trap }),
    })
}

fn webhook(arguments: WebhookArgs) -> Result<Described, String> {
    if let Some(format) = arguments.format {
        return chat(format, arguments);
    }
    let (url, secret_file) = arguments.url.zip(arguments.secret_file).ok_or("give the URL and --secret-file")?;
    let server = name_of_server(&url)?;
    Ok(Described {
        is_name_made: arguments.name.is_none(),
        name: arguments.name.unwrap_or(server),
        secret: Some(read_secret(&secret_file)?),
        least: severity(arguments.least),
        way: Way::Webhook(Webhook {
            url,
            proxy: arguments.proxy.map(with_scheme),
            authority: arguments.authority.as_deref().map(read_certificate).transpose()?,
        }),
    })
}

fn chat(format: ChatFormat, arguments: WebhookArgs) -> Result<Described, String> {
    let (server, url) = if format.has_key() { (arguments.url, None) } else { (None, arguments.url) };
    let secret = match (url, arguments.secret_file) {
        (None, Some(file)) => read_secret(&file)?,
        (Some(url), None) => {
            eprintln!(
                "Warning: this URL is a secret, and every user of this machine can read command lines. Use --secret-file."
            );
            url
        }
        (Some(_), Some(_)) => return Err("the URL is the secret: give it only in the file (--secret-file)".to_owned()),
        (None, None) => {
            let secret = if format.has_key() { "key or token" } else { "URL" };
            return Err(format!("{} needs a file with its {secret}: add --secret-file FILE", format.name()));
        }
    };
    Ok(Described {
        is_name_made: arguments.name.is_none(),
        name: arguments.name.unwrap_or_else(|| format.name().to_owned()),
        secret: Some(secret),
        least: severity(arguments.least),
        way: Way::Chat(Chat {
            format,
            server,
            chat: arguments.chat,
            proxy: arguments.proxy.map(with_scheme),
            authority: arguments.authority.as_deref().map(read_certificate).transpose()?,
        }),
    })
}

fn watch_url(arguments: WatchUrlArgs) -> Result<Described, String> {
    let server = name_of_server(&arguments.url)?;
    Ok(Described {
        is_name_made: arguments.name.is_none(),
        name: arguments.name.unwrap_or(server),
        secret: None,
        // A watch URL gets no events, so the severity has no effect.
        least: Severity::Warning,
        way: Way::WatchUrl(WatchUrl {
            url: arguments.url,
            proxy: arguments.proxy.map(with_scheme),
            authority: arguments.authority.as_deref().map(read_certificate).transpose()?,
        }),
    })
}

/// People often write a proxy as `SERVER:PORT`.
fn with_scheme(proxy: String) -> String {
    if proxy.contains("://") { proxy } else { format!("http://{proxy}") }
}

/// Makes the name of a receiver from the server in its URL.
fn name_of_server(url: &str) -> Result<String, String> {
    let (_, rest) = url.split_once("://").ok_or("the URL must begin with https:// or http://")?;
    let server = rest.split(['/', '?', '#']).next().unwrap_or_default();
    // A name can't contain all characters of an address.
    Ok(server.trim_matches(['[', ']']).replace([':', ']'], "-"))
}

fn read_certificate(path: &Path) -> Result<String, String> {
    std::fs::read_to_string(path).map_err(|error| format!("cannot read {}: {error}", path.display()))
}

fn severity(least: SeverityArg) -> Severity {
    match least {
        SeverityArg::Info => Severity::Info,
        SeverityArg::Warning => Severity::Warning,
        SeverityArg::Critical => Severity::Error,
    }
}

/// Name or address, and port.
fn server(text: &str, usual_port: u16) -> Result<(String, u16), String> {
    match text.rsplit_once(':') {
        Some((server, port)) if !server.contains(':') => {
            let port = port.parse().map_err(|_| format!("{port} is not a port"))?;
            Ok((server.to_owned(), port))
        }
        Some(_) | None => Ok((text.to_owned(), usual_port)),
    }
}

/// The first line of a file; `-` is standard input.
///
/// # Errors
/// It can't be read.
pub fn read_secret(path: &Path) -> Result<String, String> {
    let mut text = String::new();
    let read = if path == Path::new("-") {
        std::io::stdin().lock().read_line(&mut text).map(drop)
    } else {
        read_text(path).map(|all| text = all)
    };
    read.map_err(|error| format!("cannot read {}: {error}", path.display()))?;
    // Editors on Windows can begin a file with a byte order mark.
    Ok(text.trim_start_matches('\u{feff}').lines().next().unwrap_or_default().trim().to_owned())
}

/// Reads a file in UTF-8, or in UTF-16 with a byte order mark, as Windows PowerShell writes it.
///
/// # Errors
/// The file can't be read, or has another encoding.
pub fn read_text(path: &Path) -> std::io::Result<String> {
    match encoding_rs::UTF_8.decode(&std::fs::read(path)?) {
        (text, _, false) => Ok(text.into_owned()),
        (_, _, true) => Err(std::io::Error::other("it is no text in UTF-8 or UTF-16")),
    }
}

/// Whether both lead to the same person or program, if perhaps in different ways.
#[must_use]
pub fn is_same_receiver(one: &Way, other: &Way) -> bool {
    match (one, other) {
        (Way::Mail(one), Way::Mail(other)) => one.to == other.to,
        (Way::Snmp(one), Way::Snmp(other)) => one.host == other.host,
        (Way::Webhook(one), Way::Webhook(other)) => one.url == other.url,
        (Way::WatchUrl(one), Way::WatchUrl(other)) => one.url == other.url,
        // Only the secrets tell two chats apart.
        (Way::Mail(_) | Way::Snmp(_) | Way::Chat(_) | Way::Webhook(_) | Way::WatchUrl(_), _) => false,
    }
}

/// A way in words.
#[must_use]
pub fn how(way: &Way) -> String {
    let through = |proxy: Option<&str>| proxy.map_or_else(String::new, |proxy| format!(", through {proxy}"));
    match way {
        Way::Mail(mail) => {
            let oauth = if mail.oauth.is_some() { ", with OAuth" } else { "" };
            format!("mail to {} by {}:{}{oauth}", mail.to, mail.server, mail.port)
        }
        Way::Chat(to) => {
            let words = [Some(to.format.name()), to.chat.as_deref(), to.server.as_deref()];
            words.into_iter().flatten().collect::<Vec<_>>().join(" ") + &through(to.proxy.as_deref())
        }
        Way::Snmp(snmp) => {
            let version = if snmp.user.is_some() { "3" } else { "2c" };
            let kind = if snmp.is_confirmed { "inform" } else { "trap" };
            format!("SNMP {version} {kind} to {}:{}", snmp.host, snmp.port)
        }
        Way::Webhook(hook) => format!("webhook {}{}", hook.url, through(hook.proxy.as_deref())),
        Way::WatchUrl(watch) => format!("call of {} every minute{}", watch.url, through(watch.proxy.as_deref())),
    }
}

#[cfg(test)]
mod tests {
    use clap::{FromArgMatches, Subcommand};

    use super::*;

    fn described(line: &str) -> Result<Described, String> {
        let command = NotifyWay::augment_subcommands(clap::Command::new("notify-add").no_binary_name(true));
        let matches = command.try_get_matches_from(line.split(' ')).map_err(|error| error.to_string())?;
        NotifyWay::from_arg_matches(&matches).unwrap().describe()
    }

    #[test]
    fn the_url_of_a_chat_becomes_the_secret_and_missing_arguments_are_named() {
        let slack = described("webhook https://127.0.0.1/hidden --format Slack").unwrap();
        assert_eq!(slack.secret.as_deref(), Some("https://127.0.0.1/hidden"));
        assert!(slack.name == "slack" && !format!("{:?}", slack.way).contains("hidden"));
        let telegram = described("webhook --format telegram --chat -1001 --secret-file /dev/null").unwrap();
        assert_eq!(how(&telegram.way), "telegram -1001");
        for (line, part) in [
            ("webhook https://127.0.0.1/hook", "--secret-file"),
            ("webhook https://127.0.0.1 --format pagerduty", "--secret-file"),
            ("webhook --format irc", "discord"),
            ("mail a@b --smtp c --user d --password-file /dev/null --oauth-client e", "--oauth-tenant"),
        ] {
            assert!(described(line).is_err_and(|why| why.contains(part)), "{line}");
        }
    }

    #[test]
    fn the_sender_is_the_mailbox_that_signs_in_unless_another_one_is_named() {
        let sender = |user: &str, from: Option<&str>| {
            let arguments = MailArgs {
                to: "anna@example.org".to_owned(),
                smtp: "mail.example.com".to_owned(),
                name: None,
                from: from.map(str::to_owned),
                security: SecurityArg::StartTls,
                authority: None,
                user: Some(user.to_owned()),
                password_file: None,
                oauth: OAuthArgs::default(),
                least: SeverityArg::Warning,
            };
            let Way::Mail(mail) = mail(arguments).unwrap().way else { unreachable!("it is mail") };
            mail.from
        };
        assert_eq!(sender("pool@example.com", None), "pool@example.com");
        assert_eq!(sender("pool@example.com", Some("it@example.com")), "it@example.com");
        assert_eq!(sender("pool", None), "evenkeel@example.org");
    }
}
