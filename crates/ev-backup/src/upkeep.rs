//! Deletes backups, checks the repository, and keeps new backups from building on damaged data.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use ev_backup::order::{Cause, Failure};

use crate::catalog::{self, Catalog, tag};
use crate::failure::{Context, Result, fail};
use crate::restic::Restic;
use crate::{locks, retention, store, watchdog};

/// Disks that have had no seal for this time will never get one, and are deleted.
const ABANDONED_S: i64 = 12 * 3600;

fn change(restic: &Restic, arguments: &[&str]) -> Result<()> {
    locks::run(restic, &restic.cache, arguments).map(drop)
}

fn is_damaged<T>(outcome: &Result<T>) -> bool {
    matches!(outcome, Err(Failure { cause: Cause::Damaged, .. }))
}

pub fn forget(restic: &Restic, ids: &[String], kept: &[String]) -> Result<()> {
    if let Some(id) = ids.iter().find(|id| kept.contains(id)) {
        return fail(Cause::Other, format!("cannot both keep and delete backup {id}"));
    }
    let catalog = Catalog::read(restic)?;
    require_whole(restic, &catalog, ids, kept)
        .or_else(|Failure { cause, text }| fail(cause, format!("no backup was deleted: {text}")))?;
    let ids = [ids, &locks::seen_for(restic, "abandoned.json", &catalog.abandoned(), ABANDONED_S)?].concat();
    let snapshots = catalog.snapshots_of(&ids);
    if !snapshots.is_empty() {
        let hint = "could not delete backups. If the target is append-only, delete them on its server";
        change(restic, &[&["forget"], &snapshots[..]].concat()).or_else(|failure| match failure.cause {
            Cause::Other => fail(Cause::Other, format!("{hint}: {}", failure.text)),
            _ => Err(failure),
        })?;
        // Some releases of restic only warn if the target refuses.
        if !Catalog::read(restic)?.snapshots_of(&ids).is_empty() {
            return fail(Cause::Other, hint);
        }
    }
    let pruned = match change(restic, &["prune", "--quiet"]) {
        Err(Failure { cause: Cause::Full, .. }) => change(restic, &["prune", "--quiet", "--max-repack-size=0"]),
        outcome => outcome,
    };
    // The backups are gone, and the caller must know that. The next deletion frees their room.
    if let Err(failure) = pruned {
        eprintln!("could not free the room of deleted backups yet: {}", failure.text);
    }
    Ok(())
}

fn require_whole(restic: &Restic, catalog: &Catalog, ids: &[String], kept: &[String]) -> Result<()> {
    let outcome = check(restic, 0).0;
    let has_damage = is_damaged(&outcome) || catalog.has_damage();
    if !has_damage {
        outcome?;
    }
    // The damage may be only in other backups, and it must be possible to delete those.
    let listed = catalog.backups();
    kept.iter().try_for_each(|id| retention::prove(restic, &listed, id, ids, has_damage))
}

/// Takes no lock, so that backups continue. Also returns the packs whose content is not the one that their name is the hash of.
fn check(restic: &Restic, percent: u8) -> (Result<()>, BTreeSet<String>) {
    if let Some(_alone) = locks::exclude(restic) {
        // A killed check leaves its cache behind.
        for entry in fs::read_dir(&restic.cache).into_iter().flatten().flatten() {
            if entry.file_name().to_string_lossy().starts_with("restic-check-cache-") {
                let _ = fs::remove_dir_all(entry.path());
            }
        }
    }
    let _shared = locks::share(restic);
    let share = format!("--read-data-subset={}%", percent.min(100));
    let mut command = restic.command(&restic.cache, &[], &["check", "--no-lock", "--quiet"]);
    command.args((percent > 0).then_some(share));
    let (outcome, messages) = restic.run(command, |_| Ok(()));
    (outcome, messages.lines().filter_map(changed_pack).collect())
}

/// restic 0.14 prints only the first digits of some names.
fn changed_pack(line: &str) -> Option<String> {
    let with_errors = line.strip_prefix("pack ").filter(|rest| rest.contains(" contains "));
    let rest = with_errors.or(line.strip_prefix("Pack ID does not match, want "))?;
    Some(rest.chars().take_while(char::is_ascii_hexdigit).collect()).filter(|id: &String| id.len() >= 8)
}

pub fn verify(restic: &Restic, percent: u8) -> Result<()> {
    let (mut outcome, changed) = check(restic, percent);
    if is_damaged(&outcome) && changed.is_empty() {
        // A deletion by another program looks like a loss, unless the repository is locked.
        outcome = match change(restic, &["check", "--quiet"]) {
            Ok(()) => check(restic, percent).0,
            Err(busy) if busy.cause == Cause::Busy => Err(busy),
            Err(_) => outcome,
        };
    }
    if is_damaged(&outcome) {
        // A sample finds only some of the changed packs, and a faulty link can spoil one reading of a good pack.
        let all = if changed.is_empty() || percent >= 100 { changed } else { check(restic, 100).1 };
        let sure = if all.is_empty() { all } else { &all & &check(restic, 100).1 };
        // A locked target can still be repaired later.
        let note =
            |failure: Failure| if failure.cause == Cause::Busy { Err(failure) } else { note_damage(restic, &failure) };
        if let Err(failure) = repair(restic, &sure).or_else(note) {
            eprintln!("could neither repair the damage nor note it in the target: {}", failure.text);
        }
    } else if outcome.is_ok() && percent >= 100 {
        for note in Catalog::read(restic)?.tagged(catalog::DAMAGE) {
            // A note that stays only costs time.
            let _ = change(restic, &["forget", note]);
        }
    }
    outcome
}

/// Takes lost and changed data out of restic's index. The next backup then reads and sends that data again.
fn repair(restic: &Restic, changed: &BTreeSet<String>) -> Result<()> {
    if !changed.is_empty() {
        let all = restic.text(&["list", "packs", "--no-lock"])?;
        let is_changed = |pack: &&str| catalog::is_id(pack) && changed.iter().any(|id| pack.starts_with(id));
        let packs: Vec<_> = all.lines().filter(is_changed).collect();
        match change(restic, &[&["repair", "packs"], &packs[..]].concat()) {
            Err(failure) if failure.text.contains("unknown command") && restic.target.location.starts_with('/') => {
                packs.iter().try_for_each(|pack| set_aside(restic, pack))?;
            }
            outcome => outcome?,
        }
    }
    change(restic, &["rebuild-index"])
}

/// restic 0.14 can't save the good data of a pack. So the pack stays in the target, where a person can put it back.
fn set_aside(restic: &Restic, pack: &str) -> Result<()> {
    let folder = Path::new(&restic.target.location);
    let mut rename = watchdog::command("mv");
    rename.arg(folder.join("data").join(&pack[..2]).join(pack)).arg(folder.join(format!("damaged-{pack}")));
    restic.output(rename).map(drop)
}

/// Makes all hosts read their new backups back.
fn note_damage(restic: &Restic, why: &Failure) -> Result<()> {
    if Catalog::read(restic)?.has_damage() {
        return Ok(());
    }
    let folder = restic.folder("damage")?;
    fs::write(folder.join("why.txt"), &why.text).context("write a note")?;
    store::back_up(restic, &folder, &["--force", &tag(catalog::DAMAGE, "unrepaired")]).map(drop)
}
