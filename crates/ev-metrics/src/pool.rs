//! Metrics of the pool, its members, its alerts and its jobs.

use std::collections::BTreeMap;
use std::fmt;

use ev_api::event::Severity;
use ev_api::host::HostState;
use ev_api::job::JobState;
use ev_api::pool::{MemberKind, MemberView};

use crate::Seen;
use crate::write::Writer;

const SEVERITIES: [(Severity, &str); 3] =
    [(Severity::Info, "info"), (Severity::Warning, "warning"), (Severity::Critical, "critical")];

const JOB_STATES: [(JobState, &str); 3] =
    [(JobState::UnderWay, "under-way"), (JobState::Done, "done"), (JobState::Failed, "failed")];

pub fn write(out: &mut Writer<'_>, seen: &Seen) -> fmt::Result {
    let build = [("host", seen.host.as_str()), ("version", env!("CARGO_PKG_VERSION"))];
    out.gauge("build_info", "Version of Evenkeel on the host that answers. Always 1.", [(build, 1_u32)])?;
    members(out, seen)?;
    hosts(out, seen)?;
    alerts(out, seen)?;
    let count = |state| seen.jobs.iter().filter(|job| job.state == state).count();
    let jobs = JOB_STATES.map(|(state, name)| ([("state", name)], count(state)));
    out.gauge("jobs", "Jobs of the last seven days, by state.", jobs)
}

fn members(out: &mut Writer<'_>, seen: &Seen) -> fmt::Result {
    let has_master = seen.pools.iter().map(|pool| ([], u32::from(pool.master.is_some())));
    out.gauge(
        "pool_has_master",
        "1: the pool has a master. 0: no VM can be started, taken over or changed.",
        has_master,
    )?;
    let voters = |is_counted: fn(&MemberView) -> bool| {
        seen.pools.iter().map(move |pool| ([], pool.members.iter().filter(|member| is_counted(member)).count()))
    };
    out.gauge("pool_voters", "Members of the pool that vote.", voters(|member| member.votes))?;
    out.gauge(
        "pool_voters_reachable",
        "Voting members that respond. The pool needs more than half of them.",
        voters(|member| member.votes && member.reachable),
    )?;
    let servers = seen.pools.iter().flat_map(|pool| &pool.members);
    let servers = servers.filter(|member| member.kind == MemberKind::QuorumServer);
    out.gauge(
        "quorum_server_reachable",
        "1: the quorum server responds.",
        servers.map(|server| ([("server", server.name.as_str())], u32::from(server.reachable))),
    )
}

fn hosts(out: &mut Writer<'_>, seen: &Seen) -> fmt::Result {
    let hosts = || seen.hosts.iter().map(|host| ([("host", host.name.as_str())], host));
    let online = hosts().map(|(labels, host)| (labels, u32::from(host.state == HostState::Online)));
    out.gauge("host_online", "1: the pool master hears the host on at least one network.", online)?;
    let master = hosts().map(|(labels, host)| (labels, u32::from(host.master)));
    out.gauge("host_master", "1: the host is pool master.", master)?;
    let paths = seen.hosts.iter().flat_map(|host| {
        host.paths.iter().map(|path| {
            let labels =
                [("host", host.name.as_str()), ("from", path.from.as_str()), ("network", path.network.as_str())];
            (labels, u32::from(path.heard))
        })
    });
    out.gauge("network_path_up", "1: the host hears the other host on this network.", paths)?;
    crate::sensors::write(out, seen)
}

fn alerts(out: &mut Writer<'_>, seen: &Seen) -> fmt::Result {
    let count = |severity| seen.alerts.iter().filter(|alert| alert.severity == severity).count();
    let counts = SEVERITIES.map(|(severity, name)| ([("severity", name)], count(severity)));
    out.gauge("alerts", "Alerts that are active now, by severity.", counts)?;
    // An object can have several alerts of one kind, such as one for each of its disks.
    let mut active: BTreeMap<_, u32> = BTreeMap::new();
    for alert in &seen.alerts {
        let severity =
            SEVERITIES.iter().find(|(severity, _)| *severity == alert.severity).map_or("", |(_, name)| *name);
        let kind = alert.kind.as_deref().unwrap_or("other");
        *active.entry([("alert", kind), ("object", alert.object.as_str()), ("severity", severity)]).or_default() += 1;
    }
    out.gauge("alert_active", "Alerts that are active now, by kind and object. ev alert-list says what to do.", active)
}
