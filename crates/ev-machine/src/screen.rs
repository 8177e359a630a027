//! The text on the machine's own screen: its addresses, its console and the state of its pool.
//!
//! Everybody in the room can read it, so it names no VM and no user.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use serde::Deserialize;

use crate::encryption::{self, State, Volume};
use crate::first_boot;
use crate::program::run;
use crate::terminal::plain;

/// `/etc/issue.d` has a link to this file.
const ISSUE: &str = "/run/evenkeel-screen/issue";
/// Debian's agetty would leave the earlier state on the screen, above the new one.
const CLEAR: &str = r"\e[H\e[2J";
const PAUSE: Duration = Duration::from_secs(10);
/// A daemon that takes longer to answer is shown as unknown.
const ANSWER_S: &str = "20";
const CONFIGURATION: &str = "/etc/evenkeel/evd.toml";

type Row = (&'static str, String);

pub fn show() -> Result<()> {
    print!("{}", text());
    Ok(())
}

pub fn watch() -> Result<()> {
    let mut shown = String::new();
    loop {
        // agetty gives a backslash a meaning.
        let now = format!("{CLEAR}{}\n", text().replace('\\', "\\\\"));
        if now != shown {
            ev_storage::durable::replace(Path::new(ISSUE), now.as_bytes())?;
            run(&["agetty", "--reload"])?;
            shown = now;
        }
        std::thread::sleep(PAUSE);
    }
}

fn text() -> String {
    let is_host = Path::new("/usr/sbin/evd").exists();
    let mut rows = vec![("Address", addresses())];
    rows.extend(if is_host { of_host() } else { of_quorum_server() });
    if first_boot::is_due() {
        rows.push(("System", "its installation is not finished".to_owned()));
        rows.push(("", "Connect all drives, and run as root: ev-machine first-boot && reboot".to_owned()));
    }
    let name = fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    let rows: String = rows.iter().map(|(title, text)| format!("  {title:9} {text}\n")).collect();
    plain(&format!("Evenkeel {} {}\n\n{rows}", if is_host { "host" } else { "quorum server" }, name.trim()))
}

fn addresses() -> String {
    let Ok(all) = ev_setup::interfaces::list() else { return "unknown".to_owned() };
    let each = all.iter().filter_map(|one| {
        let cable = if one.state == ev_setup::interfaces::State::Carrier { "" } else { ", no cable" };
        Some(format!("{} ({}{cable})", one.addresses.first()?, one.name))
    });
    Some(each.collect::<Vec<_>>().join(", ")).filter(|text| !text.is_empty()).unwrap_or_else(|| "none".to_owned())
}

fn of_host() -> Vec<Row> {
    let Ok(volumes) = encryption::volumes() else {
        return vec![("Drives", "unknown, because /etc/crypttab can't be read".to_owned())];
    };
    let states: Vec<State> = volumes.iter().map(Volume::state).collect();
    let is_idle = |one: &Volume| one.state() == State::Open && run(&["findmnt", "--source", &one.opened()]).is_err();
    let mut rows = Vec::new();
    if states.contains(&State::Missing) {
        rows.push(("Drives", "a drive is missing. Sign in as root, and run: ev check".to_owned()));
    }
    if states.contains(&State::Locked) {
        rows.push(("Drives", "locked, because the TPM has not unlocked them".to_owned()));
        rows.push(("", "Get the recovery key, sign in as root, and run: ev-machine unlock".to_owned()));
    } else if volumes.iter().any(is_idle) {
        rows.push(("Drives", "not mounted. Sign in as root, and run: ev-machine unlock".to_owned()));
    } else if !Path::new(CONFIGURATION).exists() {
        rows.push(("Pool", "none yet. Sign in as root, here or by SSH, to make or join one".to_owned()));
    } else {
        rows.extend(fs::read_to_string(CONFIGURATION).ok().and_then(|text| console(&text)));
        rows.extend(pool(run(&["timeout", ANSWER_S, "ev", "--output", "json", "pool-show"]).ok().as_deref()));
    }
    rows
}

fn console(configuration: &str) -> Option<Row> {
    #[derive(Deserialize)]
    struct Settings {
        management_address: std::net::IpAddr,
        api_port: Option<u16>,
    }
    let settings: Settings = toml::from_str(configuration).ok()?;
    let address = std::net::SocketAddr::new(settings.management_address, settings.api_port.unwrap_or(7_411));
    Some(("Console", format!("https://{address}/")))
}

/// `answer` is what `ev pool-show` prints as JSON.
fn pool(answer: Option<&str>) -> Vec<Row> {
    #[derive(Deserialize)]
    struct Pool {
        name: String,
        master: Option<String>,
        survives: String,
        alerts: Vec<Alert>,
    }
    #[derive(Deserialize)]
    struct Alert {
        consequence_of: Option<String>,
    }
    let Some(pool) = answer.and_then(|text| serde_json::from_str::<Pool>(text).ok()) else {
        return vec![("Pool", "unknown. Sign in as root, and run: ev pool-show".to_owned())];
    };
    if pool.master.is_none() {
        return vec![("Pool", format!("{} has no pool master. Sign in as root, and run: ev pool-show", pool.name))];
    }
    let alerts = match pool.alerts.iter().filter(|alert| alert.consequence_of.is_none()).count() {
        0 => "none".to_owned(),
        count => format!("{count}. See the console, or run: ev alert-list"),
    };
    vec![("Pool", pool.name), ("Survives", pool.survives), ("Alerts", alerts)]
}

fn of_quorum_server() -> Vec<Row> {
    votes(run(&["timeout", ANSWER_S, "ev-quorumd", "status", "--output", "json"]).ok().as_deref())
}

/// `answer` is what `ev-quorumd status` prints as JSON.
fn votes(answer: Option<&str>) -> Vec<Row> {
    #[derive(Deserialize)]
    struct Status {
        pools: Vec<Pool>,
    }
    #[derive(Deserialize)]
    struct Pool {
        name: String,
        votes: bool,
        set_back: bool,
        master: Option<String>,
    }
    let row = |pool: Pool| match pool.master {
        Some(master) if pool.votes && !pool.set_back => {
            format!("{}: this machine votes, pool master is {master}", pool.name)
        }
        Some(_) => format!("{}: this machine does not vote. Run: ev-quorumd status", pool.name),
        None => format!("{}: no pool master is heard. Run: ev-quorumd status", pool.name),
    };
    match answer.and_then(|text| serde_json::from_str::<Status>(text).ok()) {
        None => vec![("Pool", "unknown. Sign in as root, and run: ev-quorumd status".to_owned())],
        Some(status) if status.pools.is_empty() => {
            vec![("Pool", "none yet. Sign in as root, and run: ev-quorumd invite".to_owned())]
        }
        Some(status) => status.pools.into_iter().map(|pool| ("Pool", row(pool))).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pool_without_an_answer_or_a_master_is_never_shown_as_free_of_alerts() {
        let of = |master: &str| format!(r#"{{"name":"office","master":{master},"survives":"all","alerts":[]}}"#);
        assert_eq!(pool(Some(&of("\"h1\"")))[2], ("Alerts", "none".to_owned()));
        for answer in [None, Some("{"), Some(of("null").as_str())] {
            assert!(matches!(&pool(answer)[..], [("Pool", text)] if text.contains("ev pool-show")), "{answer:?}");
        }
    }

    #[test]
    fn a_quorum_server_that_was_set_back_is_not_said_to_vote() {
        let of = |set_back: bool| {
            format!(r#"{{"pools":[{{"name":"a","votes":true,"set_back":{set_back},"master":"h1"}}]}}"#)
        };
        assert!(votes(Some(&of(false)))[0].1.contains("this machine votes"));
        assert!(votes(Some(&of(true)))[0].1.contains("does not vote"));
    }

    #[test]
    fn the_address_of_the_console_is_a_url_for_both_kinds_of_addresses() {
        assert_eq!(console("management_address = '192.0.2.1'").unwrap().1, "https://192.0.2.1:7411/");
        assert_eq!(console("management_address = 'fd00::1'\napi_port = 443").unwrap().1, "https://[fd00::1]:443/");
    }
}
