//! Checks the settings that a person gives a schedule, and fills in the others.

use ev_api::schedule::ScheduleSettings;
use ev_api::{ApiError, ErrorCode};
use ev_core::access::Scope;
use ev_core::pool::{PoolState, SNAPSHOTS_OF_VM_MAX, check_name};
use ev_core::schedules::{Every, Keep, Plan, Timing, TimingFault, Work};
use jiff::tz::TimeZone;

use crate::ops::resolve;
use crate::pool::refusals;

/// A larger retention is refused. The rest is for the next run, for a revert, and for people.
const KEPT_SNAPSHOTS_MAX: usize = SNAPSHOTS_OF_VM_MAX - 4;
/// A larger retention is refused, because the pool state lists each backup.
const KEPT_BACKUPS_MAX: usize = 500;

fn wrong(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::Invalid, message).hint("ev schedule-add --help shows examples")
}

pub fn plan(state: &PoolState, old: Option<&Plan>, how: &ScheduleSettings) -> Result<Plan, ApiError> {
    let work = work(state, old.map(|old| &old.work), how)?;
    let mut more_vms = Vec::new();
    let scope = match (&how.vm, &how.label, how.all.unwrap_or(false), old) {
        (Some(names), None, false, _) => {
            let names = names.split([',', ' ']).filter(|name| !name.is_empty());
            more_vms = names.map(|name| Ok(resolve::vm(state, name)?.id)).collect::<Result<_, ApiError>>()?;
            more_vms.sort_unstable();
            more_vms.dedup();
            Scope::Vm(more_vms.pop().ok_or_else(|| wrong("the schedule names no VM"))?)
        }
        (None, Some(label), false, _) => {
            check_name(label.trim()).map_err(|refusal| refusals::of_state(&refusal))?;
            Scope::Label(label.trim().to_owned())
        }
        (None, None, true, _) => Scope::Pool,
        (None, None, false, Some(old)) => {
            more_vms.clone_from(&old.more_vms);
            old.scope.clone()
        }
        _ => return Err(wrong("a schedule needs exactly one of --vm, --label and --all")),
    };
    let zone = match (&how.time_zone, old) {
        (Some(name), _) => zone_named(name)?,
        (None, Some(old)) => old.timing.zone.clone(),
        (None, None) => TimeZone::system().iana_name().unwrap_or("UTC").to_owned(),
    };
    let timing = timing(old.map(|old| &old.timing), how, zone).map_err(|fault| wrong(fault.to_string()))?;
    let keep = keep(old.map(|old| old.keep), how, &work, timing.every)?;
    Ok(Plan { work, scope, more_vms, timing, keep })
}

fn work(state: &PoolState, old: Option<&Work>, how: &ScheduleSettings) -> Result<Work, ApiError> {
    let asked = how.work.as_ref().map(|work| work.trim().to_ascii_lowercase());
    let mut work = match (asked.as_deref(), old) {
        (asked, Some(old)) if asked.is_none_or(|asked| asked == old.to_string()) => old.clone(),
        (_, Some(old)) => return Err(wrong(format!("this schedule makes {old}s: add another one for other work"))),
        (Some("snapshot"), None) => Work::Snapshot { no_freeze: false },
        (Some("backup"), None) => {
            let target = how.target.clone().ok_or_else(|| wrong("backups need a target: add --to TARGET"))?;
            Work::Backup { target, no_freeze: false }
        }
        (Some("drill"), None) => Work::Drill,
        (_, None) => return Err(wrong("the work of a schedule must be snapshot, backup or drill")),
    };
    if let Some(asked) = &how.target {
        let Work::Backup { target, .. } = &mut work else { return Err(wrong("only backups have a target")) };
        *target = asked.trim().to_owned();
        state.backup_target(target).map_err(|refusal| refusals::of_state(&refusal))?;
    }
    if let Some(asked) = how.no_freeze {
        let (Work::Snapshot { no_freeze } | Work::Backup { no_freeze, .. }) = &mut work else {
            return Err(wrong("--no-freeze is only for snapshots and backups"));
        };
        *no_freeze = asked;
    }
    Ok(work)
}

fn zone_named(name: &str) -> Result<String, ApiError> {
    let known = super::zones::find(&name.trim().replace(' ', "_"));
    known.and_then(|zone| zone.iana_name().map(str::to_owned)).ok_or_else(|| {
        wrong(format!("{name:?} is no time zone"))
            .hint("give a name such as Europe/Berlin: timedatectl list-timezones shows all")
    })
}

fn timing(old: Option<&Timing>, how: &ScheduleSettings, zone: String) -> Result<Timing, TimingFault> {
    let (every, at) = old.map_or((Every::Day, (2, 0)), |old| (old.every, old.at));
    let every = match how.every.as_deref() {
        // A weekly schedule that stays weekly keeps its days.
        Some(text) => match Every::parse(text)? {
            asked
                if asked.day().is_some()
                    && asked.to_string() == every.to_string()
                    && Every::Week(0).on(text).is_err() =>
            {
                every
            }
            asked => asked,
        },
        None if every == Every::Day && how.on.as_ref().is_some_and(|days| Every::Week(0).on(days).is_ok()) => {
            Every::Week(0)
        }
        None => every,
    };
    let every = how.on.as_deref().map_or(Ok(every), |day| every.on(day))?;
    Ok(Timing { every, at: how.at.as_deref().map_or(Ok(at), Timing::parse_time)?, zone })
}

fn keep(old: Option<Keep>, how: &ScheduleSettings, work: &Work, every: Every) -> Result<Keep, ApiError> {
    let asked = [how.keep_last, how.keep_hourly, how.keep_daily, how.keep_weekly, how.keep_monthly];
    let is_asked = asked.iter().any(Option::is_some);
    let (monthly, most) = match work {
        Work::Drill if is_asked => return Err(wrong("a drill makes no copies, so it has no rules for keeping them")),
        Work::Drill => return Ok(Keep::default()),
        Work::Snapshot { .. } => (0, KEPT_SNAPSHOTS_MAX),
        Work::Backup { .. } => (12, KEPT_BACKUPS_MAX),
    };
    let hourly = if matches!(every, Every::Seconds(_)) { 24 } else { 0 };
    let usual = Keep { last: 0, hourly, daily: 7, weekly: 4, monthly };
    let old = old.or((!is_asked).then_some(usual)).unwrap_or_default();
    let keep = Keep {
        last: how.keep_last.unwrap_or(old.last),
        hourly: how.keep_hourly.unwrap_or(old.hourly),
        daily: how.keep_daily.unwrap_or(old.daily),
        weekly: how.keep_weekly.unwrap_or(old.weekly),
        monthly: how.keep_monthly.unwrap_or(old.monthly),
    };
    if !(1..=most).contains(&keep.total()) {
        return Err(wrong(format!(
            "a schedule keeps 1 to {most} {work}s of a VM, but these rules add up to {}",
            keep.total()
        )));
    }
    Ok(keep)
}

/// `None`: the plan names no VM that exists.
pub fn names_of_vms(state: &PoolState, plan: &Plan) -> Option<String> {
    let mut names: Vec<&str> = plan.named_vms().filter_map(|id| Some(state.vms.get(&id)?.name.as_str())).collect();
    names.sort_unstable();
    (!names.is_empty()).then(|| names.join(", "))
}

/// The settings that give this plan.
pub fn of_plan(state: &PoolState, plan: &Plan) -> ScheduleSettings {
    let Plan { work, scope, timing, keep, .. } = plan;
    let count = |count: u16| (*work != Work::Drill).then_some(count);
    ScheduleSettings {
        work: Some(work.to_string()),
        target: if let Work::Backup { target, .. } = work { Some(target.clone()) } else { None },
        no_freeze: match work {
            Work::Snapshot { no_freeze } | Work::Backup { no_freeze, .. } => Some(*no_freeze),
            Work::Drill => None,
        },
        vm: names_of_vms(state, plan),
        label: if let Scope::Label(label) = scope { Some(label.clone()) } else { None },
        all: Some(*scope == Scope::Pool),
        every: Some(timing.every.to_string()),
        at: Some(timing.time()),
        on: timing.every.day(),
        time_zone: Some(timing.zone.clone()),
        keep_last: count(keep.last),
        keep_hourly: count(keep.hourly),
        keep_daily: count(keep.daily),
        keep_weekly: count(keep.weekly),
        keep_monthly: count(keep.monthly),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn changed(old: Option<&Plan>, how: Value) -> Result<Plan, ApiError> {
        plan(&PoolState::default(), old, &serde_json::from_value(how).unwrap())
    }

    fn weekly() -> Plan {
        changed(None, json!({"work": "snapshot", "label": " shop ", "every": "week", "on": "fri", "time_zone": "UTC"}))
            .unwrap()
    }

    #[test]
    fn a_change_leaves_the_other_settings_as_they_are() {
        let new = changed(Some(&weekly()), json!({"every": "weekly", "at": "3:15", "keep_daily": 0})).unwrap();
        assert_eq!(format!("{}: {}", new.timing, new.keep), "every Friday at 03:15 (UTC): 4 weekly");
        let state = PoolState::default();
        assert_eq!(plan(&state, None, &of_plan(&state, &new)).unwrap(), new);
    }

    #[test]
    fn wrong_settings_are_refused_with_the_reason() {
        for (how, reason) in [
            (json!({"keep_hourly": 50}), "add up to 61"),
            (json!({"keep_daily": 0, "keep_weekly": 0}), "add up to 0"),
            (json!({"time_zone": "Middle/Earth"}), "no time zone"),
            (json!({"target": "nas"}), "only backups"),
            (json!({"work": "drill"}), "makes snapshots"),
            (json!({"label": "shop", "all": true}), "exactly one"),
        ] {
            let error = changed(Some(&weekly()), how).unwrap_err();
            assert!(error.message.contains(reason), "{error}");
        }
    }
}
