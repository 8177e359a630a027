//! One fault against a running guest: how long it stood still, what was lost, what the administrator was told.

use std::cell::Cell;
use std::time::Duration;

use ev_api::event::AlertView;
use ev_lab::PowerState;
use ev_tests::{
    Load, LoadReport, Pool, Protected, Service, System, TestLab, TinyGuest, TinyImage, Unhurried, eventually, in_client,
};
use serde::Serialize;

use crate::faults::{Act, Fault, QUORUM_SERVER, Sides};

const LIMIT: Duration = Duration::from_secs(180);
/// Writes that must be acknowledged before the fault, during it, and after it.
const WRITES: u64 = 20;
/// The guest's disk has room for three times as many writes. The rest is for the next fault.
const WRITES_BEFORE_FAULT_MAX: u64 = 16_384;
const VM: &str = "tiny";
/// Between a first fault and the second one.
const BETWEEN_FAULTS: Duration = Duration::from_secs(60);

/// A row of the table.
#[derive(Debug, Serialize)]
pub struct Row {
    fault: &'static str,
    level: u8,
    /// The longest time between two acknowledged writes, in seconds.
    stood_still_s: f64,
    /// Acknowledged writes that were missing afterwards. `None`: the guest could not be asked.
    lost: Option<usize>,
    /// The alert that names the cause, and its cure.
    told: Option<(String, String)>,
    /// The kind of the first alert, if it does not name the cause.
    false_alert: Option<String>,
    pub ok: bool,
}

impl Row {
    /// The guest did not come back, or not with its redundancy.
    pub fn not_survived(fault: &'static str, level: u8) -> Self {
        Self { fault, level, stood_still_s: f64::INFINITY, lost: None, told: None, false_alert: None, ok: false }
    }
}

/// A path of the lab as it is on an installed host.
fn installed(word: &str) -> String {
    match word.split_once("/state/") {
        Some((lab, rest)) if lab.starts_with('/') => format!("/var/lib/evenkeel/{rest}"),
        Some(_) | None => word.to_owned(),
    }
}

impl Sides {
    /// The text for readers who don't know this lab.
    fn without_names(&self, text: &str) -> String {
        let text: Vec<String> = text.split(' ').map(installed).collect();
        let text = text.join(" ").replace(&self.active, "alpha").replace(&self.other, "beta");
        text.replace(VM, "db01").replace(QUORUM_SERVER, "third")
    }
}

pub struct Guest<'a> {
    lab: &'a TestLab,
    pool: Pool<'a>,
    level: u8,
    /// What the client has seen so far.
    seen: LoadReport,
}

impl<'a> Guest<'a> {
    pub fn new(lab: &'a TestLab, pool: Pool<'a>, level: u8, load: Load) -> Self {
        Self { lab, pool, level, seen: load.stop() }
    }

    /// Whether the guest's disk can take the writes of one more fault.
    pub fn has_room(&self) -> bool {
        self.seen.acknowledged <= WRITES_BEFORE_FAULT_MAX
    }

    /// # Panics
    /// If the guest is not as before in time.
    pub fn suffer(&mut self, fault: &Fault) -> Row {
        let sides = self.whole();
        let newest = self.pool.newest_event(&sides.other);
        let (told, gap) = match fault.before {
            Some(first) => self.second_fault(first, fault, &sides),
            None => self.only_fault(fault, &sides),
        };
        let told = told.map(|alert| (sides.without_names(&alert.title), sides.without_names(&alert.action)));
        let lost = in_client(self.lab, || {
            eventually("the guest to answer", LIMIT, || {
                TinyGuest::connect(TinyImage::ADDRESS)?.missing(self.seen.acknowledged)
            })
        });
        let first = self.pool.first_alert_after(&sides.other, newest);
        let false_alert = first.filter(|kind| !fault.alerts.contains(&kind.as_str()));
        let ok = lost.is_empty() && false_alert.is_none();
        let stood_still_s = (gap.as_secs_f64() * 10.0).round() / 10.0;
        Row { fault: fault.name, level: self.level, stood_still_s, lost: Some(lost.len()), told, false_alert, ok }
    }

    /// Returns the alert, and the longest gap from before the fault until redundancy is back.
    fn only_fault(&mut self, fault: &Fault, sides: &Sides) -> (Option<AlertView>, Duration) {
        let load = Load::start(self.lab, self.seen.acknowledged, || TinyGuest::connect(TinyImage::ADDRESS));
        load.wait_for_more(WRITES, LIMIT);
        self.endure(fault, sides, &load);
        let told = (!fault.alerts.is_empty()).then(|| self.alert_of(fault, sides));
        self.recover(fault, sides, load);
        (told, self.seen.longest_gap)
    }

    /// Returns the alert of the first fault, and the longest gap during the second one.
    fn second_fault(&mut self, first: Act, fault: &Fault, sides: &Sides) -> (Option<AlertView>, Duration) {
        let lab = self.lab;
        let start = |number| Load::start(lab, number, || TinyGuest::connect(TinyImage::ADDRESS).map(Unhurried));
        let load = start(self.seen.acknowledged);
        first(lab, sides).expect("the lab can do it");
        std::thread::sleep(BETWEEN_FAULTS);
        let told = self.alert_of(fault, sides);
        let load = start(load.stop().acknowledged);
        load.wait_for_more(WRITES, LIMIT);
        self.endure(fault, sides, &load);
        let during = load.stop();
        self.recover(fault, sides, start(during.acknowledged));
        (Some(told), during.longest_gap)
    }

    fn endure(&self, fault: &Fault, sides: &Sides, load: &Load) {
        (fault.begin)(self.lab, sides).expect("the lab can do it");
        std::thread::sleep(fault.lasts);
        if fault.is_survived_alone {
            load.wait_for_more(WRITES, LIMIT);
        }
    }

    fn recover(&mut self, fault: &Fault, sides: &Sides, load: Load) {
        (fault.end)(self.lab, sides).expect("the lab can do it");
        load.wait_for_more(WRITES, LIMIT);
        self.whole();
        load.wait_for_more(WRITES, LIMIT);
        self.seen = load.stop();
    }

    /// Waits until a host that is switched on shows the alert that names the cause.
    fn alert_of(&self, fault: &Fault, sides: &Sides) -> AlertView {
        let is_on = |host: &&String| self.lab.power(host).is_ok_and(|power| power == PowerState::On);
        let names_it = |alert: &AlertView| {
            // This kind has many causes, and only those of drives are brought about here.
            let is_named =
                |kind| fault.alerts.contains(&kind) && (kind != "vm-trouble" || alert.title.contains("drive"));
            alert.kind.as_deref().is_some_and(is_named)
        };
        eventually("an alert that names the cause", LIMIT, || {
            let mut hosts = [&sides.other, &sides.active].into_iter().filter(is_on);
            hosts.find_map(|host| self.pool.causes(host).into_iter().find(names_it)).ok_or("there is none")
        })
    }

    /// Waits until the guest has its redundancy, and the pool has no alert.
    fn whole(&self) -> Sides {
        let protected = Protected { lab: self.lab, pool: self.pool, vm: VM };
        let active = if self.level == 3 {
            System { lab: self.lab, pool: self.pool, vm: VM }.protected("h1").active_host()
        } else {
            protected.in_sync("h1").active.expect("it runs")
        };
        self.pool.alerts_end("h1");
        Sides { other: protected.other_than(&active), active, far: Cell::default() }
    }
}
