//! A guest that does nothing: what a client waits longer, and what both hosts' processors do for it.

use std::time::Instant;

use ev_tests::{Pool, Stream, StreamReport, System, TestLab, TinyImage, answer_times_ms, in_client, percentile};
use serde_json::{Map, Value, json};

use super::vm::Vm;
use super::{MEASURED, MEMORY_MIB, SETTLING, deaths};

/// Latency, processor time, and then the deaths of its hosts.
pub fn measure(lab: &TestLab, pool: Pool<'_>, kills: usize) -> Map<String, Value> {
    let arguments = TinyImage::find().create_measured_arguments("tiny", MEMORY_MIB, "");
    let system = System::unprotected(lab, pool, "tiny", &arguments);
    system.boot_id();
    let vm = Vm::of(&system);
    let (alone, alone_share) = (latency(lab), processor_share(&vm));
    let alone_ms = single_answer_ms(lab);
    pool.ok("h1", &["vm-protect", system.vm, "--level", "3", "--wait"]);
    system.protected("h1");
    let (protected, share) = (latency(lab), processor_share(&vm));
    let (protected_ms, gigabit_ms) = (single_answer_ms(lab), lab.at_gigabit(|| single_answer_ms(lab)));
    eprintln!(
        "latency {:?} and {:?} (median), processors {alone_share:?} and {share:?} %",
        alone.latency(50),
        protected.latency(50)
    );
    let added = |percent| protected.latency(percent).saturating_sub(alone.latency(percent)).as_secs_f64() * 1_000.0;
    let mut measured = Map::new();
    let mut note = |name: &str, value: Value| measured.insert(name.to_owned(), value);
    note("added_latency_median_ms", json!(added(50)));
    note("added_latency_p99_ms", json!(added(99)));
    note("added_delay_ms", json!(protected_ms - alone_ms));
    note("added_delay_gigabit_ms", json!(gigabit_ms - alone_ms));
    note("idle_active_core_percent", json!((share[0] - alone_share[0]).max(0.0)));
    note("idle_standby_core_percent", json!((share[1] - alone_share[1]).max(0.0)));
    measured.extend(deaths::measure(&vm, &system, kills));
    measured
}

/// What a client sees that sends a message every 5 ms.
fn latency(lab: &TestLab) -> StreamReport {
    std::thread::sleep(SETTLING);
    let stream = Stream::start(lab, TinyImage::ADDRESS);
    std::thread::sleep(MEASURED);
    stream.stop()
}

/// The median for a client that sends one question at a time.
fn single_answer_ms(lab: &TestLab) -> f64 {
    percentile(&in_client(lab, || answer_times_ms(TinyImage::ADDRESS, "ping", MEASURED)), 50)
}

/// Percent of a core that the VM's programs take while nobody talks to it, on `h1` (active) and `h2`.
fn processor_share(vm: &Vm<'_>) -> [f64; 2] {
    std::thread::sleep(SETTLING);
    let (before, start) = (vm.processor_s(), Instant::now());
    std::thread::sleep(MEASURED);
    let (after, seconds) = (vm.processor_s(), start.elapsed().as_secs_f64());
    [after[0] - before[0], after[1] - before[1]].map(|taken_s| taken_s / seconds * 100.0)
}
