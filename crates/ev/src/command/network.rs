//! `network-*`: networks of VMs, and how hosts are connected with them.

use ev_api::client::Client;
use ev_api::network::{HostUplinkView, NetworkAdd, NetworkFilter, NetworkSettings, NetworkView, UplinkState};
use ev_api::routes::{AddNetwork, FilterNetwork, ListNetworks, RemoveNetwork, SetNetwork, ShowNetwork};

use super::host::print_notes;
use crate::args::{Format, NetworkCommand};
use crate::exit::Failure;
use crate::output::{self, facts, or_dash, table};

pub async fn run(client: &Client, format: Format, command: NetworkCommand) -> Result<(), Failure> {
    let network = match command {
        NetworkCommand::List => {
            let networks = client.ask(ListNetworks {}).await?;
            return output::show(format, &networks, |networks| list(networks));
        }
        NetworkCommand::Remove { network } => {
            print_notes(&client.ask(RemoveNetwork { network }).await?);
            return Ok(());
        }
        NetworkCommand::Filter { network, on, addresses } => {
            let mut filter = NetworkFilter { on, ..NetworkFilter::default() };
            for (vm, own) in addresses {
                filter.addresses.entry(vm).or_default().extend(own);
            }
            print_notes(&client.ask(FilterNetwork { network: network.clone(), filter }).await?);
            client.ask(ShowNetwork { network }).await?
        }
        NetworkCommand::Show { network } => client.ask(ShowNetwork { network }).await?,
        NetworkCommand::Add { name, bridge, settings } => {
            let settings = settings.change(NetworkSettings::default());
            client.ask(AddNetwork { network: NetworkAdd { name, bridge, settings } }).await?
        }
        NetworkCommand::Set { network, settings } => {
            let before = client.ask(ShowNetwork { network: network.clone() }).await?;
            client.ask(SetNetwork { network, settings: settings.change(before.settings) }).await?
        }
    };
    output::show(format, &network, details)
}

fn list(networks: &[NetworkView]) -> String {
    table(
        ["NETWORK", "BRIDGE", "VLAN", "UPLINKS", "UUID"],
        networks.iter().map(|network| {
            let uplinks: Vec<String> = network.hosts.iter().map(in_short).collect();
            let vlan = network.settings.vlan.map_or_else(|| "-".to_owned(), |vlan| vlan.to_string());
            [network.name.clone(), network.bridge.clone(), vlan, uplinks.join(", "), network.uuid.to_string()]
        }),
    )
}

/// `alpha: eno2`, and what is wrong with it.
fn in_short(host: &HostUplinkView) -> String {
    let state = match (host.state, &host.uplink) {
        (UplinkState::NoUplink, _) | (UplinkState::Unknown, None) => "none".to_owned(),
        (UplinkState::Works | UplinkState::Unknown, Some(uplink)) => uplink.clone(),
        (UplinkState::Works, None) => "works".to_owned(),
        (UplinkState::Detour, _) => format!("through {}", or_dash(host.through.as_deref())),
        (UplinkState::Down, _) => "DOWN".to_owned(),
    };
    format!("{}: {state}", host.host)
}

fn filter_text(filter: &NetworkFilter) -> String {
    let of_vms = filter.addresses.iter().map(|(vm, addresses)| {
        format!("\n{vm}: {}", addresses.iter().map(ToString::to_string).collect::<Vec<_>>().join(", "))
    });
    format!("{}{}", if filter.on { "on" } else { "off" }, of_vms.collect::<String>())
}

fn details(network: &NetworkView) -> String {
    let settings = &network.settings;
    let or_none = |value: Option<String>| value.unwrap_or_else(|| "none".to_owned());
    let facts = facts([
        ("Network", network.name.clone()),
        ("UUID", network.uuid.to_string()),
        ("Bridge", network.bridge.clone()),
        ("VLAN", or_none(settings.vlan.map(|vlan| vlan.to_string()))),
        ("MTU", format!("{} bytes", settings.mtu.unwrap_or(1500))),
        ("Probe address", or_none(settings.probe.map(|probe| probe.to_string()))),
        ("Address filter", filter_text(&network.filter)),
    ]);
    let hosts = table(
        ["HOST", "UPLINK", "STATE", "TROUBLE"],
        network.hosts.iter().map(|host| {
            let state = match (host.state, &host.through) {
                (UplinkState::Detour, Some(other)) => format!("{other} carries its frames"),
                (state, _) => output::word(&state),
            };
            [host.host.clone(), or_dash(host.uplink.as_deref()), state, or_dash(host.trouble.as_deref())]
        }),
    );
    format!("{facts}\n\n{hosts}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_detour_and_a_lost_connection_are_seen_in_the_list() {
        let host = |host: &str, state, through: Option<&str>| HostUplinkView {
            host: host.to_owned(),
            state,
            uplink: Some("eno2".to_owned()),
            through: through.map(str::to_owned),
            trouble: None,
        };
        assert_eq!(in_short(&host("alpha", UplinkState::Works, None)), "alpha: eno2");
        assert_eq!(in_short(&host("alpha", UplinkState::Detour, Some("beta"))), "alpha: through beta");
        assert_eq!(in_short(&host("alpha", UplinkState::Down, None)), "alpha: DOWN");
    }
}
