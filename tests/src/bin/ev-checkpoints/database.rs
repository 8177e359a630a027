//! PostgreSQL's speed at Level 3. A transaction of pgbench has seven round trips, and each waits for a checkpoint.

use std::time::{Duration, Instant};

use ev_tests::{DebianGuest, Pool, Postgres, System, TestLab, eventually, in_client};

use super::turns::Turns;
use super::vm::Vm;
use super::{BOOT_LIMIT, MEASURED, MEMORY_MIB};

/// Rows in 100,000, and branches. With fewer branches than clients, pgbench would measure how long they wait for each other.
const SCALE: &str = "64";
/// So many clients hide the delay of each answer.
const MANY_CLIENTS: u32 = 64;
/// Connecting so many clients to an emulated guest takes seconds of it, and all of it on a slow machine.
const MANY_CLIENTS_TIME: Duration = Duration::from_secs(25);

struct Measured {
    per_s: f64,
    /// Processor time for each transaction, on the active host and on the standby.
    processor_ms: [f64; 2],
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
    pgbench(lab, &["--initialize", "--scale", SCALE]);
    let vm = Vm::of(&system);
    let turns = Turns::take(&system, || measure(lab, &vm, is_quick));
    let Turns { before, protected, .. } = &turns;
    let mut figures = vec![
        turns.ratio("ratio_pgbench", |measured| measured.per_s),
        ("transaction_unprotected_processor_ms", before.processor_ms[0]),
        ("transaction_active_processor_ms", protected.processor_ms[0]),
        ("transaction_standby_processor_ms", protected.processor_ms[1]),
        ("active_extra_memory_ratio", (protected.manager_mib - before.manager_mib) / f64::from(MEMORY_MIB)),
    ];
    let names = ["ratio_pgbench_1", "ratio_pgbench_8", "ratio_pgbench_gigabit"];
    for (index, name) in names.into_iter().enumerate().filter(|_| !is_quick) {
        figures.push(turns.ratio(name, |measured| measured.further.expect("it was measured")[index]));
    }
    figures
}

fn measure(lab: &TestLab, vm: &Vm<'_>, is_quick: bool) -> Measured {
    let of_many = || transactions_per_s(lab, MANY_CLIENTS, ev_pace::deadline(MANY_CLIENTS_TIME));
    let (before, start) = (vm.processor_s(), Instant::now());
    let per_s = of_many();
    let (after, transactions) = (vm.processor_s(), per_s * start.elapsed().as_secs_f64());
    let of_few = |clients| transactions_per_s(lab, clients, MEASURED);
    Measured {
        per_s,
        processor_ms: [0, 1].map(|host| (after[host] - before[host]) * 1_000.0 / transactions),
        manager_mib: vm.manager_mib(),
        further: (!is_quick).then(|| [of_few(1), of_few(8), lab.at_gigabit(of_many)]),
    }
}

fn transactions_per_s(lab: &TestLab, clients: u32, time: Duration) -> f64 {
    // Each run finds the same: nothing to be written of the one before, no page that was changed since the database's checkpoint, and
    // (by pgbench itself) no dead rows in the small tables, through which each transaction would have to look.
    let done = in_client(lab, || Postgres::connect()?.checkpoint());
    done.unwrap_or_else(|error| panic!("the database made no checkpoint: {error}"));
    let (clients, seconds) = (clients.to_string(), time.as_secs().to_string());
    let arguments = ["--client", &clients, "--jobs", "1", "--time", &seconds];
    let text = pgbench(lab, &arguments);
    let found = text.lines().find_map(|line| line.strip_prefix("tps = ")?.split(' ').next()?.parse().ok());
    found.unwrap_or_else(|| panic!("pgbench told no rate: {text}"))
}

/// From the client's machine.
fn pgbench(lab: &TestLab, arguments: &[&str]) -> String {
    let mut command = lab.command("client", "pgbench").expect("a lab has a client");
    command
        .args(["--host", DebianGuest::ADDRESS, "--username", Postgres::USER])
        .args(arguments)
        .arg(Postgres::DATABASE);
    let output = command.env("PGPASSWORD", Postgres::PASSWORD).output().expect("pgbench starts");
    let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
    assert!(output.status.success(), "pgbench: {}", text(output.stderr));
    text(output.stdout)
}
