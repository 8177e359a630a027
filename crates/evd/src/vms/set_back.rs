//! Looks whether the storage of this host's replicas came back in an older state, and raises its mark (`ev_core::pool`, `ev_wire::storage_mark`).
//!
//! After a boot nothing may be served from the replicas before the first look. Until then this host starts no Availability Manager, sends no
//! heartbeats, and decides nothing as pool master. The run folder remembers the look, so a restart of `evd` does not repeat the wait.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context;
use ev_core::ids::StorageId;
use ev_core::pool::{Command, PoolState, StorageChange};
use ev_core::replica_place::StorageFolder;
use ev_storage::{durable, folder};
use ev_wire::storage_mark;

use crate::app::App;
use crate::pool::looked::Looked;
use crate::pool::member::Member;
use crate::pool::twin;

/// Between two looks, if the pool state does not change.
const INTERVAL: Duration = Duration::from_secs(5);
/// Between two marks. An older state that is younger than this can't be told from the present one.
const MARK_INTERVAL: Duration = Duration::from_secs(60);
/// A storage that takes longer must not delay the marks of the others.
const FOLDER_TIME_MAX: Duration = Duration::from_secs(10);

/// Whether the storage was looked at since the host's boot, by what the run folder says.
pub fn looked(app: &App) -> Looked {
    Looked::new(storage_mark::wanted(&run_folder(app)).exists())
}

fn run_folder(app: &App) -> PathBuf {
    app.config.run_dir.join("vms")
}

/// When the marks were raised last: of the default folder, and of those of storages.
#[derive(Default)]
struct Marked {
    default: Option<Instant>,
    folders: BTreeMap<StorageId, Instant>,
}

/// Runs until the task is ended.
pub async fn watch(app: Arc<App>, member: Arc<Member>) {
    let mut states = member.states();
    let mut marked = Marked::default();
    let mut told = String::new();
    loop {
        let state = states.borrow_and_update().clone();
        // Right after a start the state may be as old as the storage.
        if member.node.is_up_to_date() && state.members.contains_key(&member.host) {
            if !member.looked.is_done() {
                twin::wait_until_none_runs(&member).await;
            }
            // The wait can have been long.
            let state = member.state();
            // First: a replica on a storage may be opened as soon as the default folder was looked at.
            let wanted = want_of_folders(&app, &member, &state).context("cannot write to the run folder");
            let default = look(&app, &member, &state, &mut marked.default).await;
            let folders = look_at_folders(&app, &member, &state, &mut marked.folders).await;
            let errors = [wanted, default, folders].into_iter().filter_map(Result::err);
            let text = errors.map(|error| format!("{error:#}")).collect::<Vec<_>>().join("; ");
            if !text.is_empty() && text != told {
                tracing::warn!(error = text, "cannot tell whether this host's storage is in its newest state");
            }
            told = text;
        }
        let pause = if member.looked.is_done() { INTERVAL } else { INTERVAL / 10 };
        tokio::time::sleep(pause).await;
    }
}

async fn look(app: &Arc<App>, member: &Member, state: &PoolState, marked: &mut Option<Instant>) -> anyhow::Result<()> {
    let vms = app.config.state_dir.join("vms");
    let wanted_file = storage_mark::wanted(&run_folder(app));
    let known = state.storage_mark(member.host);
    // The pool state may not know the last one yet.
    let wanted = known.max(storage_mark::read(&wanted_file)?);
    let storage = Arc::clone(app);
    let read = move |vms: &Path| {
        storage.storage.check()?;
        Ok(storage_mark::read(&storage_mark::shown(vms))?)
    };
    let shown = match on_storage(&vms, read).await {
        Ok(shown) => shown,
        Err(error) => {
            // Nothing can be served from it. What is mounted there later is looked at before it is opened.
            want(&wanted_file, wanted)?;
            member.looked.set_done();
            return Err(error).context("the storage can't be used");
        }
    };
    let set_back = Command::StorageSetBack { host: member.host };
    let shown = settle(member, &vms, (shown, wanted), marked, set_back).await?;
    want(&wanted_file, shown)?;
    member.looked.set_done();
    if shown > known {
        member.propose(Command::StorageMark { host: member.host, mark: shown }).await?;
        tracing::debug!(mark = shown, "the pool knows the mark of this host's storage");
    }
    Ok(())
}

/// Makes an older state known beside the replicas and to the pool, and raises the mark when it is time. Returns the mark that the storage
/// shows then.
async fn settle(
    member: &Member,
    vms: &Path,
    (mut shown, wanted): (u64, u64),
    marked: &mut Option<Instant>,
    set_back: Command,
) -> anyhow::Result<u64> {
    let is_set_back = shown < wanted;
    if is_set_back {
        tracing::warn!(vms = %vms.display(), shown, wanted, "the storage of this host's replicas came back in an older state");
        on_storage(vms, mark_replicas).await.context("cannot note it beside the replicas")?;
        member.propose(set_back).await?;
        shown = wanted;
    }
    if is_set_back || marked.is_none_or(|at| at.elapsed() >= MARK_INTERVAL) {
        shown += 1;
        let text = shown.to_string();
        on_storage(vms, move |vms| Ok(durable::replace(&storage_mark::shown(vms), text.as_bytes())?)).await?;
        *marked = Some(Instant::now());
    }
    Ok(shown)
}

/// Lets no replica be opened on a storage that shows less than the pool knows.
fn want_of_folders(app: &App, member: &Member, state: &PoolState) -> anyhow::Result<()> {
    for (_, folder) in state.folders_on(member.host) {
        let path = storage_mark::wanted_of(&run_folder(app), folder.id);
        want(&path, state.folder_mark(folder.id).max(storage_mark::read(&path)?))?;
    }
    Ok(())
}

/// The same as [`look`] for the storages of this host that are there.
async fn look_at_folders(
    app: &Arc<App>,
    member: &Member,
    state: &PoolState,
    marked: &mut BTreeMap<StorageId, Instant>,
) -> anyhow::Result<()> {
    let (mut marks, mut failed) = (BTreeMap::new(), Ok(()));
    for (name, folder) in state.folders_on(member.host) {
        if !app.has_storage(folder.id) {
            continue;
        }
        let mut at = marked.get(&folder.id).copied();
        let look = look_at_folder(app, member, folder, &mut at);
        let shown = tokio::time::timeout(FOLDER_TIME_MAX, look).await.map_err(anyhow::Error::from).flatten();
        marked.extend(at.map(|at| (folder.id, at)));
        match shown.with_context(|| format!("the storage {name} can't be used")) {
            Ok(shown) if shown > state.folder_mark(folder.id) => drop(marks.insert(folder.id, shown)),
            Ok(_) => {}
            // The others are looked at all the same.
            Err(error) => failed = Err(error),
        }
    }
    if !marks.is_empty() {
        let change = StorageChange::Marks { host: member.host, marks };
        member.propose(Command::Storages { change }).await?;
    }
    failed
}

async fn look_at_folder(
    app: &App,
    member: &Member,
    folder: &StorageFolder,
    marked: &mut Option<Instant>,
) -> anyhow::Result<u64> {
    let (vms, wanted_file) = (folder::vms(folder), storage_mark::wanted_of(&run_folder(app), folder.id));
    let wanted = storage_mark::read(&wanted_file)?;
    let storage = folder.clone();
    let read = move |vms: &Path| {
        folder::check(&storage)?;
        std::fs::create_dir_all(vms)?;
        Ok(storage_mark::read(&storage_mark::shown(vms))?)
    };
    let shown = on_storage(&vms, read).await?;
    let change = StorageChange::SetBack { host: member.host, folder: folder.id };
    let shown = settle(member, &vms, (shown, wanted), marked, Command::Storages { change }).await?;
    want(&wanted_file, shown)?;
    Ok(shown)
}

/// Storage can hang: its files are touched on a thread that may wait.
async fn on_storage<T: Send + 'static>(
    vms: &Path,
    work: impl FnOnce(&Path) -> anyhow::Result<T> + Send + 'static,
) -> anyhow::Result<T> {
    let vms = vms.to_owned();
    tokio::task::spawn_blocking(move || work(&vms)).await?
}

/// Notes beside all replicas that they may lack any write.
fn mark_replicas(vms: &Path) -> anyhow::Result<()> {
    for entry in std::fs::read_dir(vms)? {
        let folder = entry?.path();
        if crate::stores::files::am_config(&folder).exists() || folder::owner_file(&folder).exists() {
            durable::replace(&storage_mark::set_back(&folder), b"")?;
        }
    }
    Ok(())
}

/// From now on the storage must show this mark at least.
fn want(path: &Path, mark: u64) -> io::Result<()> {
    if storage_mark::read(path)? == mark && path.exists() {
        return Ok(());
    }
    let aside = path.with_extension("new");
    std::fs::write(&aside, mark.to_string())?;
    std::fs::rename(&aside, path)
}
