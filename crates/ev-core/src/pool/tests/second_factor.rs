//! Second factors: when they are asked for, and that each code is accepted once.

use std::collections::BTreeSet;

use proptest::prelude::*;

use super::super::*;
use super::users::{session, with_anna};
use crate::access::{Grant, Role, Scope};

fn sealed(text: &str) -> Sealed {
    Sealed(text.to_owned())
}

fn change(change: FactorChange) -> Command {
    Command::SecondFactor { user: "anna".to_owned(), change }
}

fn offer(secret: &str, code: Option<SignInCode>) -> Command {
    change(FactorChange::Offer { secret: sealed(secret), code })
}

fn turn_on(secret: &str, step: u64) -> Command {
    let recovery = BTreeSet::from(["r1".to_owned(), "r2".to_owned()]);
    change(FactorChange::On { secret: sealed(secret), step, recovery, session: "here".to_owned() })
}

fn phone(secret: &str, step: u64) -> SignInCode {
    SignInCode::Phone { secret: sealed(secret), step }
}

fn recovery(hash: &str) -> SignInCode {
    SignInCode::Recovery(hash.to_owned())
}

fn begin(hash: &str, code: Option<SignInCode>) -> Command {
    Command::SessionBegin { hash: hash.to_owned(), session: session(1_000), password: sealed("a hash"), code }
}

/// Anna is signed in `here`, and her phone has the secret `one`. Its first code was that of step 10.
fn with_factor() -> PoolState {
    let mut state = with_anna();
    state.must(begin("here", None));
    state.must(offer("one", None));
    state.must(turn_on("one", 10));
    state
}

#[test]
fn signing_in_asks_for_a_code_only_after_the_first_one_was_given() {
    let mut state = with_anna();
    state.must(begin("here", None));
    state.must(offer("one", None));
    state.must(begin("elsewhere", None));
    assert_eq!(state.must_refuse(turn_on("another", 10)), Refusal::NoOffer);
    state.must(turn_on("one", 10));
    assert_eq!(state.sessions.keys().collect::<Vec<_>>(), ["here"], "older sessions began without it");
    assert_eq!(state.must_refuse(begin("new", None)), Refusal::SignedOut);
    assert_eq!(state.must_refuse(turn_on("one", 11)), Refusal::NoOffer);
}

#[test]
fn the_code_that_turned_it_on_and_older_ones_are_used_up() {
    let mut state = with_factor();
    for step in [9, 10] {
        assert_eq!(state.must_refuse(begin("new", Some(phone("one", step)))), Refusal::CodeUsed);
    }
    state.must(begin("new", Some(phone("one", 11))));
}

#[test]
fn a_recovery_code_works_once_and_new_ones_replace_the_others() {
    let mut state = with_factor();
    state.must(begin("new", Some(recovery("r1"))));
    let event = state.events.back().unwrap();
    assert_eq!(event.text, "anna has signed in with a recovery code; 1 are left");
    assert_eq!(state.must_refuse(begin("newer", Some(recovery("r1")))), Refusal::CodeUsed);
    let new = |code| change(FactorChange::RecoveryCodes { code, recovery: BTreeSet::from(["r3".to_owned()]) });
    assert_eq!(state.must_refuse(new(recovery("r1"))), Refusal::CodeUsed);
    state.must(new(phone("one", 12)));
    assert_eq!(state.must_refuse(begin("newer", Some(recovery("r2")))), Refusal::CodeUsed);
    state.must(begin("newer", Some(recovery("r3"))));
}

#[test]
fn another_phone_needs_a_code_of_the_present_one_and_replaces_it() {
    let mut state = with_factor();
    assert_eq!(state.must_refuse(offer("two", None)), Refusal::SignedOut);
    state.must(offer("two", Some(phone("one", 11))));
    state.must(begin("new", Some(phone("one", 12))));
    state.must(turn_on("two", 5));
    assert_eq!(state.must_refuse(begin("new", Some(phone("one", 13)))), Refusal::CodeUsed);
    state.must(begin("new", Some(phone("two", 6))));
}

#[test]
fn the_user_turns_it_off_with_a_code_and_others_without() {
    let off = |code| change(FactorChange::Off { code });
    let mut state = with_factor();
    assert_eq!(state.must_refuse(off(Some(phone("one", 10)))), Refusal::CodeUsed);
    state.must(off(Some(phone("one", 11))));
    state.must(begin("new", None));
    assert_eq!(state.must_refuse(off(None)), Refusal::NoSecondFactor("anna".to_owned()));
    let mut state = with_factor();
    state.must(off(None));
    state.must(begin("new", None));
}

#[test]
fn a_role_can_require_it() {
    let mut state = with_anna();
    let require =
        |from| Command::SettingsSet { settings: Settings { second_factor_from: Some(from), ..Settings::default() } };
    let viewer = vec![Grant { role: Role::Viewer, on: Scope::Pool }];
    state.must(Command::UserSet { name: "ben".to_owned(), grants: viewer });
    assert!(!state.lacks_second_factor("anna"));
    state.must(require(Role::Operator));
    assert!(state.lacks_second_factor("anna") && !state.lacks_second_factor("ben"));
    state.must(require(Role::Viewer));
    assert!(state.lacks_second_factor("ben"));
    state.must(offer("one", None));
    assert!(state.lacks_second_factor("anna"), "an offer is none");
    state.must(turn_on("one", 10));
    assert!(!state.lacks_second_factor("anna"));
}

proptest! {
    /// Tries codes in any order. Only the pool state remembers the used ones, so this also holds after a change of the pool master.
    #[test]
    fn no_code_signs_in_twice(codes in proptest::collection::vec((any::<bool>(), 0_u64..20), 1..60)) {
        let (mut state, mut accepted) = (with_factor(), Vec::new());
        for (number, (is_recovery, value)) in codes.into_iter().enumerate() {
            let code = if is_recovery { recovery(&format!("r{value}")) } else { phone("one", value) };
            let before = state.clone();
            if state.run(begin(&format!("s{number}"), Some(code.clone()))) == Outcome::Done {
                prop_assert!(!accepted.contains(&code), "{code:?} twice");
                accepted.push(code);
            } else {
                prop_assert_eq!(&state, &before, "a refused code changed something");
            }
        }
    }
}
