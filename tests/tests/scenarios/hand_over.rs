//! Moves keep both replicas good, and the old host gives its guest up only after the new one has loaded it.

use std::time::Duration;

use ev_failpoint::Step;
use ev_tests::{ChangedQemu, Load, Protected, Stream, System, TestLab, TinyGuest, TinyImage};
use rustix::process::{Pid, Signal, kill_process};

use crate::level3::steps::until_reached;
use crate::moves::begin_slowly;

const LIMIT: Duration = Duration::from_secs(180);
const STEPS: [Step; 4] = [Step::ActiveCatchingUp, Step::StandbyLoading, Step::StandbyLoaded, Step::ActiveHandingOver];

/// The tiny guest at Level 2 on `h1`, with a client that counts and one that writes.
struct Guest<'a> {
    system: System<'a>,
    stream: Stream,
    load: Load,
}

impl<'a> Guest<'a> {
    fn start(lab: &'a TestLab) -> Self {
        let arguments = TinyImage::find().light().create_verifying_arguments("tiny", "256M", TinyImage::ADDRESS);
        let system = System::unprotected(lab, ev_tests::Pool::create(lab), "tiny", &arguments);
        let load = Load::start(lab, 0, || TinyGuest::connect_patiently(TinyImage::ADDRESS));
        let guest = Self { system, stream: Stream::start(lab, TinyImage::ADDRESS), load };
        guest.works();
        guest.after(&["vm-protect", "tiny", "--level", "2", "--wait"]);
        guest
    }

    fn works(&self) {
        self.system.goes_on(&self.stream);
        self.load.wait_for_more(20, LIMIT);
    }

    fn after(&self, command: &[&str]) {
        self.stream.take_longest_gap();
        self.system.pool.ok("h1", command);
        self.works();
        println!("{command:?}: no answer for {:?}", self.stream.take_longest_gap());
    }

    /// A replica that was given up becomes good again by an event.
    fn copies(&self) -> usize {
        self.system.pool.wait_in_sync("h1", "tiny", LIMIT);
        let count = self.system.pool.ok("h1", &["event-list", "--output", "json"]).matches("replica-good").count();
        assert!(count > 0, "the first copy is listed");
        count
    }

    /// Begins a move, and lets `fault` happen while a program is stopped at the step. It gets the old host, the new one, and that program.
    fn moves_until(&self, step: Step, fault: impl FnOnce(&str, &str, Pid)) {
        let System { lab, pool, .. } = self.system;
        self.system.wait("h1", "no move", |view| view.moving_to.is_none());
        let from = pool.wait_in_sync("h1", "tiny", LIMIT).active.expect("it runs");
        let to = self.system.other_than(&from);
        let is_of_standby = matches!(step, Step::StandbyLoading | Step::StandbyLoaded);
        let failpoint = lab.stop_at(if is_of_standby { &to } else { &from }, step);
        ev_tests::eventually("the move to begin", LIMIT, || pool.ev(&from, &["vm-move", "tiny", "--no-wait"]));
        until_reached(&failpoint);
        println!("{step:?}, from {from}");
        fault(&from, &to, failpoint.reached().expect("it stands there"));
        self.works();
    }

    fn has_lost_nothing(self) {
        let System { lab, pool, vm } = self.system;
        self.system.wait("h1", "no move", |view| view.moving_to.is_none());
        pool.wait_in_sync("h1", vm, LIMIT);
        pool.compare("h1", vm, &[]).expect("both replicas are the same");
        assert_eq!(Protected { lab, pool, vm }.assert_nothing_lost(self.load).reconnects, 0);
        self.stream.stop();
    }
}

#[test]
fn no_move_no_switch_and_no_end_of_level_3_costs_a_replica() {
    let lab = TestLab::up(2, 1);
    let guest = Guest::start(&lab);
    let copies = guest.copies();
    begin_slowly(&guest.system);
    for command in [
        "vm-move tiny --cancel",
        "pool-set --copy-rate 0",
        "vm-move tiny",
        "vm-move tiny",
        "vm-protect tiny --level 3 --wait",
        "vm-switch tiny --wait",
        "vm-protect tiny --level 3 --wait",
        "vm-protect tiny --level 2 --wait",
    ] {
        guest.after(&command.split(' ').collect::<Vec<_>>());
        assert_eq!(guest.copies(), copies, "{command}");
    }
    lab.owners_seen("three changes of the host", |seen| seen == ["h1", "h2", "h1", "h2"]);
    guest.has_lost_nothing();
}

#[test]
fn a_guest_that_its_new_host_cannot_load_continues_where_it_was() {
    let qemu = ChangedQemu::default();
    let lab = TestLab::up_with(&qemu);
    let guest = Guest::start(&lab);
    let copies = guest.copies();
    // The spare QEMU passes its trial. Only the one that would run the guest lacks a part of the chipset.
    qemu.change("h2", r#"case "$*" in *evenkeel-spare*) ;; *-incoming*) set -- "$@" -machine smbus=off;; esac"#);
    let failed = guest.system.pool.ev("h1", &["vm-move", "tiny"]).expect_err("it is not loaded");
    println!("{failed}");
    assert!(failed.message.contains("still runs on h1") && failed.message.contains("i2c_bus"), "{failed}");
    guest.works();
    guest.system.wait("h1", "the VM at home", |view| view.is_at_home_on("h1"));
    guest.after(&["vm-protect", "tiny", "--level", "3", "--wait"]);
    let failed = guest.system.pool.ev("h1", &["vm-switch", "tiny"]).expect_err("it is not loaded");
    assert!(failed.message.contains("i2c_bus"), "{failed}");
    guest.after(&["vm-protect", "tiny", "--level", "2", "--wait"]);
    qemu.change("h2", "");
    guest.after(&["vm-move", "tiny"]);
    assert_eq!(guest.copies(), copies);
    guest.has_lost_nothing();
}

#[test]
fn a_move_is_cancelled_at_each_step() {
    let lab = TestLab::up(2, 1);
    let guest = Guest::start(&lab);
    for step in STEPS {
        guest.moves_until(step, |from, _, pid| {
            guest.system.pool.ok(from, &["vm-move", "tiny", "--cancel"]);
            kill_process(pid, Signal::CONT).unwrap();
        });
    }
    lab.owners_seen("the guest to have stayed", |seen| seen == ["h1"]);
    guest.has_lost_nothing();
}

#[test]
fn the_host_that_takes_a_step_dies_there_and_the_guest_continues() {
    let lab = TestLab::up(2, 1);
    let guest = Guest::start(&lab);
    for step in STEPS {
        guest.moves_until(step, |from, to, _| {
            let victim = if matches!(step, Step::StandbyLoading | Step::StandbyLoaded) { to } else { from };
            lab.kill(victim).expect("the host dies");
            guest.works();
            lab.start(victim).expect("the host starts");
        });
    }
    guest.has_lost_nothing();
}

#[test]
fn an_availability_manager_crashes_at_each_step_and_the_guest_continues() {
    let lab = TestLab::up(2, 1);
    let guest = Guest::start(&lab);
    for step in STEPS {
        guest.moves_until(step, |_, _, pid| kill_process(pid, Signal::KILL).unwrap());
    }
    guest.has_lost_nothing();
}
