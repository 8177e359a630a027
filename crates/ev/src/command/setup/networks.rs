//! Looks at the cables of this host, and lets a person choose its name and networks.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use ev_setup::discovery;
use ev_setup::interfaces::{self, Interface, Kind, State};
use ev_setup::proposal::{self, Link, Proposed, Side, Survey};

use super::changes::{self, Change};
use super::dialog::{NONE, say};
use super::settings::{Existing, Settings};
use super::{Setup, machine, valid_name};
use crate::exit::Failure;
use crate::output::table;

/// How long other machines are asked. A machine that answers later is not found.
const ASK_TIME: Duration = Duration::from_secs(3);
/// The same after an interface was switched on. An adapter needs seconds to find its carrier.
const ASK_TIME_AFTER_SWITCHING_ON: Duration = Duration::from_secs(12);

fn without_iproute(error: &std::io::Error) -> Failure {
    Failure::local(error.to_string()).hint("if the program is missing, run: apt install iproute2")
}

pub fn list() -> Result<Vec<Interface>, Failure> {
    interfaces::list().map_err(|error| without_iproute(&error))
}

/// Whether this host has no private link, but an interface that could become one.
pub fn could_have_links() -> Result<bool, Failure> {
    let Existing::Own(own) = Existing::read() else { return Ok(false) };
    let is_spare = |one: &Interface| {
        one.is_plain() && one.network_of(own.management_address).is_none() && own.uplink() != Some(one.name.as_str())
    };
    Ok(own.private_addresses.is_empty() && list()?.iter().any(is_spare))
}

/// The private links of the settings, each as `INTERFACE=ADDRESS/PREFIX`.
fn present_links(settings: &Settings, all: &[Interface]) -> Vec<String> {
    let link =
        |address: &IpAddr| all.iter().find_map(|one| Some(format!("{}={}", one.name, one.network_of(*address)?)));
    settings.private_addresses.iter().filter_map(link).collect()
}

/// Whether the settings have exactly the links that `--private` names.
pub fn has_links(settings: &Settings, choices: &[String]) -> Result<bool, Failure> {
    let mut present = present_links(settings, &list()?);
    if present.is_empty() {
        present.push(NONE.to_owned());
    }
    let is_same = |(link, choice): (&String, &String)| link == choice || link.starts_with(&format!("{choice}="));
    Ok(present.len() == choices.len() && present.iter().zip(choices).all(is_same))
}

impl Setup<'_> {
    /// The changes that configure a host which is in no pool. `member` is the address of a future fellow member.
    pub(super) async fn plan_host(
        &mut self,
        old: Option<&Settings>,
        member: Option<IpAddr>,
    ) -> Result<Vec<Change>, Failure> {
        let management = self.choose_management(old, member)?;
        let (other, side) = if self.options.join { (member, Side::Second) } else { (None, Side::First) };
        let survey = self.survey(management, other, side).await?;
        if let Some(other) = survey.other_host().filter(|_| !self.options.ignore_clock) {
            machine::compare_clocks(discovery::unix_s_now(), other)?;
        }
        let name = self.choose_name(old, &survey)?;
        let mut new = old.cloned().unwrap_or_else(|| Settings::new(name.clone(), management));
        (new.name, new.management_address) = (name, management);
        let links = self.choose_links(&survey, &new)?;
        let earlier = new.uplink().map(|uplink| Proposed::Sure(uplink.to_owned()));
        let proposed = earlier.or_else(|| survey.uplink(&links)).unwrap_or_else(|| Proposed::Sure(NONE.to_owned()));
        let given = self.options.uplink.clone();
        let uplink = self.dialog.ask("Interface for the network of the VMs", "--uplink", given, proposed, |name| {
            if name == NONE {
                return Ok(None);
            }
            survey.check_uplink(name, &links).map_err(|refusal| Failure::usage(refusal.to_string()))?;
            Ok(Some(name.to_owned()))
        })?;
        let new = new.with_links(&links).with_uplink(uplink);
        if old == Some(&new) { Ok(Vec::new()) } else { changes::for_settings(&new, &survey.interfaces) }
    }

    fn choose_management(&self, old: Option<&Settings>, member: Option<IpAddr>) -> Result<IpAddr, Failure> {
        let all = list()?;
        let earlier = old.map(|old| Proposed::Sure(old.management_address));
        let proposed = match earlier.or_else(|| proposal::management(&all, member)) {
            Some(Proposed::Sure(address)) => Proposed::Sure(address.to_string()),
            Some(Proposed::Guess(address)) => Proposed::Guess(address.to_string()),
            None => {
                let hint = "give it one in the system's network configuration. ip -brief address lists the interfaces";
                return Err(Failure::local("this machine has no network address").hint(hint));
            }
        };
        let given = self.options.management.map(|address| address.to_string());
        self.dialog.ask("Management address of this host", "--management", given, proposed, |text| {
            let foreign =
                || Failure::usage(format!("{text} is not an address of this machine. `ip -brief address` lists them"));
            let address: IpAddr = text.parse().map_err(|_| foreign())?;
            if all.iter().find(|one| one.network_of(address).is_some()).ok_or_else(foreign)?.is_dynamic {
                say(&format!(
                    "Note: {address} was assigned automatically. It must not change, so reserve it for this host."
                ));
            }
            Ok(address)
        })
    }

    fn choose_name(&self, old: Option<&Settings>, survey: &Survey) -> Result<String, Failure> {
        let of_machine = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
        let usual = Proposed::Sure(old.map_or(of_machine.trim(), |old| old.name.as_str()).to_owned());
        self.dialog.ask("Name of this host", "--name", self.options.name.clone(), usual, |name| {
            if survey.other_host().is_some_and(|other| other.host == name) {
                let message =
                    format!("the pool already has a host {name}. Choose another name: ev setup --join --name NAME");
                return Err(Failure::local(message));
            }
            if name.contains('_') {
                return Err(Failure::usage(
                    "the name of a host can't have an underscore. Choose another one with --name",
                ));
            }
            valid_name(name)
        })
    }

    pub(super) fn choose_links(&self, survey: &Survey, old: &Settings) -> Result<Vec<Link>, Failure> {
        let mut found = present_links(old, &survey.interfaces);
        if found.is_empty() {
            found = survey.direct_links();
            found.retain(|name| Some(name) != self.options.uplink.as_ref());
        }
        let given = Some(self.options.private.join(" ")).filter(|given| !given.is_empty());
        if given.is_none() && found.is_empty() && survey.other_host().is_none() {
            return Ok(Vec::new());
        }
        let proposed = Proposed::Sure(if found.is_empty() { NONE.to_owned() } else { found.join(" ") });
        self.dialog.ask("Private links to the other host", "--private", given, proposed, |text| {
            let words = text.split([' ', ',']).filter(|word| !word.is_empty() && *word != NONE);
            let choices: Vec<String> = words.map(str::to_owned).collect();
            survey.private_links(&choices).map_err(|refusal| Failure::usage(refusal.to_string()))
        })
    }

    /// Switches on the unused interfaces, because only then do they show a cable. Returns whether there were any.
    pub(super) async fn switch_on_unused(&mut self) -> Result<bool, Failure> {
        let off = list()?.into_iter().filter(|one| one.is_unused() && one.state == State::Off);
        let changes: Vec<Change> = off.map(|one| Change::SwitchOn(one.name)).collect();
        let has_any = !changes.is_empty();
        self.apply(changes).await?;
        Ok(has_any)
    }

    /// Asks on each interface, and shows the result. `other` is the management address of the other host.
    pub(super) async fn survey(
        &mut self,
        management: IpAddr,
        other: Option<IpAddr>,
        side: Side,
    ) -> Result<Survey, Failure> {
        let time = if self.switch_on_unused().await? { ASK_TIME_AFTER_SWITCHING_ON } else { ASK_TIME };
        say(&format!("\nLooking for other machines on each interface, for {} s.", time.as_secs()));
        let heard = discovery::ask(&list()?, other, time).unwrap_or_else(|error| {
            say(&format!("Note: cannot ask by IPv6: {error}. Name the interfaces with --uplink and --private."));
            BTreeMap::new()
        });
        let connected = interfaces::connected_machines().map_err(|error| without_iproute(&error))?;
        let survey = Survey { interfaces: list()?, heard, management, connected, side };
        let shown = survey.interfaces.iter().filter(|one| one.kind == Kind::Wired || !one.addresses.is_empty());
        let rows = shown.map(|one| {
            let address = one.addresses.first().map_or_else(|| "-".to_owned(), ToString::to_string);
            [one.name.clone(), address, survey.describe(one)]
        });
        say(&table(["INTERFACE", "ADDRESS", "FOUND"], rows));
        if let Some(other) = other.filter(|_| survey.other_host().is_none()) {
            let port = discovery::PORT;
            say(&format!(
                "Note: the host {other} answers on no interface. A firewall may drop UDP port {port} of IPv6."
            ));
        }
        Ok(survey)
    }
}
