//! `host-*`.

use std::time::Duration;

use ev_api::client::Client;
use ev_api::host::{HostRemove, HostState, HostView};
use ev_api::pool::{JoinTokenRequest, PoolJoin, PoolLeave};
use ev_api::routes::{CreateHostToken, JoinPool, LeavePool, ListHosts, RemoveHost};
use ev_api::sensor::SensorHealth;
use ev_api::token::{BadToken, JoinTokenText};
use ev_api::vm::Done;

use crate::args::{Format, Global};
use crate::connect;
use crate::exit::Failure;
use crate::output::{self, or_dash, table, time, word, yes_no};
use crate::plain::plain;
use crate::secret;

/// Joining waits for the consensus group to change.
pub const JOIN_TIMEOUT: Duration = Duration::from_secs(120);
/// A host that has joined is heard by the pool master within this time, or something is wrong with its networks.
const HEARD_TIMEOUT: Duration = Duration::from_secs(15);
/// Between two looks.
const LOOK: Duration = Duration::from_millis(200);

pub async fn token(client: &Client, format: Format, minutes: u32) -> Result<(), Failure> {
    let request = JoinTokenRequest { valid_s: u64::from(minutes) * 60 };
    let token = client.ask(CreateHostToken { token: request }).await?;
    output::show(format, &token, |token| {
        format!(
            "{}\n\nThis token works once, until {}. Run ev host-join on the new host, which asks for the token.",
            token.token,
            time(token.expires)
        )
    })
}

pub async fn join(global: &Global, argument: Option<&str>) -> Result<(), Failure> {
    let token = argument.map_or_else(|| secret::token(global), |token| Ok(secret::of_command_line(token)))?;
    token.parse::<JoinTokenText>().map_err(|error: BadToken| Failure::usage(error.to_string()))?;
    let local = connect::local(global);
    let mut joined = local.within(JOIN_TIMEOUT).ask(JoinPool { how: PoolJoin { token } }).await?;
    if !is_heard(&local, joined.id).await {
        joined.warnings.push(
            "the pool master receives no heartbeats from this host yet: ev host-list shows the silent paths".to_owned(),
        );
    }
    output::show(global.output, &joined, |joined| {
        let mut text = format!("Host {} is now a member of pool {}.", joined.host, joined.pool);
        for warning in &joined.warnings {
            text.push_str("\nNote: ");
            text.push_str(warning);
        }
        text
    })
}

pub async fn leave(global: &Global, end_pool: bool) -> Result<(), Failure> {
    let done = connect::local(global).ask(LeavePool { how: PoolLeave { end_pool } }).await?;
    print_notes(&done);
    Ok(())
}

/// Whether the pool master hears the new host in time: only then can VMs be placed on it.
async fn is_heard(local: &Client, id: u64) -> bool {
    let heard = async {
        loop {
            let hosts = local.ask(ListHosts {}).await.unwrap_or_default();
            if hosts.iter().any(|host| host.id == id && host.state == HostState::Online) {
                return;
            }
            tokio::time::sleep(LOOK).await;
        }
    };
    tokio::time::timeout(HEARD_TIMEOUT, heard).await.is_ok()
}

pub async fn remove(client: &Client, host: &str, force: bool) -> Result<(), Failure> {
    eprintln!("{}", super::pool::AFTER_NEW_KEYS);
    let request = RemoveHost { host: host.to_owned(), how: HostRemove { force } };
    let done = client.within(JOIN_TIMEOUT).ask(request).await?;
    print_notes(&done);
    Ok(())
}

/// Notes go to standard error: they are for people.
pub fn print_notes(done: &Done) {
    for note in &done.notes {
        eprintln!("Note: {}", plain(note));
    }
}

pub async fn list(client: &Client, format: Format) -> Result<(), Failure> {
    let hosts = client.ask(ListHosts {}).await?;
    output::show(format, &hosts, |hosts| {
        let mut text = table(
            ["ID", "HOST", "STATE", "MASTER", "VOTES", "ADDRESS", "QEMU", "ACCELERATOR", "SILENT PATHS", "RUNS"],
            hosts.iter().map(|host| {
                [
                    host.id.to_string(),
                    host.name.clone(),
                    state(host),
                    yes_no(host.master),
                    yes_no(host.votes),
                    host.api_address.ip().to_string(),
                    host.qemu_version.clone(),
                    host.accelerator.clone(),
                    silent_paths(host),
                    host.vms.join(", "),
                ]
            }),
        );
        text.push_str("\n\n");
        text.push_str(&drives(hosts));
        text.push_str(&sensors(hosts));
        for host in hosts {
            for trouble in &host.troubles {
                text.push_str(&format!("\n! {}: {trouble}", host.name));
            }
        }
        text
    })
}

/// A table with a row for each drive. A host without known drives has one row that says why.
fn drives(hosts: &[HostView]) -> String {
    let mut rows = Vec::new();
    for host in hosts {
        let found = host.drives.as_ref().map(|drives| drives.found.as_slice()).unwrap_or_default();
        if found.is_empty() {
            let why = host.drives.as_ref().map(|drives| drives.trouble.as_deref().unwrap_or("smartctl finds no drive"));
            rows.push([host.name.as_str(), "-", "-", "-", "unknown", why.unwrap_or("not reported")].map(str::to_owned));
        }
        rows.extend(found.iter().map(|drive| {
            let [model, serial, why] = [&drive.model, &drive.serial, &drive.why].map(|text| or_dash(text.as_deref()));
            [host.name.clone(), drive.device.clone(), model, serial, word(&drive.health), why]
        }));
    }
    table(["HOST", "DRIVE", "MODEL", "SERIAL", "HEALTH", "WHY"], rows)
}

/// A table of the sensors, if any host has some. A management board can have hundreds, so its good ones are only counted.
fn sensors(hosts: &[HostView]) -> String {
    let mut rows = Vec::new();
    for host in hosts {
        let (counted, shown): (Vec<_>, Vec<_>) =
            host.sensors.iter().partition(|one| one.source == "ipmi" && one.health == SensorHealth::Good);
        rows.extend(shown.into_iter().map(|one| {
            let (health, why) = (word(&one.health), or_dash(one.why.as_deref()));
            [host.name.clone(), one.source.clone(), one.name.clone(), one.reading.clone(), health, why]
        }));
        if !counted.is_empty() {
            rows.push([&host.name, "ipmi", &format!("{} more", counted.len()), "-", "good", "-"].map(str::to_owned));
        }
    }
    if rows.is_empty() {
        return String::new();
    }
    format!("\n\n{}", table(["HOST", "SOURCE", "SENSOR", "READING", "HEALTH", "WHY"], rows))
}

/// A host that is not in service is in one of the stages of maintenance, or cannot be heard.
fn state(host: &HostView) -> String {
    match &host.maintenance {
        Some(known) => format!("{}, {}", word(&host.state), word(&known.stage)),
        None => word(&host.state),
    }
}

fn silent_paths(host: &HostView) -> String {
    let silent: Vec<String> =
        host.paths.iter().filter(|path| !path.heard).map(|path| format!("{} by {}", path.from, path.network)).collect();
    if silent.is_empty() { "-".to_owned() } else { silent.join(", ") }
}
