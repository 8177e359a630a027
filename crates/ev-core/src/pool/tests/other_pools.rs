//! Other pools: what the console shows, and what their consoles can do here.

use super::super::fixtures::{pool, upgraded};
use super::super::*;
use crate::access::SignIn;

fn show(name: &str) -> Command {
    let pool = OtherPool { addresses: vec!["192.0.2.21:7411".parse().unwrap()], fingerprint: "a hash".to_owned() };
    Command::OtherPools { change: OtherPoolsChange::Show { name: name.to_owned(), pool } }
}

fn hide(name: &str) -> Command {
    Command::OtherPools { change: OtherPoolsChange::Hide { name: name.to_owned() } }
}

fn trust(names: &[&str]) -> Command {
    let names = names.iter().map(|name| (*name).to_owned()).collect();
    Command::OtherPools { change: OtherPoolsChange::Trust { names } }
}

#[test]
fn a_pool_is_shown_until_it_is_removed() {
    let mut state = upgraded(pool());
    state.must(show("plant"));
    state.must(show("plant"));
    state.must(hide("plant"));
    assert_eq!(state.must_refuse(hide("plant")), Refusal::NoSuchOtherPool("plant".to_owned()));
    assert!(matches!(state.must_refuse(show("../plant")), Refusal::BadName(_)));
    for number in 0..OTHER_POOLS_MAX {
        state.must(show(&format!("plant{number}")));
    }
    state.must(show("plant0"));
    assert_eq!(state.must_refuse(show("plant")), Refusal::TooMany(OTHER_POOLS_MAX));
}

#[test]
fn the_console_of_another_pool_can_only_look_unless_trusted_and_can_never_grant_access() {
    let mut state = upgraded(pool());
    assert_eq!(state.most_through([]), SignIn::Fresh);
    assert_eq!(state.most_through(["office"]), SignIn::Looks);
    state.must(trust(&["office"]));
    assert_eq!(state.most_through(["office"]), SignIn::Acts);
    assert_eq!(state.most_through(["office", "lab"]), SignIn::Looks, "the session began through another console");
    state.must(trust(&[]));
    assert_eq!(state.most_through(["office"]), SignIn::Looks);
}
