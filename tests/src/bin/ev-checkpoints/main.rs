//! What Level 3 costs, and how long a host's death is seen: `cargo xtask bench checkpoint` runs it. One JSON object on standard output.
//!
//! One lab; each guest is measured without protection first, then at Level 3: one that does nothing (`idle`, and `deaths` of its
//! hosts), those that work (`work`), and a `database`. Many guests share the hosts in `crowd`.

mod crowd;
mod database;
mod deaths;
mod idle;
mod turns;
mod vm;
mod work;

use std::time::Duration;

use ev_tests::{Pool, TestLab};
use serde_json::{Map, Value};

/// How long answers, work and processor time are counted.
const MEASURED: Duration = Duration::from_secs(15);
/// After a change of level, before anything is measured.
const SETTLING: Duration = Duration::from_secs(3);
/// A guest boots on an emulated processor.
const BOOT_LIMIT: Duration = Duration::from_secs(300);
/// Of each guest but the one with a busy thread.
const MEMORY_MIB: u32 = 1024;

/// `ev-checkpoints [KILLS [PART …]]`: parts are `cpu`, `dirty`, `busy`, `tcp`, `pgbench`, `clients`, `crowd` and `idle`; all of
/// them if none is named. `clients` is `pgbench` with further numbers of clients.
fn main() {
    let kills: usize = std::env::args().nth(1).and_then(|text| text.parse().ok()).unwrap_or(20);
    let parts: Vec<String> = std::env::args().skip(2).collect();
    let wanted = |part: &str| parts.is_empty() || parts.iter().any(|name| name == part);
    let lab = TestLab::up(2, 1);
    let pool = Pool::create(&lab);
    let mut measured = Map::new();
    for (name, figure) in work::figures(&lab, pool, wanted) {
        measured.insert(name.to_owned(), figure.into());
    }
    if wanted("pgbench") || wanted("clients") {
        let figures = database::figures(&lab, pool, !wanted("clients"));
        measured.extend(figures.into_iter().map(|(name, figure)| (name.to_owned(), figure.into())));
    }
    if wanted("crowd") {
        measured.extend(crowd::figures(&lab, pool).into_iter().map(|(name, figure)| (name.to_owned(), figure.into())));
    }
    if wanted("idle") {
        measured.extend(idle::measure(&lab, pool, kills));
    }
    println!("{}", Value::Object(measured));
}
