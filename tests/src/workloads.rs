//! What the clients of benchmarks do with the tiny guest. Call these in the client's network: see [`crate::in_client`].

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use crate::TinyGuest;

const STREAM_PORT: u16 = 7001;
/// Between two questions. It varies, so that questions do not keep step with checkpoints.
const REST_US: std::ops::Range<u64> = 10_000..30_000;

/// A percentile of the values. The 50th is their median.
///
/// # Panics
/// If there are none.
pub fn percentile(values: &[f64], percent: usize) -> f64 {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    *sorted.get(sorted.len().saturating_sub(1) * percent / 100).expect("something was measured")
}

/// Sends one command at a time, with a rest before each. Returns how long each answer took, in milliseconds.
///
/// # Panics
/// If the guest does not answer, or refuses the command.
pub fn answer_times_ms(address: &str, command: &str, time: Duration) -> Vec<f64> {
    let mut guest = TinyGuest::connect_patiently(address).expect("the guest listens");
    let (mut times, start) = (Vec::new(), Instant::now());
    while start.elapsed() < time {
        std::thread::sleep(Duration::from_micros(fastrand::u64(REST_US)));
        let asked = Instant::now();
        let answer = guest.call(command).expect("the guest answers");
        times.push(asked.elapsed().as_secs_f64() * 1_000.0);
        assert!(answer.first().is_some_and(|word| word != "error"), "{command}: {answer:?}");
    }
    times
}

/// Flushed writes of 4 KiB in a second. Each client waits for one write before it sends the next.
///
/// # Panics
/// If a write fails.
pub fn flushed_writes_per_s(address: &str, clients: u64, time: Duration) -> f64 {
    let write = |slot: u64| {
        let mut guest = TinyGuest::connect_patiently(address).expect("the guest listens");
        // The first write of a slot allocates its block.
        guest.write_slot(slot, 0).expect("the guest writes");
        let (mut count, start) = (0_u32, Instant::now());
        while start.elapsed() < time {
            count += 1;
            guest.write_slot(slot, count.into()).expect("the guest writes");
        }
        f64::from(count) / start.elapsed().as_secs_f64()
    };
    std::thread::scope(|scope| {
        let threads: Vec<_> = (0..clients).map(|slot| scope.spawn(move || write(slot))).collect();
        threads.into_iter().map(|thread| thread.join().expect("each client ends well")).sum()
    })
}

/// What the guest does with a stream of bytes over TCP.
#[derive(Debug, Clone, Copy)]
pub enum Transfer {
    Sends,
    Receives,
}

impl Transfer {
    /// # Panics
    /// If the connection fails.
    pub fn kib_per_s(self, address: &str, time: Duration) -> f64 {
        let mut guest = TcpStream::connect((address, STREAM_PORT)).expect("the guest listens");
        guest.write_all(if matches!(self, Self::Sends) { b"s" } else { b"r" }).expect("the guest reads");
        let (mut bytes, mut moved, start) = (vec![0; 64 << 10], 0, Instant::now());
        while start.elapsed() < time {
            let step = match self {
                Self::Sends => guest.read(&mut bytes),
                Self::Receives => guest.write(&bytes),
            };
            moved += step.expect("the connection holds");
        }
        f64::from(u32::try_from(moved >> 10).expect("the KiB of some seconds")) / start.elapsed().as_secs_f64()
    }
}
