//! Deletes backups, checks the repository, and keeps new backups from building on damaged data.

use std::collections::BTreeMap;
use std::fs;

use ev_backup::order::{Cause, Failure};

use crate::catalog::{self, Catalog, tag};
use crate::check::{self, Report};
use crate::failure::{Context, Result, fail, is_bad_file, is_bad_index};
use crate::locks::{self, Locking};
use crate::restic::Restic;
use crate::{cache, listing, repair, reserve, retention, store};

/// Some bad files end a check early, and the check starts again after their repair. The next check continues after this number.
const REPAIRS_MAX: usize = 8;
/// The bad snapshot files that a message names.
const NAMED_MAX: usize = 3;
/// A rule by age takes both snapshots of a backup. Rules that count snapshots also count interrupted backups.
const APPEND_ONLY: &str = "the target refuses to delete backups. If it is append-only, delete old backups on its server, \
                           for example with `restic forget --keep-within 30d --prune`";

fn change(restic: &Restic, arguments: &[&str]) -> Result<()> {
    locks::change(restic, Locking::AloneIfFree, arguments)
}

pub fn forget(restic: &Restic, ids: &[String], kept: &[String], remains: &[String]) -> Result<()> {
    let named = [ids, remains].concat();
    if let Some(id) = named.iter().find(|id| kept.contains(id)) {
        return fail(Cause::Other, format!("cannot both keep and delete backup {id}"));
    }
    let catalog = require_whole(restic, &named, kept)
        .or_else(|Failure { cause, text }| fail(cause, format!("no backup was deleted: {text}")))?;
    let unsealed = remains.iter().filter(|id| catalog.lacks_seal(id));
    let ids: &[String] = &ids.iter().chain(unsealed).cloned().collect::<Vec<_>>();
    let snapshots = catalog.snapshots_of(ids);
    let forget = || if snapshots.is_empty() { Ok(()) } else { change(restic, &[&["forget"], &snapshots[..]].concat()) };
    let forgotten = match forget() {
        Err(Failure { cause: Cause::Full, .. }) => with_reserve(restic, forget),
        outcome => outcome,
    };
    forgotten.or_else(|Failure { cause, text }| {
        fail(cause, if cause == Cause::Denied { format!("{APPEND_ONLY}: {text}") } else { text })
    })?;
    // Some releases of restic only warn if the target refuses.
    if !snapshots.is_empty() && !listing::read(restic)?.snapshots_of(ids).is_empty() {
        return fail(Cause::Denied, APPEND_ONLY);
    }
    let pruned = match change(restic, &["prune", "--quiet"]) {
        Err(Failure { cause: Cause::Full | Cause::HostFull, .. }) => with_reserve(restic, || Ok(())),
        outcome => outcome,
    };
    // The backups are gone, and the caller must know that. The next deletion frees their room.
    if let Err(failure) = pruned {
        eprintln!("could not free the room of deleted backups yet: {}", failure.text);
        if is_bad_file(&failure) {
            cache::drop_index_and_trees(restic);
        }
    }
    Ok(())
}

/// Gives up the reserve for `delete`, and for removing the packs that are wholly unused. Repacking would need more room.
fn with_reserve(restic: &Restic, delete: impl Fn() -> Result<()>) -> Result<()> {
    reserve::give_up(restic);
    let outcome = delete();
    if outcome.is_ok()
        && let Err(failure) = change(restic, &["prune", "--quiet", "--max-repack-size=0"])
    {
        eprintln!("could not free room in the full target: {}", failure.text);
    }
    reserve::make(restic);
    outcome
}

fn require_whole(restic: &Restic, ids: &[String], kept: &[String]) -> Result<Catalog> {
    if kept.is_empty() {
        return listing::read(restic);
    }
    let report = check::structure(restic)?;
    // After a failed check, the cache can have files that the target has lost.
    let catalog = if report.is_some() { listing::survey(restic, true) } else { listing::read(restic) }?;
    let is_harmless = |report: &Report| report.is_complete && report.is_only_about_snapshots();
    let has_damage = catalog.has_damage() || report.is_some_and(|report| !is_harmless(&report));
    // The damage may be only in other backups, and it must be possible to delete those.
    kept.iter().try_for_each(|id| retention::prove(restic, &catalog, id, ids, has_damage))?;
    Ok(catalog)
}

/// Fails with the first damage that it has found, also if it has repaired it.
pub fn verify(restic: &Restic, percent: u8) -> Result<()> {
    let Some(first) = check::confirmed(restic, percent)? else {
        if percent >= 100 {
            for note in listing::read(restic)?.damage_notes {
                // A note that stays only costs time.
                let _ = change(restic, &["forget", &note]);
            }
        }
        return Ok(());
    };
    let (verdict, mut report, mut bad_snapshots) = (first.failure.clone(), first, BTreeMap::new());
    let (mut has_lost_data, mut has_mended, mut is_only_index) = (false, true, true);
    for _ in 0..REPAIRS_MAX {
        if report.has_bad_snapshots {
            bad_snapshots.extend(repair::snapshots(restic)?);
        }
        let is_mended = report.is_only_about_snapshots() || mend(restic, &report);
        has_mended &= is_mended;
        is_only_index &=
            is_mended && report.packs.is_empty() && !report.has_bad_snapshots && is_bad_index(&report.failure);
        // Backups that use a pack which is put aside are damaged, whatever was wrong with the pack.
        has_lost_data |= report.has_other_errors && report.failure.cause == Cause::Damaged;
        has_lost_data |= is_mended && !report.packs.is_empty();
        // Only a further check tells a lost index from lost data.
        if is_only_index && matches!(check::confirmed(restic, percent), Ok(None)) {
            let result = "the check has rebuilt the target's bad index, and has found no lost data. Repeat the check";
            return fail(Cause::Unreadable, format!("{result}: {}", verdict.text));
        }
        if !is_mended || report.is_complete || bad_snapshots.values().any(|is_aside| !is_aside) {
            break;
        }
        // The pool must hear of the damage, even if the rest of the check fails.
        let Ok(Some(next)) = check::confirmed(restic, percent) else { break };
        report = next;
    }
    // Snapshot files that stay would fail each check. As damage, they would stop the pool's deletions.
    let is_damaged = has_lost_data || bad_snapshots.values().any(|is_aside| *is_aside);
    let cause = if is_damaged { Cause::Damaged } else { Cause::Unreadable };
    let text = if has_mended { verdict } else { repair::with_advice(verdict) }.text;
    fail(cause, format!("{}{text}", about_snapshots(&bad_snapshots)))
}

/// `bad` says for each file whether it was put aside.
fn about_snapshots(bad: &BTreeMap<String, bool>) -> String {
    if bad.is_empty() {
        return String::new();
    }
    let names: Vec<&str> = bad.keys().take(NAMED_MAX).map(String::as_str).collect();
    let more = if bad.len() > NAMED_MAX { format!(" and {} more", bad.len() - NAMED_MAX) } else { String::new() };
    let result = if bad.values().all(|is_aside| *is_aside) {
        "The check has renamed them to damaged-snapshot-NAME"
    } else {
        "Move them out of that folder on the target's server. Until then, deletions free no room"
    };
    format!("the check has found bad files in the target's folder `snapshots` ({}{more}). {result}: ", names.join(", "))
}

/// Returns whether the repair has worked.
fn mend(restic: &Restic, report: &Report) -> bool {
    let Err(why) = repair::data(restic, report) else { return true };
    eprintln!("could not repair the damage in the target: {}", why.text);
    // A locked target can still be repaired later.
    if why.cause != Cause::Busy
        && let Err(failure) = note_damage(restic, &why)
    {
        eprintln!("could not note the damage in the target: {}", failure.text);
    }
    false
}

/// Makes all hosts read their new backups back.
fn note_damage(restic: &Restic, why: &Failure) -> Result<()> {
    if listing::read(restic)?.has_damage() {
        return Ok(());
    }
    let folder = restic.folder("damage")?;
    fs::write(folder.join("why.txt"), &why.text).context("write a note")?;
    store::back_up(restic, &folder, &["--force", "--host=evenkeel", &tag(catalog::DAMAGE, "unrepaired")]).map(drop)
}
