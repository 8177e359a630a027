//! Decides which heartbeats are signs of life.
//!
//! Somebody can record heartbeats and send them again when their host is dead. So each heartbeat repeats the newest one that its sender has
//! received from the receiver on the same path. The receiver knows when it sent that one:
//!
//! ```text
//!  A ── run 7, number 41 ──────────────────────► B
//!  A ◄── run 3, number 90, received 7/41 ─────── B    valid: A sent 7/41 less than a second ago
//! ```

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use ev_core::ids::HostId;
use ev_core::time::Instant;
use ev_wire::heartbeat::{Beat, Heartbeat, LARGE, LOSING, QUICK};
use tokio::sync::watch;

use super::Path;
use super::quick::QuickPath;

/// A heartbeat is valid if it repeats one that was sent less than this time ago.
const ANSWER_AGE_MAX: Duration = Duration::from_secs(1);

/// A path loses packets from this number of short gaps within [`GAPS_WITHIN`] on: 2 % of its heartbeats. That ends with one gap.
const GAPS_MANY: usize = 6;
const GAPS_WITHIN: Duration = Duration::from_secs(30);
/// More heartbeats in a row are lost by an outage, not by a bad cable.
const GAP_BEATS_MAX: u64 = 3;

/// A host runs twice if its heartbeats return to another run this often within [`RETURNS_WITHIN`]. A restart returns at most once.
const RETURNS_MANY: usize = 5;
const RETURNS_WITHIN: Duration = Duration::from_secs(10);

/// The run of a machine that has found its twin. Its heartbeats only raise the alert: they are older than all others, and no sign of life.
pub(super) const TWIN_RUN: u64 = 1;
/// So many heartbeats show whether their sender hears a twin.
const BEATS_TO_JUDGE: u32 = 5;
/// One rise can be the last heartbeat before this machine's reboot.
const RISES_OF_TWIN: u32 = 2;

/// Arrivals of quick heartbeats that wait to be taken. Further ones are dropped, which looks like a gap.
const QUICK_WAITING_MAX: usize = 4_096;

/// What another host says that it has received in this host's name.
#[derive(Debug, Default)]
struct Echo {
    last: Option<Beat>,
    count: u32,
    rises: u32,
}

impl Echo {
    fn note(&mut self, received: Option<Beat>) {
        let rises = |(last, next): (Beat, Beat)| last.run == next.run && next.run != TWIN_RUN && next > last;
        self.rises = self.rises.saturating_add(self.last.zip(received).is_some_and(rises).into());
        (self.last, self.count) = (received, self.count.saturating_add(1));
    }
}

/// The last two runs of one host's daemon that were heard on a path.
#[derive(Debug, Default)]
struct Runs {
    /// The highest heartbeat of each. The first one was heard last.
    highest: [Option<Beat>; 2],
    /// When the other run was heard again with a new heartbeat.
    returns: VecDeque<Instant>,
}

impl Runs {
    fn note(&mut self, beat: Beat, now: Instant) {
        match self.highest {
            [Some(last), _] if last.run == beat.run => self.highest[0] = Some(last.max(beat)),
            // It is late, or played back.
            [_, Some(other)] if other.run == beat.run && beat <= other => {}
            [last, other] => {
                if other.is_some_and(|other| other.run == beat.run) {
                    self.returns.truncate(RETURNS_MANY - 1);
                    self.returns.push_front(now);
                }
                self.highest = [Some(beat), last];
            }
        }
    }
}

/// What came from one host on one path.
#[derive(Debug, Default)]
struct Heard {
    /// When heartbeats were found to be missing.
    gaps: VecDeque<Instant>,
    loses_packets: bool,
    runs: Runs,
    echo: Echo,
    quick: QuickPath,
    /// The last sign of life.
    life: Option<(Beat, Instant)>,
    /// The newest heartbeat, be it valid or not. It is repeated to its sender.
    newest: Option<(Beat, Instant)>,
}

#[derive(Debug, Default)]
struct Notes {
    heard: BTreeMap<(HostId, Path), Heard>,
    /// Own heartbeats of the last second, by path.
    sent: BTreeMap<Path, VecDeque<(Beat, Instant)>>,
    /// Hosts whose program repeats heartbeats.
    answering: BTreeSet<HostId>,
    quick_arrivals: Vec<(HostId, Instant)>,
}

/// What arrived, by sender and path.
#[derive(Debug, Default)]
pub struct Ear {
    notes: Mutex<Notes>,
    /// The paths that lose quick heartbeats, by the host at their other end.
    lossy: watch::Sender<BTreeSet<(HostId, Path)>>,
}

impl Notes {
    fn was_just_sent(&self, path: Path, beat: Beat, now: Instant) -> bool {
        let sent = self.sent.get(&path).into_iter().flatten();
        sent.into_iter().any(|(own, at)| *own == beat && now.since(*at) < ANSWER_AGE_MAX)
    }

    /// A quick heartbeat counts only if it answers, and is of the run that has last shown life.
    fn note_quick(&mut self, heartbeat: &Heartbeat, path: Path, now: Instant) {
        let answers = heartbeat.received.is_some_and(|own| self.was_just_sent(path, own, now));
        let Some(heard) = self.heard.get_mut(&(heartbeat.host, path)) else { return };
        let is_valid = answers && heard.life.is_some_and(|(life, _)| life.run == heartbeat.beat.run);
        if is_valid && heartbeat.path & LARGE != 0 {
            return heard.quick.note_large();
        }
        let is_news = is_valid && heard.quick.note(heartbeat.beat, heartbeat.path & LOSING != 0, now);
        if is_news && self.quick_arrivals.len() < QUICK_WAITING_MAX {
            self.quick_arrivals.push((heartbeat.host, now));
        }
    }
}

impl Ear {
    fn with<R>(&self, work: impl FnOnce(&mut Notes) -> R) -> R {
        work(&mut self.notes.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Notes that this host sends a heartbeat now.
    pub(super) fn sent(&self, path: Path, beat: Beat, now: Instant) {
        self.with(|notes| {
            let sent = notes.sent.entry(path).or_default();
            sent.retain(|(_, at)| now.since(*at) < ANSWER_AGE_MAX);
            sent.push_back((beat, now));
        });
    }

    /// The heartbeat to repeat to a host on a path.
    pub(super) fn newest(&self, host: HostId, path: Path) -> Option<Beat> {
        self.with(|notes| notes.heard.get(&(host, path))?.newest.map(|(beat, _)| beat))
    }

    /// Notes a heartbeat that arrived on `path`. One that is a duplicate, late or played back is no sign of life.
    pub(super) fn note(&self, heartbeat: &Heartbeat, path: Path, now: Instant) {
        if heartbeat.path & !(LOSING | LARGE) == path | QUICK {
            return self.with(|notes| notes.note_quick(heartbeat, path, now));
        }
        if heartbeat.path != path {
            return;
        }
        let (host, beat) = (heartbeat.host, heartbeat.beat);
        self.with(|notes| {
            let answers = heartbeat.received.is_some_and(|own| notes.was_just_sent(path, own, now));
            let is_valid = answers || !notes.answering.contains(&host);
            let heard = notes.heard.entry((host, path)).or_default();
            heard.runs.note(beat, now);
            // Runs are numbered by the time of day, so an old one that is played back does not replace the present one. A host whose clock was
            // set back is silent for a moment first.
            let is_newer = |(newest, at): (Beat, Instant)| beat > newest || now.since(at) >= ANSWER_AGE_MAX;
            if heard.newest.is_none_or(is_newer) || answers {
                heard.newest = Some((beat, now));
                heard.echo.note(heartbeat.received);
            }
            let is_news = |(last, _): (Beat, Instant)| beat.run != last.run || beat.sequence > last.sequence;
            if is_valid && heard.life.is_none_or(is_news) {
                let before = heard.life.replace((beat, now)).map(|(last, _)| last).filter(|last| last.run == beat.run);
                if before.is_some_and(|last| (2..=GAP_BEATS_MAX + 1).contains(&(beat.sequence - last.sequence))) {
                    heard.gaps.truncate(GAPS_MANY - 1);
                    heard.gaps.push_front(now);
                }
            }
        });
    }

    /// When quick heartbeats have arrived since the last call, the oldest first.
    pub fn take_quick_arrivals(&self) -> Vec<(HostId, Instant)> {
        self.with(|notes| std::mem::take(&mut notes.quick_arrivals))
    }

    pub(super) fn loses_quick(&self, host: HostId, path: Path, now: Instant) -> bool {
        self.with(|notes| notes.heard.get(&(host, path)).is_some_and(|heard| heard.quick.loses(now)))
    }

    /// Brings [`Self::lossy_paths`] up to date.
    pub(super) fn judge_losses(&self, now: Instant) {
        let lossy = |(key, heard): (&(HostId, Path), &Heard)| heard.quick.is_lossy(now).then_some(*key);
        let new: BTreeSet<(HostId, Path)> = self.with(|notes| notes.heard.iter().filter_map(lossy).collect());
        if *self.lossy.borrow() != new {
            self.lossy.send_replace(new);
        }
    }

    /// The paths that lose quick heartbeats in either direction, each with the host at its other end.
    pub fn lossy_paths(&self) -> watch::Receiver<BTreeSet<(HostId, Path)>> {
        self.lossy.subscribe()
    }

    /// Whether heartbeats of a host are lost on a path again and again.
    pub fn loses_packets(&self, host: HostId, path: Path, now: Instant) -> bool {
        self.with(|notes| {
            let Some(heard) = notes.heard.get_mut(&(host, path)) else { return false };
            let gaps = heard.gaps.iter().filter(|at| now.since(**at) < GAPS_WITHIN).count();
            heard.loses_packets = gaps >= GAPS_MANY || (heard.loses_packets && gaps > 1);
            heard.loses_packets
        })
    }

    /// The hosts in whose name two machines send heartbeats.
    pub fn doubled(&self, now: Instant) -> BTreeSet<HostId> {
        let is_doubled =
            |runs: &Runs| runs.returns.get(RETURNS_MANY - 1).is_some_and(|at| now.since(*at) < RETURNS_WITHIN);
        self.with(|notes| {
            notes.heard.iter().filter(|(_, heard)| is_doubled(&heard.runs)).map(|((host, _), _)| *host).collect()
        })
    }

    /// Whether the other hosts hear another machine in this host's name. `None`: too few heartbeats have arrived. Own heartbeats would count too.
    pub fn hears_twin(&self) -> Option<bool> {
        self.with(|notes| {
            let echoes = || notes.heard.values().map(|heard| &heard.echo);
            let has_twin = echoes().any(|echo| echo.rises >= RISES_OF_TWIN);
            (has_twin || echoes().any(|echo| echo.count >= BEATS_TO_JUDGE)).then_some(has_twin)
        })
    }

    /// [`Self::hears_twin`] then judges only by later heartbeats.
    pub fn forget_echoes(&self) {
        self.with(|notes| notes.heard.values_mut().for_each(|heard| heard.echo = Echo::default()));
    }

    /// When each host last showed life on each path.
    #[must_use]
    pub fn last(&self) -> BTreeMap<(HostId, Path), Instant> {
        let life = |(key, heard): (&(HostId, Path), &Heard)| Some((*key, heard.life?.1));
        self.with(|notes| notes.heard.iter().filter_map(life).collect())
    }

    /// Forgets hosts that left, and notes which hosts have a program that repeats heartbeats.
    pub fn set_hosts(&self, is_member: impl Fn(HostId) -> bool, answering: BTreeSet<HostId>) {
        self.with(|notes| {
            notes.heard.retain(|(host, _), _| is_member(*host));
            notes.answering = answering;
        });
    }
}

#[cfg(test)]
mod tests {
    use ev_core::ids::{MemberId, PoolId};

    use super::*;

    const ME: HostId = MemberId(1);
    const OTHER: HostId = MemberId(2);
    const SECOND: u64 = 1_000_000_000;

    fn beat(run: u64, sequence: u64) -> Beat {
        Beat { run, sequence }
    }

    fn heartbeat(beat: Beat, received: Option<Beat>) -> Heartbeat {
        Heartbeat { pool: PoolId(uuid::Uuid::nil()), host: OTHER, path: 0, beat, received }
    }

    fn life(ear: &Ear) -> Option<u64> {
        ear.last().get(&(OTHER, 0)).map(|at| at.0)
    }

    #[test]
    fn a_quick_heartbeat_counts_only_if_it_answers_and_is_no_ordinary_sign_of_life() {
        let ear = Ear::default();
        ear.sent(0, beat(9, 1), Instant(0));
        ear.note(&heartbeat(beat(7, 1), Some(beat(9, 1))), 0, Instant(1));
        let quick =
            |beat, received, at| ear.note(&Heartbeat { path: QUICK, ..heartbeat(beat, received) }, 0, Instant(at));
        quick(beat(7, 1), Some(beat(9, 1)), 2);
        quick(beat(7, 1), Some(beat(9, 1)), 3);
        quick(beat(7, 2), None, 4);
        quick(beat(6, 3), Some(beat(9, 1)), 5);
        quick(beat(7, 4), Some(beat(9, 1)), SECOND);
        assert_eq!((ear.take_quick_arrivals(), life(&ear)), (vec![(OTHER, Instant(2))], Some(1)));
    }

    #[test]
    fn only_an_echo_that_keeps_rising_is_a_twin() {
        let verdict = |echo: fn(u64) -> Beat| {
            let ear = Ear::default();
            assert_eq!(ear.hears_twin(), None);
            for number in 1..=5 {
                ear.note(&heartbeat(beat(7, number), Some(echo(number))), 0, Instant(number));
            }
            ear.hears_twin()
        };
        assert_eq!(verdict(|number| beat(9, number)), Some(true));
        assert_eq!(verdict(|number| beat(9, number.min(2))), Some(false), "this machine before its reboot");
        assert_eq!(verdict(|number| beat(TWIN_RUN, number)), Some(false), "a twin that has stood back");
    }

    #[test]
    fn of_an_older_program_only_a_higher_sequence_or_a_new_run_is_a_sign_of_life() {
        let ear = Ear::default();
        for (run, sequence, at, expected) in
            [(7, 5, 100, 100), (7, 5, 200, 100), (7, 4, 300, 100), (7, 6, 400, 400), (8, 1, 500, 500)]
        {
            ear.note(&heartbeat(beat(run, sequence), None), 0, Instant(at));
            assert_eq!(life(&ear), Some(expected), "{run} {sequence}");
        }
        ear.set_hosts(|host| host != OTHER, BTreeSet::new());
        assert!(ear.last().is_empty());
    }

    #[test]
    fn heartbeats_that_are_played_back_do_not_make_a_dead_host_look_alive() {
        let ear = Ear::default();
        ear.set_hosts(|_| true, BTreeSet::from([OTHER]));
        // Two runs of a host, recorded before and after its daemon was started again.
        let mut recorded = Vec::new();
        for (run, from) in [(7, 0), (8, 10)] {
            for number in from..from + 10 {
                let now = Instant(number * SECOND / 10);
                ear.sent(0, beat(1, number), now);
                let heartbeat = heartbeat(beat(run, number), Some(beat(1, number)));
                ear.note(&heartbeat, 0, now);
                assert_eq!(life(&ear), Some(now.0));
                recorded.push(heartbeat);
            }
        }
        let died = life(&ear);
        for round in 0..5 {
            for (index, heartbeat) in recorded.iter().chain(recorded.iter().rev()).enumerate() {
                let now = Instant((10 + round) * SECOND + u64::try_from(index).unwrap());
                ear.sent(0, beat(1, 100 + round), now);
                ear.note(heartbeat, 0, now);
            }
        }
        assert_eq!(life(&ear), died);
    }

    #[test]
    fn a_path_loses_packets_if_it_has_many_short_gaps_but_not_after_an_outage() {
        let ear = Ear::default();
        let hear = |numbers: std::ops::Range<u64>, arrives: fn(u64) -> bool| {
            let at = |number| Instant(number * SECOND / 10);
            numbers.clone().filter(|n| arrives(*n)).for_each(|n| ear.note(&heartbeat(beat(7, n), None), 0, at(n)));
            ear.loses_packets(OTHER, 0, at(numbers.end))
        };
        assert!(!hear(0..300, |number| !(100..200).contains(&number)));
        assert!(!hear(300..900, |number| number % 100 != 0));
        assert!(hear(900..1_100, |number| number % 20 != 0));
        assert!(hear(1_100..1_300, |_| true) && !hear(1_300..1_500, |_| true));
    }

    #[test]
    fn a_heartbeat_of_another_path_is_ignored() {
        let ear = Ear::default();
        ear.note(&heartbeat(beat(7, 5), None), 1, Instant(100));
        assert!(ear.last().is_empty());
    }

    #[test]
    fn two_hosts_that_start_hear_each_other_while_an_old_run_is_played_back() {
        let (one, two) = (Ear::default(), Ear::default());
        one.set_hosts(|_| true, BTreeSet::from([OTHER]));
        two.set_hosts(|_| true, BTreeSet::from([ME]));
        for number in 1..4 {
            let now = Instant(number * SECOND / 10);
            let (own, other) = (beat(20, number), beat(30, number));
            one.sent(0, own, now);
            two.note(&Heartbeat { host: ME, ..heartbeat(own, one.newest(OTHER, 0)) }, 0, now);
            two.note(&Heartbeat { host: ME, ..heartbeat(beat(10, 900 + number), None) }, 0, now);
            two.sent(0, other, now);
            one.note(&heartbeat(other, two.newest(ME, 0)), 0, now);
        }
        assert_eq!(life(&one), Some(3 * SECOND / 10));
        assert_eq!(two.last()[&(ME, 0)], Instant(3 * SECOND / 10));
    }

    #[test]
    fn two_machines_that_beat_as_one_host_are_found_but_not_a_restart_or_a_recording() {
        let doubled = |old_sequence: fn(u64) -> u64| {
            let ear = Ear::default();
            ear.note(&heartbeat(beat(1, 100), None), 0, Instant(0));
            for number in 1..20 {
                for one in [beat(2, number), beat(1, old_sequence(number))] {
                    ear.note(&heartbeat(one, None), 0, Instant(number * SECOND / 10));
                }
            }
            [2, 20].map(|seconds| ear.doubled(Instant(seconds * SECOND)).contains(&OTHER))
        };
        assert_eq!(doubled(|number| 100 + number), [true, false]);
        assert_eq!(doubled(|number| number), [false, false]);
        assert_eq!(doubled(|_| 101), [false, false]);
    }
}
