//! Shows the standby sites and the copies.

use std::collections::BTreeSet;

use ev_api::site::{
    CopyState, RoundView, SiteVmView, SitesView, SourceView, StandbyCopyView, StandbySiteView, VmChoice, VmSitesView,
};
use ev_core::authority::Power;
use ev_core::ids::VmId;
use ev_core::pool::PoolState;
use ev_core::sites::{Choice, Role, RoundFigures, Source, Stance, Standby, conflicts_with, is_late};

use crate::host::clock::{timestamp, unix_ms_now};

pub fn show(state: &PoolState) -> SitesView {
    let sites = &state.sites;
    let seen = sites.sources.values().flat_map(|source| source.seen.vms.keys());
    let ids: BTreeSet<&VmId> = sites.custody.keys().chain(seen).collect();
    let mut vms: Vec<SiteVmView> = ids.into_iter().filter_map(|id| of_vm(state, *id)).collect();
    vms.sort_by(|first, second| first.vm.cmp(&second.vm));
    SitesView {
        standbys: sites.standbys.iter().map(|(name, standby)| of_standby(state, name, standby)).collect(),
        sources: sites.sources.iter().map(|(name, source)| of_source(state, name, source)).collect(),
        vms,
    }
}

pub fn around(state: &PoolState, vm: VmId) -> VmSitesView {
    let mut copies: Vec<StandbyCopyView> =
        state.sites.standbys.iter().filter_map(|(name, standby)| on_standby(state, name, standby, vm)).collect();
    copies.sort_by_key(|copy| std::cmp::Reverse(copy.taken));
    VmSitesView { here: of_vm(state, vm).filter(|here| here.state != CopyState::Owner).map(Box::new), copies }
}

fn name_of(state: &PoolState, vm: VmId) -> Option<String> {
    let seen = || state.source_of(vm)?.1.seen.vms.get(&vm).map(|seen| seen.name.clone());
    state.vms.get(&vm).map(|vm| vm.name.clone()).or_else(seen)
}

fn of_choice(state: &PoolState, choice: &Choice) -> VmChoice {
    match choice {
        Choice::All => VmChoice { all: true, ..VmChoice::default() },
        Choice::Label(label) => VmChoice { label: Some(label.clone()), ..VmChoice::default() },
        Choice::Vms(vms) => {
            VmChoice { vms: vms.iter().filter_map(|vm| name_of(state, *vm)).collect(), ..VmChoice::default() }
        }
    }
}

/// Without an interval, nothing keeps the copy current.
fn by_age(taken_unix_ms: Option<u64>, every_s: Option<u64>) -> CopyState {
    match taken_unix_ms {
        None => CopyState::NoCopy,
        Some(taken) if every_s.is_none_or(|every_s| is_late(taken, every_s, unix_ms_now())) => CopyState::Late,
        Some(_) => CopyState::Current,
    }
}

fn on_standby(state: &PoolState, name: &str, standby: &Standby, vm: VmId) -> Option<StandbyCopyView> {
    let held = standby.copies.get(&vm)?;
    let taken = held.newest.map(|_| held.unix_ms);
    let how = match (conflicts_with(state, name, vm), held.is_owner) {
        (true, _) => CopyState::Conflict,
        (false, true) => CopyState::Owner,
        (false, false) => by_age(taken, Some(standby.every_s)),
    };
    Some(StandbyCopyView { vm: name_of(state, vm)?, site: name.to_owned(), state: how, taken: taken.map(timestamp) })
}

fn of_standby(state: &PoolState, name: &str, standby: &Standby) -> StandbySiteView {
    let mut copies: Vec<StandbyCopyView> =
        standby.copies.keys().filter_map(|vm| on_standby(state, name, standby, *vm)).collect();
    copies.sort_by(|first, second| first.vm.cmp(&second.vm));
    StandbySiteView {
        name: name.to_owned(),
        choice: of_choice(state, &standby.vms),
        every_s: standby.pool.map(|_| standby.every_s),
        heard: super::serve::heard(name).filter(|_| standby.pool.is_some()).map(|(unix_ms, _)| timestamp(unix_ms)),
        copies,
    }
}

fn of_source(state: &PoolState, name: &str, Source { pulling, seen, .. }: &Source) -> SourceView {
    SourceView {
        name: name.to_owned(),
        addresses: pulling.addresses.clone(),
        choice: of_choice(state, &pulling.vms),
        every_s: pulling.every_s,
        limit_bytes_per_s: pulling.limit_bytes_per_s,
        networks: pulling.networks.clone(),
        keeps: pulling.keep.to_string(),
        keep_last: pulling.keep.last,
        keep_hourly: pulling.keep.hourly,
        keep_daily: pulling.keep.daily,
        keep_weekly: pulling.keep.weekly,
        keep_monthly: pulling.keep.monthly,
        from_backups: pulling.from_backups.clone(),
        trouble: seen.trouble.clone(),
    }
}

fn of_vm(state: &PoolState, id: VmId) -> Option<SiteVmView> {
    let (vm, source) = (name_of(state, id)?, state.source_of(id));
    let custody = state.vms.get(&id).map(|_| state.sites.custody.get(&id).cloned().unwrap_or_default());
    let taken = state.newest_received(id).map(|(_, snapshot)| snapshot.unix_ms);
    let mut sites = state.sites.sources.keys().chain(state.sites.standbys.keys());
    let role = custody.as_ref().map_or(Role::Copy, |custody| custody.role);
    let how = match role {
        Role::Owner if sites.any(|site| conflicts_with(state, site, id)) => CopyState::Conflict,
        Role::Owner => CopyState::Owner,
        Role::Leaving => CopyState::Leaving,
        Role::HandedOver => CopyState::HandedOver,
        Role::Awaiting { .. } | Role::Taking { .. } => CopyState::Starting,
        Role::Copy => by_age(taken, source.map(|(_, source)| source.pulling.every_s)),
    };
    let obstacle = match role {
        Role::Copy | Role::Awaiting { .. } => obstacle(state, id),
        Role::Leaving if state.vms[&id].authority.power != Power::Off => {
            Some(format!("its guest has not shut down yet. If it ignores the request: ev vm-force-off {vm}"))
        }
        Role::Owner | Role::Leaving | Role::HandedOver | Role::Taking { .. } => None,
    };
    let round = |RoundFigures { changed_bytes, sent_bytes, read_bytes, took_ms }| RoundView {
        changed_bytes,
        sent_bytes,
        read_bytes,
        took_ms,
    };
    let custody = custody.as_ref();
    Some(SiteVmView {
        vm,
        source: source.map(|(name, _)| name.clone()),
        state: how,
        taken: taken.map(timestamp),
        has_own_data: custody.is_some_and(|custody| custody.has_own_data),
        percent: custody.and_then(|custody| custody.percent),
        trouble: obstacle.or_else(|| custody?.trouble.clone()),
        last_round: custody.and_then(|custody| custody.last_round).map(round),
    })
}

/// Why no round is even tried.
fn obstacle(state: &PoolState, vm: VmId) -> Option<String> {
    let Some((site, source)) = state.source_of(vm) else {
        return Some("no site sends its changes: see ev standby-add".to_owned());
    };
    let Some(seen) = source.seen.vms.get(&vm) else {
        return Some(format!(
            "{site} no longer offers it, or it is no longer chosen. If that is right, delete the copy with ev vm-delete"
        ));
    };
    let is_orphan = seen.stance == Stance::Copy
        || state.sites.custody.get(&vm).is_some_and(|custody| !custody.accepts(seen.stance));
    let orphan = || {
        format!(
            "neither site may run it now. On the one with the right data, run: ev standby-start {} --other-site-is-off",
            seen.name
        )
    };
    source.seen.trouble.clone().or_else(|| seen.obstacle.clone()).or_else(|| is_orphan.then(orphan))
}
