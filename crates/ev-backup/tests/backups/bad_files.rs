//! Spoils single files in a folder target, or in this host's cache.

use ev_backup::order::{Answer, Cause, Flaw, Work};

use crate::place::{MIB, Place, SUMMARY, disk, shell, with_place};

/// Changes a file in place. restic makes its files read-only, which does not stop root.
const SPOIL: &str = "spoil() { for file; do printf rotten | dd of=$file bs=1 seek=20 conv=notrunc; done; }; spoil";

/// A target with two small backups.
fn with_two(test: impl FnOnce(Place)) {
    with_place(|mut place| {
        place.create();
        for offset in [0, 9 * MIB] {
            place.write(offset, 100_000);
            place.store().unwrap();
        }
        test(place);
    });
}

#[test]
fn remains_are_deleted_only_while_they_have_no_seal() {
    with_two(|place| {
        shell(&format!("rm {}", place.seal(0)));
        place.run(Work::Forget { ids: Vec::new(), kept: Vec::new(), remains: place.ids.clone() }).unwrap();
        assert_eq!(place.flaws(), [None]);
        place.restore(1).unwrap();
    });
}

#[test]
fn a_bad_snapshot_file_stops_no_restore_backup_or_deletion_and_a_check_puts_it_aside() {
    with_two(|mut place| {
        place.store().unwrap();
        let (emptied, unreadable) = (place.seal(0), format!("repository/snapshots/{}", place.ids[1]));
        shell(&format!("truncate -s 0 {emptied}; rm -r cache"));
        place.restore(2).unwrap();
        shell(&format!("rm {unreadable}; mkdir {unreadable}"));
        let survey = place.survey(true);
        let flaws: Vec<_> = survey.backups.iter().map(|listed| listed.flaw).collect();
        assert_eq!(flaws, [Some(Flaw::NoSeal), Some(Flaw::NoDisks), None]);
        assert!(survey.unreadable.len() == 2 && survey.unreadable.contains(&place.ids[1]));
        assert_eq!(place.list().len(), 1);
        assert_eq!(place.restore(1).unwrap_err().cause, Cause::Unreadable);
        place.store().unwrap();
        place.forget(2, 3).unwrap();

        assert_eq!(place.run(Work::Verify { percent: 100 }).unwrap_err().cause, Cause::Damaged);
        assert_eq!(shell("ls repository | grep -c damaged-snapshot-"), "2");
        place.run(Work::Verify { percent: 100 }).unwrap();
        place.forget(1, 3).unwrap();
        assert_eq!(place.flaws(), [Some(Flaw::NoSeal), None], "a deletion takes only the named backups");
        place.restore(0).unwrap();
        place.restore(3).unwrap();
    });
}

#[test]
fn a_read_only_folder_is_restored_and_checked_beside_a_bad_snapshot_file() {
    with_two(|place| {
        let seal = place.seal(0);
        shell(&format!("{SPOIL} {seal}; mount --bind -o ro repository repository"));
        place.restore(0).unwrap();
        let refusal = place.run(Work::Verify { percent: 100 }).unwrap_err();
        assert!(refusal.cause == Cause::Unreadable && refusal.text.contains(&seal[seal.len() - 64..]), "{refusal:?}");
    });
}

#[test]
fn a_backup_without_its_seal_is_restored_only_if_its_disks_are_complete() {
    with_two(|mut place| {
        shell("truncate -s 2049M disk");
        place.store().unwrap();
        shell(&format!("rm {}", place.seal(2)));
        place.restore(2).unwrap();
        let listed = place.survey(false).backups.pop().unwrap();
        assert_eq!((listed.flaw, listed.number, listed.unix_ms), (Some(Flaw::NoSeal), 3, 2));
        assert_eq!([listed.vm, listed.summary, listed.pool.unwrap()], ["web, 01", SUMMARY, "first pool"]);
        let Ok(Answer::Described { files, .. }) = place.run(Work::Describe { id: listed.id }) else { panic!() };
        assert_eq!(files, [("disk-0".to_owned(), 2049 * MIB)].into());

        // restic saves such snapshots if it can't read a file.
        shell("mkdir -p parts/disk-0/000000; cd parts; touch vm.json; truncate -s 4M disk-0/000000/000");
        for (more, tags) in [("true", "size.disk-0=4194305,"), ("touch disk-0/000000/002", "")] {
            let restic = "restic -r ../repository --no-cache";
            shell(&format!("cd parts; {more}; {restic} backup --tag {tags}evenkeel-disks=other ."));
            let id = place.survey(false).backups.pop().unwrap().id;
            let refusal = place.run(Work::Restore { id: id.clone(), files: disk("other") }).unwrap_err();
            assert!(refusal.cause == Cause::Damaged && refusal.text.contains("parts of its disks"), "{refusal:?}");
            place.run(Work::Forget { ids: vec![id], kept: vec![place.ids[2].clone()], remains: Vec::new() }).unwrap();
        }
        assert_eq!(place.flaws(), [None, None, Some(Flaw::NoSeal)]);
    });
}

#[test]
fn the_cache_hides_no_loss_from_a_restore_a_proof_or_a_new_backup() {
    with_two(|mut place| {
        place.restore(1).unwrap();
        // restic caches only the packs with trees.
        shell("for pack in $(find cache -path '*/data/*' -type f -printf '%f '); do rm repository/data/*/$pack; done");
        assert_eq!(place.restore(1).unwrap_err().cause, Cause::Damaged);
        place.store().unwrap();
        place.restore(2).unwrap();

        place.store().unwrap();
        shell(&format!("{SPOIL} repository/snapshots/{}", place.ids[3]));
        assert_eq!(place.forget(2, 3).unwrap_err().cause, Cause::Damaged);
        assert_eq!(place.survey(true).unreadable, [place.ids[3].clone()]);
    });
}

#[test]
fn a_new_backup_does_not_build_on_a_pack_that_the_target_has_lost() {
    with_two(|mut place| {
        shell("rm $(ls -S repository/data/*/* | head -2)");
        place.store().unwrap();
        place.restore(2).unwrap();
    });
}

#[test]
fn damage_in_the_cache_is_not_blamed_on_the_target() {
    with_two(|mut place| {
        let spoil_cache = || shell(&format!("{SPOIL} $(find cache/*/*/ -mindepth 3 -type f)"));
        spoil_cache();
        assert_eq!(place.list().len(), 2);
        spoil_cache();
        place.store().unwrap();
        spoil_cache();
        place.forget(0, 2).unwrap();
        place.restore(2).unwrap();
        assert_eq!(place.flaws(), [None, None]);
    });
}

#[test]
fn a_bad_index_file_is_replaced_by_a_restore_or_a_new_backup() {
    with_two(|mut place| {
        let first = "$(ls -d repository/index/* | head -1)";
        shell(&format!("{SPOIL} {first}"));
        place.restore(1).unwrap();
        shell("rm repository/index/*");
        place.restore(0).unwrap();
        shell(&format!("index={first}; rm -r $index cache; mkdir $index"));
        place.store().unwrap();
        place.restore(2).unwrap();
        shell("restic check --read-data");
    });
}

#[test]
fn a_bad_file_of_the_whole_target_is_not_blamed_on_a_backup() {
    with_two(|place| {
        for (file, bytes) in [("config", 0), ("config", 50), ("keys/*", 50)] {
            shell(&format!("cp -a repository sound; truncate -s {bytes} repository/{file}"));
            let refusal = place.restore(1).unwrap_err();
            assert_eq!(refusal.cause, Cause::Unreadable, "{file}: {refusal:?}");
            shell("rm -r repository; mv sound repository");
        }
    });
}

#[test]
fn a_check_that_has_replaced_a_bad_index_reports_no_lost_data() {
    with_two(|place| {
        for damage in ["truncate -s 100 $(ls -d repository/index/* | head -1)", "rm repository/index/*"] {
            shell(damage);
            let report = place.run(Work::Verify { percent: 100 }).unwrap_err();
            assert!(report.cause == Cause::Unreadable && report.text.contains("has rebuilt"), "{report:?}");
            place.run(Work::Verify { percent: 100 }).unwrap();
        }
    });
}

#[test]
fn a_folder_of_snapshots_that_cannot_be_listed_is_not_an_empty_list() {
    with_two(|place| {
        shell("mv repository/snapshots snapshots; touch repository/snapshots");
        for work in [Work::List, Work::Survey { is_proof: true }, place.next_backup()] {
            assert_eq!(place.run(work).unwrap_err().cause, Cause::Unreadable);
        }
    });
}

#[test]
fn a_file_with_an_unexpected_size_is_refused_before_anything_is_sent() {
    with_two(|mut place| {
        place.write(0, 100_000);
        let (before, mut work) = (shell("ls repository/data/*"), place.next_backup());
        let Work::Store { sizes, .. } = &mut work else { panic!() };
        sizes.insert("disk-0".to_owned(), 64 * MIB);
        assert!(place.run(work).unwrap_err().text.contains("disk-0 has 33555000 bytes"));
        assert_eq!(shell("ls repository/data/*"), before);
    });
}
