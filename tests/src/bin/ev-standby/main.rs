//! Measures a standby site, and prints one JSON object. `cargo xtask bench standby` runs this program.

mod database;
mod rsync;
mod series;
mod states;

use std::collections::BTreeMap;

use ev_tests::TestLab;

const API_PORT: u16 = 7411;

type Figures = BTreeMap<&'static str, f64>;

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

#[expect(clippy::as_conversions, clippy::cast_precision_loss, reason = "the counts are far below 2^52")]
fn number(count: u64) -> f64 {
    count as f64
}

fn main() {
    let numbers: Vec<u64> = std::env::args().skip(1).map(|text| text.parse().expect("a number")).collect();
    TestLab::remove_all_at_ctrl_c();
    let figures = match numbers[..] {
        [every_s] => database::measure(every_s),
        [rounds, area_mib] => series::measure(rounds, area_mib),
        _ => panic!("usage: ev-standby EVERY_S | ROUNDS AREA_MIB"),
    };
    println!("{}", serde_json::json!(figures));
}
