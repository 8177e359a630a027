//! Networks of VMs: shown, added, changed and removed.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ev_api::network::{HostUplinkView, NetworkAdd, NetworkFilter, NetworkSettings, NetworkView, UplinkState};
use ev_api::vm::Done;
use ev_api::{ApiError, ErrorCode};
use ev_core::features::FeatureLevel;
use ev_core::forecast::{Failure, Outlook};
use ev_core::ids::{HostId, NetworkId};
use ev_core::pool::{self, Command, Member as PoolMember, Network, PoolState};
use ev_core::vm::Vm;
use ev_net::ports::vlan_name;
use ev_net::{Links, LinksError, trial};
use uuid::Uuid;

use crate::between_hosts::{CheckUplink, Uplink};
use crate::errors::{internal, refuse};
use crate::ops::{Call, resolve};
use crate::pool::create::default_bridge;
use crate::pool::heartbeats::SILENCE;
use crate::pool::member::Member;
use crate::pool::refusals;
use crate::pool::reports::HostStatus;
use crate::remote;
use crate::uplinks::Absence;

/// How long a change takes to be in this host's copy of the state.
const APPLY_TIMEOUT: Duration = Duration::from_secs(3);

pub fn list(call: &Call) -> Result<Vec<NetworkView>, ApiError> {
    Ok(views(&call.member, &call.state()))
}

pub fn show(call: &Call, network: &str) -> Result<NetworkView, ApiError> {
    let state = call.state();
    Ok(view(&said(&call.member, &state), &state, resolve::network(&state, network)?))
}

pub async fn add(call: &Call, request: NetworkAdd) -> Result<NetworkView, ApiError> {
    let NetworkAdd { name, bridge, settings } = request;
    if let Some(bridge) = &bridge {
        check_name(bridge, "a bridge's name")?;
    }
    let bridge = bridge.unwrap_or_else(|| default_bridge(&name));
    let settings = known_settings(&call.state(), settings)?;
    let network = Network { id: NetworkId(Uuid::new_v4()), name, bridge, settings };
    check_uplinks(call, &network).await?;
    call.propose(Command::NetworkAdd { network: network.clone() }).await?;
    applied(&call.member, &network).await
}

pub async fn set(call: &Call, network: &str, settings: NetworkSettings) -> Result<NetworkView, ApiError> {
    let state = call.state();
    let settings = known_settings(&state, settings)?;
    let network = Network { settings, ..resolve::network(&state, network)?.clone() };
    check_uplinks(call, &network).await?;
    let settings = Box::new(network.settings.clone());
    call.propose(Command::NetworkSet { id: network.id, settings }).await?;
    applied(&call.member, &network).await
}

pub async fn filter(call: &Call, network: &str, filter: NetworkFilter) -> Result<Done, ApiError> {
    let state = call.state();
    let id = resolve::network(&state, network)?.id;
    let mut change = pool::NetworkFilter { is_on: filter.on, addresses: BTreeMap::new() };
    let mut notes = Vec::new();
    for (vm, addresses) in filter.addresses {
        let vm = resolve::vm(&state, &vm)?;
        if let Some(address) = addresses.iter().find(|address| address.is_unspecified() || address.is_multicast()) {
            return refuse(
                ErrorCode::Invalid,
                format!("no guest has the address {address}"),
                "give the guest's own address",
            );
        }
        let used: Vec<_> =
            call.member.live.reports_of(vm.id).into_values().flat_map(|report| report.addresses).collect();
        let is_cut_off = filter.on && !addresses.is_empty() && !used.iter().any(|one| addresses.contains(one));
        if let Some(own) = used.first().filter(|_| is_cut_off) {
            notes.push(format!(
                "{} uses the address {own}, which is not in its list. Its clients may not reach it now",
                vm.name
            ));
        }
        change.addresses.insert(vm.id, addresses.into_iter().collect());
    }
    call.propose(Command::NetworkFilter { id, change }).await?;
    let old = state.hosts().flat_map(|host| call.member.live.old_managers(host.id, FeatureLevel::ADDRESS_FILTERS));
    let note =
        |vm: &Vm| format!("{} is not filtered yet, because its Availability Manager is old: ev pool-upgrade", vm.name);
    notes.extend(old.filter(|_| filter.on).filter_map(|vm| state.vms.get(&vm)).map(note));
    Ok(Done::noting(notes))
}

pub async fn remove(call: &Call, network: &str) -> Result<Done, ApiError> {
    let id = resolve::network(&call.state(), network)?.id;
    call.propose(Command::NetworkRemove { id }).await?;
    Ok(Done::noting(Vec::new()))
}

/// The network, once this host's copy of the state has it so.
async fn applied(member: &Member, network: &Network) -> Result<NetworkView, ApiError> {
    let mut states = member.states();
    let is_applied = |state: &Arc<PoolState>| state.networks.get(&network.id) == Some(network);
    let _ = tokio::time::timeout(APPLY_TIMEOUT, states.wait_for(is_applied)).await;
    let state = member.state();
    Ok(view(&said(member, &state), &state, resolve::network(&state, &format!("uuid={}", network.id))?))
}

fn check_name(name: &str, what: &str) -> Result<(), ApiError> {
    let plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    if (1..=15).contains(&name.len()) && name.chars().all(plain) {
        return Ok(());
    }
    refuse(
        ErrorCode::Invalid,
        format!("{name:?} cannot be {what}"),
        "use up to 15 letters, digits, dots, dashes and underscores",
    )
}

/// The settings with hosts in place of their names.
fn known_settings(state: &PoolState, settings: NetworkSettings) -> Result<pool::NetworkSettings, ApiError> {
    let NetworkSettings { uplink, uplinks, vlan, mtu, probe } = settings;
    for interface in uplink.iter().chain(uplinks.values()) {
        check_name(interface, "an interface's name")?;
    }
    let of_host = |(host, interface): (String, String)| Ok::<_, ApiError>((resolve::host(state, &host)?.id, interface));
    let uplinks = uplinks.into_iter().map(of_host).collect::<Result<_, _>>()?;
    Ok(pool::NetworkSettings { uplink, uplinks, vlan, mtu, probe })
}

/// Asks each host whether it can use its uplink. One that is down says so later, by an alert.
pub async fn check_uplinks(call: &Call, network: &Network) -> Result<(), ApiError> {
    let member = &call.member;
    let state = member.state();
    if network.settings.is_default() {
        return Ok(());
    }
    state.check_network_settings(network.id, &network.settings).map_err(|refusal| refusals::of_state(&refusal))?;
    for host in state.hosts().filter(|host| member.is_online(host.id)) {
        let Some(interface) = network.settings.uplink_of(host.id) else { continue };
        let (interface, bridge) = (interface.to_owned(), network.bridge.clone());
        let uplink = Uplink { interface, vlan: network.settings.vlan, bridge };
        let checked = if host.id == member.host {
            check_here(&call.app.config.run_dir, &uplink).await
        } else {
            remote::ask(member, host, CheckUplink { uplink }).await
        };
        match checked {
            Err(error) if error.error != ErrorCode::Unreachable => {
                return Err(ApiError { message: format!("on host {}: {}", host.name, error.message), ..error });
            }
            Err(_) | Ok(()) => {}
        }
    }
    Ok(())
}

/// Whether this host can use the interface as an uplink.
pub async fn check_here(run_dir: &Path, uplink: &Uplink) -> Result<(), ApiError> {
    let Uplink { interface, vlan, bridge } = uplink;
    let links = Links::open().map_err(|error| internal("looking at this host's interfaces", &error))?;
    let checked = async {
        let name = vlan.map_or_else(|| interface.clone(), |vlan| vlan_name(interface, vlan));
        // During a detour, the uplink is not in its bridge, and belongs there.
        if !Absence::of(run_dir, &name).is_noted() {
            links.check_bridge(bridge, &name).await?;
        }
        match vlan {
            Some(vlan) => {
                links.check_vlan(interface, *vlan).await?;
                // If no trial is possible, nothing is known against the VLAN.
                let refused = trial::vlans().await.err();
                refused.filter(|error| matches!(error, LinksError::NoModule { .. })).map_or(Ok(()), Err)
            }
            None => links.check_uplink(bridge, interface).await,
        }
    };
    checked.await.map_err(|error: LinksError| ApiError::new(ErrorCode::Refused, error.to_string()))
}

/// All networks, for people.
#[must_use]
pub fn views(member: &Member, state: &PoolState) -> Vec<NetworkView> {
    let said = said(member, state);
    state.networks.values().map(|network| view(&said, state, network)).collect()
}

/// What each host's daemon said last.
type Said = BTreeMap<HostId, HostStatus>;

fn said(member: &Member, state: &PoolState) -> Said {
    state.hosts().filter_map(|host| Some((host.id, member.live.status_of(host.id)?))).collect()
}

fn view(said: &Said, state: &PoolState, network: &Network) -> NetworkView {
    let pool::NetworkSettings { uplink, uplinks, vlan, mtu, probe } = network.settings.clone();
    let uplinks = uplinks.into_iter().map(|(host, interface)| (state.member_name(host), interface)).collect();
    let filter = state.filters.get(&network.id).cloned().unwrap_or_default();
    let named = filter
        .addresses
        .iter()
        .filter_map(|(vm, own)| Some((state.vms.get(vm)?.name.clone(), own.iter().copied().collect())));
    NetworkView {
        filter: NetworkFilter { on: filter.is_on, addresses: named.collect() },
        uuid: network.id.0,
        name: network.name.clone(),
        bridge: network.bridge.clone(),
        settings: NetworkSettings { uplink, uplinks, vlan, mtu, probe },
        hosts: state.hosts().map(|host| host_view(said.get(&host.id), state, network, host)).collect(),
    }
}

fn host_view(said: Option<&HostStatus>, state: &PoolState, network: &Network, host: &PoolMember) -> HostUplinkView {
    let report = said.and_then(|said| said.uplinks.iter().find(|report| report.network == network.id));
    let wanted = network.settings.uplink_of(host.id);
    let uplink_state = match report {
        Some(report) if report.through.is_some() => UplinkState::Detour,
        Some(report) if report.works => UplinkState::Works,
        Some(_) => UplinkState::Down,
        None if said.is_some() && wanted.is_none() => UplinkState::NoUplink,
        None => UplinkState::Unknown,
    };
    HostUplinkView {
        host: host.name.clone(),
        state: uplink_state,
        uplink: report.map(|report| report.interface.clone()).or_else(|| wanted.map(str::to_owned)),
        through: report.and_then(|report| report.through).map(|other| state.member_name(other)),
        trouble: report.and_then(|report| report.trouble.clone()),
    }
}

/// What a failure would do to a VM, with regard to the host that would then carry its frames.
#[must_use]
pub fn with_detour(member: &Member, state: &PoolState, failure: Failure, outlook: Outlook) -> Outlook {
    let other = match failure {
        Failure::VmNetwork(host, network) if outlook.is_cut_off => stand_in(member, state, host, network),
        _ => None,
    };
    let Some(other) = other else { return outlook };
    let why = format!("{} would carry its frames", state.member_name(other));
    Outlook { why, is_cut_off: false, ..outlook }
}

/// The host that could connect another one with a network now.
fn stand_in(member: &Member, state: &PoolState, host: HostId, network: NetworkId) -> Option<HostId> {
    let silence_ms = u64::try_from(SILENCE.as_millis()).unwrap_or(u64::MAX);
    let works = |host: HostId| {
        let said = member.live.status_of(host)?;
        said.uplinks.iter().find(|report| report.network == network && report.works)?;
        Some(said)
    };
    let said = works(host)?;
    let hears = |other: &PoolMember| {
        said.heard.iter().any(|heard| heard.from == other.id && heard.path > 0 && heard.ago_ms < silence_ms)
    };
    let mut others = state.hosts().filter(|other| other.id != host);
    others.find(|other| hears(other) && works(other.id).is_some()).map(|other| other.id)
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[tokio::test]
    async fn a_network_can_be_changed_while_its_uplink_is_out_of_a_bridge_with_the_hosts_address() {
        let trial = trial::in_own_network(|links| async move {
            let folder = tempfile::tempdir().unwrap();
            for bridge in ["lan", "eno1"] {
                links.ensure_bridge(bridge, 1500).await?;
            }
            let address = ["address", "add", "192.0.2.1/24", "dev", "lan"];
            assert!(Command::new("ip").args(address).status().unwrap().success());
            let uplink = Uplink { interface: "eno1".to_owned(), vlan: None, bridge: "lan".to_owned() };
            let refused = check_here(folder.path(), &uplink).await.unwrap_err();
            assert!(refused.message.contains("192.0.2.1"), "the system decides about the ports: {refused:?}");
            Absence::of(folder.path(), "eno1").note("lan");
            check_here(folder.path(), &uplink).await.unwrap();
            Ok(())
        });
        trial.await.unwrap();
    }
}
