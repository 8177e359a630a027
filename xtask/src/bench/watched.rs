//! `cargo xtask bench watched`: what live data, metrics and the audit trail cost.
//!
//! Each round measures twice: while nobody watches a pool on the same machine, and while it is watched. This is done for the processor time of the pool's
//! daemons, and for the mirror's and the checkpoints' benchmarks.

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdin, ChildStdout, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::{Output, checkpoint, median, mirror};
use crate::steps::heading;
use crate::{guests, kvm, setup};

/// Pauses of which one round tells the median.
const CHECKPOINTS: u32 = 60;
/// For how long the daemons' processor time is counted, each time.
const COUNTED: Duration = Duration::from_secs(10);
/// The row of the processor time.
const PROCESSOR: &str = "daemons, % of a core";

/// One round.
#[derive(Debug, Clone, Copy)]
struct Pair {
    alone: f64,
    watched: f64,
}

/// One benchmark: its medians without and with watchers, in its own unit, and how they compare.
#[derive(Debug, PartialEq)]
struct Row {
    name: String,
    alone: f64,
    watched: f64,
    /// The median of each round's own ratio, and the lowest and the highest one. A machine that becomes slower meanwhile does not change them.
    ratio: f64,
    spread: [f64; 2],
}

impl Row {
    /// Of one round or more.
    fn new(name: String, pairs: &[Pair]) -> Self {
        let of = |number: fn(&Pair) -> f64| pairs.iter().map(number).collect::<Vec<f64>>();
        let ratios = of(|pair| pair.watched / pair.alone);
        let spread = [
            ratios.iter().copied().fold(f64::INFINITY, f64::min),
            ratios.iter().copied().fold(f64::NEG_INFINITY, f64::max),
        ];
        let (alone, watched) = (median(of(|pair| pair.alone)), median(of(|pair| pair.watched)));
        Self { name, alone, watched, ratio: median(ratios), spread }
    }

    fn json(&self) -> Value {
        let Self { alone, watched, ratio, spread: [lowest, highest], .. } = self;
        json!({ "alone": alone, "watched": watched, "ratio": ratio, "ratio_lowest": lowest, "ratio_highest": highest })
    }
}

pub fn run(rounds: u32, output: Output) -> Result<()> {
    setup::run()?;
    guests::make_small()?;
    super::lab::build_programs()?;
    super::build().example("pause")?;
    heading("starting a pool that is watched now and then");
    let mut pool = Watched::start()?;
    let mut rows = Vec::new();
    let mut compare = |name: String, measure: &mut dyn FnMut(&mut Watched) -> Result<f64>| -> Result<()> {
        heading(&name);
        let row = Row::new(name, &pool.compare(rounds, measure)?);
        eprintln!("{:.1} alone, {:.1} watched", row.alone, row.watched);
        rows.push(row);
        Ok(())
    };
    // First, while nothing else runs.
    compare(PROCESSOR.to_owned(), &mut Watched::core_percent)?;
    mirror::each_case(|name, measure| compare(format!("{name}, IOPS"), &mut |_: &mut Watched| measure()))?;
    for (name, case) in checkpoint::CASES {
        let mut pause =
            |_: &mut Watched| checkpoint::pause(case, CHECKPOINTS)?["median"].as_f64().context("a pause has a median");
        compare(format!("{name}, ms"), &mut pause)?;
    }
    match output {
        Output::Json => println!("{}", Value::Object(rows.iter().map(|row| (row.name.clone(), row.json())).collect())),
        Output::Table => {
            println!("{:<26} {:>10} {:>10} {:>6} {:>13}", "median", "alone", "watched", "ratio", "from … to");
            for Row { name, alone, watched, ratio, spread: [lowest, highest] } in &rows {
                println!("{name:<26} {alone:>10.1} {watched:>10.1} {ratio:>6.2} {lowest:>6.2} {highest:>6.2}");
            }
        }
    }
    Ok(())
}

/// `ev-watched`. It ends when this is dropped.
struct Watched {
    program: Child,
    orders: Option<ChildStdin>,
    answers: BufReader<ChildStdout>,
}

impl Watched {
    /// Starts a pool that nobody watches yet. The program must be built.
    fn start() -> Result<Self> {
        let path = super::build().folder().join("ev-watched");
        let mut command = kvm::without_useless_device(&path);
        let mut program = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .with_context(|| format!("starting {}", path.display()))?;
        let (orders, answers) = (program.stdin.take(), program.stdout.take().context("it has an output")?);
        let mut pool = Self { program, orders, answers: BufReader::new(answers) };
        pool.hear()?;
        Ok(pool)
    }

    /// Measures in turn, first without anybody who watches the pool.
    fn compare(&mut self, rounds: u32, measure: &mut dyn FnMut(&mut Self) -> Result<f64>) -> Result<Vec<Pair>> {
        let mut pairs = Vec::new();
        for _ in 0..rounds {
            let alone = measure(self)?;
            self.order("watch")?;
            let watched = measure(self)?;
            self.order("leave")?;
            pairs.push(Pair { alone, watched });
        }
        Ok(pairs)
    }

    /// Processor time that the pool's daemons take together, in percent of one core.
    fn core_percent(&mut self) -> Result<f64> {
        let (before, start) = (self.processor_s()?, Instant::now());
        std::thread::sleep(COUNTED);
        let taken = self.processor_s()? - before;
        Ok(taken / start.elapsed().as_secs_f64() * 100.0)
    }

    fn processor_s(&mut self) -> Result<f64> {
        self.order("processor")?.parse().context("reading the daemons' processor time")
    }

    fn order(&mut self, order: &str) -> Result<String> {
        writeln!(self.orders.as_mut().context("the pool has ended")?, "{order}")?;
        self.hear()
    }

    fn hear(&mut self) -> Result<String> {
        let mut line = String::new();
        self.answers.read_line(&mut line)?;
        ensure!(!line.is_empty(), "the pool beside the measurement has failed; its messages above say why");
        Ok(line.trim().to_owned())
    }
}

impl Drop for Watched {
    fn drop(&mut self) {
        drop(self.orders.take());
        let _ = self.program.wait();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_round_is_compared_with_itself_so_that_a_slower_machine_changes_nothing() {
        let pair = |alone, watched| Pair { alone, watched };
        let row = Row::new("writes".to_owned(), &[pair(1_000.0, 500.0), pair(100.0, 100.0), pair(10.0, 15.0)]);
        let expected = Row { name: "writes".to_owned(), alone: 100.0, watched: 100.0, ratio: 1.0, spread: [0.5, 1.5] };
        assert_eq!(row, expected);
        let slower =
            Row::new("writes".to_owned(), &[pair(1_000.0, 900.0), pair(500.0, 450.0), pair(10.0, 9.0), pair(1.0, 0.9)]);
        assert!((slower.ratio - 0.9).abs() < 1e-9, "{slower:?}");
    }
}
