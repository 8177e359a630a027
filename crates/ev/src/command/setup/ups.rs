//! Offers to let NUT watch a UPS and shut this host down. It only adds lines to NUT's files, and a later line overrides an earlier one.

use std::path::Path;
use std::time::{Duration, Instant};

use ev_setup::interfaces::run;
use ev_setup::nut::{self, Monitoring};
use ev_setup::proposal::Proposed;

use super::changes::{Change, systemctl, write};
use super::dialog::{Dialog, NONE, say};
use super::{LOOK_PAUSE, Setup};
use crate::exit::Failure;

const SHUTDOWN: &str = include_str!("../../../../../packaging/upsmon.conf");
/// The answer for a UPS on USB, and its name in `ups.conf`.
const USB: &str = "usb";
/// The answer for a UPS that `upsmon.conf` names already.
const EXISTING: &str = "existing";
/// A UPS that has not reported its mains within this time is not set up.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);

pub enum Step {
    /// `secret` is not shown.
    Add {
        file: &'static str,
        text: String,
        secret: Option<String>,
    },
    Start(&'static str),
    /// A UPS that wrongly reports a low battery would switch the host off at once.
    AwaitMains(String),
}

fn read(file: &str) -> Result<String, Failure> {
    nut::read(Path::new("/"), file).map_err(|error| Failure::local(error.to_string()))
}

impl Step {
    pub fn describe(&self) -> String {
        match self {
            Self::Add { file, text, secret } => {
                let shown = secret.as_ref().map_or_else(|| text.clone(), |secret| text.replace(secret, "(random)"));
                format!("add to /etc/nut/{file}:\n      {}", shown.trim_end().replace('\n', "\n      "))
            }
            Self::Start(unit) => format!("enable and restart {unit}"),
            Self::AwaitMains(ups) => format!("check that {ups} answers and has mains power"),
        }
    }

    pub async fn take(self) -> Result<(), Failure> {
        match self {
            Self::Add { file, text, .. } => {
                write(&Path::new("/etc/nut").join(file), &format!("{}\n{text}", read(file)?))
                    .map_err(|error| Failure::local(format!("cannot write /etc/nut/{file}: {error}")))
            }
            Self::Start(unit) => {
                systemctl("enable", "nut.target")?;
                systemctl("enable", unit)?;
                systemctl("restart", unit)
            }
            Self::AwaitMains(ups) => await_mains(&ups).await,
        }
    }
}

async fn await_mains(ups: &str) -> Result<(), Failure> {
    let begun = Instant::now();
    loop {
        let status = run("timeout", &["--verbose", "5", "upsc", "--", ups, "ups.status"])
            .unwrap_or_else(|error| error.to_string());
        let has = |word: &str| status.split_whitespace().any(|one| one == word);
        if has("OL") && !["OB", "FSD", "OFF"].into_iter().any(has) {
            return Ok(());
        }
        if begun.elapsed() >= ANSWER_TIMEOUT {
            let said = status.lines().last().unwrap_or_default();
            let hint =
                "check its cables, and the log of its driver: journalctl --unit 'nut-*'. Then repeat this command";
            return Err(Failure::local(format!(
                "the shutdown was not set up, because {ups} reports no mains power: {said}"
            ))
            .hint(hint));
        }
        tokio::time::sleep(LOOK_PAUSE).await;
    }
}

fn add(file: &'static str, text: &str) -> Step {
    Step::Add { file, text: text.to_owned(), secret: None }
}

/// Removes this machine's address from the name of a UPS.
fn local_name(ups: &str) -> &str {
    ups.trim_end_matches(":3493").trim_end_matches("@localhost").trim_end_matches("@127.0.0.1")
}

/// `defined` are the names in `ups.conf`.
fn plan(choice: &str, monitoring: &Monitoring, defined: &[String]) -> Result<Vec<Step>, Failure> {
    let mode = read("nut.conf")?;
    let Some(mode) = mode.lines().rev().find_map(|line| line.trim().strip_prefix("MODE=")) else {
        return Err(Failure::local("NUT is not installed").hint("run apt install nut, and then repeat this command"));
    };
    // An address needs no name server.
    let (own, is_defined) = (format!("{choice}@127.0.0.1"), defined.iter().any(|name| name == choice));
    let mut watched: Vec<String> = monitoring.feeds.iter().map(|(ups, _)| ups.clone()).collect();
    let is_new = choice != EXISTING && !watched.iter().any(|ups| local_name(ups).eq_ignore_ascii_case(choice));
    let is_known = if is_new { is_defined || choice == USB } else { !watched.is_empty() };
    if !is_known {
        let hint = "for a UPS on USB, answer usb. The manual's page power.md shows how to add any other one";
        return Err(Failure::usage(format!("NUT's files in /etc/nut name no UPS for the answer {choice:?}")).hint(hint));
    }
    let (mut steps, has_driver) = (Vec::new(), is_new || !defined.is_empty());
    if mode.contains("none") || (is_new && mode.contains("netclient")) {
        steps.push(add("nut.conf", if has_driver { "MODE=standalone\n" } else { "MODE=netclient\n" }));
    }
    let mut lines = if monitoring.ends_guests_in_time() { String::new() } else { SHUTDOWN.to_owned() };
    let secret = uuid::Uuid::new_v4().simple().to_string();
    if is_new {
        steps.extend((!is_defined).then(|| add("ups.conf", "[usb]\ndriver = usbhid-ups\nport = auto\n")));
        // An interrupted run can have left a user whose password is in no other file.
        let users = nut::sections(&read("upsd.users")?);
        let user = (1..=users.len() + 1).map(|number| format!("evenkeel{number}")).find(|name| !users.contains(name));
        let user = user.expect("there are more numbers than users");
        let text = format!("[{user}]\npassword = {secret}\nupsmon primary\n");
        steps.push(Step::Add { file: "upsd.users", text, secret: Some(secret.clone()) });
        lines += &format!("MONITOR {own} 1 {user} {secret} primary\n");
        watched.push(own);
    }
    if has_driver {
        steps.extend(["nut-driver-enumerator", "nut-server"].map(Step::Start));
    }
    steps.extend(watched.into_iter().map(Step::AwaitMains));
    steps.extend((!lines.is_empty()).then_some(Step::Add { file: "upsmon.conf", text: lines, secret: Some(secret) }));
    steps.push(Step::Start("nut-monitor"));
    Ok(steps)
}

impl Setup<'_> {
    /// A data cable does not prove that a UPS feeds this host. So only a person or `--ups` sets one up.
    pub(super) async fn offer_ups(&mut self) -> Result<(), Failure> {
        let (monitoring, defined) = (Monitoring::of(&read("upsmon.conf")?), nut::sections(&read("ups.conf")?));
        let found = match (monitoring.feeds.first(), defined.first()) {
            (Some((ups, _)), _) => (!monitoring.ends_guests_in_time()).then(|| (ups.clone(), EXISTING)),
            (None, Some(name)) => Some((name.clone(), name.as_str())),
            (None, None) => nut::on_usb(Path::new("/")).pop().map(|name| (name, USB)),
        };
        let (given, has_nut) = (self.options.ups.clone(), !read("nut.conf")?.is_empty());
        let proposed = match found {
            _ if given.is_some() => NONE,
            None => return Ok(()),
            Some((name, answer)) if self.dialog == Dialog::Person && has_nut => {
                say(&format!("\nFound the UPS {name}. It can shut this host down before its battery is empty."));
                answer
            }
            Some((name, answer)) => {
                let install = if has_nut { "" } else { "apt install nut && " };
                self.summary.missing.push(format!(
                    "A shutdown by the UPS {name}. If it feeds this host, run: {install}ev setup --ups {answer}"
                ));
                return Ok(());
            }
        };
        let steps = self.dialog.ask(
            "UPS that feeds this host, or none",
            "--ups",
            given,
            Proposed::Sure(proposed.to_owned()),
            |typed| {
                let mut known = defined.iter().map(String::as_str).chain([USB, EXISTING, NONE]);
                let choice = known.find(|name| name.eq_ignore_ascii_case(local_name(typed))).unwrap_or(typed);
                if choice == NONE { Ok(Vec::new()) } else { plan(choice, &monitoring, &defined) }
            },
        )?;
        self.apply(steps.into_iter().map(Change::Ups).collect()).await
    }
}
