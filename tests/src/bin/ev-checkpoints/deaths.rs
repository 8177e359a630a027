//! For how long a client has no answer when a host dies.

use std::time::Duration;

use ev_tests::{Stream, System, TinyImage};
use serde_json::{Map, Value, json};

use super::vm::Vm;

/// Kills the active host so many times, each time after its standby is back. Half as many times, its links stay up.
pub fn measure(vm: &Vm<'_>, system: &System<'_>, kills: usize) -> Map<String, Value> {
    let stream = Stream::start(system.lab, TinyImage::ADDRESS);
    let mut asked = "h1".to_owned();
    let (mut blackouts, mut takeovers) = (Vec::new(), Vec::new());
    for kill in 1..=kills {
        let gone_on = system.kill_active(&stream, &asked);
        let takeover = vm.takeover(&gone_on.to);
        eprintln!(
            "kill {kill}: {} to {}, no answer for {:?}, of it the takeover {takeover:?}",
            gone_on.from, gone_on.to, gone_on.blackout
        );
        blackouts.push(gone_on.blackout);
        takeovers.extend(takeover);
        system.bring_back(&stream, &gone_on);
        asked = gone_on.to;
    }
    let mut with_link_up = Vec::new();
    for kill in 1..=kills.div_ceil(2) {
        let gone_on = system.kill_active_with_links_up(&stream, &asked);
        eprintln!(
            "kill {kill} with the links up: {} to {}, no answer for {:?}",
            gone_on.from, gone_on.to, gone_on.blackout
        );
        with_link_up.push(gone_on.blackout);
        system.bring_back(&stream, &gone_on);
        asked = gone_on.to;
    }
    stream.stop();
    let [blackouts, takeovers, with_link_up] = [blackouts, takeovers, with_link_up].map(|times| sorted_ms(&times));
    let at = |values: &[f64], share: usize| values.get(values.len().saturating_sub(1) * share / 100).copied();
    [
        ("kills", json!(kills)),
        ("blackout_median_ms", json!(at(&blackouts, 50))),
        ("blackout_worst_ms", json!(at(&blackouts, 100))),
        ("blackout_link_up_median_ms", json!(at(&with_link_up, 50))),
        ("blackout_link_up_worst_ms", json!(at(&with_link_up, 100))),
        ("takeover_median_ms", json!(at(&takeovers, 50))),
    ]
    .map(|(name, value)| (name.to_owned(), value))
    .into_iter()
    .collect()
}

fn sorted_ms(times: &[Duration]) -> Vec<f64> {
    let mut times: Vec<f64> = times.iter().map(|time| time.as_secs_f64() * 1_000.0).collect();
    times.sort_by(f64::total_cmp);
    times
}
