//! Fetches one state of a VM from the source, and makes it a snapshot of this host.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

use ev_api::ApiError;
use ev_api::client::Stream;
use ev_changes::{Counts, Link, Part, Receiver, SizedPath, Way};
use ev_core::pool::{BackupId, PoolState, Refusal};
use ev_core::sites::{self, Beginning, CustodyChange, Offer, Pulling, Round, RoundFigures, SiteRefusal, Staged};
use ev_core::vm::VmConfig;
use ev_storage::durable;
use tokio::runtime::Handle;

use super::link::{Pace, Remote, exchange};
use super::states::{settle, wait_until};
use super::{boot_files, change_vm, failed, refused};
use crate::host::clock::unix_ms_now;
use crate::ops::{Call, backups, resolve};
use crate::pool::host_status::storage;
use crate::stores::receiving::{Receiving, files_in, files_of, is_readable};

/// Each round compares a slice of each disk, so that all of it is compared in this time.
const COMPARED_WITHIN_S: u64 = 7 * 24 * 3_600;
/// A long round tells the pool its progress this often.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);
/// With a limit, the link carries this many answers in a second.
const BATCHES_PER_S: u64 = 2;

/// Makes one attempt at a round. It blocks, and ends soon after `is_ended` says so.
pub fn fetch(call: &Call, round: &Round, pace: &Pace, is_ended: &dyn Fn() -> bool) -> Result<(), ApiError> {
    let (state, runtime, begun, unix_ms) = (call.state(), Handle::current(), Instant::now(), unix_ms_now());
    let (source, host) = (state.source_site(&round.source).map_err(refused)?, call.member.host);
    let attempt =
        Attempt { call, round, pulling: &source.pulling, files: Receiving::of(call.app.vm_state(round.vm)), is_ended };
    call.app.storage.check().map_err(failed)?;
    attempt.may_continue().map_err(failed)?;
    let (remote, _) = runtime.block_on(Remote::find(call, &round.source, attempt.pulling))?;
    let old = attempt.files.note().map_err(failed)?;
    let offer = runtime.block_on(remote.offer(round.wanted(state.pool_id(), old.as_ref())))?;
    let here = state.members.get(&host).ok_or_else(|| refused(Refusal::NoSuchMember))?;
    let config = sites::fit(&state, &offer.hardware, &attempt.pulling.networks, here).map_err(failed)?;
    state.check_config_of(round.vm, &config).map_err(refused)?;
    let mut staged = attempt.stage(old, &offer, &config, unix_ms)?;
    if !state.sites.custody.get(&round.vm).is_some_and(|custody| custody.accepts(staged.stance)) {
        attempt.files.clear().map_err(failed)?;
        return Err(refused(SiteRefusal::Overtaken(resolve::vm_by_id(&state, round.vm)?.name.clone())));
    }
    let mut link = Paced { attempt: &attempt, pace, stream: runtime.block_on(remote.open(&offer))? };
    fetch_boot_files(call, &mut link, &config, &attempt.files.scratch()).map_err(failed)?;
    let Counts { changed_bytes, sent_bytes, read_bytes } =
        attempt.fetch_disks(&mut link, &config, &mut staged).map_err(failed)?;
    drop(link);
    if !attempt.files.has_disks(&config) {
        return Err(failed("a file of the unfinished round has vanished"));
    }
    let figures = RoundFigures {
        changed_bytes,
        sent_bytes,
        read_bytes,
        took_ms: begun.elapsed().as_millis().try_into().unwrap_or(u64::MAX),
    };
    let receive =
        CustodyChange::Receive { source: round.source.clone(), staged, host, config: Box::new(config), figures };
    runtime.block_on(change_vm(call, round.vm, receive))?;
    wait_until(call, |state| state.snapshots.contains_key(&offer.snapshot));
    settle(call, round.vm)
}

pub(super) fn fetch_whole(
    link: &mut dyn Link,
    part: Part,
    to: &Path,
    size_bytes: u64,
) -> Result<(), ev_changes::Error> {
    let file = &durable::remove_all(to).and_then(|()| File::create_new(to))?;
    file.set_len(size_bytes)?;
    Receiver { link, counts: &mut Counts::default(), part, file, size_bytes }.update(Way::FromEmpty, 0, |_| Ok(()))
}

/// Fetches the kernel and the initrd, unless this host's library has them.
pub(super) fn fetch_boot_files(
    call: &Call,
    link: &mut dyn Link,
    config: &VmConfig,
    scratch: &Path,
) -> Result<(), ev_changes::Error> {
    let library = &call.app.library;
    for (part, wanted) in boot_files(config).into_iter().filter(|(_, file)| !library.has(&file.blake3)) {
        fetch_whole(link, part, scratch, wanted.size_bytes)?;
        backups::here::move_to_library(library, scratch, &wanted.blake3)?;
    }
    Ok(())
}

struct Attempt<'a> {
    call: &'a Call,
    round: &'a Round,
    pulling: &'a Pulling,
    files: Receiving,
    is_ended: &'a dyn Fn() -> bool,
}

impl Attempt<'_> {
    fn may_continue(&self) -> io::Result<()> {
        let (state, Round { vm, number, source, .. }) = (self.call.state(), self.round);
        let is_current = state.sites.custody.get(vm).is_some_and(|custody| custody.round == *number);
        let is_chosen = state.source_site(source).is_ok_and(|source| source.seen.vms.contains_key(vm));
        if (self.is_ended)() || !is_current || !is_chosen || !state.vms.contains_key(vm) {
            return Err(io::Error::other("the round was cancelled"));
        }
        match storage(&self.call.app.vm_state(*vm)) {
            Some(room) if room.is_short() => {
                Err(io::Error::other("this site has no room: free space, or keep fewer states (ev standby-set)"))
            }
            Some(_) => Ok(()),
            None => Err(io::Error::other("the VM has no folder on its host yet")),
        }
    }

    /// Any data of the VM saves time on the link: its newest snapshot, or the replicas with which it last ran here.
    fn seed(&self, state: &PoolState) -> Option<BTreeMap<usize, SizedPath>> {
        let (vm, home) = (state.vms.get(&self.round.vm)?, self.call.app.vm_state(self.round.vm));
        let here = state.snapshots_of(vm.id).filter(|(_, one)| one.hosts.contains(&self.call.member.host));
        let best = here.max_by_key(|(id, one)| (is_readable(state, &home, *id), one.unix_ms));
        let newest = best.map(|(id, _)| files_of(state, &home, id));
        let own = state.check_has_own_data(vm.id).ok().map(|()| files_in(&home, &vm.config));
        if state.newest_received(vm.id).is_some() { newest.or(own) } else { own.or(newest) }
    }

    fn backup(&self, state: &PoolState) -> Option<BackupId> {
        state.last_good_backups_in(self.pulling.from_backups.as_ref()?).get(&self.round.vm).map(|(id, _)| (*id).clone())
    }

    fn stage(&self, old: Option<Staged>, offer: &Offer, config: &VmConfig, unix_ms: u64) -> Result<Staged, ApiError> {
        let state = self.call.state();
        let (seed, backup) = (self.seed(&state), self.backup(&state));
        let (mut staged, keeps_files) = self.round.stage(old, offer, unix_ms, seed.is_some() || backup.is_some());
        let is_as_noted = if keeps_files {
            self.files.has_disks(config)
        } else {
            self.files.clear().map_err(failed)?;
            match (staged.began_as, seed, backup) {
                (Beginning::Base(id), ..) => {
                    self.copy_from(&files_of(&state, &self.call.app.vm_state(self.round.vm), id), config)?
                }
                (Beginning::Unknown, Some(seed), _) => self.copy_from(&seed, config)?,
                (Beginning::Unknown, None, Some(id)) => {
                    let restored =
                        Handle::current().block_on(backups::restore_into(self.call, &id, &self.files.disks()));
                    let hint = format!(
                        "to send all data over the link instead: ev standby-set {} --from-backups ''",
                        self.round.source
                    );
                    restored.map(|_| true).map_err(|error| error.hint(hint))?
                }
                _ => true,
            }
        };
        if !is_as_noted {
            self.files.forget_note().map_err(failed)?;
            (staged.began_as, staged.done) = (Beginning::Unknown, Default::default());
        }
        self.files.shape(config).and_then(|()| self.files.save(&staged)).map_err(failed)?;
        Ok(staged)
    }

    /// Whether the old files were whole. The source can send whatever they lack.
    fn copy_from(&self, old: &BTreeMap<usize, SizedPath>, config: &VmConfig) -> Result<bool, ApiError> {
        let mut is_whole = !old.is_empty();
        for (place, from) in config.all_disks().filter_map(|(place, _)| Some((place, old.get(&place)?))) {
            let to = self.files.open(place).map_err(failed)?;
            if let Err(error) = from.open().and_then(|from| ev_changes::copy_file(&from, &to, || self.may_continue())) {
                self.may_continue().map_err(failed)?;
                tracing::warn!(path = %from.path.display(), %error, "an older state of a copy can't be read; comparing all data");
                is_whole = false;
            }
        }
        Ok(is_whole)
    }

    fn fetch_disks(
        &self,
        link: &mut dyn Link,
        config: &VmConfig,
        staged: &mut Staged,
    ) -> Result<Counts, ev_changes::Error> {
        let (mut counts, mut told) = (Counts::default(), Instant::now());
        let compares_all =
            self.call.state().sites.custody.get(&self.round.vm).is_some_and(|custody| custody.compares_all);
        let turns = if compares_all { 1 } else { COMPARED_WITHIN_S / self.pulling.every_s.max(1) };
        let total_bytes: u64 = config.all_disks().map(|(_, disk)| disk.size_bytes).sum();
        for (place, disk) in config.all_disks() {
            let file = &self.files.open(place)?;
            let mut receiver =
                Receiver { link, counts: &mut counts, part: Part::Disk(place), file, size_bytes: disk.size_bytes };
            let way = match staged.began_as {
                Beginning::Empty => Way::FromEmpty,
                Beginning::Base(_) => Way::FromBase,
                Beginning::Unknown => Way::ByHashes,
            };
            receiver.update(way, staged.done.get(&place).copied().unwrap_or_default(), |offset| {
                staged.done.insert(place, offset);
                if told.elapsed() >= PROGRESS_INTERVAL {
                    self.tell_progress(staged.done.values().sum::<u64>() * 100 / total_bytes);
                    told = Instant::now();
                }
                self.files.save(staged)
            })?;
            if !receiver.is_slice_equal(self.round.number, turns)? {
                (staged.began_as, staged.done) = (Beginning::Unknown, Default::default());
                self.files.save(staged)?;
                let why = format!(
                    "disk {place} of the copy differs from the source, so all data is compared. Check the storage of both sites"
                );
                return Err(ev_changes::Error::Link(io::Error::other(why)));
            }
        }
        Ok(counts)
    }

    fn tell_progress(&self, percent: u64) {
        let (&Round { vm, number: round, .. }, percent) = (self.round, u8::try_from(percent).ok());
        if self.call.state().sites.custody.get(&vm).is_some_and(|custody| custody.percent != percent) {
            // The round does not depend on it.
            let _ = Handle::current().block_on(change_vm(
                self.call,
                vm,
                CustodyChange::Note { round, trouble: None, percent },
            ));
        }
    }

    /// This host's share of the present limit.
    fn limit_bytes_per_s(&self) -> u64 {
        let state = self.call.state();
        let Ok(source) = state.source_site(&self.round.source) else { return 0 };
        let copies = source.seen.vms.keys().filter(|vm| !state.owns(**vm));
        let hosts: BTreeSet<_> = copies
            .filter_map(|vm| sites::receiving_host(&state, *vm, |host| self.call.member.is_online(host)))
            .collect();
        source.pulling.limit_bytes_per_s.div_ceil(u64::try_from(hosts.len()).unwrap_or(1).max(1))
    }
}

struct Paced<'a> {
    attempt: &'a Attempt<'a>,
    pace: &'a Pace,
    stream: Box<dyn Stream>,
}

impl Link for Paced<'_> {
    fn ask(&mut self, question: &[u8]) -> io::Result<Vec<u8>> {
        self.attempt.may_continue()?;
        let asked = Instant::now();
        let answer = Handle::current().block_on(exchange(&mut self.stream, question))?;
        std::thread::sleep(self.pace.pause(
            &self.attempt.round.source,
            asked,
            answer.len(),
            self.attempt.limit_bytes_per_s(),
        ));
        Ok(answer)
    }

    fn batch_bytes(&self) -> u64 {
        Some(self.attempt.limit_bytes_per_s() / BATCHES_PER_S).filter(|bytes| *bytes > 0).unwrap_or(u64::MAX)
    }
}
