//! Damages each file of a target in each way, and compares what a new pool restores with what plain restic restores.

use std::collections::BTreeMap;
use std::fs;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::sync::Mutex;

use ev_backup::order::{Answer, Base, Cause, Failure, Flaw, Work};
use serde_json::Value;

use crate::place::{KEY, MIB, Place, Running, disk, path, shell, with_place};

const VMS: [&str; 2] = ["db01", "web01"];
const BACKUPS_PER_VM: usize = 3;
/// The cases that run at once. They mostly wait for restic's locks and repetitions.
const WORKERS: usize = 4;
/// Each script changes `$file`.
const DAMAGES: [(&str, &str); 5] = [
    ("emptied", "truncate -s 0 $file"),
    ("cut short", "truncate -s $middle $file"),
    (
        "one byte changed",
        "dd if=$file bs=1 skip=$middle count=1 | tr '\\0-\\377' '\\1-\\377\\0' | dd of=$file bs=1 seek=$middle conv=notrunc",
    ),
    ("removed", "rm $file"),
    ("unreadable", "rm $file; mkdir $file"),
];

#[derive(Default)]
struct Tally {
    files: usize,
    restored: usize,
    new_backups: usize,
}

fn store(place: &Place, vm: &str, copy: usize, base: Option<Base>) -> Result<String, Failure> {
    let answer = place.run(Work::Store {
        vm: vm.to_owned(),
        unix_ms: copy.try_into().unwrap(),
        summary: vm.to_owned(),
        description: format!("backup {copy}"),
        files: disk(&format!("copy-{copy}")),
        base,
        has_damage: place.has_damage,
        pool: None,
        sizes: BTreeMap::new(),
    });
    let Answer::Stored { id, .. } = answer? else { panic!() };
    Ok(id)
}

/// The backups of a VM share their first part, and each has its own second part.
fn fill(place: &mut Place) {
    place.create();
    for vm in VMS {
        shell("truncate -s 0 disk");
        place.write(0, 20_000);
        for round in 0..BACKUPS_PER_VM {
            let copy = place.ids.len();
            place.write(4 * MIB, 10_000);
            shell(&format!("cp --reflink=always disk copy-{copy}"));
            let base = |id: &String| Base { id: id.clone(), files: disk(&format!("copy-{}", copy - 1)) };
            let id = store(place, vm, copy, place.ids.last().filter(|_| round > 0).map(base)).unwrap();
            place.ids.push(id);
        }
    }
}

/// Each file of the repository, with its kind.
fn files(place: &Place) -> Vec<(&'static str, String)> {
    let indexes = shell("for id in $(ls repository/index); do restic cat index $id; done");
    let indexes: Vec<Value> = serde_json::Deserializer::from_str(&indexes).into_iter().map(Result::unwrap).collect();
    let packs = || indexes.iter().flat_map(|index| index["packs"].as_array().unwrap());
    let kind = |file: &str| match (file.split('/').next().unwrap(), file.rsplit('/').next().unwrap()) {
        ("config", _) => "config",
        ("keys", _) => "key",
        ("index", _) => "index",
        ("snapshots", id) if place.ids.iter().any(|known| known == id) => "snapshot with disks",
        ("snapshots", _) => "seal",
        ("data", id) if packs().any(|pack| pack["id"] == id && pack["blobs"][0]["type"] == "tree") => "pack of trees",
        ("data", _) => "pack of data",
        ("reserve", _) => "reserve",
        _ => panic!("{file} is of no known kind"),
    };
    shell("find repository -type f -printf '%P\\n'").lines().map(|file| (kind(file), file.to_owned())).collect()
}

fn restore(place: &Place, folder: &str, id: &str, copy: usize) -> Result<(), Failure> {
    let restored = format!("{folder}/restored");
    let _ = fs::remove_file(&restored);
    let answer = place.run(Work::Restore { id: id.to_owned(), files: disk(&restored) })?;
    assert!(matches!(answer, Answer::Described { description, .. } if description == format!("backup {copy}")));
    assert!(fs::read(restored).unwrap() == fs::read(format!("copy-{copy}")).unwrap(), "backup {copy} has wrong bytes");
    Ok(())
}

/// The damage is lasting, so restic is ended when it begins to repeat a request.
fn plain_restic_restores(folder: &str, id: &str) -> bool {
    let mut command = Command::new("restic");
    command.args(["restore", "--no-lock", "--no-cache", "--repo=repository", "--include=/disk-0", "--target", id, id]);
    command.current_dir(folder).env("RESTIC_PASSWORD", KEY).stdout(Stdio::null()).stderr(Stdio::piped());
    let mut restic = Running(command.spawn().unwrap());
    let mut messages = BufReader::new(restic.0.stderr.take().unwrap()).lines();
    !messages.any(|line| line.unwrap().contains("retrying")) && restic.0.wait().unwrap().success()
}

/// Returns the number of restored backups, and whether a new backup works.
fn try_case(sound: &Place, folder: &str, (kind, file): (&str, &str), script: &str) -> (usize, bool) {
    shell(&format!(
        "rm -rf {folder}; mkdir {folder}; cp -a repository {folder}; file={folder}/repository/{file}; \
         middle=$(($(stat -c %s $file) / 2)); {script}"
    ));
    let mut place = sound.clone();
    place.target.location = path(&format!("{folder}/repository")).display().to_string();
    place.cache = path(&format!("{folder}/cache"));
    let is_vital = ["config", "key"].contains(&kind);
    let listed = match place.run(Work::Survey { is_proof: true }) {
        Ok(Answer::Surveyed(survey)) => survey.backups,
        outcome if is_vital => outcome.map(|_| Vec::new()).unwrap_or_default(),
        outcome => panic!("{outcome:?}"),
    };
    let mut restored = 0;
    for (copy, id) in sound.ids.iter().enumerate() {
        let found = listed.iter().find(|listed| listed.id == *id);
        assert!(is_vital || found.is_some_and(|found| found.vm == VMS[copy / BACKUPS_PER_VM]), "{id} is not listed");
        match restore(&place, folder, id, copy) {
            Ok(()) => {
                assert_ne!(found.unwrap().flaw, Some(Flaw::NoDisks));
                restored += 1;
            }
            Err(failure) => {
                if is_vital {
                    assert_ne!(failure.cause, Cause::Damaged, "a pool would mark the backup: {failure:?}");
                } else {
                    assert!(failure.text.contains(&id[..8]), "{failure:?} does not name the backup");
                }
                assert!(!plain_restic_restores(folder, id), "plain restic restores {id}, but: {failure:?}");
                // A pool learns of damage from a restore that fails.
                place.has_damage = true;
            }
        }
    }
    // The same disks again, because they need the data that the target already had.
    let again = |(vm, copy)| restore(&place, folder, &store(&place, vm, copy, None)?, copy);
    let new = VMS.into_iter().zip([BACKUPS_PER_VM - 1, 2 * BACKUPS_PER_VM - 1]).try_for_each(again);
    assert!(is_vital || new.is_ok(), "{new:?}");
    (restored, new.is_ok())
}

fn print(tallies: &BTreeMap<&str, [Tally; 5]>) {
    eprintln!("| kind of file | files | {} |", DAMAGES.map(|(name, _)| name).join(" | "));
    for (kind, row) in tallies {
        let cell = |Tally { files, restored, new_backups }: &Tally| {
            format!("{restored}/{} old, {new_backups}/{files} new", files * VMS.len() * BACKUPS_PER_VM)
        };
        eprintln!("| {kind} | {} | {} |", row[0].files, row.each_ref().map(cell).join(" | "));
    }
}

#[test]
fn each_damage_of_each_file_costs_only_the_backups_that_plain_restic_loses() {
    with_place(|mut place| {
        fill(&mut place);
        assert!(place.ids.iter().all(|id| plain_restic_restores(".", id)));
        let files = files(&place);
        let cases = Mutex::new(files.iter().flat_map(|file| (0..DAMAGES.len()).map(move |damage| (file, damage))));
        let tallies: Mutex<BTreeMap<&str, [Tally; 5]>> = Mutex::default();
        let next = || cases.lock().unwrap().next();
        let work = |worker: usize| {
            while let Some(((kind, file), damage)) = next() {
                let (name, script) = DAMAGES[damage];
                // The name of the thread tells which case has failed.
                let case = std::thread::Builder::new().name(format!("{kind} {file} {name}"));
                let run = || try_case(&place, &format!("case-{worker}"), (kind, file), script);
                let outcome = std::thread::scope(|scope| case.spawn_scoped(scope, run).unwrap().join());
                let (restored, has_new) = outcome.unwrap();
                let mut tallies = tallies.lock().unwrap();
                let tally = &mut tallies.entry(kind).or_default()[damage];
                tally.files += 1;
                tally.restored += restored;
                tally.new_backups += usize::from(has_new);
            }
        };
        std::thread::scope(|scope| (0..WORKERS).for_each(|worker| drop(scope.spawn(move || work(worker)))));
        print(&tallies.into_inner().unwrap());
    });
}
