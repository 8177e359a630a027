//! Checks a person's request to move VMs to another site. `steps` carries it out.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ev_api::site::{SiteHandOver, SiteStart};
use ev_api::vm::Done;
use ev_api::{ApiError, ErrorCode};
use ev_core::ids::PoolId;
use ev_core::pool::PoolState;
use ev_core::sites::{Catalog, CustodyChange, Report, Role, SiteRefusal, Stance, is_late};
use ev_core::vm::Vm;

use super::link::Remote;
use super::{change_vm, failed, refused, serve};
use crate::errors::refuse;
use crate::host::clock::unix_ms_now;
use crate::ops::protection::moves;
use crate::ops::{Call, resolve};

/// After a disaster, a start waits this long for a sign that the other site still runs the VM.
const SIGN_TIMEOUT: Duration = Duration::from_secs(2);
/// The same for a standby site, which reports every five seconds.
const STANDBY_SIGN_TIMEOUT: Duration = Duration::from_secs(8);

/// A hand-over waits this long for the standby site's next report, and looks for it at this interval.
const REPORT_TIMEOUT: Duration = Duration::from_secs(20);
const LOOK: Duration = Duration::from_millis(100);

/// The VMs in their start order.
fn named<'a>(state: &'a PoolState, names: &[String]) -> Result<Vec<&'a Vm>, ApiError> {
    let mut vms: Vec<&Vm> = names.iter().map(|name| resolve::vm(state, name.trim())).collect::<Result<_, _>>()?;
    vms.sort_by_key(|vm| (vm.config.start_order, vm.id));
    vms.dedup_by_key(|vm| vm.id);
    if vms.is_empty() { refuse(ErrorCode::Invalid, "there is no VM to move", "see ev standby-list") } else { Ok(vms) }
}

pub async fn hand_over(call: &Call, how: SiteHandOver) -> Result<Done, ApiError> {
    let (state, call) = (call.state(), &call.unfinished());
    let only = state.sites.standbys.keys().next().filter(|_| state.sites.standbys.len() == 1);
    let Some(site) = how.to.as_ref().or(only).map(|site| site.trim()) else {
        return refuse(
            ErrorCode::Invalid,
            "this pool has no standby site, or several",
            "see ev standby-list, and name one with --to",
        );
    };
    let (standby, mut vms) = (state.standby_site(site).map_err(refused)?, named(&state, &how.vms)?);
    vms.retain(|vm| !matches!(state.stance(vm.id), Stance::HandedOver { to, .. } if Some(to) == standby.pool));
    for vm in &vms {
        state.check_hand_over(vm, site).map_err(refused)?;
        moves::check_stays(vm)?;
        if standby.copies.get(&vm.id).is_some_and(|held| is_late(held.unix_ms, standby.every_s, unix_ms_now())) {
            let message = format!("the copy of {} on {site} is late, so the VM could stay off for long", vm.name);
            return refuse(
                ErrorCode::Refused,
                message,
                "ev standby-list there shows the reason. Try again when the copy is current",
            );
        }
    }
    if !vms.is_empty() {
        check_ready(site, &vms).await?;
    }
    for vm in vms.into_iter().rev().filter(|vm| !is_leaving_for(&state, vm, standby.pool)) {
        change_vm(call, vm.id, CustodyChange::Leave { site: site.to_owned() }).await?;
    }
    Ok(Done::noting(vec![format!(
        "when the VMs are off, run ev standby-start on {site}. Keep this site on until they run there, because that fetches their last changes"
    )]))
}

async fn next_report(site: &str, timeout: Duration) -> Option<Arc<Report>> {
    let last = serve::heard(site);
    let next = async {
        loop {
            match serve::heard(site).filter(|heard| Some(heard) != last.as_ref()) {
                Some((_, report)) => break report,
                None => tokio::time::sleep(LOOK).await,
            }
        }
    };
    tokio::time::timeout(timeout, next).await.ok()
}

/// This pool can't ask a site from which it does not pull. But that site's reports show whether it lives.
async fn check_standbys_are_off(state: &PoolState, vms: &[&Vm]) -> Result<(), ApiError> {
    for (site, standby) in &state.sites.standbys {
        // A site that has not used its token yet is usually the source, before a failback.
        let is_asked = |vm: &Vm| {
            state.source_of(vm.id).is_some_and(|(_, source)| standby.pool.is_none_or(|pool| pool == source.pool))
        };
        let unasked = || vms.iter().filter(|vm| !state.owns(vm.id) && !is_asked(vm));
        if unasked().next().is_none() {
            continue;
        }
        let Some(report) = next_report(site, STANDBY_SIGN_TIMEOUT).await else { continue };
        if let Some(vm) = unasked().find(|vm| report.vms.get(&vm.id).is_some_and(|held| held.is_on)) {
            let hint =
                "shut it down there. To bring its changes back, run ev standby-token there and ev standby-add here";
            return refuse(ErrorCode::Refused, format!("{site} answers, and {} is on there", vm.name), hint);
        }
    }
    Ok(())
}

/// A current copy can be minutes old. No guest shuts down for a site that has failed since.
async fn check_ready(site: &str, vms: &[&Vm]) -> Result<(), ApiError> {
    let Some(report) = next_report(site, REPORT_TIMEOUT).await else {
        return refuse(
            ErrorCode::Refused,
            format!("{site} is silent, so no VM was shut down"),
            "check its hosts and the link",
        );
    };
    let is_ready = |vm: &Vm| report.vms.get(&vm.id).is_some_and(|held| held.newest.is_some() && !held.is_hindered);
    vms.iter().find(|vm| !is_ready(vm)).map_or(Ok(()), |vm| {
        let message = format!("{site} can't fetch the changes of {}, so no VM was shut down", vm.name);
        refuse(ErrorCode::Refused, message, "ev standby-list there shows the reason")
    })
}

fn is_leaving_for(state: &PoolState, vm: &Vm, pool: Option<PoolId>) -> bool {
    state.sites.custody.get(&vm.id).is_some_and(|custody| custody.role == Role::Leaving && custody.partner == pool)
}

pub async fn give_way(call: &Call, vm: &str) -> Result<Done, ApiError> {
    let state = call.state();
    let vm = resolve::vm(&state, vm)?;
    let is_claimed = state
        .sites
        .standbys
        .keys()
        .chain(state.sites.sources.keys())
        .any(|site| ev_core::sites::conflicts_with(&state, site, vm.id));
    if state.owns(vm.id) && !is_claimed {
        let message = format!("no other site has claimed {}, so none would run it", vm.name);
        return refuse(
            ErrorCode::Refused,
            message,
            "connect the sites, and wait for the alert. To move the VM, use ev standby-hand-over",
        );
    }
    change_vm(call, vm.id, CustodyChange::Yield).await?;
    let note = "to fetch the other site's changes, run ev standby-token there and ev standby-add here".to_owned();
    Ok(Done::noting(state.source_of(vm.id).is_none().then_some(note).into_iter().collect()))
}

pub async fn start(call: &Call, how: SiteStart) -> Result<Done, ApiError> {
    let (state, call) = (call.state(), &call.unfinished());
    let mut vms = named(&state, &how.vms)?;
    if how.compare && (how.other_site_is_off || how.give_up_present) {
        return refuse(ErrorCode::Invalid, "only a planned start can compare", "leave --compare out");
    }
    if how.snapshot.is_some() && (vms.len() > 1 || !how.other_site_is_off) {
        return refuse(
            ErrorCode::Invalid,
            "an older state needs one VM, and --other-site-is-off",
            "leave --snapshot out for the newest state",
        );
    }
    // A repeated command continues with the VMs that are left.
    if vms.iter().any(|vm| !state.owns(vm.id)) {
        vms.retain(|vm| !state.owns(vm.id) || vm.desired.is_off());
    }
    if how.other_site_is_off {
        check_standbys_are_off(&state, &vms).await?;
    }
    let (mut catalogs, mut changes) = (BTreeMap::<&str, Option<Catalog>>::new(), Vec::new());
    for vm in &vms {
        let source = state.source_of(vm.id);
        if let Some((site, source)) =
            source.filter(|(site, _)| !catalogs.contains_key(site.as_str()) && !how.give_up_present)
        {
            let asked = Remote::find(call, site, &source.pulling);
            let found = if how.other_site_is_off {
                tokio::time::timeout(SIGN_TIMEOUT, asked).await.ok().and_then(Result::ok)
            } else {
                Some(asked.await.map_err(|error| {
                    failed(error.message).hint(
                        "only that site has the last changes, so start it if you can. \
                         If you are sure that it runs none of these VMs, add --other-site-is-off",
                    )
                })?)
            };
            catalogs.insert(site, found.map(|(_, catalog)| catalog));
        }
        let answer = source.and_then(|(site, _)| Some((site.as_str(), catalogs.get(site.as_str())?.as_ref()?)));
        changes.extend(change_for(call, &state, vm, &how, answer)?.map(|change| (vm.id, change)));
    }
    for (vm, change) in changes {
        if how.compare {
            change_vm(call, vm, CustodyChange::CompareAll).await?;
        }
        change_vm(call, vm, change).await?;
    }
    let alone = vms.iter().filter(|vm| vm.hosts.len() == 1 && state.hosts().count() > 1);
    Ok(Done::noting(
        alone
            .map(|vm| format!("{0} is not protected on this site. When it runs: ev vm-protect {0} --level 2", vm.name))
            .collect(),
    ))
}

/// `None`: the start is under way already.
fn change_for(
    call: &Call,
    state: &PoolState,
    vm: &Vm,
    how: &SiteStart,
    answer: Option<(&str, &Catalog)>,
) -> Result<Option<CustodyChange>, ApiError> {
    let name = &vm.name;
    let entry = answer.and_then(|(_, catalog)| catalog.vms.get(&vm.id));
    match state.role_of(vm.id) {
        Role::Owner | Role::Leaving => {
            return Err(refused(SiteRefusal::IsOwn(name.clone())).hint(format!("use ev vm-start {name}")));
        }
        Role::Taking { .. } if how.give_up_present => return Ok(Some(CustodyChange::GiveUpOwnData)),
        _ if how.give_up_present => {
            return Err(failed(format!("no start of {name} is stuck")).hint("try it without --give-up-present first"));
        }
        Role::Taking { .. } if !how.other_site_is_off && !how.compare => return Ok(None),
        _ => moves::check_stays(vm)?,
    }
    if !how.other_site_is_off {
        let stance = entry.map_or(Stance::Copy, |entry| entry.stance);
        return state.check_awaited(vm, stance).map(|_| Some(CustodyChange::Await { stance })).map_err(refused);
    }
    if let Some((site, _)) = answer.filter(|_| entry.is_some_and(|entry| entry.is_on)) {
        let hint = format!("run ev standby-hand-over {name} there, or switch that site off");
        return refuse(ErrorCode::Refused, format!("{site} answers, and {name} is on there"), hint);
    }
    let from = match how.snapshot.as_deref().map(str::trim) {
        Some(wanted) => Some(state.received_states(vm.id).find(|(_, one)| one.name == wanted).ok_or_else(|| {
            ApiError::new(ErrorCode::NotFound, format!("{name} has no readable state {wanted} from the other site"))
                .hint("choose a name of ev snapshot-list that begins with copy-")
        })?),
        None => state.newest_received(vm.id),
    };
    match from {
        None if state.check_has_own_data(vm.id).is_err() => Err(refused(SiteRefusal::NoState(name.clone()))),
        Some((_, snapshot)) if !snapshot.hosts.iter().any(|host| call.member.is_online(*host)) => refuse(
            ErrorCode::Refused,
            format!("the host with the state {} of {name} is down", snapshot.name),
            "start that host",
        ),
        _ => Ok(Some(CustodyChange::Seize { from: from.map(|(one, _)| one.id) })),
    }
}
