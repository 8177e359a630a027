//! `diagnose`: makes one file of the parts that all members of the pool send. Where no pool can be asked, evd on this machine makes the only part.

use std::path::{Path, PathBuf};
use std::time::Duration;

use ev_api::client::Client;
use ev_api::diagnostics::{ContentView, DiagnosticsAsked, DiagnosticsView};
use ev_api::routes::{DownloadDiagnostics, ShowDiagnostics};
use indicatif::ProgressBar;
use jiff::ZonedDateTime;
use serde::Serialize;

use super::own_evd;
use super::target::Target;
use crate::args::Global;
use crate::connect;
use crate::exit::Failure;
use crate::output::{self, bytes, table};
use crate::progress;

/// How long the pool may take to say who its members are.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a member may take for its part. It tries small guests, and reads logs.
const PART_TIMEOUT: Duration = Duration::from_secs(180);

/// What the command has made.
#[derive(Debug, Serialize)]
struct Diagnosed {
    file: String,
    size_bytes: u64,
    members: Vec<Collected>,
    contents: Vec<ContentView>,
}

/// The part of one member.
#[derive(Debug, Serialize)]
struct Collected {
    name: String,
    size_bytes: u64,
    /// Why there is no part, if so.
    missing: Option<String>,
}

pub async fn run(global: &Global, past_s: u64, file: Option<PathBuf>) -> Result<(), Failure> {
    let (view, client) = match of_pool(global).await {
        Ok((view, client)) => (view, Some(client)),
        Err(failure) if global.pool.is_some() || own_evd::program().is_none() => return Err(failure),
        Err(failure) => {
            eprintln!("No pool can be asked ({failure}), so the file is about this machine alone.");
            (of_machine(), None)
        }
    };
    // The pool chooses the name, and not the folder.
    let path = file.unwrap_or_else(|| Path::new(&view.file).file_name().unwrap_or_default().into());
    let mut target = Target::new(&path)?;
    let mut members = Vec::new();
    for name in view.members {
        let bar = progress::bytes(global.output, 0, &name);
        bar.tick();
        let part = match &client {
            Some(client) => part(client, &name, past_s, &bar).await,
            None => own_evd::output("diagnose", &["--diagnose", &past_s.to_string()]),
        };
        bar.finish_and_clear();
        let before_bytes = target.done_bytes;
        let missing = match part {
            Ok(part) => target.write(&part).map(|()| None)?,
            Err(failure) if client.is_none() => return Err(failure),
            Err(failure) => Some(failure.to_string()),
        };
        members.push(Collected { name, size_bytes: target.done_bytes - before_bytes, missing });
    }
    let size_bytes = target.done_bytes;
    if size_bytes == 0 {
        let reasons: Vec<String> = members.into_iter().filter_map(|member| member.missing).collect();
        return Err(Failure::local(format!("no member has sent anything: {}", reasons.join("; ")))
            .hint("run this command as root on each host"));
    }
    target.complete(&path)?;
    let made = Diagnosed { file: path.display().to_string(), size_bytes, members, contents: view.contents };
    output::show(global.output, &made, text)
}

async fn of_pool(global: &Global) -> Result<(DiagnosticsView, Client), Failure> {
    let client = connect::client(global)?;
    let view = client.within(ANSWER_TIMEOUT).ask(ShowDiagnostics {}).await?;
    if view.members.is_empty() {
        return Err(Failure::local("this host has no copy of the pool's state yet"));
    }
    Ok((view, client))
}

fn of_machine() -> DiagnosticsView {
    let name = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default().trim().to_owned();
    DiagnosticsView::new(&name, ZonedDateTime::now().date(), vec![name.clone()])
}

/// It is written only when all of it is here: half a part would make the rest of the file unreadable.
async fn part(client: &Client, member: &str, past_s: u64, bar: &ProgressBar) -> Result<Vec<u8>, Failure> {
    let asked = DownloadDiagnostics { member: member.to_owned(), which: DiagnosticsAsked { past_s } };
    let receive = async {
        let mut download = client.download(asked, 0).await?;
        bar.set_length(download.left_bytes());
        let mut part = Vec::new();
        while let Some(bytes) = download.next().await? {
            part.extend_from_slice(&bytes);
            bar.inc(u64::try_from(bytes.len()).unwrap_or(u64::MAX));
        }
        Ok(part)
    };
    let hint = "repeat the command".to_owned();
    let late = Failure::TimedOut { what: format!("the part of {member}"), seconds: PART_TIMEOUT.as_secs(), hint };
    tokio::time::timeout(PART_TIMEOUT, receive).await.unwrap_or(Err(late))
}

fn text(made: &Diagnosed) -> String {
    let members = made.members.iter().map(|member| {
        let size = member.missing.clone().map_or_else(|| bytes(member.size_bytes), |why| format!("missing: {why}"));
        [member.name.clone(), size]
    });
    let contents = made.contents.iter().map(|content| [content.name.clone(), content.text.clone()]);
    format!(
        "{}\n\n{}\n\n{}: {}\n",
        table(["MEMBER", "SIZE"], members),
        table(["FILE", "CONTENT"], contents),
        made.file,
        bytes(made.size_bytes)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_that_did_not_answer_is_named() {
        let member = |name: &str, size_bytes, missing: Option<&str>| Collected {
            name: name.to_owned(),
            size_bytes,
            missing: missing.map(str::to_owned),
        };
        let made = Diagnosed {
            file: "evenkeel-office-20261217.tar.zst".to_owned(),
            size_bytes: 2048,
            members: vec![member("alpha", 2048, None), member("beta", 0, Some("cannot reach the host"))],
            contents: of_machine().contents,
        };
        let text = text(&made);
        for part in ["missing: cannot reach the host", "evenkeel-office-20261217.tar.zst: 2", "what `ev check` finds"] {
            assert!(text.contains(part), "{text}");
        }
    }
}
