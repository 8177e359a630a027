//! The standby's work: it visits the source, and fetches one block at a time.

use ev_core::ids::{HostId, SnapshotId};
use ev_core::pool::SnapshotPurpose;
use ev_core::sites::{
    self, Beginning, CustodyChange, Described, Offer, RoundFigures, Seen, SeenVm, SitesChange, Staged,
};
use jiff::tz::TimeZone;

use super::world::{Disks, HOSTS, KEEP, OTHER, Site, World};
use crate::availability::world::VM;
use crate::rng::Rng;

/// One host's unfinished round.
#[derive(Debug, Default)]
pub struct Receiver {
    note: Option<Staged>,
    flushed: Disks,
    cached: Disks,
    /// The offer and the next block, while an attempt runs.
    attempt: Option<(Offer, usize)>,
}

impl Receiver {
    pub fn lose_power(&mut self, rng: &mut Rng) {
        for (flushed, cached) in self.flushed.iter_mut().zip(self.cached) {
            *flushed = if rng.per_mille(500) { cached } else { *flushed };
        }
        (self.cached, self.attempt) = (self.flushed, None);
    }
}

impl World {
    pub fn visit(&mut self, site: usize) {
        let ids = sites::expired(&self.sites[site].state, VM, KEEP, &TimeZone::UTC);
        if !ids.is_empty() {
            self.change_vm(site, CustodyChange::Expire { ids });
        }
        let catalog = sites::catalog(&self.sites[1 - site].state, OTHER).expect("it has a token");
        let Some(entry) = catalog.vms.into_values().next().filter(|_| self.is_linked()) else { return };
        if !self.sites[site].state.vms.contains_key(&VM) {
            let (source, name, config) = (OTHER.into(), entry.name.clone(), Box::new(entry.hardware.config));
            self.change_vm(site, CustodyChange::Create { source, name, config, host: HOSTS[0], has_no_files: false });
        }
        let vms = [(VM, SeenVm { name: entry.name, stance: entry.stance, obstacle: None })].into();
        self.change(site, SitesChange::Saw { site: OTHER.into(), seen: Seen { trouble: None, vms } });
        let state = &self.sites[site].state;
        let report = sites::report(state, &state.sites.sources[OTHER], self.now_ms);
        if sites::report_is_news(&self.sites[1 - site].state.sites.standbys[OTHER], &report) {
            self.change(1 - site, SitesChange::Reported { site: OTHER.into(), report });
        }
    }

    pub fn receive(&mut self, site: usize, host: HostId) {
        // A host can stand still for a while.
        if self.sites[site].down.contains(&host) || self.fails(200) {
            return;
        }
        let mut receiver = self.sites[site].receivers.remove(&host).unwrap_or_default();
        let Site { state, files, .. } = &mut self.sites[site];
        let is_committed = |note: &mut Staged| note.is_committed(state, VM, host);
        receiver.attempt = if let Some(note) = receiver.note.take_if(is_committed) {
            files.insert((host, note.snapshot), receiver.flushed);
            self.sum.rounds += 1;
            None
        } else if let Some((offer, block)) = receiver.attempt.take() {
            self.fetch((site, host), &mut receiver, &offer, block).map(|()| (offer, block + 1))
        } else {
            self.begin(site, host, &mut receiver)
        };
        self.sites[site].receivers.insert(host, receiver);
    }

    fn begin(&mut self, site: usize, host: HostId, receiver: &mut Receiver) -> Option<(Offer, usize)> {
        // Both hosts can take the other one for dead.
        let is_mistaken = self.fails(20);
        let Site { state, down, .. } = &self.sites[site];
        let is_online = |other: HostId| other == host || !(down.contains(&other) || is_mistaken);
        sites::receiving_host(state, VM, is_online).filter(|chosen| *chosen == host && self.is_linked())?;
        let round = sites::due_round(state, VM, host, self.now_ms)?;
        let offer = self.offer(1 - site, &round.wanted(state.pool_id(), receiver.note.as_ref()))?;
        let (note, keeps_files) = round.stage(receiver.note.take(), &offer, self.now_ms, !round.bases.is_empty());
        self.sites[site].state.sites.custody[&VM].accepts(note.stance).then_some(())?;
        if !keeps_files {
            receiver.cached = match note.began_as {
                Beginning::Empty => Disks::default(),
                Beginning::Base(base) => self.sites[site].files[&(host, base)],
                Beginning::Unknown => self.sites[site].files[&(host, round.bases[0])],
            };
            receiver.flushed = receiver.cached;
        }
        let block = note.done.get(&0).map_or(0, |done| usize::try_from(*done).expect("it is small"));
        self.sum.continued += u64::from(block > 0);
        self.sum.compared += u64::from(note.began_as == Beginning::Unknown);
        receiver.note = Some(note);
        Some((offer, block))
    }

    fn offer(&mut self, source: usize, wanted: &sites::OfferWanted) -> Option<Offer> {
        let down = self.sites[source].down.clone();
        let is_online = |host: HostId| !down.contains(&host);
        let plan = sites::plan_offer(&self.sites[source].state, OTHER, wanted, is_online).ok()?;
        let snapshot = plan.continues.or_else(|| self.take_snapshot(source, plan.name, SnapshotPurpose::Standby))?;
        let state = &self.sites[source].state;
        let (host, base) = sites::host_for(state, snapshot, plan.base, is_online)?;
        let hardware = Described::of(state, &state.vms[&VM], &state.snapshots[&snapshot].config);
        (!self.fails(50)).then_some(Offer { snapshot, host, base, stance: plan.stance, hardware })
    }

    /// `None`: the attempt is over.
    fn fetch(
        &mut self,
        (site, host): (usize, HostId),
        receiver: &mut Receiver,
        offer: &Offer,
        block: usize,
    ) -> Option<()> {
        let note = receiver.note.as_mut()?;
        let is_whole = block == receiver.cached.len();
        if is_whole || self.rng.per_mille(400) {
            receiver.flushed = receiver.cached;
            note.done.insert(0, u64::try_from(block).expect("it is small"));
        }
        if is_whole {
            let (source, staged, config) = (OTHER.into(), note.clone(), Box::new(offer.hardware.config.clone()));
            self.change_vm(
                site,
                CustodyChange::Receive { source, staged, host, config, figures: RoundFigures::default() },
            );
            return None;
        }
        let source = &self.sites[1 - site];
        let read = |id: SnapshotId, as_base: bool| {
            sites::may_read(&source.state, OTHER, id, as_base)
                .filter(|_| self.is_linked() && !source.down.contains(&offer.host))?;
            Some(source.files.get(&(offer.host, id))?[block])
        };
        let old = match note.began_as {
            Beginning::Empty => 0,
            Beginning::Base(_) => read(offer.base?, true)?,
            Beginning::Unknown => receiver.cached[block],
        };
        let new = read(offer.snapshot, false)?;
        if new != old {
            receiver.cached[block] = new;
        }
        Some(())
    }
}
