//! Treats the target as an ordinary repository of restic, and opens a target that release 0.2 has written.

use std::collections::BTreeMap;
use std::fs;

use ev_backup::order::{Answer, Flaw, Work};

use crate::place::{KEY, MIB, craft, path, shell, with_place};

#[test]
fn backups_keep_their_ids_after_restic_tag_and_in_a_copy_of_the_target() {
    with_place(|mut place| {
        place.begin();
        place.store().unwrap();
        let listed = place.list();
        shell("restic tag --add keep");
        assert_eq!(place.list(), listed);
        place.write(MIB, 1);
        assert!(place.store().unwrap() <= 8, "a tagged backup is still a base");

        let listed = place.list();
        shell(&format!("{} repository '{KEY}'", craft("copy")));
        shell("RESTIC_FROM_PASSWORD=$RESTIC_PASSWORD restic -r copy copy --from-repo repository");
        place.target.location = path("copy").display().to_string();
        assert_eq!(place.list(), listed);
        place.forget(0, 2).unwrap();
        assert_eq!(shell("ls copy/snapshots | wc -l"), "4");
        place.restore(1).unwrap();
        place.restore(2).unwrap();
    });
}

#[test]
fn restic_forget_by_days_keeps_whole_backups_of_each_vm() {
    const DAY_MS: u64 = 24 * 3600 * 1000;
    with_place(|mut place| {
        place.create();
        place.write(0, 1000);
        let midnight = 20_000 * DAY_MS;
        let times = [midnight - DAY_MS - 1, midnight - 5000, midnight - 1, midnight + 1000];
        for (name, time) in ["db01", "web01"].into_iter().flat_map(|name| times.map(|time| (name, time))) {
            let mut work = place.next_backup();
            let Work::Store { vm, unix_ms, .. } = &mut work else { panic!() };
            (*vm, *unix_ms) = (name.to_owned(), time);
            place.run(work).unwrap();
        }
        for (rule, kept) in [("--keep-within 12h", &times[1..]), ("--keep-daily 2", &times[2..])] {
            shell(&format!("restic forget {rule} --prune"));
            let Ok(Answer::Listed(listed)) = place.run(Work::List) else { panic!() };
            for vm in ["db01", "web01"] {
                let of_vm = listed.iter().filter(|listed| listed.vm == vm);
                assert_eq!(of_vm.map(|listed| listed.unix_ms).collect::<Vec<_>>(), kept, "{rule}");
            }
            assert!(place.flaws().iter().all(Option::is_none));
        }
        place.survey(false).backups.iter().for_each(|listed| place.restore_as(&listed.id, 0).unwrap());
    });
}

#[test]
fn backups_of_release_0_2_are_restored_also_after_restic_tag_and_without_their_seals() {
    with_place(|mut place| {
        let saved = format!("{}/../../tests/compat/cae0c16", env!("CARGO_MANIFEST_DIR"));
        shell(&format!("cp -r '{saved}/target' repository"));
        place.target.key = shell(&format!("cat '{saved}/key'"));
        let restic = format!("RESTIC_PASSWORD='{}' restic", place.target.key);
        let sealed = place.survey(true).backups.pop().unwrap();
        assert!(sealed.flaw.is_none() && sealed.number > 0 && sealed.pool.is_none() && !sealed.summary.is_empty());
        let id = sealed.id;
        let Ok(Answer::Described { description, files }) = place.run(Work::Describe { id: id.clone() }) else {
            panic!()
        };
        shell(&format!("{restic} restore {id} --target plain"));
        assert_eq!(description, fs::read_to_string("plain/vm.json").unwrap());
        let restore = || {
            shell("rm -rf restored; mkdir restored");
            let paths = files.keys().map(|name| (name.clone(), path(&format!("restored/{name}"))));
            place.run(Work::Restore { id: id.clone(), files: BTreeMap::from_iter(paths) }).unwrap();
            files.keys().for_each(|name| drop(shell(&format!("cat plain/{name}/*/* | cmp - restored/{name}"))));
        };
        assert!(files.contains_key("disk-0"));
        shell(&format!("{restic} tag --add keep"));
        restore();

        shell(&format!("{restic} forget $({restic} snapshots --tag evenkeel-seals={id} | grep -Eo '^[0-9a-f]{{8}}')"));
        let unsealed = place.survey(true).backups.into_iter().find(|listed| listed.id == id).unwrap();
        assert_eq!((unsealed.flaw, unsealed.vm), (Some(Flaw::NoSeal), sealed.vm));
        assert!(unsealed.unix_ms.abs_diff(sealed.unix_ms) < 600_000, "the time is that of the snapshot");
        restore();
    });
}
