//! `ev vm-candidacy --measure` predicts the delay of Level 3, and gives way to everything else.

use std::time::Duration;

use ev_api::measure::Level3Cost;
use ev_tests::{DebianGuest, Load, Pool, Postgres, Stream, System, TestLab, TinyImage, eventually};

const LIMIT: Duration = Duration::from_secs(300);
/// The speed of a shared machine can halve within a minute. So predictions and Level 3 take turns, and the median ratio counts.
const PAIRS: usize = 5;
/// The real delay is that of the last 1,024 frames. In this time, they replace most of those of the synchronisation.
const REAL_TIME: Duration = Duration::from_secs(10);

fn measure(system: &System<'_>, time: &str) -> Result<Level3Cost, String> {
    system.pool.try_json("h1", &["vm-candidacy", system.vm, "--measure", time]).map_err(|failure| failure.to_string())
}

/// Returns the predicted delay and the real one, in microseconds.
fn predict_and_protect(system: &System<'_>) -> (u64, u64) {
    system.pool.ok("h1", &["vm-protect", system.vm, "--level", "2", "--wait"]);
    system.wait("h1", "the standby to be released", |view| view.level == 2 && view.memory.is_none());
    system.pool.wait_in_sync("h1", system.vm, LIMIT);
    let generation = system.view("h1").generation;
    let predicted = measure(system, "7s").expect("measures");
    println!("predicted: {predicted:?}");
    assert!(predicted.frames > 0 && predicted.bytes_per_s > 0 && predicted.stood_still_permille > 0);
    assert_eq!(system.view("h1").generation, generation, "the record is unchanged");
    system.pool.ok("h1", &["vm-protect", system.vm, "--level", "3", "--wait"]);
    system.protected("h1");
    std::thread::sleep(REAL_TIME);
    let real = system.pool.vm("h1", system.vm).level3.expect("it is at Level 3");
    println!("real: {real:?}");
    (predicted.latency_median_us, real.latency_median_us)
}

fn assert_predicts(system: &System<'_>) {
    let pairs = [(); PAIRS].map(|()| predict_and_protect(system));
    let mut percents = pairs.map(|(predicted, real)| predicted * 100 / real);
    println!("predicted and real delays: {pairs:?} µs, which is {percents:?} %");
    percents.sort_unstable();
    assert!((67..=150).contains(&percents[PAIRS / 2]), "{percents:?} %");
}

fn tiny<'a>(lab: &'a TestLab, parameters: &str) -> System<'a> {
    let arguments = TinyImage::find().create_measured_arguments("tiny", 256, parameters);
    System::unprotected(lab, Pool::create(lab), "tiny", &arguments)
}

fn assert_predicts_for_a_stream(system: &System<'_>) {
    let stream = Stream::start(system.lab, TinyImage::ADDRESS);
    system.goes_on(&stream);
    assert_predicts(system);
    // The measurement has not spoilt the checkpoints that followed it.
    system.kill_active(&stream, "h1");
    system.unnoticed(stream, &["h1", "h2"]);
}

#[test]
fn the_delay_of_an_idle_guest_is_predicted() {
    let lab = TestLab::up(2, 1);
    let system = tiny(&lab, "");
    system.boot_id();
    let silent = measure(&system, "5s").expect("measures");
    println!("without a client: {silent:?}");
    assert!(silent.frames == 0 && silent.latency_median_us > silent.pause_median_us);
    assert_predicts_for_a_stream(&system);
}

#[test]
fn the_delay_of_a_guest_that_writes_memory_is_predicted() {
    assert_predicts_for_a_stream(&tiny(&TestLab::up(2, 1), "ev.dirty=5000/0"));
}

#[test]
fn the_delay_of_a_database_is_predicted() {
    let lab = TestLab::up(2, 1);
    let system = System::unprotected(&lab, Pool::create(&lab), "db01", &DebianGuest::find().import_arguments("db01"));
    let load = Load::start(&lab, 0, Postgres::connect_patiently);
    load.wait_for_more(1_000, LIMIT);
    assert_predicts(&system);
    assert_eq!(load.stop().reconnects, 0);
}

/// Brings `event` about during a measurement, and returns the error with which that ends.
fn interrupted(system: &System<'_>, event: impl FnOnce()) -> String {
    std::thread::scope(|scope| {
        // The refusal of one request shows that the other one is under way.
        let mut requests = Vec::from([(); 2].map(|()| scope.spawn(|| measure(system, "2m"))));
        let refused = eventually("one of two requests to be refused", LIMIT, || {
            requests.iter().position(|request| request.is_finished()).ok_or("both are under way")
        });
        let mut error_of = |index: usize| requests.remove(index).join().expect("no panic").expect_err("no result");
        let refusal = error_of(refused);
        assert!(refusal.contains("another one is under way"), "{refusal}");
        event();
        error_of(0)
    })
}

#[test]
fn a_killed_am_or_a_move_ends_the_measurement_and_the_guest_does_not_notice() {
    let lab = TestLab::up(2, 1);
    let (system, stream) = System::tiny_unprotected(&lab);
    for time in ["0", "4s", "11m"] {
        assert!(measure(&system, time).expect_err(time).contains("5 to 600 seconds"));
    }
    let killed = interrupted(&system, || {
        system.goes_on(&stream);
        assert_eq!(lab.kill_program("h1", "ev-am").expect("on"), 1);
    });
    assert!(killed.contains("to measure again"), "{killed}");
    system.goes_on(&stream);
    // With mirrored disks, the move needs checkpoints at once.
    system.pool.ok("h1", &["vm-protect", system.vm, "--level", "2", "--wait"]);
    let moved = interrupted(&system, || {
        system.goes_on(&stream);
        system.pool.ok("h1", &["vm-move", system.vm, "--to", "h2"]);
    });
    assert!(moved.contains("is being moved") || moved.contains("ends or moves"), "{moved}");
    system.goes_on(&stream);
    system.unnoticed(stream, &["h1", "h2"]);
}
