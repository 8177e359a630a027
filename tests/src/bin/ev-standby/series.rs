//! Compares a late round with round 10. Scattered writes split a disk into more and more extents, which each round must clone.
//!
//! A machine's speed changes over hours. So a second pair of sites runs its first rounds beside the last ones of the first pair.

use std::time::Duration;

use ev_tests::{Far, Sites, TestLab, TinyGuest, TinyImage, eventually, in_client};
use fastrand::Rng;
use jiff::Timestamp;

use crate::{API_PORT, Figures, median, number};

const LIMIT: Duration = Duration::from_secs(180);
const DISK_MIB: u64 = 256;
const WRITES_OF_ROUND: u64 = 100;
/// A figure is the median of its round, and of this many rounds on each side.
const NEIGHBOURS: u64 = 7;

struct Series<'a> {
    sites: Sites<'a>,
    guest: TinyGuest,
    rng: Rng,
    /// The writes are scattered over this much of the disk.
    area_mib: u64,
    round: u64,
    taken: Option<Timestamp>,
    _link: Vec<Far>,
}

impl<'a> Series<'a> {
    fn begin(lab: &'a TestLab, area_mib: u64) -> Self {
        let sites = Sites::create(lab);
        sites.pool.ok("h1", &TinyImage::find().create_small_measured_arguments(Sites::VM, ""));
        sites.ok("h1", "vm-start shop");
        let mut guest =
            in_client(lab, || eventually("the guest", LIMIT, || TinyGuest::connect_patiently(TinyImage::ADDRESS)));
        (0..DISK_MIB).step_by(16).for_each(|first| guest.fill(first, 16, 1).expect("the guest writes"));
        sites.add("h3", "--every 3s");
        let taken = sites.wait("h3", "the first round", |one| one.taken.is_some()).taken;
        Self {
            sites,
            guest,
            rng: Rng::with_seed(1),
            area_mib,
            round: 1,
            taken,
            _link: sites.slow_link(&["h1"], API_PORT),
        }
    }

    /// The time of the next round, in milliseconds.
    fn step(&mut self) -> f64 {
        self.round += 1;
        for _ in 0..WRITES_OF_ROUND {
            self.guest.write_slot(self.rng.u64(..self.area_mib * 256), self.round).expect("the guest writes");
        }
        // Each look costs processor time.
        let copy = self.sites.wait("h3", "a round", |one| {
            std::thread::sleep(Duration::from_secs(u64::from(one.taken == self.taken)));
            one.taken > self.taken
        });
        let round = copy.last_round.expect("a round has ended");
        eprintln!("round {}: {round:?}", self.round);
        self.taken = copy.taken;
        number(round.took_ms)
    }

    fn until(&mut self, last: u64) -> Vec<f64> {
        (self.round..last).map(|_| self.step()).collect()
    }
}

pub fn measure(rounds: u64, area_mib: u64) -> Figures {
    let lab = TestLab::up(3, 0);
    let mut old = Series::begin(&lab, area_mib);
    old.until(rounds - NEIGHBOURS - 1);
    let other_lab = TestLab::up(3, 0);
    let mut young = Series::begin(&other_lab, area_mib);
    young.until(10 - NEIGHBOURS - 1);
    let (early_ms, late_ms) = std::thread::scope(|scope| {
        let late = scope.spawn(|| median(old.until(rounds + NEIGHBOURS)));
        (median(young.until(10 + NEIGHBOURS)), late.join().expect("the rounds end"))
    });
    old.sites.assert_equal();
    [
        ("rounds", number(rounds)),
        ("area_mib", number(area_mib)),
        ("round_10_ms", early_ms),
        ("last_round_ms", late_ms),
        ("last_round_to_round_10", late_ms / early_ms),
    ]
    .into()
}
