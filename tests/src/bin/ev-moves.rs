//! Measures moves of a Level 2 VM, and QEMU's own migration of the same guest over the same link. Prints one JSON object on standard
//! output. `cargo xtask bench move` runs this program.
//!
//! A client speaks with the guest all the time. The fields of the second case begin with `small_`.

use std::time::{Duration, Instant};

use ev_tests::{PlainQemu, Pool, Stream, System, TestLab, TinyImage, eventually};
use serde_json::{Map, Value, json};

const LIMIT: Duration = Duration::from_secs(180);
/// The client gets this number of answers between two moves.
const ANSWERS: u64 = 200;
/// The guest fills 512 MiB with data that can't be compressed, and then writes 500 pages again and again.
const WORK: &str = "ev.memory=512/3600000 ev.dirty=500/20";
const LINK_BITS_PER_S: u64 = 1_000_000_000;

/// Sorted, one for each move.
#[derive(Default)]
struct Times {
    totals: Vec<Duration>,
    blackouts: Vec<Duration>,
}

fn measure(lab: &TestLab, address: &'static str, runs: usize, mut move_to: impl FnMut(&str)) -> Times {
    let (stream, mut times) = (Stream::start(lab, address), Times::default());
    eventually("the guest's data", LIMIT, || (stream.memory().rounds > 0).then_some(()).ok_or("not yet"));
    stream.wait_for_more(ANSWERS, LIMIT);
    for to in ["h2", "h1"].into_iter().cycle().take(runs) {
        stream.take_longest_gap();
        let start = Instant::now();
        move_to(to);
        let total = start.elapsed();
        stream.wait_for_more(ANSWERS, LIMIT);
        let blackout = stream.take_longest_gap();
        eprintln!("{address} to {to} in {total:.2?}, no answer for {blackout:.0?}");
        times.totals.push(total);
        times.blackouts.push(blackout);
    }
    stream.stop();
    times.totals.sort_unstable();
    times.blackouts.sort_unstable();
    times
}

fn compare(arguments: &[String], bits_per_s: Option<u64>, runs: usize) -> [(&'static str, Value); 6] {
    let lab = TestLab::up(2, 1);
    let System { pool, vm, .. } = System::unprotected(&lab, Pool::create(&lab), "tiny", arguments);
    pool.ok("h1", &["vm-protect", vm, "--level", "2", "--wait"]);
    for host in ["h1", "h2"].into_iter().filter(|_| bits_per_s.is_some()) {
        lab.set_private_rate(host, bits_per_s);
    }
    let ours = measure(&lab, TinyImage::ADDRESS, runs, |to| drop(pool.ok("h1", &["vm-move", vm, "--to", to])));
    let mut plain = PlainQemu::start(&lab, pool.vm("h1", vm), arguments);
    pool.ok("h1", &["vm-force-off", vm, "--wait"]);
    let qemus = measure(&lab, PlainQemu::ADDRESS, runs, |to| plain.migrate(to));
    let median = |times: &[Duration]| times[times.len() / 2];
    [
        ("blackout_median_ms", json!(median(&ours.blackouts).as_millis())),
        ("blackout_worst_ms", json!(ours.blackouts[runs - 1].as_millis())),
        ("qemu_blackout_median_ms", json!(median(&qemus.blackouts).as_millis())),
        ("total_median_ms", json!(median(&ours.totals).as_millis())),
        ("qemu_total_median_ms", json!(median(&qemus.totals).as_millis())),
        ("total_ratio_to_qemu", json!(median(&ours.totals).div_duration_f64(median(&qemus.totals)))),
    ]
}

fn main() {
    let runs: usize = std::env::args().nth(1).and_then(|text| text.parse().ok()).unwrap_or(10).max(1);
    let image = TinyImage::find();
    let mut figures = Map::from_iter([("runs".to_owned(), json!(runs))]);
    for (prefix, arguments, rate) in [
        ("", image.create_measured_arguments("tiny", 1024, WORK), Some(LINK_BITS_PER_S)),
        ("small_", image.create_verifying_arguments("tiny", "64M", TinyImage::ADDRESS), None),
    ] {
        figures.extend(compare(&arguments, rate, runs).map(|(name, value)| (format!("{prefix}{name}"), value)));
    }
    println!("{}", Value::Object(figures));
}
