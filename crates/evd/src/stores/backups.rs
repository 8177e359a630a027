//! This host's work with backup targets: the tasks that run, and the folders that they fill.
//!
//! The pool master repeats its order until the task is over. So the next pool master finds the task still running.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use ev_backup::order::{Answer, Cause, Failure, Order, Said, Step};
use ev_storage::durable;
use ev_vm::control_group;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::sync::watch;
use uuid::Uuid;

/// A task is stopped and forgotten when no pool master has asked for it for this time.
const UNASKED_MAX: Duration = Duration::from_secs(120);
/// The same for a backup that a person browses.
const UNBROWSED_MAX: Duration = Duration::from_secs(600);
/// Each open backup needs a small VM. For one more, the one that has rested longest is closed.
const BROWSED_MAX: usize = 2;
const RESTED_MIN: Duration = Duration::from_secs(5);
/// Begins the key of such a task, in place of a hash.
const BROWSING: &str = "browsing ";
/// Longest wait for the program's end after its last line.
const EXIT_TIMEOUT: Duration = Duration::from_secs(5);

/// Takes the progress of a task.
pub type Teller = Arc<watch::Sender<Said>>;

/// The scope of an order, and its hash.
type TaskKey = (Uuid, String);
type Turns = Mutex<BTreeMap<String, Arc<tokio::sync::Mutex<()>>>>;

pub struct Backups {
    folder: PathBuf,
    tasks: Mutex<BTreeMap<TaskKey, (Instant, watch::Receiver<Said>)>>,
    /// This host holds a location's lock while it makes a backup there.
    storing: Turns,
    /// The pool master holds a target's lock while it deletes or lists backups there.
    tidying: Turns,
}

fn turn(turns: &Turns, name: &str) -> Arc<tokio::sync::Mutex<()>> {
    Arc::clone(turns.lock().unwrap_or_else(PoisonError::into_inner).entry(name.to_owned()).or_default())
}

pub fn failure(text: impl std::fmt::Display) -> Failure {
    Failure { cause: Cause::Other, text: text.to_string() }
}

fn teller() -> Teller {
    Arc::new(watch::Sender::new(Said::Progress { done_bytes: 0, total_bytes: 0, step: Step::Working }))
}

impl Backups {
    #[must_use]
    pub fn new(folder: PathBuf) -> Self {
        Self { folder, tasks: Mutex::default(), storing: Mutex::default(), tidying: Mutex::default() }
    }

    /// The folder that the tasks of one job share.
    pub fn folder(&self, scope: Uuid) -> PathBuf {
        self.folder.join(scope.to_string())
    }

    pub fn tidying(&self, target: &str) -> Arc<tokio::sync::Mutex<()>> {
        turn(&self.tidying, target)
    }

    pub fn storing(&self, location: &str) -> Arc<tokio::sync::Mutex<()>> {
        turn(&self.storing, location)
    }

    /// Stops and forgets the tasks of a scope.
    pub fn stop(&self, scope: Uuid) {
        self.tasks.lock().unwrap_or_else(PoisonError::into_inner).retain(|(of, _), _| *of != scope);
    }

    /// The key of the task that keeps a backup open. `None`: people are waiting for too many others.
    pub fn key_for_browsing(&self, backup: &str) -> Option<TaskKey> {
        let (mut tasks, name) =
            (self.tasks.lock().unwrap_or_else(PoisonError::into_inner), format!("{BROWSING}{backup}"));
        // A failure that nobody has waited for can be out of date.
        tasks.retain(|key, (asked, news)| {
            !key.1.starts_with(BROWSING) || news.has_changed().is_ok() || asked.elapsed() < RESTED_MIN
        });
        if let Some(key) = tasks.keys().find(|key| key.1 == name) {
            return Some(key.clone());
        }
        let open = tasks.iter().filter(|(key, _)| key.1.starts_with(BROWSING));
        let mut open: Vec<_> = open.map(|(key, (asked, _))| (asked.elapsed(), key.clone())).collect();
        open.sort();
        for (rested, key) in open.iter().skip(BROWSED_MAX - 1) {
            tasks.remove((*rested > RESTED_MIN).then_some(key)?);
        }
        Some((Uuid::new_v4(), name))
    }

    /// Says how far a task is, and begins it if it is new. A failure is reported once.
    pub fn ask<F>(&self, key: TaskKey, begin: impl FnOnce(Teller) -> F) -> Said
    where
        F: Future<Output = Result<Answer, Failure>> + Send + 'static,
    {
        let mut tasks = self.tasks.lock().unwrap_or_else(PoisonError::into_inner);
        let news = tasks.remove(&key).map(|(_, news)| news).unwrap_or_else(|| {
            let tell = teller();
            let (news, work) = (tell.subscribe(), begin(Arc::clone(&tell)));
            tokio::spawn(async move {
                tokio::select! {
                    end = work => drop(tell.send_replace(end.map_or_else(Said::Failed, Said::Done))),
                    () = tell.closed() => {}
                }
            });
            news
        });
        let has_ended = news.has_changed().is_err();
        let mut said = news.borrow().clone();
        if has_ended && matches!(said, Said::Progress { .. }) {
            said = Said::Failed(failure("the task ended without an answer: see the log of evd"));
        }
        if !matches!(said, Said::Failed(_)) {
            tasks.insert(key, (Instant::now(), news));
        }
        said
    }

    /// Stops the tasks that nobody asks for, and removes the folders that no job needs. It can block.
    pub fn sweep(&self, is_needed: impl Fn(Uuid) -> bool) {
        let tasks = || self.tasks.lock().unwrap_or_else(PoisonError::into_inner);
        tasks().retain(|key, (asked, _)| {
            asked.elapsed() < if key.1.starts_with(BROWSING) { UNBROWSED_MAX } else { UNASKED_MAX }
        });
        let is_needed =
            |scope| is_needed(scope) || tasks().keys().any(|key| key.0 == scope && scope.as_u64_pair().0 != 0);
        for entry in std::fs::read_dir(&self.folder).into_iter().flatten().flatten() {
            if !entry.file_name().to_string_lossy().parse::<Uuid>().is_ok_and(is_needed)
                && let Err(error) = durable::remove_all(&entry.path())
            {
                tracing::warn!(path = %entry.path().display(), %error, "could not remove restored files; will retry");
            }
        }
    }
}

/// Runs `ev-backup`. Dropping the future closes the program's input, which ends it with its children.
///
/// # Errors
/// The work has failed.
pub async fn run(order: &Order, tell: &Teller, guests_group: Option<&Path>) -> Result<Answer, Failure> {
    let program = std::env::current_exe().map_err(failure)?.with_file_name("ev-backup");
    let broken = |error: std::io::Error| failure(format!("cannot run {}: {error}", program.display()));
    let mut command = tokio::process::Command::new(&program);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().map_err(broken)?;
    // The program starts no child before it has its order.
    if let Some((parent, process)) = guests_group.zip(child.id())
        && let Err(error) = control_group::put_behind_guests(parent, process)
    {
        tracing::warn!(%error, "could not move ev-backup into its control group; it may slow guests down");
    }
    let (mut input, output) = child.stdin.take().zip(child.stdout.take()).expect("both are piped");
    let line = serde_json::to_string(order).map_err(failure)? + "\n";
    input.write_all(line.as_bytes()).await.map_err(broken)?;
    let mut lines = BufReader::new(output).lines();
    let end = loop {
        let Some(line) = lines.next_line().await.map_err(broken)? else {
            break Err(failure("ev-backup ended without an answer: see the log of evd"));
        };
        match serde_json::from_str(&line).map_err(failure)? {
            Said::Done(answer) => break Ok(answer),
            Said::Failed(failure) => break Err(failure),
            progress @ Said::Progress { .. } => drop(tell.send_replace(progress)),
        }
    };
    let _ = tokio::time::timeout(EXIT_TIMEOUT, child.wait()).await;
    end
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_browsed_backup_that_failed_unwatched_is_opened_anew_and_leaves_no_folder() {
        let folder = tempfile::tempdir().unwrap();
        let backups = Backups::new(folder.path().to_owned());
        let key = backups.key_for_browsing("one").unwrap();
        std::fs::create_dir(backups.folder(key.0)).unwrap();
        backups.ask(key.clone(), |_| async { Err(failure("stalled")) });
        backups.sweep(|_| false);
        assert!(backups.folder(key.0).exists());
        tokio::time::sleep(RESTED_MIN).await;
        assert_ne!(backups.key_for_browsing("one").unwrap(), key);
        backups.sweep(|_| false);
        assert!(!backups.folder(key.0).exists());
    }
}
