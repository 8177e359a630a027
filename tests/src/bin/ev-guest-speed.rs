//! The speed inside a guest at Level 2, beside the same guest on plain QEMU with a raw file and a TAP device. `cargo xtask bench guest`
//! runs it. One JSON object on standard output.
//!
//! Both guests run on `h1`, and take turns. Each figure is the median of the rounds.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use ev_tests::{PlainQemu, Pool, System, TestLab, TinyGuest, TinyImage, eventually, in_client};
use serde_json::{Map, Value, json};

const STREAM_PORT: u16 = 7001;
const MEMORY_MIB: u32 = 1024;
/// As [`TinyImage::create_measured_arguments`] makes it.
const DISK_MIB: u64 = 256;
const ROUNDS: usize = 5;
const MEASURED_MS: u32 = 2_000;
const LIMIT: Duration = Duration::from_secs(300);

/// What a guest does.
#[derive(Clone, Copy)]
enum Load {
    /// Arguments of the guest's command `speed`.
    Asked(&'static str),
    Sends,
    Receives,
}

const LOADS: [(&str, Load); 9] = [
    ("write_1m", Load::Asked("write 1024 4")),
    ("write_4k_1", Load::Asked("write 4 1")),
    ("write_4k_16", Load::Asked("write 4 16")),
    ("read_1m", Load::Asked("read 1024 4")),
    ("read_4k_1", Load::Asked("read 4 1")),
    ("read_4k_16", Load::Asked("read 4 16")),
    ("memory", Load::Asked("memory")),
    ("send", Load::Sends),
    ("receive", Load::Receives),
];

/// `ev-guest-speed [LOAD …]`: all loads if none is named.
fn main() {
    let wanted: Vec<String> = std::env::args().skip(1).collect();
    let lab = TestLab::up(2, 1);
    let arguments = TinyImage::find().create_measured_arguments("tiny", MEMORY_MIB, "");
    let system = System::unprotected(&lab, Pool::create(&lab), "tiny", &arguments);
    system.pool.ok("h1", &["vm-protect", system.vm, "--level", "2", "--wait"]);
    let _plain = PlainQemu::start(&lab, system.pool.vm("h1", system.vm), &arguments);
    let addresses = [TinyImage::ADDRESS, PlainQemu::ADDRESS];
    let mut figures = Map::new();
    in_client(&lab, || {
        for address in addresses {
            let mut guest = eventually("the guest", LIMIT, || TinyGuest::connect_patiently(address));
            guest.call(&format!("fill 0 {DISK_MIB} 1")).expect("the guest fills its disk");
        }
        for (name, load) in
            LOADS.into_iter().filter(|(name, _)| wanted.is_empty() || wanted.iter().any(|one| one == name))
        {
            let rounds: Vec<_> = (0..ROUNDS).map(|_| addresses.map(|address| per_s(address, load))).collect();
            let median = |of: fn(&[f64; 2]) -> f64| {
                let mut values: Vec<f64> = rounds.iter().map(of).collect();
                values.sort_by(f64::total_cmp);
                values[ROUNDS / 2]
            };
            eprintln!(
                "{name}: {:.0} a second, and {:.0} on plain QEMU",
                median(|both| both[0]),
                median(|both| both[1])
            );
            figures.insert(format!("ratio_{name}"), json!(median(|[ours, plain]| ours / plain)));
        }
    });
    println!("{}", Value::Object(figures));
}

/// Blocks, thousands of words, or KiB.
fn per_s(address: &str, load: Load) -> f64 {
    let count = match load {
        Load::Asked(words) => {
            let mut guest = TinyGuest::connect_patiently(address).expect("the guest answers");
            let answer = guest.call(&format!("speed {words} {MEASURED_MS}")).expect("the guest answers");
            answer[1].parse().unwrap_or_else(|_| panic!("the guest says {answer:?}"))
        }
        Load::Sends => stream(address, b's', |guest, bytes| guest.read(bytes)),
        Load::Receives => stream(address, b'r', |guest, bytes| guest.write(bytes)),
    };
    f64::from(count) * 1_000.0 / f64::from(MEASURED_MS)
}

fn stream(address: &str, first: u8, step: impl Fn(&mut TcpStream, &mut [u8]) -> std::io::Result<usize>) -> u32 {
    let mut guest = TcpStream::connect((address, STREAM_PORT)).expect("the guest listens");
    guest.write_all(&[first]).expect("the guest reads");
    let (mut bytes, mut moved) = (vec![0; 64 << 10], 0);
    let end = Instant::now() + Duration::from_millis(MEASURED_MS.into());
    while Instant::now() < end {
        moved += step(&mut guest, &mut bytes).expect("the connection holds");
    }
    u32::try_from(moved >> 10).expect("the KiB of some seconds")
}
