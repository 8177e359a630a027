//! Asks this host's package manager, and has it work, through the script `upgrade-packages` of our package.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, ensure};
use ev_core::upgrade::{Offer, Package, Task, TaskEnd};
use tokio::process::Command;

/// apt runs in a unit of its own, because it restarts evd.
const UNIT: &str = "evenkeel-upgrade";
/// A program that has not answered after this time is ended.
const ANSWER_MAX: Duration = Duration::from_secs(150);
/// A longer reason for a failure is cut.
const REASON_WORDS_MAX: usize = 60;

/// `None`: Evenkeel was not installed from its package, so it leaves this machine's packages alone.
fn script() -> Option<PathBuf> {
    Some(std::env::current_exe().ok()?.with_file_name("upgrade-packages")).filter(|script| script.exists())
}

async fn output(command: &mut Command) -> anyhow::Result<String> {
    let running = command.stdin(Stdio::null()).kill_on_drop(true).output();
    let output = tokio::time::timeout(ANSWER_MAX, running).await.context("it does not answer")??;
    ensure!(output.status.success(), "{}", one_line(&String::from_utf8_lossy(&output.stderr)));
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

fn one_line(text: &str) -> String {
    let line = text.split_whitespace().take(REASON_WORDS_MAX).collect::<Vec<_>>().join(" ");
    if line.is_empty() { "it gave no reason".to_owned() } else { line.trim_end_matches('.').to_owned() }
}

async fn is_working() -> anyhow::Result<bool> {
    let state = output(Command::new("systemctl").args(["show", "--value", "--property=ActiveState", UNIT])).await?;
    Ok(!matches!(state.trim(), "inactive" | "failed"))
}

/// What apt would change. With `update`, it fetches its lists first.
///
/// # Errors
/// apt fails, or still works for an earlier upgrade.
pub async fn offer(update: bool) -> anyhow::Result<Offer> {
    let Some(script) = script() else {
        let warning = "Evenkeel was not installed from its package, so no package is upgraded".to_owned();
        return Ok(Offer { warnings: vec![warning], is_incomplete: true, ..Offer::default() });
    };
    ensure!(!is_working().await?, "it still works for an earlier upgrade (journalctl -fu {UNIT})");
    Ok(parse(&output(Command::new(script).arg("list").args(update.then_some("update"))).await?))
}

/// What apt would change by fresh lists. `None`: that is unknown.
pub async fn waiting() -> Option<Offer> {
    let listing = output(Command::new(script()?).arg("waiting")).await;
    listing
        .inspect_err(|error| tracing::warn!(%error, "could not look for updates; will retry"))
        .ok()
        .map(|text| parse(&text))
}

/// apt prints `Inst name [old version] (new version …)` and `Remv name [old version]`.
fn parse(listing: &str) -> Offer {
    let mut offer = Offer::default();
    for line in listing.lines() {
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            [verb @ ("Inst" | "Remv"), name, ref rest @ ..] => {
                let from = rest.first().and_then(|word| word.strip_prefix('[')?.strip_suffix(']'));
                let to = rest.iter().find_map(|word| word.strip_prefix('(')).filter(|_| verb == "Inst");
                offer.packages.push(Package {
                    name: name.to_owned(),
                    from: from.map(str::to_owned),
                    to: to.map(str::to_owned),
                });
            }
            ["Evenkeel-Oldest:", release] => offer.oldest_release = Some(release.to_owned()),
            ["Qemu", version] => offer.qemu = Some(version.to_owned()),
            ["Unfinished"] => {
                offer.is_unfinished = true;
                offer.warnings.push("an earlier installation is not finished. The upgrade finishes it".to_owned());
            }
            ["Stale"] => {
                offer.is_incomplete = true;
                let warning = "apt could not fetch all lists, so updates may be missing. See why, there: apt update";
                offer.warnings.push(warning.to_owned());
            }
            _ => {}
        }
    }
    offer
}

/// Begins a task, unless that was done since the boot. `None`: the task is not over.
pub async fn carry_out(run_dir: &Path, job: u64, task: Task) -> Option<TaskEnd> {
    let failure = match is_done(&run_dir.join(format!("upgrade-{job}-{task}")), task).await {
        Ok(false) => return None,
        Ok(true) => None,
        Err(error) => Some(format!("{error:#}")),
    };
    Some(TaskEnd { job, task, failure })
}

async fn is_done(result: &Path, task: Task) -> anyhow::Result<bool> {
    let Some(script) = script() else { return Ok(true) };
    // systemd does not answer while it is upgraded itself.
    if is_working().await.unwrap_or(true) {
        return Ok(false);
    }
    if let Ok(text) = std::fs::read_to_string(result) {
        ensure!(text.trim() == "ok", "{}", one_line(&text));
        return Ok(true);
    }
    ensure!(!result.with_extension("log").exists(), "apt was interrupted");
    tracing::info!(%task, "starting apt for the upgrade of the pool");
    let mut start = Command::new("systemd-run");
    start.args(["--quiet", "--collect", "--unit", UNIT]).arg(script).arg(task.to_string()).arg(result);
    output(&mut start).await.context("systemd-run has failed").map(|_| false)
}

#[cfg(test)]
mod tests {
    use super::parse;

    #[test]
    fn new_upgraded_and_removed_packages_are_told_apart() {
        let offer = parse(
            "Unfinished\nEvenkeel-Oldest: 0.2\nReading package lists...\nRemv gone [1.0] [user:amd64 ]\n\
             Inst evenkeel [0.2.0] (0.3.0 Evenkeel [amd64]) []\nInst fresh (1:2~b1 Debian:12/stable [all])\nConf fresh (1:2~b1 Debian [all])\n",
        );
        let found: Vec<_> =
            offer.packages.iter().map(|one| (one.name.as_str(), one.from.as_deref(), one.to.as_deref())).collect();
        assert_eq!(
            found,
            [("gone", Some("1.0"), None), ("evenkeel", Some("0.2.0"), Some("0.3.0")), ("fresh", None, Some("1:2~b1"))]
        );
        assert!(!offer.is_incomplete && parse("Stale\n").is_incomplete);
        assert!(offer.is_unfinished && offer.oldest_release.as_deref() == Some("0.2"));
    }
}
