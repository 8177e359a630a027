//! Hand-over codes: a page of another host continues a session, once, and can do no more than before.

use super::super::*;
use super::users::{session, with_anna};
use crate::access::SignIn;

const MINUTE: u64 = 60_000;

fn begin(hash: &str, code: Option<&str>) -> Command {
    let session = Session { hand_over: code.map(str::to_owned), ..session(1_000) };
    Command::SessionBegin { hash: hash.to_owned(), session, password: Sealed("a hash".to_owned()), code: None }
}

fn hand_over(code: &str, hash: &str, next: &str) -> Command {
    let [code, hash, from, next] = [code, hash, "192.0.2.10", next].map(str::to_owned);
    Command::SessionHandOver { how: HandOver { code, hash, from, next } }
}

/// Anna is signed in at `first`, and her page has the code `one`.
fn signed_in() -> PoolState {
    let mut state = with_anna();
    state.must(begin("first", Some("one")));
    state
}

#[test]
fn each_code_works_once_and_the_new_page_gets_the_next_one() {
    let mut state = signed_in();
    assert_eq!(state.must_refuse(hand_over("guessed", "second", "two")), Refusal::HandOverUnknown);
    state.must(hand_over("one", "second", "two"));
    assert!(state.sessions.contains_key("first"), "the first page stays signed in, for when its host is back");
    assert_eq!(state.must_refuse(hand_over("one", "third", "three")), Refusal::HandOverUnknown);
    state.must(hand_over("two", "third", "three"));
}

#[test]
fn a_continued_session_is_as_old_as_the_one_before_it() {
    let mut state = signed_in();
    let unix_ms = 60 * MINUTE;
    state.apply(Stamped { unix_ms, by: None, command: hand_over("one", "second", "two") });
    let [first, second] = ["first", "second"].map(|hash| state.sessions[hash].clone());
    assert_eq!(second.sign_in(unix_ms), Some(SignIn::Looks), "the password was given an hour ago");
    let expected = Session { from: "192.0.2.10".to_owned(), hand_over: Some("two".to_owned()), ..first };
    assert_eq!(second, expected);
}

#[test]
fn a_code_ends_with_its_session() {
    let mut state = signed_in();
    let ends_unix_ms = state.sessions["first"].ends_unix_ms();
    assert!(state.handed_over("one", ends_unix_ms - 1).is_ok());
    assert_eq!(state.handed_over("one", ends_unix_ms), Err(Refusal::HandOverUnknown));
    state.must(Command::SessionEnd { hash: "first".to_owned() });
    assert_eq!(state.must_refuse(hand_over("one", "second", "two")), Refusal::HandOverUnknown);
}

#[test]
fn pages_that_continue_use_up_the_ten_sessions_of_a_user() {
    let mut state = signed_in();
    for number in 1..=SESSIONS_OF_USER_MAX {
        let code = state.sessions.values().find_map(|session| session.hand_over.clone()).expect("the newest page's");
        state.must(hand_over(&code, &format!("page {number}"), &format!("code {number}")));
    }
    assert_eq!(state.sessions.len(), SESSIONS_OF_USER_MAX);
}
