//! Watches this host's UPS and sensors. The host's status only copies the last results, and no source waits for another one.

use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ev_api::sensor::{SensorHealth, SensorView};
use ev_core::flushes::LEVEL3_PART;
use ev_core::troubles::{DoubtfulSensor, SensorSource, Supply};
use ev_core::vm::Level;
use tokio::time::{sleep, timeout};

use crate::app::App;
use crate::host::sensors::multipath::{self, Patience};
use crate::host::sensors::{Readings, ipmi, kernel, root, sensor, ups};
use crate::ops::settings::STORAGE_TIMEOUT_MS;
use crate::pool::member::Member;

/// Times between two checks.
const UPS_INTERVAL: Duration = Duration::from_secs(1);
const KERNEL_INTERVAL: Duration = Duration::from_secs(5);
const IPMI_INTERVAL: Duration = Duration::from_secs(60);
/// A shorter absence of NUT, as at a boot, raises no alert. A check that takes longer makes the supply unknown.
const NUT_PATIENCE: Duration = Duration::from_secs(15);

/// Runs until the task is ended.
pub async fn watch(app: Arc<App>, member: Arc<Member>) {
    let (app, member) = (&*app, &*member);
    let of_kernel = |source: SensorSource, look: fn(&Path, Patience) -> Readings| async move {
        loop {
            let patience = patience(member);
            let found = tokio::task::spawn_blocking(move || look(&root(), patience)).await;
            publish(app, member, source, found.unwrap_or_else(|error| Readings::failed(error.to_string())));
            sleep(KERNEL_INTERVAL).await;
        }
    };
    let of_board = async {
        let mut ipmitool = ipmi::probe();
        loop {
            publish(app, member, SensorSource::Ipmi, ipmi::check(&mut ipmitool).await);
            sleep(IPMI_INTERVAL).await;
        }
    };
    tokio::join!(
        watch_ups(app, member),
        of_board,
        of_kernel(SensorSource::Raid, |root, _| kernel::raid(root)),
        of_kernel(SensorSource::Memory, |root, _| kernel::memory(root)),
        of_kernel(SensorSource::Multipath, multipath::check),
    );
}

fn patience(member: &Member) -> Patience {
    let state = member.state();
    let part = if state.vms_on(member.host).any(|vm| vm.level == Level::System) { LEVEL3_PART.into() } else { 1 };
    Patience {
        storage_timeout_ms: state.settings.storage_timeout_ms,
        storage_timeout_ms_max: *STORAGE_TIMEOUT_MS.end(),
        part,
    }
}

async fn watch_ups(app: &App, member: &Member) {
    let mut upsc = ups::probe();
    let (mut answered, mut guarded) = (Instant::now(), Instant::now());
    let mut note = |(supply, mut readings): (Supply, Readings)| {
        let unknown = readings.sensors.iter().find(|one| one.health == SensorHealth::Unknown);
        let silent =
            unknown.and_then(|one| Some(format!("{}: {}", one.name, one.why.as_ref()?))).or(readings.trouble.clone());
        if silent.is_none() {
            answered = Instant::now();
        }
        match readings.sensors.iter_mut().find(|one| one.name == ups::SHUTDOWN && one.health != SensorHealth::Good) {
            Some(shutdown) if guarded.elapsed() < NUT_PATIENCE => shutdown.health = SensorHealth::Unknown,
            Some(_) => {}
            None => guarded = Instant::now(),
        }
        publish(app, member, SensorSource::Ups, readings);
        let mut found = member.found();
        (found.supply, found.silent_ups) = (supply, silent.filter(|_| answered.elapsed() >= NUT_PATIENCE));
    };
    loop {
        let mut check = pin!(ups::check(&mut upsc));
        if let Ok(found) = timeout(NUT_PATIENCE, &mut check).await {
            note(found);
        } else {
            // A system disk that hangs has an alert of its own.
            member.found().supply = Supply::Unknown;
            check.await;
        }
        sleep(UPS_INTERVAL).await;
    }
}

fn publish(app: &App, member: &Member, source: SensorSource, Readings { mut sensors, unread, trouble }: Readings) {
    let is_ignored = |name: &str| app.config.ignored_sensors.iter().any(|one| one.trim().eq_ignore_ascii_case(name));
    let unread = unread.into_iter().map(|name| DoubtfulSensor { name, fault: None, urgent: false });
    let mut doubts: Vec<_> =
        sensors.iter().filter_map(doubtful).chain(unread).filter(|one| !is_ignored(&one.name)).collect();
    for one in sensors.iter_mut().filter(|one| is_ignored(&one.name)) {
        (one.health, one.why) = (SensorHealth::Unknown, Some("evd.toml lists it in ignored_sensors".to_owned()));
    }
    let known = &mut member.found().sensors;
    if trouble.is_some() {
        // A sensor that is missing in a partial list has not recovered.
        let earlier = known.remove(&source).unwrap_or_default().into_iter();
        doubts.retain(|one| one.fault.is_some());
        doubts.extend(earlier.filter(|old| old.fault.is_some() && sensors.iter().all(|one| one.name != old.name)));
    }
    if trouble.is_none() || !doubts.is_empty() {
        known.insert(source, doubts);
    }
    sensors.extend(trouble.map(|why| sensor(source, &source.to_string(), "", Some((SensorHealth::Unknown, why)))));
    app.sensors.send_modify(|all| drop(all.insert(source, sensors)));
}

fn doubtful(sensor: &SensorView) -> Option<DoubtfulSensor> {
    let fault = match sensor.health {
        SensorHealth::Good => return None,
        SensorHealth::Warning | SensorHealth::Failing => sensor.why.clone(),
        SensorHealth::Unknown => None,
    };
    Some(DoubtfulSensor { name: sensor.name.clone(), fault, urgent: sensor.health == SensorHealth::Failing })
}
