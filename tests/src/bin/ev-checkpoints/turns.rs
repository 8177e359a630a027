//! Measures one guest without protection, at Level 3, and without protection again. The host is not equally fast at all times.

use ev_tests::System;

use super::SETTLING;

pub struct Turns<T> {
    pub before: T,
    pub protected: T,
    pub after: T,
}

impl<T> Turns<T> {
    /// The guest ends afterwards.
    pub fn take(system: &System<'_>, work: impl Fn() -> T) -> Self {
        let before = work();
        system.pool.ok("h1", &["vm-protect", system.vm, "--level", "3", "--wait"]);
        system.protected("h1");
        std::thread::sleep(SETTLING);
        let protected = work();
        let view = system.view("h1");
        assert!(view.is_protected(), "the guest has lost its standby while it was measured: {view:?}");
        system.pool.ok("h1", &["vm-unprotect", system.vm, "--wait"]);
        std::thread::sleep(SETTLING);
        let after = work();
        system.pool.ok("h1", &["vm-force-off", system.vm]);
        system.wait("h1", "the guest to end", |view| view.power == ev_api::vm::PowerState::Off);
        Self { before, protected, after }
    }

    /// A figure at Level 3, divided by the same without protection.
    pub fn ratio(&self, name: &'static str, figure: impl Fn(&T) -> f64) -> (&'static str, f64) {
        let (protected, alone) = self.both(name, figure);
        (name, protected / alone)
    }

    /// A figure at Level 3, less the same without protection.
    pub fn added(&self, name: &'static str, figure: impl Fn(&T) -> f64) -> (&'static str, f64) {
        let (protected, alone) = self.both(name, figure);
        (name, protected - alone)
    }

    fn both(&self, name: &str, figure: impl Fn(&T) -> f64) -> (f64, f64) {
        let [before, protected, after] = [&self.before, &self.protected, &self.after].map(figure);
        eprintln!("{name}: {before:.1} and {after:.1} without protection, {protected:.1} at Level 3");
        (protected, f64::midpoint(before, after))
    }
}
