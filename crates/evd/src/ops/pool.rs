//! The pool as a whole: its members, what it survives, and what is wrong.

use std::collections::{BTreeMap, BTreeSet};

use ev_api::ApiError;
use ev_api::forecast::{FailureKind, Fate, ForecastView, NetworkForecastView, NetworkKind, OutlookView, RecoveryView};
use ev_api::pool::{MemberKind, MemberView, PoolView};
use ev_api::vm::{Done, VmView};
use ev_core::availability::master::Path;
use ev_core::forecast::{After, Failure, Now, Outlook, failures};
use ev_core::ids::MemberId;
use ev_core::pool::{self, PoolState};
use ev_core::report::GuestState;
use ev_pool::VoterRole;

use super::alerts::events;
use super::members::{isolation, networks, upgrade};
use super::vm::last_host;
use super::{Call, to_the_end, view};
use crate::pool::member::Member;
use crate::pool::{keys, secrets, web};

pub async fn show(call: &Call) -> Result<PoolView, ApiError> {
    let member = &call.member;
    // In this order: the state is not older than that.
    let is_up_to_date = member.node.is_up_to_date();
    let state = member.state();
    let master = member.node.status().leadership.master.filter(|_| is_up_to_date);
    let (voters, online) = who_works(member, &state).await;
    let now = Now { state: &state, voters: &voters, online: &online };
    let members = state.members.values().chain(state.awaited_hosts()).map(|one| MemberView {
        id: one.id.0,
        name: one.name.clone(),
        kind: match one.kind {
            pool::MemberKind::Host => MemberKind::Host,
            pool::MemberKind::QuorumServer => MemberKind::QuorumServer,
        },
        address: one.peer,
        votes: voters.contains(&one.id),
        master: master == Some(one.id),
        reachable: online.contains(&one.id),
        tells: (one.kind == pool::MemberKind::QuorumServer)
            .then(|| state.tells.get(&one.id).copied().unwrap_or_default()),
    });
    let (forecast, network_forecast) = if master.is_some() { forecast(call, now) } else { Default::default() };
    Ok(PoolView {
        uuid: member.pool.0,
        name: member.pool_name.clone(),
        master: master.map(|id| state.member_name(id)),
        members: members.collect(),
        versions: if call.sees_all() { upgrade::versions(member, &state) } else { Vec::new() },
        networks: if call.sees_all() { networks::views(member, &state) } else { Vec::new() },
        vms: state.vms.keys().filter(|vm| call.sees(&state, **vm)).count(),
        survives: if master.is_some() { survives(now) } else { "nothing, because it has no master now".to_owned() },
        forecast,
        network_forecast,
        all_hosts_lost: recoveries(call, &state),
        isolation: isolation::view(member, &state).filter(|_| call.sees_all()),
        alerts: events::alerts_now(call, &state).await,
        fingerprint: secrets::fingerprint(&member.keys().shared.authority_certificate)?.to_string(),
        authority_certificate: web::authorities(member),
    })
}

/// The members that vote, and those that answer now.
pub async fn who_works(member: &Member, state: &PoolState) -> (BTreeSet<MemberId>, BTreeSet<MemberId>) {
    let status = member.node.status();
    let voters = status.members.iter().filter(|one| one.role == VoterRole::Voter).map(|one| one.at.member).collect();
    // Heartbeats show which hosts are up. Only quorum servers must be asked, which takes longer.
    let has_servers = state.members.values().any(|one| one.kind == pool::MemberKind::QuorumServer);
    let silent = if has_servers { member.node.silence().await.silent } else { Vec::new() };
    let is_online = |one: &pool::Member| match one.kind {
        pool::MemberKind::Host => member.is_online(one.id),
        pool::MemberKind::QuorumServer => !silent.contains(&one.name) && state.gets_vote_of(one.id),
    };
    let online = state.members.values().filter(|one| is_online(one)).map(|one| one.id).collect();
    (voters, online)
}

/// Gives the hosts new shared keys.
pub async fn renew_keys(call: &Call) -> Result<Done, ApiError> {
    let call = call.clone();
    let renewal = async move { keys::renew(&call.app, &call.member, call.by.clone()).await };
    to_the_end("renewing the pool's keys", renewal).await.map(Done::noting)
}

/// For the VMs that the caller may see.
fn forecast(call: &Call, now: Now<'_>) -> (Vec<ForecastView>, Vec<NetworkForecastView>) {
    let (mut of_members, mut of_networks) = (Vec::new(), Vec::new());
    let memory_of = |host: &pool::Member| Some((host.id, call.member.live.status_of(host.id)?.memory_mib));
    let memory_mib: BTreeMap<_, _> = now.state.hosts().filter_map(memory_of).collect();
    let with_rule = now.state.vms.values().filter(|vm| last_host::knows_rule(&call.member, now.state, vm));
    let with_rule: BTreeSet<_> = with_rule.map(|vm| vm.id).collect();
    let is_idle = |vm: &&ev_core::vm::Vm| {
        let report = vm.authority.active.and_then(|host| call.member.live.reports_of(vm.id).remove(&host));
        report.is_some_and(|report| !matches!(report.guest, GuestState::Running { .. } | GuestState::Paused { .. }))
    };
    let idle: BTreeSet<_> = now.state.vms.values().filter(is_idle).map(|vm| vm.id).collect();
    for failure in failures(now) {
        let after = After::new(now, failure).with_memory(memory_mib.clone()).with_last_hosts(with_rule.clone());
        let after = after.with_idle(idle.clone());
        let vms = now.state.vms.values().filter(|vm| call.sees(now.state, vm.id)).filter_map(|vm| {
            let outlook = networks::with_detour(&call.member, now.state, failure, after.outlook(vm)?);
            let Outlook { fate, why, until, is_less_than_promised, is_cut_off } = outlook;
            let (fate, less_than_promised, cut_off) = (fate.into(), is_less_than_promised, is_cut_off);
            Some(OutlookView { vm: vm.id.0, name: vm.name.clone(), fate, why, until, less_than_promised, cut_off })
        });
        let vms: Vec<OutlookView> = vms.collect();
        let mut member = |failure, member| {
            of_members.push(ForecastView { failure, member: now.state.member_name(member), vms: vms.clone() });
        };
        match failure {
            Failure::Host(host) => member(FailureKind::Host, host),
            Failure::Storage(host) => member(FailureKind::Storage, host),
            Failure::QuorumServer(server) => member(FailureKind::QuorumServer, server),
            Failure::Network(_) | Failure::Management(_) | Failure::VmNetwork(..) => {
                of_networks.extend(network_view(now.state, failure, vms));
            }
        }
    }
    (of_members, of_networks)
}

/// For the VMs that the caller may see.
fn recoveries(call: &Call, state: &PoolState) -> Vec<RecoveryView> {
    let recoveries = state.vms.values().filter(|vm| call.sees(state, vm.id)).map(|vm| {
        let VmView { uuid, name, backup_state, last_backup, boot_proof, last_proven_boot, sites, .. } =
            view::vm_view(state, vm, &BTreeMap::new());
        RecoveryView { vm: uuid, name, backup_state, last_backup, boot_proof, last_proven_boot, sites }
    });
    recoveries.collect()
}

/// Names only VMs that notice the failure: most networks can fail without harm, and a pool has many. `None`: it is no network, or one that the
/// caller's VMs don't use.
fn network_view(state: &PoolState, failure: Failure, mut vms: Vec<OutlookView>) -> Option<NetworkForecastView> {
    let (kind, network, host) = match failure {
        Failure::Network(path @ Path(0)) => (NetworkKind::Management, path.to_string(), None),
        Failure::Network(path) => (NetworkKind::PrivateLink, path.to_string(), None),
        Failure::Management(host) => (NetworkKind::Management, Path(0).to_string(), Some(host)),
        Failure::VmNetwork(host, network) => (NetworkKind::Vm, state.networks.get(&network)?.name.clone(), Some(host)),
        Failure::Host(_) | Failure::Storage(_) | Failure::QuorumServer(_) => return None,
    };
    let all = vms.len();
    vms.retain(|vm| vm.fate != Fate::Continues || vm.cut_off);
    if kind == NetworkKind::Vm && vms.is_empty() {
        return None;
    }
    let host = host.map(|host| state.member_name(host));
    Some(NetworkForecastView { kind, network, host, unaffected: all - vms.len(), affected: vms })
}

/// Which failures the pool and its protected VMs survive, in words.
fn survives(now: Now<'_>) -> String {
    let (state, voters) = (now.state, now.voters.len());
    let hosts = state.hosts().count();
    let online = state.hosts().filter(|host| now.online.contains(&host.id));
    let needed = online.filter(|host| {
        let after = After::new(now, Failure::Host(host.id));
        let mut outlooks = state.vms.values().filter_map(|vm| after.outlook(vm));
        !after.can_decide()
            || outlooks.any(|one| one.is_less_than_promised && one.fate == ev_core::forecast::Fate::Stops)
    });
    let needed: Vec<&str> = needed.map(|host| host.name.as_str()).collect();
    let awaited: Vec<&str> = state.awaited_hosts().map(|host| host.name.as_str()).collect();
    match (hosts, voters) {
        (1, _) if !awaited.is_empty() => format!("nothing until {} is back", awaited.join(" and ")),
        (2.., 2..) if !needed.is_empty() => {
            format!("not the loss of {} now. The forecast says why", needed.join(" or "))
        }
        (2, 2) if state.decides_by_isolation() => {
            "the loss of either host, if the other one reaches the isolation address".to_owned()
        }
        (1, _) => "nothing: this is the only host. Add a second one (ev host-token)".to_owned(),
        (2, 1) => {
            "the loss of the host that does not vote. If the other host is lost, the pool stops until it is back. \
                   Add a quorum server (ev quorum-add)"
                .to_owned()
        }
        (2, 3) => "the loss of either host, or of the quorum server".to_owned(),
        (_, voters) => format!("the loss of any {} of its {voters} voting members", voters.saturating_sub(1) / 2),
    }
}
