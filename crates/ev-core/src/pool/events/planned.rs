//! Turns the warnings that a job causes into information that names the job.
//!
//! A switch looks like a takeover, and a change of devices looks like a lost standby. A real failure during such a job still raises its alert.

use std::sync::Arc;

use super::alerts::Severity;
use crate::authority::AuthorityChange;
use crate::features::FeatureLevel;
use crate::ids::{HostId, VmId};
use crate::pool::BackupWork;
use crate::pool::author::Author;
use crate::pool::command::Command;
use crate::pool::jobs::{Job, JobKind};
use crate::pool::state::PoolState;

impl PoolState {
    /// Names the job that causes the events of a command. The command is not applied yet.
    pub(in crate::pool) fn planned_by(&self, command: &Command) -> Option<String> {
        let (number, kind) = match command {
            _ if self.features < FeatureLevel::PLANNED_EVENTS => return None,
            Command::Once { command, .. } => return self.planned_by(command),
            Command::VmAuthority { id, change, .. } => self.job_behind(*id, change)?,
            Command::Job { kind: kind @ JobKind::Switch { .. }, .. } => (self.number_of_next_job(), kind),
            _ => return None,
        };
        Some(format!("job {number} ({kind})"))
    }

    fn job_behind(&self, id: VmId, change: &AuthorityChange) -> Option<(u64, &JobKind)> {
        let moves_to =
            |host: HostId| self.vms.get(&id).and_then(|vm| vm.moving).is_some_and(|moving| moving.to == host);
        let ends_checkpoints = |(_, job): &(u64, &Job)| {
            use JobKind::{ChangeDevice, ForceOff, Move, Reboot, ShutDown, Switch};
            job.vm == Some(id)
                && matches!(
                    job.kind,
                    ChangeDevice { .. } | Move { .. } | Switch { .. } | ShutDown | ForceOff | Reboot { .. }
                )
        };
        let leaving = |host: HostId| {
            let number = self.maintenance.get(&host)?.job;
            Some((number, self.jobs.get(&number)?))
        };
        let (number, job) = match *change {
            AuthorityChange::Continue { host } | AuthorityChange::HandOver { host } if moves_to(host) => {
                self.move_job(id)
            }
            AuthorityChange::StandbyLost { host } => leaving(host).or_else(|| self.open_jobs().find(ends_checkpoints)),
            AuthorityChange::ReplicaLost { host, .. } => leaving(host),
            _ => None,
        }?;
        Some((number, &job.kind))
    }

    /// Changes the warnings from the event `first` on.
    pub(in crate::pool) fn mark_planned(&mut self, first: u64, job: &str) {
        let new = self.events.iter_mut().rev().take_while(|event| event.number >= first);
        for event in new.filter(|event| event.severity == Severity::Warning).map(Arc::make_mut) {
            event.severity = Severity::Info;
            event.text = format!("{}, as planned by {job}", event.text);
        }
    }

    /// The person who began a job sees its failure. Everybody must learn of one that leaves data or hosts unprotected, and nobody may be watching a program's job.
    pub(in crate::pool) fn severity_of_failure(&self, job: &Job) -> Severity {
        let is_watched = matches!(job.by, Some(Author::User(_) | Author::Root(_)));
        let is_harmless = matches!(
            job.kind,
            JobKind::BackupWork { work: BackupWork::Files { .. } | BackupWork::NewVm { .. }, .. }
                | JobKind::ConvertImage { .. }
                | JobKind::CloneSnapshot { .. }
                | JobKind::ExportSnapshot { .. }
                | JobKind::ChangeDevice { .. }
                | JobKind::Move { .. }
                | JobKind::Switch { .. }
        );
        let is_news = is_watched && is_harmless && self.features >= FeatureLevel::PLANNED_EVENTS;
        if is_news { Severity::Info } else { Severity::Warning }
    }
}
