//! Two hosts, the link between them, and what each of them reaches.

use std::collections::BTreeSet;

use ev_core::features::FeatureLevel;
use ev_core::ids::{HostId, MemberId};
use ev_core::isolation::{Isolation, SILENCE};
use ev_core::pool::{Command, Descent, NUMBERS_LEFT_FREE, PoolState, Settings, Stamped};
use ev_core::time::Instant;
use ev_core::vm::Level;

use super::run::Summary;
use crate::availability::first::first_state;
use crate::rng::Rng;

pub(super) const STEP_MS: u64 = 25;
/// A heartbeat is a sign of life if it repeats one that its receiver has sent in this time.
const ECHO_MS: u64 = 1_000;
/// Messages that are lost although the network works.
const LOST_PER_MILLE: u64 = 20;
/// The time from the decision to continue alone until the host stops answering other hosts.
const STOPS_IN_MS: u64 = 50;

/// Something that works or not, and since when.
#[derive(Debug, Clone, Copy)]
pub(super) struct Part {
    pub works: bool,
    pub since_ms: u64,
}

/// What a host knows of the pool.
#[derive(Debug, Clone)]
pub(super) struct Copy {
    pub state: PoolState,
    /// The changes that led to the state, by numbers that are never used twice.
    pub history: Vec<u64>,
    /// This host's vote is enough.
    pub is_alone: bool,
}

pub(super) struct Host {
    pub me: HostId,
    pub power: Part,
    /// The host is not paused.
    pub awake: Part,
    pub copy: Copy,
    /// This host has every change that both hosts have confirmed.
    pub is_complete: bool,
    pub isolation: Isolation,
    heard_ms: u64,
    /// When the other host had sent the newest heartbeat that has come.
    newest: Option<u64>,
    stops_at_ms: Option<u64>,
    /// Its daemon starts again until then.
    pub busy_until_ms: u64,
    pub alone_since_ms: u64,
    /// When it last got a lease for its guest.
    pub lease_at_ms: Option<u64>,
    pub disk: BTreeSet<u64>,
    /// Writes that its guest was told to be written.
    pub acknowledged: BTreeSet<u64>,
    /// This host knows that the other host has another history.
    pub has_met_fork: bool,
    clock_began: u64,
    clock_permille: u64,
}

pub(super) struct World {
    pub rng: Rng,
    pub now_ms: u64,
    pub hosts: [Host; 2],
    pub link: Part,
    pub reach: [Part; 2],
    pub next_write: u64,
    next_change: u64,
    pub sum: Summary,
    traces: bool,
}

fn pair() -> PoolState {
    let mut state = first_state(Level::Component);
    state.features = FeatureLevel::SUPPORTED;
    let settings = Settings { isolation_address: Some([192, 0, 2, 200].into()), ..Settings::default() };
    for command in [Command::MemberRemove { id: MemberId(3) }, Command::SettingsSet { settings }] {
        state.apply(Stamped { unix_ms: 0, by: None, command });
    }
    assert!(state.decides_by_isolation());
    state
}

impl Host {
    fn new(me: HostId, clock_began: u64, clock_permille: u64) -> Self {
        let works = Part { works: true, since_ms: 0 };
        Self {
            me,
            power: works,
            awake: works,
            copy: Copy { state: pair(), history: vec![0], is_alone: false },
            is_complete: false,
            isolation: Isolation::default(),
            heard_ms: 0,
            newest: None,
            stops_at_ms: None,
            busy_until_ms: 0,
            alone_since_ms: 0,
            lease_at_ms: None,
            disk: BTreeSet::new(),
            acknowledged: BTreeSet::new(),
            has_met_fork: false,
            clock_began,
            clock_permille,
        }
    }

    /// Its own clock runs at another rate than the real time.
    fn clock(&self, now_ms: u64) -> Instant {
        Instant(self.clock_began + now_ms * self.clock_permille * 1_000)
    }

    fn hear(&mut self, now_ms: u64) {
        self.heard_ms = now_ms;
        self.isolation.heard(self.clock(now_ms));
    }

    /// Its daemon starts, and knows nothing of what was before.
    pub fn start(&mut self, now_ms: u64, takes_ms: u64) {
        self.isolation = Isolation::default();
        (self.newest, self.stops_at_ms, self.is_complete) = (None, None, false);
        self.busy_until_ms = now_ms + takes_ms;
    }

    /// As `PoolNode::partner` says it.
    fn has_partner(&self) -> bool {
        !self.copy.is_alone && self.is_complete && self.copy.state.decides_by_isolation()
    }
}

impl World {
    pub(super) fn new(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        let hosts = [1, 2].map(|id| Host::new(MemberId(id), rng.within(0..1 << 40), rng.within(975..1_026)));
        let works = Part { works: true, since_ms: 0 };
        Self {
            rng,
            now_ms: 0,
            hosts,
            link: works,
            reach: [works; 2],
            next_write: 0,
            next_change: 0,
            sum: Summary::default(),
            traces: std::env::var_os("EVENKEEL_TRACE").is_some(),
        }
    }

    pub(super) fn tell(&self, what: impl FnOnce() -> String) {
        if self.traces {
            eprintln!("{} ms: {}", self.now_ms, what());
        }
    }

    /// Whether a host's daemon works.
    pub(super) fn works(&self, host: usize) -> bool {
        let host = &self.hosts[host];
        host.power.works && host.awake.works && self.now_ms >= host.busy_until_ms
    }

    /// Whether both daemons can talk to each other.
    pub(super) fn are_linked(&self) -> bool {
        self.link.works && self.works(0) && self.works(1)
    }

    fn arrives(&mut self) -> bool {
        !self.rng.per_mille(LOST_PER_MILLE)
    }

    /// Both hosts belong to one pool, by what each of them knows.
    pub(super) fn are_members(&self) -> bool {
        let [one, other] = &self.hosts;
        let knows = |host: &Host, other: &Host| host.copy.state.members.contains_key(&other.me);
        knows(one, other) && knows(other, one)
    }

    /// Heartbeats, questions to the address and to the other host, and what follows from them.
    pub(super) fn communicate(&mut self) {
        for host in 0..2 {
            if self.now_ms.is_multiple_of(100) && self.are_linked() && self.are_members() && self.arrives() {
                let (now, echo) = (self.now_ms, self.hosts[host].newest);
                let receiver = &mut self.hosts[1 - host];
                receiver.newest = Some(now);
                if echo.is_some_and(|sent| now - sent < ECHO_MS) {
                    receiver.hear(now);
                }
            }
            if self.now_ms.is_multiple_of(250) && self.works(host) && self.reach[host].works && self.arrives() {
                let at = self.hosts[host].clock(self.now_ms);
                self.hosts[host].isolation.answered(at);
            }
            if self.now_ms.is_multiple_of(500) && self.works(host) && self.hosts[host].has_partner() {
                self.ask_for_confirmation(host);
            }
            self.decide(host);
        }
    }

    fn ask_for_confirmation(&mut self, host: usize) {
        if !self.are_linked() || !self.arrives() {
            return;
        }
        let steps = &self.hosts[host].copy.state.continued;
        if self.hosts[1 - host].copy.state.descent(steps) != Descent::Same {
            return;
        }
        let now = self.now_ms;
        self.hosts[1 - host].hear(now);
        if self.arrives() {
            let asked = self.hosts[host].clock(now);
            self.hosts[host].isolation.confirmed(asked);
        }
    }

    fn decide(&mut self, index: usize) {
        if !self.works(index) {
            return;
        }
        let (now, host) = (self.now_ms, &mut self.hosts[index]);
        match host.stops_at_ms {
            None if host.has_partner() && host.isolation.may_continue(host.clock(now)) => {
                host.stops_at_ms = Some(now + STOPS_IN_MS);
            }
            Some(at) if now >= at => {
                let is_silent = host.clock(now).since(host.clock(host.heard_ms)) >= SILENCE;
                let takes_ms = self.rng.within(200..900);
                self.hosts[index].start(now, takes_ms);
                if is_silent {
                    self.continue_alone(index);
                }
            }
            None | Some(_) => {}
        }
    }

    fn continue_alone(&mut self, index: usize) {
        self.tell(|| format!("host {index} continues alone"));
        self.next_change += 1;
        let drawn = self.rng.within(0..1_000_000_000);
        let (now, change) = (self.now_ms, self.next_change);
        let host = &mut self.hosts[index];
        let first = host.copy.state.next_member + NUMBERS_LEFT_FREE + drawn;
        host.copy.state.continue_by_rule(now, host.me, first);
        host.copy.history.push(change);
        (host.copy.is_alone, host.alone_since_ms, host.lease_at_ms) = (true, now, None);
        self.sum.alone += 1;
    }

    /// Whether a host can change the pool state now.
    pub(super) fn can_commit(&self, host: usize) -> bool {
        let has_same = self.hosts[host].copy.history == self.hosts[1 - host].copy.history;
        let is_alone = self.hosts[host].copy.is_alone;
        self.works(host) && (is_alone || self.are_linked() && !self.hosts[1 - host].copy.is_alone && has_same)
    }

    /// Commits a change on all hosts of the group.
    pub(super) fn commit(&mut self, host: usize, command: Command) {
        if !self.can_commit(host) {
            return;
        }
        self.next_change += 1;
        let mut copy = self.hosts[host].copy.clone();
        copy.state.apply(Stamped { unix_ms: self.now_ms, by: None, command });
        copy.history.push(self.next_change);
        self.hosts[host].copy = copy;
        self.follow(host);
    }

    /// The other host gets the newest state, if it is a member and can be reached.
    fn follow(&mut self, host: usize) {
        let other = self.hosts[1 - host].me;
        if !self.are_linked() || !self.hosts[host].copy.state.members.contains_key(&other) {
            return;
        }
        let copy = self.hosts[host].copy.clone();
        assert!(copy.history.starts_with(&self.hosts[1 - host].copy.history), "a host loses what it has confirmed");
        // A host that only learns does not have a vote of its own.
        self.hosts[1 - host].copy = Copy { is_alone: false, ..copy };
        self.hosts[1 - host].is_complete = !self.hosts[host].copy.is_alone;
    }

    /// Hosts that can talk compare their histories, and belong together again if nothing is against it.
    pub(super) fn meet(&mut self) {
        if !self.are_linked() {
            return;
        }
        let [one, other] = &self.hosts;
        let descent = one.copy.state.descent(&other.copy.state.continued);
        match descent {
            Descent::Apart => self.hosts.iter_mut().for_each(|host| host.has_met_fork = true),
            Descent::Newer => self.take_back(0),
            Descent::Older => self.take_back(1),
            Descent::Same => self.vote_together(),
        }
    }

    fn take_back(&mut self, host: usize) {
        let other = self.hosts[1 - host].me;
        if self.hosts[host].copy.state.awaited.contains(&other) {
            self.tell(|| format!("host {host} takes the other one back"));
            self.commit(host, Command::MemberReturn { id: other });
            self.sum.returned += 1;
        } else {
            self.follow(host);
        }
    }

    fn vote_together(&mut self) {
        let alone = (0..2).find(|host| self.hosts[*host].copy.is_alone);
        if let Some(host) = alone.filter(|_| self.are_members()) {
            self.follow(host);
            self.hosts[host].copy.is_alone = false;
        }
        if self.hosts[0].copy.history == self.hosts[1].copy.history {
            self.hosts.iter_mut().for_each(|host| host.is_complete = true);
        }
    }
}
