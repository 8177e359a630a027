//! Level 3 beside QEMU's COLO, with the same guest, storage and client: `cargo xtask bench peers` runs it. One JSON object on standard output.
//!
//! Each round makes a lab for Evenkeel, and then one for COLO. Each figure is the median of the rounds.

mod colo;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use ev_tests::{
    Pool, Stream, System, TestLab, TinyGuest, TinyImage, answer_times_ms, eventually, flushed_writes_per_s, in_client,
    percentile,
};
use serde_json::json;

use self::colo::Colo;

const ANSWERS_TIME: Duration = Duration::from_secs(6);
const WRITES_TIME: Duration = Duration::from_secs(4);
/// After protection has begun, before anything is measured.
const SETTLING: Duration = Duration::from_secs(3);
const LIMIT: Duration = Duration::from_secs(300);
/// Before and after a death.
const ANSWERS: u64 = 100;

type Figures = BTreeMap<String, f64>;

/// What the client sees.
struct Seen {
    /// Answers that two copies of a guest give alike.
    alike_ms: Vec<f64>,
    /// Answers with the time in them.
    clock_ms: Vec<f64>,
    write1_per_s: f64,
    write8_per_s: f64,
}

impl Seen {
    /// The answers with the time come last, because the pauses are read after them. `before_clock` is called just before.
    fn measure(lab: &TestLab, before_clock: impl FnOnce()) -> Self {
        let address = TinyImage::ADDRESS;
        let (alike_ms, [write1_per_s, write8_per_s]) = in_client(lab, || {
            eventually("the guest", LIMIT, || TinyGuest::connect(address)?.boot_id());
            (
                answer_times_ms(address, "ping", ANSWERS_TIME),
                [1, 8].map(|clients| flushed_writes_per_s(address, clients, WRITES_TIME)),
            )
        });
        before_clock();
        let clock_ms = in_client(lab, || answer_times_ms(address, "clock", ANSWERS_TIME));
        Self { alike_ms, clock_ms, write1_per_s, write8_per_s }
    }

    fn compared_with(&self, alone: &Self) -> Vec<(&'static str, f64)> {
        let added = |of: fn(&Self) -> &[f64], percent| percentile(of(self), percent) - percentile(of(alone), percent);
        vec![
            ("added_delay_ms", added(|seen| &seen.alike_ms, 50)),
            ("added_delay_p99_ms", added(|seen| &seen.alike_ms, 99)),
            ("added_delay_clock_ms", added(|seen| &seen.clock_ms, 50)),
            ("added_delay_clock_p99_ms", added(|seen| &seen.clock_ms, 99)),
            ("write1_per_s", self.write1_per_s),
            ("write1_ratio", self.write1_per_s / alone.write1_per_s),
            ("write8_per_s", self.write8_per_s),
            ("write8_ratio", self.write8_per_s / alone.write8_per_s),
        ]
    }
}

/// `ev-peers ROUNDS LIBRARY`. The library is the example `colo_under_emulation`.
fn main() {
    let mut words = std::env::args().skip(1);
    let rounds: usize = words.next().and_then(|text| text.parse().ok()).expect("the number of rounds");
    let library = PathBuf::from(words.next().expect("the library for COLO"));
    TestLab::remove_all_at_ctrl_c();
    let arguments = TinyImage::find().create_small_measured_arguments("tiny", "");
    let round = |number| {
        let (ours, cpu_model) = of_evenkeel(&arguments);
        let theirs = of_colo(&colo::Guest { arguments: &arguments, cpu_model: &cpu_model, library: &library });
        let figures = side_by_side(ours, theirs);
        eprintln!("round {number}: {figures:.2?}");
        figures
    };
    let rounds: Vec<Figures> = (1..=rounds).map(round).collect();
    let median = |name: &String| percentile(&rounds.iter().map(|round| round[name]).collect::<Vec<_>>(), 50);
    println!("{}", json!(rounds[0].keys().map(|name| (name.clone(), median(name))).collect::<Figures>()));
}

fn side_by_side(ours: Vec<(&str, f64)>, theirs: Vec<(&str, f64)>) -> Figures {
    let mut figures: Figures = ours.into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
    figures.extend(theirs.into_iter().map(|(name, value)| (format!("colo_{name}"), value)));
    for name in ["write1_ratio", "write8_ratio"] {
        figures.insert(format!("{name}_to_colo"), figures[name] / figures[&format!("colo_{name}")]);
    }
    figures
}

fn ms(time: Duration) -> f64 {
    time.as_secs_f64() * 1_000.0
}

/// Also returns the processor model that the pool has chosen.
fn of_evenkeel(arguments: &[String]) -> (Vec<(&'static str, f64)>, String) {
    let lab = TestLab::up(2, 1);
    let system = System::unprotected(&lab, Pool::create(&lab), "tiny", arguments);
    // COLO always runs on an emulated processor here.
    let vm = system.pool.wait_vm("h1", system.vm, "QEMU", LIMIT, |vm| vm.accelerator.is_some());
    if vm.accelerator.as_deref() == Some("kvm") {
        eprintln!("Evenkeel's guest uses KVM, and COLO's is emulated. So the figures of the two can't be compared.");
    }
    let alone = Seen::measure(&lab, || ());
    system.pool.ok("h1", &["vm-protect", system.vm, "--level", "3", "--wait"]);
    let protected = system.protected("h1");
    std::thread::sleep(SETTLING);
    let mut figures = Seen::measure(&lab, || ()).compared_with(&alone);
    let view = system.view("h1");
    assert!(view.is_protected() && view.generation == protected.generation, "the standby was lost: {view:?}");
    let pause = Duration::from_micros(view.level3.expect("it is protected").pause_median_us);
    let stream = Stream::start(&lab, TinyImage::ADDRESS);
    let first = system.kill_active(&stream, "h1");
    system.bring_back(&stream, &first);
    let second = system.kill_active_with_links_up(&stream, &first.to);
    stream.stop();
    figures.extend([
        ("pause_median_ms", ms(pause)),
        ("blackout_ms", ms(first.blackout)),
        ("blackout_link_up_ms", ms(second.blackout)),
    ]);
    (figures, vm.cpu_model)
}

fn of_colo(guest: &colo::Guest<'_>) -> Vec<(&'static str, f64)> {
    let lab = TestLab::bare(2);
    let primary = Colo::start_primary(&lab, guest);
    let alone = Seen::measure(&lab, || ());
    let mut colo = Colo::protect(&lab, guest, primary);
    std::thread::sleep(SETTLING);
    let mut figures = Seen::measure(&lab, || drop(colo.take_pauses_ms())).compared_with(&alone);
    figures.push(("pause_median_ms", percentile(&colo.take_pauses_ms(), 50)));
    let stream = Stream::start(&lab, TinyImage::ADDRESS);
    stream.wait_for_more(ANSWERS, LIMIT);
    stream.take_longest_gap();
    colo.kill_primary_and_fail_over(&lab);
    stream.wait_for_more(ANSWERS, LIMIT);
    figures.push(("blackout_without_detection_ms", ms(stream.take_longest_gap())));
    stream.stop();
    figures
}
