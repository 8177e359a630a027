//! Many quiet guests at Level 3: how much later they answer beside one that writes memory as fast as it can.

use std::time::{Duration, Instant};

use ev_tests::{Pool, System, TestLab, TinyGuest, TinyImage, eventually, in_client};

use super::work::DIRTYING;
use super::{MEASURED, MEMORY_MIB, SETTLING};

const QUIET_GUESTS: usize = 19;
/// Between two questions, each to another guest.
const REST: Duration = Duration::from_millis(20);
const LIMIT: Duration = Duration::from_secs(300);

/// Name and value of each figure. The guests end after that.
pub fn figures(lab: &TestLab, pool: Pool<'_>) -> Vec<(&'static str, f64)> {
    let image = TinyImage::find().light();
    let guests: Vec<_> =
        (0..QUIET_GUESTS).map(|number| (format!("quiet{number}"), format!("10.10.3.{}", 100 + number))).collect();
    let protect = |name: &str, arguments: &[String]| {
        let system = System::unprotected(lab, pool, name, arguments);
        pool.ok("h1", &["vm-protect", name, "--level", "3", "--wait"]);
        system.protected("h1");
    };
    for (name, address) in &guests {
        protect(name, &image.create_arguments(name, "16M", address));
    }
    let alone_ms = median_ms(lab, &guests);
    protect("writer", &image.create_measured_arguments("writer", MEMORY_MIB, DIRTYING));
    in_client(lab, || eventually("the writing guest", LIMIT, || TinyGuest::connect(TinyImage::ADDRESS)));
    let beside_ms = median_ms(lab, &guests);
    for name in guests.iter().map(|(name, _)| name.as_str()).chain(["writer"]) {
        pool.ok("h1", &["vm-force-off", name, "--wait"]);
    }
    vec![
        ("crowd_alone_median_ms", alone_ms),
        ("crowd_beside_writer_median_ms", beside_ms),
        ("crowd_delay_ratio", beside_ms / alone_ms),
    ]
}

fn median_ms(lab: &TestLab, guests: &[(String, String)]) -> f64 {
    in_client(lab, || {
        let connect =
            |(name, address): &(String, String)| eventually(name, LIMIT, || TinyGuest::connect_patiently(address));
        let mut guests: Vec<_> = guests.iter().map(connect).collect();
        std::thread::sleep(SETTLING);
        let (mut times, start) = (Vec::new(), Instant::now());
        while start.elapsed() < MEASURED {
            for guest in &mut guests {
                let asked = Instant::now();
                guest.boot_id().expect("a quiet guest answers");
                times.push(asked.elapsed());
                std::thread::sleep(REST);
            }
        }
        times.sort();
        times[times.len() / 2].as_secs_f64() * 1_000.0
    })
}
