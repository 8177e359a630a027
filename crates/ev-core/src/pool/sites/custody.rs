//! Says whether this site may run a VM that another site has too.
//!
//! ```text
//!   Owner ── Leave ──► Leaving ── Left ──► HandedOver ── Receive ──► Copy ── Await ──► Awaiting
//!    ▲ │                                                             ▲ │                   │ Take: the last state is here
//!    │ └─────────────────────────── Yield ───────────────────────────┘ └─ Seize ─► Taking ◄┘
//!    └──────────────────────────────────────── Own ──────────────────────────────────┘
//! ```
//! Only `Seize` can make two owners, and a person must declare the other site off for it.

use derive_more::Display;
use serde::{Deserialize, Serialize};

use super::refusal::SiteRefusal;
use crate::authority::Power;
use crate::ids::{Generation, HostId, PoolId, SnapshotId, VmId};
use crate::pool::{EventKind, PoolState, Refusal, Snapshot};
use crate::sites::{Staged, Stance};
use crate::vm::{Desired, Vm, VmConfig};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Custody {
    pub role: Role,
    /// When the VM got this role.
    pub since_unix_ms: u64,
    /// See [`Stance`].
    pub term: u64,
    /// Rises with each received state and each start, so that a late round changes nothing.
    pub round: u64,
    /// The pool from which the VM came, or to which it goes.
    pub partner: Option<PoolId>,
    /// The replicas have data that a guest wrote on this site. Otherwise their content means nothing.
    pub has_own_data: bool,
    /// The oldest first.
    pub received: Vec<Received>,
    pub last_round: Option<RoundFigures>,
    /// Why the last round or step has failed.
    pub trouble: Option<String>,
    /// How far a long round is.
    pub percent: Option<u8>,
    /// A person wants each round of a planned start to compare all data.
    #[serde(default)]
    pub compares_all: bool,
}

/// See the module's picture.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Role {
    Owner,
    /// The guest was asked to shut down.
    Leaving,
    HandedOver,
    Copy,
    /// The VM starts when the last state of this term has arrived.
    Awaiting {
        term: u64,
    },
    /// `is_fitted`: the VM has the snapshot's hardware.
    Taking {
        id: SnapshotId,
        is_fitted: bool,
    },
}

/// A state that came from the other site. It is a snapshot with the same identity as there.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Received {
    pub id: SnapshotId,
    /// The source had handed the VM over to this pool in this term.
    pub last_of: Option<u64>,
    /// This site has owned the VM since.
    pub is_outdated: bool,
    /// Its host can't open all its files with their sizes. They may return with their drive.
    #[serde(default)]
    pub is_unreadable: bool,
}

/// The cost of the attempt that has completed a round.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoundFigures {
    pub changed_bytes: u64,
    /// In both directions, without TLS and TCP.
    pub sent_bytes: u64,
    /// The source has read this much to find the changes.
    pub read_bytes: u64,
    pub took_ms: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum CustodyChange {
    /// Makes a VM with empty replicas. `has_no_files`: each host has said that nothing is left of a purged VM with this identity.
    Create {
        source: String,
        name: String,
        config: Box<VmConfig>,
        host: HostId,
        has_no_files: bool,
    },
    /// The host has flushed all disks of a state, and is about to put them in their place.
    Receive {
        source: String,
        staged: Staged,
        host: HostId,
        config: Box<VmConfig>,
        figures: RoundFigures,
    },
    Expire {
        ids: Vec<SnapshotId>,
    },
    /// The host has looked at the files of a state.
    Inspected {
        id: SnapshotId,
        is_unreadable: bool,
    },
    /// A planned start must wait for a further round, which compares all data.
    CompareAll,
    /// The last state is lost during a planned start. The other site still has its data.
    FetchAgain,
    Note {
        round: u64,
        trouble: Option<String>,
        percent: Option<u8>,
    },
    Leave {
        site: String,
    },
    /// The guest is off, or a person has asked it to run again.
    Left,
    /// A person gives up this site's claim.
    Yield,
    /// `stance`: the source has just said this.
    Await {
        stance: Stance,
    },
    Take {
        id: SnapshotId,
    },
    /// A person has declared the other site off. `from`: a received state, or `None` for the replicas as they are.
    Seize {
        from: Option<SnapshotId>,
    },
    /// A person lets a start continue, although no snapshot can keep this site's own data.
    GiveUpOwnData,
    Fit {
        id: SnapshotId,
    },
    Own {
        id: SnapshotId,
        host: HostId,
        at: Generation,
    },
}

/// A change, as events describe it. Rounds make no events.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Display)]
#[serde(rename_all = "kebab-case")]
pub enum SiteNews {
    #[display("the standby site {_0} has got a token")]
    Allowed(String),
    #[display("the token of the standby site {_0} was revoked")]
    Revoked(String),
    #[display("the settings for the copies from {_0} were set")]
    Pulling(String),
    #[display("the copies from {_0} are no longer kept up to date")]
    PullingEnded(String),
    #[display("created as a copy from {_0}")]
    Created(String),
    #[display("will be handed over to the site {_0} when it is off")]
    Leaving(String),
    #[display("stays on this site, because it was asked to run")]
    Stays,
    #[display("handed over: only the other site can start it")]
    HandedOver,
    #[display("yielded to the other site, and is now a copy")]
    Yielded,
    #[display("will start on this site when its last state has arrived")]
    Awaited,
    #[display("will start on this site, because the other site was declared off")]
    Seized,
    #[display("the data that it last had on this site was given up")]
    OwnDataGivenUp,
    #[display("the files of its state {_0} can't be read: check the storage")]
    Unreadable(String),
    #[display("now belongs to this site")]
    Owned,
}

impl Role {
    #[must_use]
    pub fn is_starting(self) -> bool {
        matches!(self, Self::Awaiting { .. } | Self::Taking { .. })
    }
}

impl Default for Custody {
    fn default() -> Self {
        let (partner, received, last_round, trouble, percent) = Default::default();
        Self {
            role: Role::Owner,
            since_unix_ms: 0,
            term: 0,
            round: 0,
            partner,
            has_own_data: true,
            received,
            last_round,
            trouble,
            percent,
            compares_all: false,
        }
    }
}

impl Custody {
    /// Whether a state that the source has taken under this claim may become the newest one here.
    #[must_use]
    pub fn accepts(&self, stance: Stance) -> bool {
        match (self.role, stance) {
            (Role::Owner | Role::Leaving | Role::Taking { .. }, _) | (_, Stance::Copy) => false,
            (Role::HandedOver, Stance::Owner { term } | Stance::HandedOver { term, .. }) => term > self.term,
            (Role::Copy | Role::Awaiting { .. }, Stance::Owner { .. }) => true,
            // This site may have used that hand-over already.
            (Role::Copy | Role::Awaiting { .. }, Stance::HandedOver { term, .. }) => term >= self.term,
        }
    }

    /// The snapshot that keeps this site's own data during the present start.
    #[must_use]
    pub fn name_for_own_data(&self) -> String {
        super::receive::name_at("before-failback", self.since_unix_ms, self.round)
    }

    pub(super) fn assume(&mut self, role: Role, unix_ms: u64) {
        (self.role, self.since_unix_ms, self.trouble, self.percent) = (role, unix_ms, None, None);
    }
}

impl PoolState {
    #[must_use]
    pub fn role_of(&self, vm: VmId) -> Role {
        self.sites.custody.get(&vm).map_or(Role::Owner, |custody| custody.role)
    }

    /// Whether this site may run the VM.
    #[must_use]
    pub fn owns(&self, vm: VmId) -> bool {
        matches!(self.role_of(vm), Role::Owner | Role::Leaving)
    }

    /// # Errors
    /// The VM belongs to another site.
    pub fn check_owned(&self, vm: VmId) -> Result<(), Refusal> {
        let copy = self.vms.get(&vm).filter(|_| !self.owns(vm));
        copy.map_or(Ok(()), |copy| Err(SiteRefusal::IsCopy(copy.name.clone()).into()))
    }

    /// # Errors
    /// The VM's replicas mean nothing, so a snapshot of them would mislead.
    pub fn check_has_own_data(&self, vm: VmId) -> Result<(), Refusal> {
        if self.sites.custody.get(&vm).is_none_or(|custody| custody.has_own_data) {
            Ok(())
        } else {
            self.check_owned(vm)
        }
    }

    #[must_use]
    pub fn stance(&self, vm: VmId) -> Stance {
        let Some(&Custody { role, term, partner, .. }) = self.sites.custody.get(&vm) else {
            return Stance::Owner { term: 0 };
        };
        match (role, partner) {
            (Role::Owner | Role::Leaving, _) => Stance::Owner { term },
            (Role::HandedOver, Some(to)) => Stance::HandedOver { term, to },
            _ => Stance::Copy,
        }
    }

    /// The usable states that came from the other site, the oldest first.
    pub fn received_states(&self, vm: VmId) -> impl DoubleEndedIterator<Item = (Received, &Snapshot)> {
        self.listed_states(vm).filter(|(one, _)| !one.is_unreadable)
    }

    /// The same with those that can't be read now.
    pub fn listed_states(&self, vm: VmId) -> impl DoubleEndedIterator<Item = (Received, &Snapshot)> {
        let custody = self.sites.custody.get(&vm).filter(|_| self.vms.contains_key(&vm));
        let all = custody.into_iter().flat_map(|custody| &custody.received);
        all.filter_map(|one| Some((*one, self.snapshots.get(&one.id).filter(|snapshot| snapshot.is_complete())?)))
    }

    /// The newest usable one, unless this site has owned the VM since.
    #[must_use]
    pub fn newest_received(&self, vm: VmId) -> Option<(Received, &Snapshot)> {
        self.received_states(vm).next_back().filter(|(newest, _)| !newest.is_outdated)
    }

    pub(super) fn change_custody(&mut self, unix_ms: u64, id: VmId, change: CustodyChange) -> Result<(), Refusal> {
        let mut new = self.sites.custody.get(&id).cloned().unwrap_or_default();
        let known = self.vms.get(&id).cloned().ok_or(Refusal::NoSuchVm);
        let (custody, news) = (&mut new, |news: SiteNews| Some(EventKind::SitesChanged { news }));
        let event = match change {
            CustodyChange::Create { source, name, config, host, has_no_files } => {
                *custody = self.create_copy(unix_ms, &source, (id, name, host), *config, has_no_files)?;
                news(SiteNews::Created(source))
            }
            CustodyChange::Receive { source, staged, host, config, figures } => {
                self.receive(&known?, custody, (&source, host), &staged, *config)?;
                (custody.last_round, custody.trouble, custody.percent) = (Some(figures), None, None);
                None
            }
            CustodyChange::Expire { ids } => self.expire(&known?, custody, &ids).map(|()| None)?,
            CustodyChange::Inspected { id, is_unreadable } => {
                self.note_files(custody, id, is_unreadable)?.and_then(news)
            }
            CustodyChange::CompareAll => self.compare_all(&known?, custody).map(|()| None)?,
            CustodyChange::FetchAgain => {
                self.fetch_again(unix_ms, &known?, custody).map(|()| news(SiteNews::Awaited))?
            }
            CustodyChange::Note { round, trouble, percent } => {
                expect(&known?, round == custody.round)?;
                (custody.trouble, custody.percent) = (trouble, percent);
                None
            }
            CustodyChange::Leave { site } => {
                custody.partner = Some(self.check_hand_over(&known?, &site)?);
                self.desire(id, Desired::Shutdown)?;
                custody.assume(Role::Leaving, unix_ms);
                news(SiteNews::Leaving(site))
            }
            CustodyChange::Left => news(self.end_leaving(unix_ms, &known?, custody)?),
            CustodyChange::Yield => self.give_way(unix_ms, &known?, custody).map(|()| news(SiteNews::Yielded))?,
            CustodyChange::Await { stance } => {
                custody.assume(Role::Awaiting { term: self.check_awaited(&known?, stance)? }, unix_ms);
                news(SiteNews::Awaited)
            }
            CustodyChange::Take { id } => self.take(unix_ms, &known?, custody, id).map(|()| None)?,
            CustodyChange::Seize { from } => {
                self.seize(unix_ms, &known?, custody, from).map(|()| news(SiteNews::Seized))?
            }
            CustodyChange::GiveUpOwnData => {
                expect(&known?, matches!(custody.role, Role::Taking { .. }))?;
                custody.trouble = None;
                news(SiteNews::OwnDataGivenUp).filter(|_| std::mem::take(&mut custody.has_own_data))
            }
            CustodyChange::Fit { id } => self.fit_to(unix_ms, &known?, custody, id).map(|()| None)?,
            CustodyChange::Own { id: snapshot, host, at } => {
                expect(&known?, custody.role == Role::Taking { id: snapshot, is_fitted: true })?;
                self.end_snapshot_revert(snapshot, &[host].into(), at)?;
                self.own(unix_ms, id, custody);
                news(SiteNews::Owned)
            }
        };
        self.sites.custody.insert(id, new);
        if let Some((event, vm)) = event.zip(self.vms.get(&id)) {
            self.add_event(unix_ms, vm.name.clone(), event);
        }
        Ok(())
    }

    /// The pool that would get the VM.
    ///
    /// # Errors
    /// The VM can't be handed over to this standby site.
    pub fn check_hand_over(&self, vm: &Vm, site: &str) -> Result<PoolId, Refusal> {
        self.check_not_held(vm.id)?;
        let standby = self.standby_site(site)?;
        match (standby.pool, standby.copies.get(&vm.id)) {
            (_, Some(held)) if held.is_owner => Err(SiteRefusal::Conflict(vm.name.clone()).into()),
            (Some(pool), Some(held)) if held.newest.is_some() => Ok(pool),
            _ => Err(SiteRefusal::NotCopied { vm: vm.name.clone(), site: site.to_owned() }.into()),
        }
    }

    fn end_leaving(&self, unix_ms: u64, vm: &Vm, custody: &mut Custody) -> Result<SiteNews, Refusal> {
        expect(vm, custody.role == Role::Leaving)?;
        if !vm.desired.is_off() {
            custody.assume(Role::Owner, unix_ms);
            return Ok(SiteNews::Stays);
        }
        self.check_at_rest(vm)?;
        custody.assume(Role::HandedOver, unix_ms);
        Ok(SiteNews::HandedOver)
    }

    fn give_way(&mut self, unix_ms: u64, vm: &Vm, custody: &mut Custody) -> Result<(), Refusal> {
        self.check_at_rest(vm)?;
        // A host that returns to service must not start it.
        self.desire(vm.id, Desired::Shutdown)?;
        // A cancelled start must not keep its state from expiring.
        self.vms.entry(vm.id).and_modify(|vm| vm.reverting = None);
        custody.assume(Role::Copy, unix_ms);
        Ok(())
    }

    /// Nothing that a guest or a job has begun may change the disks later.
    fn check_at_rest(&self, vm: &Vm) -> Result<(), Refusal> {
        if vm.authority.power != Power::Off || !vm.desired.is_off() {
            return Err(Refusal::VmRuns(vm.name.clone()));
        }
        if !self.owns(vm.id) {
            return Ok(());
        }
        self.check_not_held(vm.id)?;
        vm.reverting.map_or(Ok(()), |_| Err(Refusal::Reverting(vm.name.clone())))
    }
}

/// Refuses a step that was decided for an earlier role or round.
pub(super) fn expect(vm: &Vm, holds: bool) -> Result<(), Refusal> {
    if holds { Ok(()) } else { Err(SiteRefusal::Overtaken(vm.name.clone()).into()) }
}
