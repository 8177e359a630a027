//! Replaces the recovery key, and damages key files.

use ev_backup::order::{Cause, Failure, Work};

use crate::place::{KEY, Place, shell, with_place};

pub const NEW: &str = "the new key";

pub fn replace(place: &Place) -> Result<(), Failure> {
    place.run(Work::ReplaceKey { new: NEW.to_owned() }).map(drop)
}

pub fn opens(place: &Place, key: &str) -> bool {
    let mut place = place.clone();
    place.target.key = key.to_owned();
    place.run(Work::Open { create: false }).inspect_err(|why| assert_eq!(why.cause, Cause::WrongKey)).is_ok()
}

#[test]
fn only_the_new_key_opens_the_target_although_its_replacement_is_cut_off_and_repeated() {
    with_place(|mut place| {
        place.begin();
        assert!(place.run(Work::ReplaceKey { new: " new".to_owned() }).unwrap_err().text.contains("space"));
        shell("cp -a repository/keys old; sed 's/^{/{ /' old/* >twin; mv twin old/$(sha256sum <twin | cut -c-64)");
        replace(&place).unwrap();
        assert!(opens(&place, NEW) && !opens(&place, KEY));
        // This is the state after the new key was added. Two files have the old key.
        shell("cp -a old/. repository/keys");
        for _ in 0..2 {
            replace(&place).unwrap();
            assert_eq!(shell("ls repository/keys | wc -l"), "1");
        }
        place.target.key = NEW.to_owned();
        replace(&place).unwrap();
        place.restore(0).unwrap();
    });
}

#[test]
fn a_damaged_key_file_matters_only_if_no_other_one_has_the_key() {
    with_place(|mut place| {
        place.begin();
        // restic tries the files in the order of their folder.
        shell("mv repository/keys sound; mkdir repository/keys");
        shell(&format!("touch repository/keys/{}", "0".repeat(64)));
        let refusal = place.run(Work::List).unwrap_err();
        assert!(refusal.cause == Cause::Unreadable && refusal.text.contains("folder `keys`"), "{refusal:?}");
        shell("cp sound/* repository/keys; if restic cat config; then false; fi");
        place.store().unwrap();
        place.restore(1).unwrap();
    });
}
