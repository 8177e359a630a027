//! Sends messages to chats and pagers. No answer or error that leaves this module contains the secret.
//!
//! | service | secret | success |
//! |---|---|---|
//! | Slack | URL | the text `ok` |
//! | Teams | URL | 2xx, unless the text names an error |
//! | Discord | URL | 2xx. Without `wait=true`, Discord would also confirm a message that it drops |
//! | ntfy | URL, and perhaps a space and an access token | 2xx |
//! | PagerDuty | integration key | 202 |
//! | Telegram | token of the bot | `"ok": true` |

mod bodies;
mod pagerduty;

use std::time::Duration;

use ev_core::notify::Retry;
use ev_core::pool::{Chat, ChatFormat, Severity};
use hyper::header::{self, HeaderValue};
use hyper::{HeaderMap, StatusCode};

use crate::http::{Answer, Place};
use crate::{Failure, Message};

/// Pause after "too many requests" if the service names none. PagerDuty suggests this time.
const BUSY_PAUSE: Duration = Duration::from_secs(30);
/// Parts of a secret with at least this many bytes are hidden in answers. Shorter ones are words such as `api`.
const HIDDEN_BYTES_MIN: usize = 8;
/// Note for a person who uses a URL without TLS.
const PLAIN: &str = "this URL begins with http://, so everybody on the way to that server can read the messages and the secret. \
                     Use https:// outside of your own network";

pub fn check(to: &Chat, secret: &str) -> Result<Option<&'static str>, String> {
    match (to.format == ChatFormat::Telegram, to.chat.as_deref().map(str::trim)) {
        (true, Some(chat)) if chat.starts_with('@') || chat.parse::<i64>().is_ok() => {}
        (true, _) => return Err("Telegram needs the number of the chat, or @channel (--chat)".to_owned()),
        (false, Some(_)) => return Err("only Telegram needs a chat: leave out --chat".to_owned()),
        (false, None) => {}
    }
    Ok((!address(to, secret.trim())?.0.is_tls).then_some(PLAIN))
}

/// Where the requests go, and their headers.
fn address(to: &Chat, secret: &str) -> Result<(Place, HeaderMap), String> {
    let mut headers = HeaderMap::new();
    let is_word = |text: &str| !text.is_empty() && text.chars().all(is_of_word);
    let url = match to.format {
        ChatFormat::PagerDuty if secret.len() == pagerduty::KEY_BYTES && is_word(secret) => {
            format!("{}{}", server(to, "https://events.pagerduty.com")?, pagerduty::PATH)
        }
        ChatFormat::PagerDuty => return Err("the secret must be an integration key of 32 characters".to_owned()),
        ChatFormat::Telegram if secret.contains(':') && secret.split(':').all(is_word) => {
            format!("{}/bot{}/sendMessage", server(to, "https://api.telegram.org")?, secret.trim_start_matches("bot"))
        }
        ChatFormat::Telegram => return Err("the secret must be the token of a bot, such as 123456:ABC-DEF".to_owned()),
        _ if to.server.is_some() => return Err("leave out the server: the secret URL names it".to_owned()),
        ChatFormat::Ntfy => {
            let (url, token) = secret.split_once(char::is_whitespace).unwrap_or((secret, ""));
            headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
            if !token.is_empty() {
                let value = HeaderValue::try_from(format!("Bearer {}", token.trim()));
                headers.insert(header::AUTHORIZATION, value.map_err(|_| "the access token must be one line")?);
            }
            url.to_owned()
        }
        // The URL that Discord hands out has no version. That means version 6, whose pauses are in milliseconds.
        ChatFormat::Discord => secret.replacen("/api/webhooks/", "/api/v10/webhooks/", 1),
        ChatFormat::Slack | ChatFormat::Teams => secret.to_owned(),
    };
    // The errors of `Place` repeat the URL.
    let place = Place::of(&url).ok().filter(|place| place.path() != "/");
    let place = place.ok_or("the secret must be the whole URL, https://SERVER/PATH, without a user or a password")?;
    Ok((place.through(to.proxy.as_deref())?, headers))
}

/// The server is not sealed, so a path is refused: it could contain the key.
fn server<'a>(to: &'a Chat, usual: &'a str) -> Result<&'a str, String> {
    let server = to.server.as_deref().unwrap_or(usual).trim().trim_end_matches('/').trim_end_matches(pagerduty::PATH);
    if Place::of(server).is_ok_and(|place| place.path() == "/") {
        return Ok(server);
    }
    Err(format!("give the server without a path, such as {usual}, and the key as the secret (--secret-file)"))
}

fn is_of_word(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || matches!(letter, '-' | '_')
}

/// Puts the number of the last event that has arrived into `up_to`, if the events are sent one by one.
pub async fn send(to: &Chat, secret: &str, message: &Message, up_to: &mut Option<u64>) -> Result<String, Failure> {
    let secret = secret.trim();
    let (mut place, headers) = address(to, secret)?;
    let requests = match to.format {
        ChatFormat::Slack => vec![(None, bodies::slack(message))],
        ChatFormat::Teams => vec![(None, bodies::teams(message))],
        ChatFormat::Telegram => vec![(None, bodies::telegram(to.chat.as_deref().unwrap_or_default().trim(), message))],
        ChatFormat::PagerDuty => pagerduty::requests(secret, message),
        ChatFormat::Discord => {
            place = place.with_parameter("wait", "true");
            vec![(None, bodies::discord(message))]
        }
        ChatFormat::Ntfy => {
            let priority = match message.events.iter().map(|event| event.severity).max() {
                Some(Severity::Error) => "5",
                Some(Severity::Warning) => "4",
                Some(Severity::Info) | None => "3",
            };
            place = place.with_parameter("title", &message.subject).with_parameter("priority", priority);
            vec![(None, bodies::ntfy(message))]
        }
    };
    let mut said = String::new();
    for (number, body) in requests {
        let answer = place.post(to.authority.as_deref(), headers.clone(), body.into_bytes()).await?;
        if !is_accepted(to.format, &answer) {
            return Err(refusal(answer, secret));
        }
        // Only the status is shown, because the text repeats the message, and ntfy's names the topic.
        said = answer.status.to_string();
        *up_to = number;
    }
    if to.format == ChatFormat::Teams {
        said += ". Teams answers before the workflow runs: check that the message is in the channel";
    }
    Ok(said)
}

fn is_accepted(format: ChatFormat, answer: &Answer) -> bool {
    answer.status.is_success()
        && match format {
            ChatFormat::Slack => answer.text == "ok",
            ChatFormat::Teams => !answer.text.contains("returned HTTP error"),
            ChatFormat::Discord | ChatFormat::Ntfy => true,
            ChatFormat::PagerDuty => answer.status == StatusCode::ACCEPTED,
            ChatFormat::Telegram => answer.json["ok"].as_bool() == Some(true),
        }
}

fn refusal(mut answer: Answer, secret: &str) -> Failure {
    for part in secret.split(|letter| !is_of_word(letter)).filter(|part| part.len() >= HIDDEN_BYTES_MIN) {
        answer.text = answer.text.replace(part, "(secret)");
    }
    // Discord and Telegram name the pause in the body.
    let pause_s = answer.json["retry_after"].as_f64().or(answer.json["parameters"]["retry_after"].as_f64());
    let pause = pause_s.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    let is_busy = answer.status == StatusCode::TOO_MANY_REQUESTS || answer.text.contains("HTTP error 429");
    let retry = match answer.retry() {
        Retry::Usual if is_busy => Retry::NotBefore(pause.unwrap_or(BUSY_PAUSE)),
        retry => retry,
    };
    let advice = if is_busy || answer.status.is_server_error() {
        "The service takes no messages at the moment"
    } else {
        "Check the format, and that the URL or key is still valid. Then give it again (notify-add)"
    };
    let advice = answer.advice_on_redirect().unwrap_or_else(|| advice.to_owned());
    Failure { why: format!("the server answered {}. {advice}", answer.said()), retry }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn discord_is_asked_in_a_version_whose_pauses_are_seconds() {
        let to = Chat { format: ChatFormat::Discord, server: None, chat: None, authority: None, proxy: None };
        for url in ["https://chat.example/api/webhooks/1/key", "https://chat.example/api/v10/webhooks/1/key"] {
            assert_eq!(address(&to, url).unwrap().0.path(), "/api/v10/webhooks/1/key");
        }
    }
}
