//! A host whose uplink has failed is an alert that says whether another host carries its frames.

use super::Master;
use super::tests::at;
use super::tests_storage::alerts;
use crate::detour::UplinkReport;
use crate::pool::Severity;
use crate::pool::fixtures::{H1, H2, NETWORK, protected};

const PREFIX: &str = "uplink-down/";

#[test]
fn a_failed_uplink_is_an_error_and_a_warning_while_another_host_carries_its_frames() {
    let (mut state, mut master) = (protected(), Master::new(H1));
    master.elected(at(0));
    let interface = "eno2".to_owned();
    let works = UplinkReport { network: NETWORK, interface, works: true, through: None, trouble: None };
    let why = Some("its uplink eno2 has no connection".to_owned());
    let lost = UplinkReport { works: false, trouble: why, ..works.clone() };
    let carried = UplinkReport { through: Some(H1), ..lost.clone() };
    for (report, severity, text) in [
        (works.clone(), None, ""),
        (lost, Some(Severity::Error), "its VMs can't reach network vm: its uplink eno2 has no connection"),
        (carried, Some(Severity::Warning), "no connection. h1 carries the frames of its VMs"),
    ] {
        master.host_uplinks(H2, vec![report]);
        let found = alerts(&mut master, &mut state, PREFIX);
        assert_eq!(found.first().map(|alert| alert.severity), severity, "{found:?}");
        assert!(found.iter().all(|alert| alert.text.contains(text)), "{found:?}");
    }
    let mut next = Master::new(H1);
    next.elected(at(0));
    assert_eq!(alerts(&mut next, &mut state, PREFIX).len(), 1, "a new master has not heard of that host yet");
    next.host_uplinks(H2, vec![works]);
    assert!(alerts(&mut next, &mut state, PREFIX).is_empty());
}

#[test]
fn a_dead_host_carries_no_frames() {
    let (mut state, mut master) = (protected(), Master::new(H2));
    master.elected(at(0));
    let (interface, trouble) = ("eno2".to_owned(), Some("there is no eno2".to_owned()));
    master
        .host_uplinks(H2, vec![UplinkReport { network: NETWORK, interface, works: false, through: Some(H1), trouble }]);
    let mut out = Vec::new();
    (0..40).for_each(|tick| master.tick(at(tick * 50), 0, &state, &mut out));
    out.into_iter().for_each(|command| drop(state.run(command)));
    let (_, alert) = state.alerts.iter().find(|(key, _)| key.starts_with(PREFIX)).unwrap();
    assert_eq!(alert.severity, Severity::Error, "{alert:?}");
}
