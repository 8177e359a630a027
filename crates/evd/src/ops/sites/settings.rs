//! Adds, changes and removes a source. Whatever would stop a failover is refused here.

use std::collections::BTreeMap;

use ev_api::site::SourceSettings;
use ev_api::token::AdminToken;
use ev_api::vm::Done;
use ev_api::{ApiError, ErrorCode};
use ev_core::features::FeatureLevel;
use ev_core::ids::VmId;
use ev_core::pool::{ADDRESSES_MAX, NETWORKS_MAX, PoolState, Refusal, check_name};
use ev_core::schedules::Keep;
use ev_core::sites::{Catalog, Choice, Entry, Pulling, SiteRefusal, SitesChange, Source};

use super::link::Remote;
use super::visit::{Planner, chosen};
use super::{change, choice, failed, in_words, refused, tame};
use crate::errors::refuse;
use crate::host::clock::unix_ms_now;
use crate::ops::Call;
use crate::ops::alerts::receivers::reseal;

const USUAL_EVERY_S: u64 = 300;
const EVERY_S: std::ops::RangeInclusive<u64> = 3..=24 * 3_600;
const USUAL_KEEP: Keep = Keep { last: 3, hourly: 24, daily: 7, weekly: 0, monthly: 0 };
/// Most states of a copy. The VM's other snapshots need some places too.
const STATES_MAX: usize = 50;
/// A lower limit is a mistake in the unit.
const LIMIT_BYTES_PER_S_MIN: u64 = 16 << 10;

pub async fn add(call: &Call, site: String, how: SourceSettings) -> Result<Done, ApiError> {
    if call.state().sites.sources.contains_key(&site) {
        return Err(refused(Refusal::NameTaken(site)).hint("to change its settings, use ev standby-set"));
    }
    save(call, site, None, how).await
}

pub async fn set(call: &Call, site: String, how: SourceSettings) -> Result<Done, ApiError> {
    let state = call.state();
    let old = state.source_site(&site).map_err(refused)?;
    save(call, site, Some(old), how).await
}

pub async fn remove(call: &Call, site: String) -> Result<Done, ApiError> {
    let note = format!(
        "the copies stay, and get no more changes. Delete them with ev vm-delete. On {site}, run ev standby-revoke"
    );
    change(call, SitesChange::EndPulling { site }).await.map(|()| Done::noting(vec![note]))
}

async fn save(call: &Call, site: String, old: Option<&Source>, how: SourceSettings) -> Result<Done, ApiError> {
    let state = call.state();
    check_name(&site)
        .and_then(|()| state.check_features(FeatureLevel::STANDBY_SITES, unix_ms_now()))
        .map_err(refused)?;
    let mut pulling = merged(call, old.map(|old| &old.pulling), &how)?;
    check(&state, &pulling, &how)?;
    // The interval, the limit and the retention can change while the source is away.
    let is_local = how.addresses.is_empty() && how.token.is_none() && how.choice.is_none() && how.networks.is_empty();
    let (pool, notes) = if let Some(old) = old.filter(|_| is_local) {
        (old.pool, Vec::new())
    } else {
        let (remote, catalog) = Remote::find(call, &site, &pulling).await?;
        if catalog.pool == state.pool_id() {
            return Err(refused(SiteRefusal::OwnPool));
        }
        if catalog.standby.is_some_and(|user| user != state.pool_id()) {
            return Err(refused(SiteRefusal::TokenOfOtherPool));
        }
        if let Some(which) = &how.choice {
            pulling.vms = choice(which, |name| find(&catalog, &site, name))?;
        }
        (catalog.pool, check_vms(call, &remote, &pulling, &catalog, old).await?)
    };
    change(call, SitesChange::Pull { site, pool, pulling }).await.map(|()| Done::noting(notes))
}

fn find(catalog: &Catalog, site: &str, name: &str) -> Result<VmId, ApiError> {
    match catalog.vms.iter().find(|(_, entry)| entry.name == name) {
        Some((id, _)) => Ok(*id),
        None => refuse(
            ErrorCode::NotFound,
            format!("{site} has no VM {name} that the token can read"),
            "see ev standby-list there",
        ),
    }
}

fn merged(call: &Call, old: Option<&Pulling>, how: &SourceSettings) -> Result<Pulling, ApiError> {
    let no_token = || {
        ApiError::new(ErrorCode::Invalid, "this is no token")
            .hint("copy the whole line that ev standby-token prints on the other site")
            .field("token")
    };
    let token = match &how.token {
        Some(text) => {
            reseal(call, &text.parse::<AdminToken>().map_err(|_| no_token())?.to_string(), old.map(|old| &old.token))?
        }
        None => old.ok_or_else(no_token)?.token.clone(),
    };
    let rules = [how.keep_last, how.keep_hourly, how.keep_daily, how.keep_weekly, how.keep_monthly];
    let mut new = old.cloned().unwrap_or_else(|| Pulling {
        addresses: Vec::new(),
        token: token.clone(),
        vms: Choice::All,
        every_s: USUAL_EVERY_S,
        limit_bytes_per_s: 0,
        networks: BTreeMap::new(),
        keep: if rules == [None; 5] { USUAL_KEEP } else { Keep::default() },
        from_backups: None,
    });
    let Keep { last, hourly, daily, weekly, monthly } = &mut new.keep;
    for (count, given) in [last, hourly, daily, weekly, monthly].into_iter().zip(rules) {
        *count = given.unwrap_or(*count);
    }
    if !how.addresses.is_empty() {
        new.addresses.clone_from(&how.addresses);
    }
    if let Some(target) = how.from_backups.as_deref().map(str::trim) {
        new.from_backups = (!target.is_empty()).then(|| target.to_owned());
    }
    new.networks.extend(how.networks.iter().map(|(there, here)| (there.trim().to_owned(), here.trim().to_owned())));
    new.networks.retain(|there, here| there != here && !here.is_empty());
    let (every_s, limit_bytes_per_s) =
        (how.every_s.unwrap_or(new.every_s), how.limit_bytes_per_s.unwrap_or(new.limit_bytes_per_s));
    Ok(Pulling { token, every_s, limit_bytes_per_s, ..new })
}

fn check(state: &PoolState, pulling: &Pulling, how: &SourceSettings) -> Result<(), ApiError> {
    let invalid = |field: &str, message: String| Err(ApiError::new(ErrorCode::Invalid, message).field(field));
    if !EVERY_S.contains(&pulling.every_s) {
        return invalid("every_s", format!("the interval must be between {} s and a day", EVERY_S.start()));
    }
    if (1..LIMIT_BYTES_PER_S_MIN).contains(&pulling.limit_bytes_per_s) {
        return invalid(
            "limit_bytes_per_s",
            "the limit must be at least 16K bytes per second: give a unit, such as 2M or 20Mbit".to_owned(),
        );
    }
    if !(1..=STATES_MAX).contains(&pulling.keep.total()) {
        return invalid("keep_last", format!("the rules must keep 1 to {STATES_MAX} states together"));
    }
    if pulling.addresses.len() > ADDRESSES_MAX || pulling.networks.len() > NETWORKS_MAX {
        return invalid("addresses", format!("give at most {ADDRESSES_MAX} addresses and {NETWORKS_MAX} networks"));
    }
    for (there, here) in &how.networks {
        check_name(there.trim()).map_err(refused)?;
        // A name that is mapped to itself or to nothing only loses its mapping.
        if ![there.trim(), ""].contains(&here.trim())
            && state.networks.values().all(|network| network.name != here.trim())
        {
            return invalid("networks", format!("this pool has no network {here}: see ev network-list"));
        }
    }
    let target = pulling.from_backups.as_ref().filter(|_| how.from_backups.is_some());
    target.map_or(Ok(()), |target| state.check_listed(target).map(drop).map_err(refused))
}

/// An obstacle that a VM had before is only a note. Otherwise it would block a new token for all others.
async fn check_vms(
    call: &Call,
    remote: &Remote,
    pulling: &Pulling,
    catalog: &Catalog,
    old: Option<&Source>,
) -> Result<Vec<String>, ApiError> {
    let state = call.state();
    let (vms, mut planner, mut notes) =
        (chosen(&state, pulling, catalog), Planner::new(call, remote, pulling), Vec::new());
    for (id, entry) in &vms {
        if let Err(error) = planner.place(*id, entry).await {
            let error = failed(format!("{} could not start on this site: {}", entry.name, in_words(&error)));
            if old.and_then(|old| old.seen.vms.get(id)).is_none_or(|seen| seen.obstacle.is_none()) {
                return Err(error);
            }
            notes.push(error.message);
        }
        let lacks_backup =
            |target: &&String| !state.vms.contains_key(id) && !state.last_good_backups_in(target).contains_key(id);
        let target = pulling.from_backups.as_ref().filter(lacks_backup);
        notes.extend(target.map(|target| {
            tame(&format!("{target} has no good backup of {}, so all its data crosses the link", entry.name))
        }));
    }
    notes.extend(vms.is_empty().then(|| "no VM of the other site matches yet, so nothing is copied".to_owned()));
    notes.extend(memory_note(call, &state, &vms));
    Ok([notes, planner.into_notes()].concat())
}

fn memory_note(call: &Call, state: &PoolState, vms: &[(VmId, &Entry)]) -> Option<String> {
    let needed_mib: u64 = vms.iter().map(|(_, entry)| u64::from(entry.hardware.config.memory_mib)).sum();
    let has_mib =
        state.hosts().map(|host| Some(call.member.live.status_of(host.id)?.memory_mib)).sum::<Option<u64>>()?;
    (needed_mib >= has_mib).then(|| {
        format!("the VMs need {needed_mib} MiB of memory, and this site has {has_mib}: it can't run all at once")
    })
}
