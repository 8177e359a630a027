//! The role that the newest record gives this host's replica, and the change of the engine from one role to the next.

use std::io;

use ev_engines::mirror::{Coordinator, Input, Replica, ReplicaInput, Settings};
use ev_types::ids::{Generation, HostId};
use ev_wire::lease::boot_time;

use super::Thread;
use super::clients::Verdict;
use super::engine::{Engine, record};
use crate::disk::instance;
use crate::disk::spec::{DiskRole, DiskSpec};

pub struct Roles {
    /// The newest role asked for; `is_set` once the engine has it.
    newest: Option<(Generation, DiskRole)>,
    is_set: bool,
    /// Whose replica this is, while it is one.
    coordinator: Option<HostId>,
    /// The guest that this process takes up may have been answered ahead of the partner.
    was_ahead: bool,
    /// For the first role: see [`Input::NothingProposed`].
    unproposed: Option<Generation>,
    /// The instance of the partner's replica on which the guest relies, as the run folder has it.
    relied_on: Option<u64>,
}

impl Roles {
    pub fn new(spec: &DiskSpec) -> Self {
        Self {
            newest: None,
            is_set: true,
            coordinator: None,
            was_ahead: false,
            unproposed: None,
            relied_on: instance::relied_on(spec),
        }
    }

    pub fn newest(&self) -> Option<&DiskRole> {
        self.newest.as_ref().map(|(_, role)| role)
    }

    /// Whether the engine has the newest role.
    pub fn is_set(&self) -> bool {
        self.is_set
    }

    /// True from [`Self::note_was_ahead`] until the next role.
    pub fn was_ahead(&self) -> bool {
        self.was_ahead
    }

    pub fn note_was_ahead(&mut self) {
        self.was_ahead = true;
    }

    pub fn note_nothing_proposed(&mut self, generation: Generation) {
        self.unproposed = Some(generation);
    }
}

impl Thread {
    /// A role of an older record is ignored.
    pub fn take_role(&mut self, generation: Generation, role: DiskRole) -> io::Result<()> {
        if self.roles.newest.as_ref().is_some_and(|(newest, _)| *newest > generation) {
            return Ok(());
        }
        (self.roles.newest, self.roles.is_set) = (Some((generation, role)), false);
        // At once if possible: a link for this role may be the very next command.
        self.settle_role()
    }

    /// Brings the engine into the role that the newest record gives it, as soon as nothing of the old role is under way.
    pub fn settle_role(&mut self) -> io::Result<()> {
        if self.roles.is_set || self.ending {
            return Ok(());
        }
        let Some((generation, role)) = self.roles.newest.clone() else { return Ok(()) };
        match (&mut self.engine, &role) {
            (Engine::Coordinator(coordinator), DiskRole::Coordinator { partner, good }) => {
                let record = record(generation, *partner, good, self.spec.host);
                coordinator.step(boot_time(), Input::Record(record), &mut self.actions);
                self.roles.is_set = true;
                return Ok(());
            }
            (Engine::Replica(replica), DiskRole::Replica { coordinator })
                if Some(*coordinator) == self.roles.coordinator =>
            {
                replica.step(ReplicaInput::Record { generation }, &mut self.actions);
                self.roles.is_set = true;
                return Ok(());
            }
            (Engine::Idle(_) | Engine::Coordinator(_) | Engine::Replica(_), _) => {}
        }
        self.change_role(generation, &role)
    }

    fn change_role(&mut self, generation: Generation, role: &DiskRole) -> io::Result<()> {
        // A QEMU that waits here for the guest's memory is connected already.
        let stays = matches!(self.engine, Engine::Replica(_)) && !matches!(role, DiskRole::Idle);
        if !stays {
            self.serve(false);
        }
        self.drop_link();
        // What the old engine has said is still done: that an epoch is applied must not get lost.
        self.perform_all()?;
        self.abandon_waiting();
        if !(self.engine.is_idle() && self.locals.is_empty() && !self.metadata.are_under_way()) {
            return Ok(());
        }
        self.pausing.reset();
        self.abandon_ops();
        let local = self.take_local();
        self.actions.clear();
        self.refuse_marks();
        self.refuse_snapshots();
        let (now, was_ahead) = (boot_time(), std::mem::take(&mut self.roles.was_ahead));
        let unproposed = self.roles.unproposed.take();
        self.engine = match role {
            DiskRole::Idle => Engine::Idle(Box::new(local)),
            DiskRole::Replica { coordinator } => {
                self.roles.coordinator = Some(*coordinator);
                if !local.is_failed() {
                    instance::keep(&self.spec, self.store.replica_file(), local.instance());
                }
                Engine::Replica(Box::new(Replica::new(local, *coordinator, generation)))
            }
            DiskRole::Coordinator { partner, good } => {
                // From here on, this replica receives writes that no partner confirms.
                instance::forget(&self.spec);
                let settings = Settings {
                    partner_timeout: self.spec.partner_timeout,
                    storage_timeout: self.spec.storage_timeout,
                    copy_bytes_per_s: self.spec.copy_rate_limit,
                };
                let mut coordinator = Coordinator::new(local, settings, now);
                let inputs = [
                    self.roles.relied_on.map(|partner| Input::ReliedOn { partner }),
                    was_ahead.then_some(Input::WasAhead),
                    unproposed.map(Input::NothingProposed),
                    Some(Input::Record(record(generation, *partner, good, self.spec.host))),
                ];
                for input in inputs.into_iter().flatten() {
                    coordinator.step(now, input, &mut self.actions);
                }
                Engine::Coordinator(Box::new(coordinator))
            }
        };
        self.note_reliance()?;
        if was_ahead && matches!(role, DiskRole::Coordinator { .. }) {
            // The earlier process may have answered a flush that it did not finish.
            self.flush_as_barrier();
        }
        self.roles.is_set = true;
        self.serve(matches!(role, DiskRole::Coordinator { .. } | DiskRole::Replica { .. }));
        self.ask_for_link_at_once();
        Ok(())
    }

    fn take_local(&mut self) -> ev_engines::mirror::LocalReplica {
        let placeholder = Engine::Idle(Box::new(self.engine.local().clone()));
        std::mem::replace(&mut self.engine, placeholder).into_local()
    }

    /// What was under way in an old role is nobody's any more. Its clients are gone, or have asked for nothing that is not answered.
    fn abandon_ops(&mut self) {
        for op in self.ops.numbers() {
            self.conclude(op, Verdict::Failed);
        }
    }

    /// Before the guest has an answer, the next process can know on whom the guest relies.
    pub fn note_reliance(&mut self) -> io::Result<()> {
        let relied_on = match &self.engine {
            Engine::Coordinator(coordinator) => coordinator.relied_on(),
            Engine::Replica(_) => None,
            // It has no record yet.
            Engine::Idle(_) => return Ok(()),
        };
        if self.roles.relied_on != relied_on {
            instance::rely_on(&self.spec, relied_on)?;
            self.roles.relied_on = relied_on;
        }
        Ok(())
    }
}
