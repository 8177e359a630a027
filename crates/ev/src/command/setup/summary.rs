//! Says at the end of `ev setup` where the console is, and what the pool still lacks.

use std::path::Path;

use ev_api::client::Client;
use ev_api::host::HostView;
use ev_api::routes::{ListBackupTargets, ListReceivers, ListUsers, ShowPool, ShowVersion};
use ev_api::user::UserInvited;
use ev_setup::bridge::Manager;
use ev_setup::interfaces::{Interface, Kind};
use serde::Serialize;

use super::settings::{self, Existing, PATH};
use super::{hosts, networks, patiently};
use crate::exit::Failure;

/// The result of a run. `--output json` prints it.
#[derive(Default, Serialize)]
pub struct Summary {
    pool: String,
    host: String,
    console: String,
    pub changed: bool,
    #[serde(skip)]
    pub has_joined: bool,
    pub host_token: Option<String>,
    pub invitation: Option<UserInvited>,
    pub missing: Vec<String>,
    has_backup_target: bool,
}

impl Summary {
    /// Asks the pool what it lacks.
    pub async fn complete(&mut self, client: &Client) -> Result<(), Failure> {
        self.host = client.ask(ShowVersion {}).await?.host;
        let all = hosts(client).await?;
        let pool = patiently(|| client.ask(ShowPool {})).await?;
        if all.len() == 1 {
            let token = if self.host_token.is_some() { "" } else { " ev host-token prints a token for it." };
            self.missing.push(format!("A second host.{token} Run there: ev setup --join"));
        }
        if pool.members.len() == all.len() && all.len() < 3 {
            let text = "A third vote, so that either host may fail. Install evenkeel-quorum on any small machine.\n\
                        Run there: ev-quorumd invite\nThen run here: ev setup --quorum INVITATION";
            self.missing.push(text.to_owned());
        }
        if let Some(own) = all.iter().find(|host| host.name == self.host) {
            self.console = format!("https://{}/", own.api_address);
            let existing = Existing::read();
            let other = all.iter().find(|host| host.id != own.id);
            self.missing.extend(other.and_then(|other| private_links(own, other, &existing)));
            let mut reported = pool.networks.iter().flat_map(|network| &network.hosts);
            let has_uplink = reported.any(|one| one.host == own.name && one.uplink.is_some());
            if !settings::names_uplink() && !has_uplink {
                self.missing.extend(uplink(own, &networks::list()?));
            }
        }
        if patiently(|| client.ask(ListUsers {})).await?.is_empty() {
            self.missing.push("An administrator for the console. Run: ev setup --admin NAME".to_owned());
        }
        if patiently(|| client.ask(ListReceivers {})).await?.is_empty() {
            self.missing.push("A receiver of alerts. Run: ev notify-add mail ADDRESS --smtp SERVER".to_owned());
        }
        self.has_backup_target = !patiently(|| client.ask(ListBackupTargets {})).await?.is_empty();
        self.pool = pool.name;
        Ok(())
    }

    pub fn text(&self) -> String {
        let unchanged = if self.changed { "" } else { " Nothing was changed." };
        let mut lines = vec![
            format!("\nHost {} is a member of pool {}.{unchanged}", self.host, self.pool),
            format!("Console: {}", self.console),
        ];
        if !self.missing.is_empty() {
            lines.push("\nStill missing:".to_owned());
        }
        lines.extend(self.missing.iter().map(|text| format!("  - {}", text.replace('\n', "\n    "))));
        if !self.has_backup_target {
            let text = "\nThe pool has no backup target. Only backups outlast a fire or the loss of all hosts.\n\
                        Before you rely on the pool, run: ev backup-target-add NAME LOCATION";
            lines.push(text.to_owned());
        }
        lines.join("\n")
    }
}

fn private_links(own: &HostView, other: &HostView, existing: &Existing) -> Option<String> {
    // The first address of each host is on the management network.
    let (here, there, name) = (own.addresses.len(), other.addresses.len(), &other.name);
    if here > there {
        let how = if there == 1 {
            "Unless ev setup is waiting there, run there: ev setup"
        } else {
            "Name each link there: ev setup --private INTERFACE"
        };
        return Some(format!("The other end of the private links, on {name}. {how}"));
    }
    if here == there && here > 1 {
        return None;
    }
    let how = if *existing == Existing::HandWritten {
        format!("Add it to private_addresses in {PATH}, then run: systemctl restart evd")
    } else {
        "Connect the hosts with a cable, then run on both: ev setup\n\
         To use a link that was not proposed, run on both: ev setup --private INTERFACE"
            .to_owned()
    };
    Some(format!(
        "A direct link to {name}. Without one, VMs restart if their host loses the management network.\n{how}"
    ))
}

/// Says how a host without an uplink gets one.
fn uplink(host: &HostView, all: &[Interface]) -> Option<String> {
    let management = all.iter().find(|one| one.network_of(host.api_address.ip()).is_some())?;
    let name = &management.name;
    let port = all.iter().find(|one| one.kind == Kind::Wired && one.used_by.as_ref() == Some(name));
    let how = match (port.filter(|_| management.kind == Kind::Bridge), all.iter().find(|one| one.is_unused())) {
        (Some(port), _) => format!("Run: ev network-add lan --bridge {name} --uplink {}", port.name),
        (None, Some(Interface { name: free, .. })) => {
            format!("Connect {free} with a switch, then run: ev network-set vm --uplink {}:{free}", host.name)
        }
        (None, None) => shared_adapter(management, Manager::of(Path::new("/"), management.index)),
    };
    Some(format!("An uplink, so that other machines reach the VMs. {how}"))
}

/// Says how VMs share the host's only adapter. The commands would break the configuration of a bond or a VLAN.
fn shared_adapter(management: &Interface, manager: std::io::Result<Manager>) -> String {
    let name = &management.name;
    match manager {
        Ok(manager) if !management.is_stacked => format!(
            "This host has no free network adapter, so its VMs must share {name} through a bridge.\n\
             Making the bridge can cut off your connection, so be near the machine's own keyboard. Run as root:\n\n{}\n\n\
             Then restart the machine, and run: ev network-add lan --bridge br0 --uplink {name}",
            manager.commands(name)
        ),
        Ok(_) | Err(_) => format!(
            "This host has no free network adapter. In the system's network configuration, move its address from {name} to a bridge br0.\n\
             Give the bridge the MAC address of {name}. Then run: ev network-add lan --bridge br0 --uplink {name}"
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_printed_only_for_a_plain_adapter_with_a_known_manager() {
        let plain = Interface { name: "eno1".to_owned(), ..Interface::default() };
        let bond = Interface { is_stacked: true, ..plain.clone() };
        let has_commands = |one, manager| shared_adapter(one, manager).contains("bridge_ports eno1");
        assert!(has_commands(&plain, Ok(Manager::Ifupdown)));
        assert!(!has_commands(&bond, Ok(Manager::Ifupdown)));
        assert!(!has_commands(&plain, Err(std::io::ErrorKind::PermissionDenied.into())));
    }
}
