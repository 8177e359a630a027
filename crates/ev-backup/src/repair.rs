//! Takes bad files out of use, so that they cost only the backups that need them. It deletes no data that could still be read.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use ev_backup::order::{Cause, Failure};

use crate::check::{Fault, Report};
use crate::failure::{Result, fail, is_bad_file, is_bad_index, is_bad_key, names_index_file, unloaded_file};
use crate::locks::{self, Locking};
use crate::restic::Restic;
use crate::{cache, listing, watchdog};

/// The unreadable index files that one repair puts aside. With more of them, it fails.
const INDEX_FILES_MAX: usize = 8;

static HAS_REBUILT_INDEX: AtomicBool = AtomicBool::new(false);

/// Only a second reading proves that a file is bad.
pub fn read_twice<T>(restic: &Restic, read: impl Fn() -> Result<T>) -> Result<T> {
    match read() {
        Err(failure) if is_bad_file(&failure) && !is_bad_key(&failure) => {
            prepare_second_reading(restic, &failure);
            read().map_err(with_advice)
        }
        outcome => outcome,
    }
}

/// One bad index file stops all work of restic. The index only repeats what the packs say, so it can be rebuilt.
pub fn prepare_second_reading(restic: &Restic, failure: &Failure) {
    eprintln!("reading again, because the first reading has failed: {}", failure.text);
    cache::drop_index_and_trees(restic);
    if is_bad_index(failure)
        && !HAS_REBUILT_INDEX.swap(true, SeqCst)
        && let Err(failure) = rebuild_index(restic)
    {
        eprintln!("could not rebuild the index of the target: {}", failure.text);
    }
}

pub fn with_advice(failure: Failure) -> Failure {
    if !names_index_file(&failure) {
        return failure;
    }
    let cure = "On the target's server, run `restic rebuild-index`. No backup is lost by that";
    let text = format!("an index file is bad, and could not be replaced. {cure}: {}", failure.text);
    Failure { cause: Cause::Unreadable, text }
}

fn rebuild_index(restic: &Restic) -> Result<()> {
    let rebuild = || locks::change(restic, Locking::Alone, &["rebuild-index", "--no-cache"]);
    for _ in 0..INDEX_FILES_MAX {
        let Err(failure) = rebuild() else { return Ok(()) };
        let Some(("index", start)) = unloaded_file(&failure.text).filter(|_| failure.cause == Cause::Unreadable) else {
            return Err(failure);
        };
        let names = listing::names(restic, "index")?;
        let Some(name) = names.iter().find(|name| name.starts_with(start)) else { return Err(failure) };
        put_aside(restic, &format!("index/{name}"), &format!("index-{name}"))?;
    }
    rebuild()
}

/// Returns each bad snapshot file, and whether it could be put aside. restic frees no room beside such a file.
pub fn snapshots(restic: &Restic) -> Result<BTreeMap<String, bool>> {
    let put = |name: String| {
        let outcome = put_aside(restic, &format!("snapshots/{name}"), &format!("snapshot-{name}"));
        (name, outcome.inspect_err(|why| eprintln!("could not put a bad file aside: {}", why.text)).is_ok())
    };
    Ok(listing::survey(restic, true)?.unreadable.into_keys().map(put).collect())
}

/// Takes lost and changed data out of restic's index. The next backup then reads and sends that data again.
pub fn data(restic: &Restic, report: &Report) -> Result<()> {
    cache::drop_index_and_trees(restic);
    let all = if report.packs.is_empty() { Default::default() } else { listing::names(restic, "packs")? };
    let fault_of = |name: &str| Some(*report.packs.iter().find(|(start, _)| name.starts_with(*start))?.1);
    let (unreadable, readable): (Vec<_>, Vec<_>) = all
        .iter()
        .filter_map(|name| Some((name.as_str(), fault_of(name)?)))
        .partition(|(_, fault)| *fault == Fault::UnreadablePack);
    let put_pack_aside = |(name, _): &(&str, Fault)| put_aside(restic, &format!("data/{}/{name}", &name[..2]), name);
    unreadable.iter().try_for_each(put_pack_aside)?;
    match salvage(restic, &readable) {
        Err(failure) if failure.text.contains("unknown command") || failure.cause == Cause::Unreadable => {
            // restic 0.14 can't save the good data of a pack. A new index leaves out the packs that have a wrong size.
            let can_move = restic.local_folder().is_some();
            readable.iter().filter(|(_, fault)| can_move || *fault == Fault::Changed).try_for_each(put_pack_aside)?;
        }
        outcome => outcome?,
    }
    rebuild_index(restic)
}

fn salvage(restic: &Restic, packs: &[(&str, Fault)]) -> Result<()> {
    if packs.is_empty() {
        return Ok(());
    }
    let arguments: Vec<&str> = ["repair", "packs"].into_iter().chain(packs.iter().map(|(name, _)| *name)).collect();
    locks::run(restic, Locking::Alone, || {
        // restic leaves a copy of each pack in its current folder, and fails if it finds one there.
        cache::drop_leftovers(restic, "pack-");
        let outcome = restic.text(&arguments).map(drop);
        cache::drop_leftovers(restic, "pack-");
        outcome
    })
}

/// The file stays in the target, where a person can put it back.
fn put_aside(restic: &Restic, file: &str, name: &str) -> Result<()> {
    let Some(folder) = restic.local_folder() else {
        return fail(Cause::Denied, format!("the bad file {file} can only be moved away on the target's server"));
    };
    eprintln!("renaming the bad file {file} in the target to damaged-{name}");
    let mut rename = watchdog::command("mv");
    rename.args(["--no-target-directory", "--backup=numbered"]);
    rename.arg(folder.join(file)).arg(folder.join(format!("damaged-{name}")));
    restic.output(rename).map(drop)
}
