//! PostgreSQL's speed at Level 3. A transaction of pgbench has seven round trips, and each waits for a checkpoint.

use std::io::{BufRead, BufReader};
use std::process::Stdio;
use std::time::Duration;

use ev_tests::{DebianGuest, Pool, Postgres, System, TestLab, eventually, in_client};

use super::turns::Turns;
use super::vm::Vm;
use super::{BOOT_LIMIT, MEASURED, MEMORY_MIB};

/// Rows in 100,000, and branches. With fewer branches than clients, pgbench would measure how long they wait for each other.
const SCALE: &str = "64";
/// So many clients hide the delay of each answer.
const MANY_CLIENTS: u32 = 64;
/// Their transactions end in bursts.
const MANY_CLIENTS_TIME: Duration = Duration::from_secs(25);
/// Transactions of each client that are not counted, because a new connection has empty caches.
const WARM_UP: u32 = 2;
/// pgbench ends by itself after so many seconds.
const RUN_MAX_S: &str = "1800";

struct Run {
    per_s: f64,
    /// Processor time for each transaction, on the active host and on the standby.
    processor_ms: [f64; 2],
}

struct Measured {
    many: Run,
    manager_mib: f64,
    /// Transactions a second of one client, of eight, and of many on links of 1 Gbit/s.
    further: Option<[f64; 3]>,
}

/// `is_quick`: only with many clients, on links without a limit.
pub fn figures(lab: &TestLab, pool: Pool<'_>, is_quick: bool) -> Vec<(&'static str, f64)> {
    let mut arguments = DebianGuest::find().import_arguments_with("db01", MEMORY_MIB);
    arguments.extend(["--vcpus", "2"].map(str::to_owned));
    let system = System::unprotected(lab, pool, "db01", &arguments);
    in_client(lab, || eventually("the database", BOOT_LIMIT, Postgres::connect));
    let filled = Postgres::pgbench(lab, &["--initialize", "--scale", SCALE]).output().expect("pgbench starts");
    assert!(filled.status.success(), "pgbench: {}", String::from_utf8_lossy(&filled.stderr));
    let vm = Vm::of(&system);
    let turns = Turns::take(&system, || measure(lab, &vm, is_quick));
    let Turns { before, protected, .. } = &turns;
    let mut figures = vec![
        turns.ratio("ratio_pgbench", |measured| measured.many.per_s),
        ("transaction_unprotected_processor_ms", before.many.processor_ms[0]),
        ("transaction_active_processor_ms", protected.many.processor_ms[0]),
        ("transaction_standby_processor_ms", protected.many.processor_ms[1]),
        ("active_extra_memory_ratio", (protected.manager_mib - before.manager_mib) / f64::from(MEMORY_MIB)),
    ];
    let names = ["ratio_pgbench_1", "ratio_pgbench_8", "ratio_pgbench_gigabit"];
    for (index, name) in names.into_iter().enumerate().filter(|_| !is_quick) {
        figures.push(turns.ratio(name, |measured| measured.further.expect("it was measured")[index]));
    }
    figures
}

fn measure(lab: &TestLab, vm: &Vm<'_>, is_quick: bool) -> Measured {
    let of_many = || run(lab, vm, MANY_CLIENTS, ev_pace::deadline(MANY_CLIENTS_TIME));
    let of_few = |clients| run(lab, vm, clients, ev_pace::deadline(MEASURED));
    Measured {
        many: of_many(),
        manager_mib: vm.manager_mib(),
        further: (!is_quick).then(|| [of_few(1), of_few(8), lab.at_gigabit(of_many)].map(|run| run.per_s)),
    }
}

/// pgbench's own `--time` includes connecting. That can take an emulated guest all of it, and then only first transactions are counted.
fn run(lab: &TestLab, vm: &Vm<'_>, clients: u32, time: Duration) -> Run {
    // Each run finds the same: nothing to be written of the one before, no page that was changed since the database's checkpoint, and
    // (by pgbench itself) no dead rows in the small tables, through which each transaction would have to look.
    let done = in_client(lab, || Postgres::connect()?.checkpoint());
    done.unwrap_or_else(|error| panic!("the database made no checkpoint: {error}"));
    let arguments = ["--client", &clients.to_string(), "--jobs", "1", "--time", RUN_MAX_S, "--progress", "1"];
    let mut child = Postgres::pgbench(lab, &arguments)
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .expect("pgbench starts");
    let lines = BufReader::new(child.stderr.take().expect("it is piped")).lines().map_while(Result::ok);
    let mut totals = totals(lines);
    let start = totals.find(|total| total.transactions >= f64::from(WARM_UP * clients));
    let before = vm.processor_s();
    let end = start.and_then(|start| totals.find(|total| total.seconds >= start.seconds + time.as_secs_f64()));
    let after = vm.processor_s();
    child.kill().and_then(|()| child.wait()).expect("pgbench ends");
    let (start, end) = start.zip(end).expect("pgbench runs until it is ended");
    let transactions = end.transactions - start.transactions;
    Run {
        per_s: transactions / (end.seconds - start.seconds),
        processor_ms: [0, 1].map(|host| (after[host] - before[host]) * 1_000.0 / transactions),
    }
}

/// Since pgbench's first report.
#[derive(Debug, Clone, Copy, PartialEq)]
struct Total {
    seconds: f64,
    transactions: f64,
}

/// Sums up lines such as `progress: 61.0 s, 12.0 tps, lat 80.1 ms`. An error of pgbench ends the measuring.
fn totals(lines: impl Iterator<Item = String>) -> impl Iterator<Item = Total> {
    let report = |line: String| -> Option<(f64, f64)> {
        assert!(!line.contains("error"), "{line}");
        let (seconds, rest) = line.strip_prefix("progress: ")?.split_once(" s, ")?;
        Some((seconds.parse().ok()?, rest.split_once(" tps")?.0.parse().ok()?))
    };
    lines.filter_map(report).scan(None, |last: &mut Option<Total>, (seconds, per_s)| {
        let transactions = last.map_or(0.0, |last| last.transactions + per_s * (seconds - last.seconds));
        Some(*last.insert(Total { seconds, transactions }))
    })
}
