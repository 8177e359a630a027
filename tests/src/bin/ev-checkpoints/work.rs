//! Work that the tiny guest does in a given time at Level 3, as a ratio to the same guest without protection.

use std::time::{Duration, Instant};

use ev_tests::{
    Pool, System, TestLab, TinyGuest, TinyImage, Transfer, answer_times_ms, eventually, in_client, percentile,
};

use super::turns::Turns;
use super::{BOOT_LIMIT, MEASURED, MEMORY_MIB};

/// How much all processors write and verify in turn: little enough for a processor's cache, and 400 MB/s of other pages.
const PROCESSOR_BOUND: &str = "ev.memory=1";
pub const DIRTYING: &str = "ev.memory=96";
const STREAM_TIME: Duration = Duration::from_secs(5);

/// Name and value of each figure.
pub fn figures(lab: &TestLab, pool: Pool<'_>, wanted: impl Fn(&str) -> bool) -> Vec<(&'static str, f64)> {
    let tiny = TinyImage::find();
    let start = |vm, arguments: Vec<String>| {
        let system = System::unprotected(lab, pool, vm, &arguments);
        system.boot_id();
        system
    };
    let mut figures = Vec::new();
    let busy = [("ratio_cpu", "cpu", PROCESSOR_BOUND), ("ratio_dirty", "dirty", DIRTYING)];
    for (name, vm, parameters) in busy.into_iter().filter(|(_, vm, _)| wanted(vm)) {
        let system = start(vm, tiny.create_measured_arguments(vm, MEMORY_MIB, parameters));
        let turns = Turns::take(&system, || pages_per_s_during(lab, || std::thread::sleep(MEASURED)).0);
        figures.push(turns.ratio(name, |per_s| *per_s));
    }
    if wanted("busy") {
        figures.extend(beside_a_busy_thread(&start(
            "busy",
            tiny.create_small_measured_arguments("busy", PROCESSOR_BOUND),
        )));
    }
    if wanted("tcp") {
        figures.extend(streams(&start("tcp", tiny.create_measured_arguments("tcp", MEMORY_MIB, ""))));
    }
    figures
}

/// A busy guest runs for several pauses' time between two checkpoints, and its answers wait for that long.
fn beside_a_busy_thread(system: &System<'_>) -> [(&'static str, f64); 2] {
    let ask = || percentile(&answer_times_ms(TinyImage::ADDRESS, "ping", MEASURED), 50);
    let turns = Turns::take(system, || pages_per_s_during(system.lab, ask));
    [turns.added("added_delay_busy_ms", |(_, ms)| *ms), turns.ratio("ratio_busy_thread", |(per_s, _)| *per_s)]
}

fn streams(system: &System<'_>) -> Vec<(&'static str, f64)> {
    let kib_per_s = |transfer: Transfer| in_client(system.lab, || transfer.kib_per_s(TinyImage::ADDRESS, STREAM_TIME));
    let both_ways = || [Transfer::Receives, Transfer::Sends].map(kib_per_s);
    let turns = Turns::take(system, || [both_ways(), system.lab.at_gigabit(both_ways)].concat());
    let names = ["ratio_receive", "ratio_send", "ratio_receive_gigabit", "ratio_send_gigabit"];
    names.into_iter().enumerate().map(|(index, name)| turns.ratio(name, |rates| rates[index])).collect()
}

/// The speed of the guest's own verification while the client does this.
fn pages_per_s_during<T: Send>(lab: &TestLab, work: impl FnOnce() -> T + Send) -> (f64, T) {
    in_client(lab, || {
        let pages =
            || eventually("the guest to answer", BOOT_LIMIT, || TinyGuest::connect(TinyImage::ADDRESS)?.memory_pages());
        let (before, start) = (pages(), Instant::now());
        let outcome = work();
        let count = u32::try_from(pages() - before).expect("the pages of some seconds");
        (f64::from(count) / start.elapsed().as_secs_f64(), outcome)
    })
}
