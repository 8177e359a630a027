//! PostgreSQL at Level 2 under pgbench: its rounds, its speed with and without them, a disaster, and the way back.

use std::path::PathBuf;
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use ev_api::site::SiteVmView;
use ev_tests::{DebianGuest, Postgres, Sites, TestLab, eventually, in_client};
use jiff::Timestamp;

use crate::states::{changed_bytes, link_bytes, newest};
use crate::{API_PORT, Figures, number, rsync};

const LIMIT: Duration = Duration::from_secs(600);
/// Intervals with a standby site. Each lies between two without one.
const TURNS: usize = 8;
const OFFICE: [&str; 2] = ["h1", "h2"];

/// pgbench, as fast as the guest can.
struct Clients {
    pgbench: Child,
    database: Postgres,
}

impl Clients {
    fn start(lab: &TestLab) -> Self {
        let database = connect(lab);
        let pgbench =
            Postgres::pgbench(lab, &["--client", "4", "--time", "86400", "--progress", "5", "--progress-timestamp"])
                .stdout(Stdio::null())
                .spawn();
        Self { pgbench: pgbench.expect("pgbench starts"), database }
    }

    /// Transactions a second. The checkpoint gives each interval the same beginning, and each round scattered pages.
    fn speed(&mut self, time: Duration) -> f64 {
        let (first, begun) = (self.database.transactions().expect("it answers"), Instant::now());
        self.database.checkpoint().expect("it answers");
        std::thread::sleep(time.saturating_sub(begun.elapsed()));
        assert!(matches!(self.pgbench.try_wait(), Ok(None)), "pgbench has ended");
        (self.database.transactions().expect("it answers") - first) / begun.elapsed().as_secs_f64()
    }
}

impl Drop for Clients {
    fn drop(&mut self) {
        let _has_ended = self.pgbench.kill().and_then(|()| self.pgbench.wait());
    }
}

fn connect(lab: &TestLab) -> Postgres {
    in_client(lab, || eventually("the database", LIMIT, Postgres::connect_patiently))
}

/// Waits for a state from after this time. It looks seldom, to leave the processors to the guest.
fn state_after(sites: Sites<'_>, host: &str, time: Timestamp) -> (Timestamp, SiteVmView) {
    eventually("a round", LIMIT, || {
        std::thread::sleep(Duration::from_secs(2));
        let copy = sites.wait(host, "the copy", |_| true);
        copy.taken.filter(|taken| *taken > time).map(|taken| (taken, copy.clone())).ok_or(format!("{copy:?}"))
    })
}

/// One interval with its round.
#[derive(Debug)]
struct Turn {
    speed: f64,
    /// The greatest age of the older state.
    age_s: f64,
    round_s: f64,
    sent_bytes: f64,
    disks: [PathBuf; 2],
}

fn with_standby(sites: Sites<'_>, clients: &mut Clients, every: Duration) -> Turn {
    let begun = Timestamp::now();
    sites.add("h3", &format!("--every {}s --keep-last 20", every.as_secs()));
    // This round has no base, and compares hashes.
    let (taken, _) = state_after(sites, "h3", begun);
    let (old, before) = (newest(sites, "h3"), link_bytes(sites));
    eprintln!("an interval with a standby site begins at {}", Timestamp::now().as_second());
    let turn = std::thread::scope(|scope| {
        let speed = scope.spawn(|| clients.speed(every));
        let round = state_after(sites, "h3", taken).1.last_round.expect("a round has ended");
        let (age_s, sent_bytes) = (Timestamp::now().duration_since(taken).as_secs_f64(), link_bytes(sites) - before);
        let (round_s, disks) = (number(round.took_ms) / 1_000.0, [old, newest(sites, "h3")]);
        Turn { speed: speed.join().expect("pgbench runs"), age_s, round_s, sent_bytes, disks }
    });
    end_copies(sites);
    turn
}

/// The office also loses its snapshot, whose shared blocks cost the guest time.
fn end_copies(sites: Sites<'_>) {
    sites.ok("h3", "standby-remove office");
    sites.ok("h1", "standby-revoke depot");
    let folders = OFFICE.map(|host| sites.folder(host).join("snapshots"));
    eventually("the office to delete its snapshots", LIMIT, || {
        folders.iter().flat_map(std::fs::read_dir).flatten().next().map_or(Ok(()), |left| Err(format!("{left:?}")))
    });
}

/// A median would hide one interval in which the guest was held up.
fn mean_and_error(values: &[f64]) -> (f64, f64) {
    let count = number(values.len().try_into().expect("there are few"));
    let mean = values.iter().sum::<f64>() / count;
    let variance = values.iter().map(|value| (value - mean).powi(2)).sum::<f64>() / (count - 1.0);
    (mean, (variance / count).sqrt())
}

fn rounds(sites: Sites<'_>, every: Duration) -> Figures {
    let _link = sites.slow_link(&OFFICE, API_PORT);
    let mut clients = Clients::start(sites.lab);
    clients.speed(every / 4);
    let (mut before, mut turns, mut ratios) = (clients.speed(every), Vec::new(), Vec::new());
    for _ in 0..TURNS {
        let (turn, after) = (with_standby(sites, &mut clients, every), clients.speed(every));
        eprintln!("{before:.1} transactions a second before, {after:.1} after: {turn:?}");
        ratios.push(turn.speed / before.midpoint(after));
        turns.push(turn);
        before = after;
    }
    drop(clients);
    let changed: Vec<f64> = turns.iter().map(|turn| changed_bytes(&turn.disks[0], &turn.disks[1])).collect();
    let (last, (ratio, error)) = (&turns[TURNS - 1], mean_and_error(&ratios));
    let mut figures = rsync::measure(sites, &last.disks[0], &last.disks[1]);
    figures.extend([
        (
            "sent_to_changed",
            turns.iter().zip(&changed).map(|(turn, changed)| turn.sent_bytes / changed).fold(0.0, f64::max),
        ),
        ("age_beyond_interval_s", turns.iter().map(|turn| turn.age_s).fold(0.0, f64::max) - every.as_secs_f64()),
        ("guest_speed_ratio_lowest", ratios.iter().copied().fold(f64::MAX, f64::min)),
        ("guest_speed_ratio_highest", ratios.iter().copied().fold(0.0, f64::max)),
        ("guest_speed_ratio", ratio),
        ("guest_speed_ratio_standard_error", error),
        ("transactions_per_s", last.speed),
        ("changed_bytes", changed[TURNS - 1]),
        ("round_bytes", last.sent_bytes),
        ("round_s", last.round_s),
    ]);
    figures
}

/// The seconds from the command until QEMU runs the guest. The VM stays off when the lost hosts return.
fn disaster(sites: Sites<'_>, lost: &[&str], to: &str) -> f64 {
    sites.ok(lost[0], "vm-force-off shop --wait");
    lost.iter().for_each(|host| sites.lab.kill(host).expect("the host is on"));
    let begun = Instant::now();
    sites.ok(to, "standby-start shop --other-site-is-off --yes --wait --timeout 600");
    begun.elapsed().as_secs_f64()
}

/// The ratio of sent to changed bytes.
fn failback(sites: Sites<'_>, every: Duration) -> f64 {
    let common = newest(sites, "h3");
    Clients::start(sites.lab).speed(every / 2);
    OFFICE.iter().for_each(|host| sites.lab.start(host).expect("the host is off"));
    sites.wait_for("h1", "standby-list", "conflict", true);
    sites.ok("h1", "standby-yield shop");
    let (_link, before) = (sites.slow_link(&["h3"], API_PORT), link_bytes(sites));
    sites.add("h1", "--every 1h");
    state_after(sites, "h1", Timestamp::MIN);
    (link_bytes(sites) - before) / changed_bytes(&common, &newest(sites, "h1"))
}

fn one_round(sites: Sites<'_>) {
    let begun = Timestamp::now();
    sites.add("h3", "--every 1m --keep-last 20");
    state_after(sites, "h3", begun);
    sites.ok("h3", "standby-set office --every 1h");
}

pub fn measure(every_s: u64) -> Figures {
    let (lab, every) = (TestLab::up(3, 1), Duration::from_secs(every_s));
    let sites = Sites::create(&lab);
    sites.pool.ok("h1", &DebianGuest::find().import_arguments(Sites::VM));
    sites.ok("h1", "vm-start shop");
    sites.ok("h1", "vm-protect shop --level 2 --wait");
    connect(&lab);
    assert!(
        Postgres::pgbench(&lab, &["--initialize", "--quiet", "--scale", "10"])
            .status()
            .is_ok_and(|status| status.success())
    );
    // The first copy has a link without a limit.
    one_round(sites);
    end_copies(sites);
    let mut figures = rounds(sites, every);
    eprintln!("{figures:?}");

    one_round(sites);
    figures.insert("start_s", disaster(sites, &OFFICE, "h3"));
    let started = Instant::now();
    connect(&lab);
    figures.insert("boot_s", started.elapsed().as_secs_f64());
    figures.insert("failback_sent_to_changed", failback(sites, every));
    let disk_bytes = sites.pool.vm("h3", Sites::VM).disks[0].size_bytes;
    sites.ok("h3", &format!("disk-grow shop 0 --size {}M", (10 * disk_bytes) >> 20));
    sites.ok("h1", "standby-set depot --every 30s");
    state_after(sites, "h1", Timestamp::now());
    figures.insert("large_start_s", disaster(sites, &["h3"], "h1"));
    assert_eq!(sites.pool.vm("h1", Sites::VM).disks[0].size_bytes, 10 * disk_bytes);
    figures.extend([("every_s", number(every_s)), ("disk_bytes", number(disk_bytes))]);
    figures
}
