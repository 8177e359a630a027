//! A receiver that gets no messages is an alert.

use super::Master;
use super::tests::at;
use crate::pool::fixtures::{H2, pool, upgraded};
use crate::pool::{Command, PoolState, Severity, Target, Way, Webhook};

/// What a new pool master proposes about the receiver after an attempt with this outcome. `None`: it has not tried yet.
fn proposed(state: &PoolState, tried: Option<Result<(), &str>>) -> Option<Command> {
    let mut master = Master::new(H2);
    master.elected(at(0));
    master.receivers_tried(
        tried.map(|outcome| ("chat".to_owned(), outcome.err().map(str::to_owned))).into_iter().collect(),
    );
    let mut out = Vec::new();
    master.tick(at(1), 1, state, &mut out);
    out.into_iter().find(|command| match command {
        Command::AlertRaise { key, .. } | Command::AlertClear { key } => key == "receiver-away/chat",
        _ => false,
    })
}

#[test]
fn a_receiver_that_fails_is_one_alert_that_says_what_is_tried_again_and_what_to_change() {
    let mut state = upgraded(pool());
    let way = Way::Webhook(Webhook { url: "https://example.org".to_owned(), authority: None, proxy: None });
    let to = Box::new(Target { way, secret: None, least: Severity::Warning });
    state.must(Command::ReceiverSet { name: "chat".to_owned(), to });
    assert_eq!(proposed(&state, Some(Ok(()))), None);

    let raised = proposed(&state, Some(Err("it answered 500"))).expect("an alert");
    let Command::AlertRaise { alert, .. } = &raised else { panic!("{raised:?}") };
    assert!(alert.text.contains("it answered 500") && alert.text.contains("every 10 minutes"), "{alert:?}");
    assert!(alert.action.contains("ev notify-test chat"), "{alert:?}");
    state.must(raised);
    assert_eq!(proposed(&state, Some(Err("it answered 503"))), None, "other words are no new event");
    assert_eq!(proposed(&state, None), None);
    assert!(matches!(proposed(&state, Some(Ok(()))), Some(Command::AlertClear { .. })));
}
