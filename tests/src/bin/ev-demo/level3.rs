//! The Level 3 part of the demo: hosts are killed while a client keeps one connection. Draws the client's latency at the end.

use std::time::Duration;

use ev_tests::{Answered, StreamReport, System, TestLab, TinyImage};

use super::{Story, indent};

/// Time that a line of the graph stands for, at least; more if the graph would be longer than [`LINES_MAX`].
const LINE_MIN: Duration = Duration::from_millis(250);
const LINES_MAX: u32 = 60;
/// A bar of this many characters stands for the highest latency.
const BAR_CHARACTERS: f64 = 50.0;

/// Kills the active host `kills` times. If the guest or its client noticed anything, the checks end the program with a message.
/// They also end it if the guest does not run with `accelerator`.
pub fn tell(story: &Story, kills: u32, accelerator: Option<&str>) {
    story.tell(
        "Level 3: two hosts, a quorum server, and a guest with two processors that checks its own memory all the time",
    );
    let lab = TestLab::up(2, 1);
    let image = if accelerator.is_some() { TinyImage::find().light() } else { TinyImage::find() };
    let (system, stream) = System::start(&lab, &image, 2, &[]).with_client();
    if let Some(accelerator) = accelerator {
        system.assert_runs_with("h1", accelerator);
        story.tell(&format!("the guest runs with the accelerator {accelerator}"));
    }
    story.tell("both hosts have the guest's memory, processors and disk; a client sends a message every 5 ms over one connection");
    let (mut asked, mut owners) = ("h1".to_owned(), vec!["h1".to_owned()]);
    for kill in 1..=kills {
        let gone_on = system.kill_active(&stream, &asked);
        story.tell(&format!(
            "kill {kill}: {} was killed without warning. The guest continued on {}. The client waited {:.0} ms for an answer",
            gone_on.from,
            gone_on.to,
            gone_on.blackout.as_secs_f64() * 1_000.0
        ));
        let took = system.bring_back(&stream, &gone_on);
        story.tell(&format!(
            "{} was switched on again. The running guest was protected again {:.1} s later",
            gone_on.from,
            took.as_secs_f64()
        ));
        owners.push(gone_on.to.clone());
        asked = gone_on.to;
    }
    indent(&system.pool.ok(&asked, &["vm-show", system.vm]));
    let owners: Vec<&str> = owners.iter().map(String::as_str).collect();
    let report = system.unnoticed(stream, &owners);
    story.tell(&format!(
        "{} messages were answered in order over one connection, none was lost. {} pages of memory were checked, {} were wrong",
        report.answered, report.memory.pages, report.memory.bad_pages
    ));
    story.tell("highest latency of the client over time:");
    indent(&graph(&report));
}

/// One line for each stretch of time, with the highest latency in it.
fn graph(report: &StreamReport) -> String {
    let end = report.trace.last().map_or(Duration::ZERO, |answer| answer.at);
    let line = LINE_MIN.max(end / LINES_MAX);
    let highest = report.trace.iter().map(|answer| answer.latency).max().unwrap_or_default().as_secs_f64();
    let mut lines = Vec::new();
    let mut from = Duration::ZERO;
    while from < end {
        let until = from + line;
        let within = |answer: &&Answered| answer.at >= from && answer.at < until;
        let worst = report.trace.iter().filter(within).map(|answer| answer.latency).max().unwrap_or_default();
        let share = if highest > 0.0 { worst.as_secs_f64() / highest } else { 0.0 };
        let bar: String = std::iter::repeat_n('#', bar_length(share)).collect();
        lines.push(format!("{:6.1} s {:7.1} ms {bar}", from.as_secs_f64(), worst.as_secs_f64() * 1_000.0));
        from = until;
    }
    lines.join("\n")
}

/// Characters for a share of the highest.
fn bar_length(share: f64) -> usize {
    let characters = (share * BAR_CHARACTERS).ceil();
    (0..=50)
        .rev()
        .find(|length: &u32| f64::from(*length) <= characters)
        .and_then(|length| usize::try_from(length).ok())
        .unwrap_or(0)
}
