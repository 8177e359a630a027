//! Makes a member's part of a file for supporters. [`Content`] lists all that is in it.
//!
//! A host makes its own part: the daemon when it is asked, and `evd --diagnose` where no daemon runs or the host has no pool.

mod archive;
mod logs;

use std::fs;
use std::io::{self, Write};
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

pub use archive::Part;
use ev_api::diagnostics::Content;
use ev_core::features::FeatureLevel;
use jiff::{SignedDuration, Timestamp};
use rustix::process::setpriority_process;
use serde::Serialize;
use serde_json::{Value, json};
use tokio::io::AsyncReadExt;
use tokio::process::Command;
use tokio::runtime;
use tokio::sync::{Mutex, oneshot};

use crate::check;
use crate::config::Config;
use crate::host::facts::{Machine, available_mib};

/// Most bytes that one program may print.
const PRINTED_BYTES_MAX: u64 = 16 << 20;
/// How long one program may run.
const PRINT_TIME_MAX: Duration = Duration::from_secs(20);

const NETWORK: &str = "ip -details -statistics address; ip route show table all; ip -6 route show table all";
/// Without network file systems, which can hang.
const STORAGE: &str = "lsblk --output NAME,TYPE,SIZE,FSTYPE,MOUNTPOINT,MODEL,STATE; \
                       df --local --output=target,fstype,size,avail,pcent,iavail";
const LOG: &str = "--unit=evd --unit=ev-quorumd --unit=evenkeel-guests --unit=evenkeel-leave";
const LINUX: &str = "--priority=warning _TRANSPORT=kernel";

/// What only the daemon of a host that belongs to a pool knows.
pub struct OfPool {
    pub state: Value,
    pub events: Value,
    pub jobs: Value,
    pub reports: Value,
}

/// Writes the part to standard output.
///
/// # Errors
/// Standard output is closed, or this program can't start others.
pub fn run(config: &Path, past_s: u64) -> anyhow::Result<()> {
    let runtime = runtime::Builder::new_current_thread().enable_all().build()?;
    let part = runtime.block_on(part(Config::load(config).ok(), None, past_s))?;
    Ok(io::stdout().write_all(&part)?)
}

/// Makes the part on a thread with the priority of guests, because it takes some seconds of work. One is made at a time.
///
/// # Errors
/// This host can't start a thread.
pub async fn part_apart(config: Config, pool: OfPool, past_s: u64) -> io::Result<Vec<u8>> {
    static TURN: Mutex<()> = Mutex::const_new(());
    let turn = TURN.lock().await;
    let (done, end) = oneshot::channel();
    let work = move || {
        let _turn = turn;
        if let Err(error) = setpriority_process(None, ev_priority::NICE_GUEST) {
            tracing::debug!(%error, "logs are collected with the daemon's priority");
        }
        let runtime = runtime::Builder::new_current_thread().enable_all().build();
        // Nobody waits any more if the client has gone away.
        let _ = done.send(runtime.and_then(|runtime| runtime.block_on(part(Some(config), Some(pool), past_s))));
    };
    std::thread::Builder::new().name("diagnose".to_owned()).spawn(work)?;
    end.await.unwrap_or_else(|_| Err(io::Error::other("it was not finished")))
}

/// `config` is `None` if `evd.toml` is missing or has mistakes. It is never copied: people write passwords into comments.
async fn part(config: Option<Config>, pool: Option<OfPool>, past_s: u64) -> io::Result<Vec<u8>> {
    let settings =
        config.as_ref().map_or_else(|| json!("evd.toml can't be used: see `ev check` there"), |config| json!(config));
    let config = config.unwrap_or_else(|| Config::with_defaults(Ipv4Addr::UNSPECIFIED.into()));
    let past = SignedDuration::from_secs(i64::try_from(past_s).unwrap_or(i64::MAX));
    let since = Timestamp::now().checked_sub(past).unwrap_or(Timestamp::UNIX_EPOCH);
    let mut part = Part::new(&config.name)?;
    for content in Content::ALL {
        let of_pool = |choose: fn(&OfPool) -> &Value| pool.as_ref().map(|pool| text(choose(pool)));
        let found = match content {
            Content::Status => Some(text(&status())),
            Content::Check => Some(text(&check::machine(&config).await)),
            Content::Settings => Some(text(&settings)),
            Content::Pool => of_pool(|pool| &pool.state),
            Content::Events => of_pool(|pool| &pool.events),
            Content::Jobs => of_pool(|pool| &pool.jobs),
            Content::Reports => of_pool(|pool| &pool.reports),
            Content::Network => Some(printed(NETWORK).await),
            Content::Storage => Some(printed(STORAGE).await),
            Content::Log => Some(printed(&journal(LOG, since)).await),
            Content::Linux => Some(printed(&journal(LINUX, since)).await),
            Content::Vms => {
                for (name, log) in logs::newest(&config.state_dir.join("logs"), since) {
                    part.add(&format!("{}/{name}", content.described().0), log.as_bytes())?;
                }
                None
            }
        };
        if let Some(found) = found {
            part.add(content.described().0, &found)?;
        }
    }
    part.finish()
}

fn text(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec_pretty(value).unwrap_or_else(|error| error.to_string().into_bytes())
}

fn status() -> Value {
    let read = |path| fs::read_to_string(path).unwrap_or_default().trim().to_owned();
    let machine = Machine::here().ok();
    json!({
        "version": env!("CARGO_PKG_VERSION"),
        "features": FeatureLevel::SUPPORTED,
        "time": Timestamp::now().to_string(),
        "linux": read("/proc/sys/kernel/osrelease"),
        "system": read("/etc/os-release").lines().collect::<Vec<_>>(),
        "up_and_idle_s": read("/proc/uptime"),
        "processor": machine.as_ref().map(|machine| &machine.cpu_name),
        "processors": machine.as_ref().map(|machine| machine.cpus),
        "memory_mib": machine.as_ref().map(|machine| machine.memory_mib),
        "available_mib": available_mib(),
    })
}

/// The newest entries come first, so that the oldest ones are missing if there are too many.
fn journal(which: &str, since: Timestamp) -> String {
    format!(
        "journalctl --no-pager --quiet --utc --output=short-iso-precise --reverse --since=@{} {which}",
        since.as_second()
    )
}

/// What a shell prints, errors included, as far as it comes in time.
async fn printed(script: &str) -> Vec<u8> {
    let mut text = Vec::new();
    let mut shell = Command::new("sh");
    shell.args(["-c", &format!("exec 2>&1\n{script}")]).env("LC_ALL", "C");
    shell.stdin(Stdio::null()).stdout(Stdio::piped()).kill_on_drop(true);
    let read = async {
        let mut child = shell.spawn()?;
        match child.stdout.take() {
            Some(output) => output.take(PRINTED_BYTES_MAX).read_to_end(&mut text).await,
            None => Ok(0),
        }
    };
    let failure = match tokio::time::timeout(PRINT_TIME_MAX, read).await {
        Ok(Ok(_)) => return text,
        Ok(Err(error)) => error.to_string(),
        Err(_) => format!("not complete after {} s", PRINT_TIME_MAX.as_secs()),
    };
    text.extend(failure.into_bytes());
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn errors_of_a_program_are_in_its_text() {
        let text = String::from_utf8(printed("echo found; cat /nonexistent/file").await).unwrap();
        assert!(text.starts_with("found\n") && text.contains("/nonexistent/file"), "{text}");
    }
}
