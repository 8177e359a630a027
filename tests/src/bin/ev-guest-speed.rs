//! The speed inside a guest at Level 2, beside the same guest on plain QEMU with a raw file and a TAP device. `cargo xtask bench guest`
//! runs it. One JSON object on standard output.
//!
//! Both guests run on `h1`, and take turns. Each figure is the median of the rounds.

use std::time::Duration;

use ev_tests::{
    PlainQemu, Pool, System, TestLab, TinyGuest, TinyImage, Transfer, VmProcesses, eventually, in_client, percentile,
};
use serde_json::{Map, Value, json};

const MEMORY_MIB: u32 = 1024;
/// As [`TinyImage::create_measured_arguments`] makes it.
const DISK_MIB: u64 = 256;
const ROUNDS: usize = 5;
const MEASURED: Duration = Duration::from_secs(2);
const LIMIT: Duration = Duration::from_secs(300);

/// What a guest does.
#[derive(Clone, Copy)]
enum Load {
    /// Arguments of the guest's command `speed`.
    Asked(&'static str),
    Stream(Transfer),
}

const LOADS: [(&str, Load); 9] = [
    ("write_1m", Load::Asked("write 1024 4")),
    ("write_4k_1", Load::Asked("write 4 1")),
    ("write_4k_16", Load::Asked("write 4 16")),
    ("read_1m", Load::Asked("read 1024 4")),
    ("read_4k_1", Load::Asked("read 4 1")),
    ("read_4k_16", Load::Asked("read 4 16")),
    ("memory", Load::Asked("memory")),
    ("send", Load::Stream(Transfer::Sends)),
    ("receive", Load::Stream(Transfer::Receives)),
];
/// Their blocks have 1 MiB.
const LARGE_LOADS: [&str; 2] = ["write_1m", "read_1m"];
const GIGABIT_LOAD: &str = "write_1m";

/// One load, once on each guest.
struct Round {
    ours_per_s: f64,
    plain_per_s: f64,
    /// Seconds of a processor for each 1,024 blocks: on the active host, on the standby, and of plain QEMU.
    processor_s: [f64; 3],
}

/// `ev-guest-speed [LOAD …]`: all loads if none is named.
fn main() {
    let wanted: Vec<String> = std::env::args().skip(1).collect();
    let lab = TestLab::up(2, 1);
    let arguments = TinyImage::find().create_measured_arguments("tiny", MEMORY_MIB, "");
    let system = System::unprotected(&lab, Pool::create(&lab), "tiny", &arguments);
    system.pool.ok("h1", &["vm-protect", system.vm, "--level", "2", "--wait"]);
    let plain = PlainQemu::start(&lab, system.pool.vm("h1", system.vm), &arguments);
    let ours = VmProcesses { lab: &lab, uuid: system.uuid() };
    in_client(&lab, || {
        for address in [TinyImage::ADDRESS, PlainQemu::ADDRESS] {
            let mut guest = eventually("the guest", LIMIT, || TinyGuest::connect_patiently(address));
            guest.call(&format!("fill 0 {DISK_MIB} 1")).expect("the guest fills its disk");
        }
    });
    let mut figures = Map::new();
    for (name, load) in LOADS.into_iter().filter(|(name, _)| wanted.is_empty() || wanted.iter().any(|one| one == name))
    {
        let rounds: Vec<Round> = (0..ROUNDS).map(|_| round(&ours, &plain, load)).collect();
        let median = |of: &dyn Fn(&Round) -> f64| percentile(&rounds.iter().map(of).collect::<Vec<_>>(), 50);
        eprintln!(
            "{name}: {:.0} a second, and {:.0} on plain QEMU",
            median(&|round| round.ours_per_s),
            median(&|round| round.plain_per_s)
        );
        figures.insert(format!("ratio_{name}"), json!(median(&|round| round.ours_per_s / round.plain_per_s)));
        if LARGE_LOADS.contains(&name) {
            for (index, whose) in ["active", "standby", "plain"].into_iter().enumerate() {
                figures.insert(
                    format!("{name}_{whose}_processor_s_per_gib"),
                    json!(median(&|round| round.processor_s[index])),
                );
            }
        }
        if name == GIGABIT_LOAD {
            figures.insert(format!("{name}_share_of_gigabit"), json!(share_of_gigabit(&lab, load)));
        }
    }
    println!("{}", Value::Object(figures));
}

fn round(ours: &VmProcesses<'_>, plain: &PlainQemu<'_>, load: Load) -> Round {
    let before = ours.processor_s();
    let ours_per_s = per_s(ours.lab, TinyImage::ADDRESS, load);
    let (after, plain_before) = (ours.processor_s(), plain.processor_s());
    let plain_per_s = per_s(ours.lab, PlainQemu::ADDRESS, load);
    let for_1024 = |taken_s: f64, per_s: f64| taken_s * 1_024.0 / (per_s * MEASURED.as_secs_f64());
    let [active, standby] = [0, 1].map(|host| for_1024(after[host] - before[host], ours_per_s));
    Round {
        ours_per_s,
        plain_per_s,
        processor_s: [active, standby, for_1024(plain.processor_s() - plain_before, plain_per_s)],
    }
}

/// How much of a link of 1 Gbit/s the guest's data fills. The headers of TLS, TCP and Ethernet take some of the rest.
fn share_of_gigabit(lab: &TestLab, load: Load) -> f64 {
    let mib_per_s: Vec<f64> = lab.at_gigabit(|| (0..ROUNDS).map(|_| per_s(lab, TinyImage::ADDRESS, load)).collect());
    percentile(&mib_per_s, 50) * f64::from(8 << 20) / 1e9
}

/// Blocks, thousands of words, or KiB.
fn per_s(lab: &TestLab, address: &str, load: Load) -> f64 {
    in_client(lab, || match load {
        Load::Asked(words) => {
            let mut guest = TinyGuest::connect_patiently(address).expect("the guest answers");
            let answer = guest.call(&format!("speed {words} {}", MEASURED.as_millis())).expect("the guest answers");
            answer[1].parse::<f64>().unwrap_or_else(|_| panic!("the guest says {answer:?}")) / MEASURED.as_secs_f64()
        }
        Load::Stream(transfer) => transfer.kib_per_s(address, MEASURED),
    })
}
