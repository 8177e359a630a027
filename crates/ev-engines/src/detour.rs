//! Decides how a host's guests reach a network: over the host's own uplink or, while that fails, through another host.
//!
//! ```text
//!        the uplink has failed for 300 ms, and another host carries
//!  Own ─────────────────────────────────────────────────────────────► Through
//!   ▲                                                                    │  the uplink has worked for 2 s
//!   └── the other host has taken its end out, or is silent ── Leaving ◄──┘
//! ```
//!
//! A tunnel connects the bridges of two hosts, and it has a direction: one host is carried, the other one carries. While the
//! bridge of a host has the carried end of a tunnel in it, it has neither the uplink nor another tunnel in it. So a carried host
//! is connected with one other host only, and nothing else connects the two. That is why there is never a loop: no message has to
//! arrive for it, and no daemon has to run. Each host keeps the rule alone, because it takes ports out of its bridge before it
//! puts others in ([`steps`]).
//!
//! The host that is carried draws the number of the tunnel at random. So no tunnel ever gets the other direction, and a late message about an old
//! tunnel does not concern a new one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ev_types::ids::{HostId, NetworkId};
use ev_types::time::Instant;
use serde::{Deserialize, Serialize};

/// An uplink that fails for this time is replaced. Shorter failures happen, for example when a switch is configured.
const FAILED_FOR: Duration = Duration::from_millis(300);
/// An uplink that works for this time is used again, so that a loose cable does not change the way with each contact.
const WORKED_FOR: Duration = Duration::from_secs(2);
/// A host that has not answered for this time does not count as a way out, and nothing waits for its confirmation.
const SILENT_FOR: Duration = Duration::from_secs(2);
/// Between two requests.
const ASK_INTERVAL: Duration = Duration::from_millis(250);
/// How long another host may take to answer before the next one is asked.
pub const ANSWER_TIME_MAX: Duration = Duration::from_secs(1);
/// A host stops carrying when the other one has not asked for this time. It is long enough for a restart or an upgrade of that host's
/// daemon, while the kernel goes on carrying.
const KEPT_FOR: Duration = Duration::from_secs(60);

/// The number in the frames of one tunnel: 24 bits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct TunnelId(u32);

impl TunnelId {
    /// Makes a number of a random one.
    #[must_use]
    pub fn new(random: u32) -> Self {
        Self(random & 0x00ff_ffff)
    }

    #[must_use]
    pub fn number(self) -> u32 {
        self.0
    }
}

/// A private link to another host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Link {
    pub to: HostId,
    /// 1 and up, as in heartbeats. 0 would be the management network, which no tunnel uses.
    pub number: u16,
}

/// A tunnel, seen from one of its hosts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Tunnel {
    pub id: TunnelId,
    pub link: Link,
}

/// What connects a host's bridge with anything outside of the host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Port {
    Uplink,
    /// Through this tunnel, another host carries the frames of this one.
    Out(Tunnel),
    /// Through this tunnel, this host carries the frames of another one.
    In(Tunnel),
}

/// All such ports that are in a bridge.
pub type Ports = BTreeSet<Port>;

/// A change of a bridge.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    TakeOut(Port),
    PutIn(Port),
}

/// How a bridge gets other ports. To be carried out in this order, and never further than to the first step that fails: then the bridge can't
/// become a part of a loop, wherever the work ends.
#[must_use]
pub fn steps(now: &Ports, wanted: &Ports) -> Vec<Step> {
    let leaving = now.difference(wanted).map(|port| Step::TakeOut(*port));
    leaving.chain(wanted.difference(now).map(|port| Step::PutIn(*port))).collect()
}

/// What a host asks of another one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Ask {
    /// Carry my frames through this tunnel, or go on doing it.
    Carry,
    /// Take your end of it out of your bridge.
    End,
}

/// A question to the host at the other end of the tunnel.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    pub tunnel: Tunnel,
    pub ask: Ask,
}

/// The answer. It is sent after the bridge was changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    /// The tunnel leads to the network.
    Carries,
    /// The tunnel is connected, but the uplink of this host fails too.
    CutOff,
    /// This host does not carry the other host's frames, and its bridge has no end of the tunnel.
    Refuses,
    /// The bridge has no end of the tunnel any more.
    Ended,
}

/// How a host is connected with one of the pool's networks, in its own words.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UplinkReport {
    pub network: NetworkId,
    /// The interface that leads out.
    pub interface: String,
    /// Whether it can carry frames.
    pub works: bool,
    /// The host that carries the frames of this one.
    #[serde(default)]
    pub through: Option<HostId>,
    /// Why the interface can't be used, or no other host carries the frames.
    #[serde(default)]
    pub trouble: Option<String>,
}

/// A detour that is in use.
#[derive(Debug, Clone, Copy)]
struct Way {
    tunnel: Tunnel,
    /// When the other host last answered.
    heard: Instant,
    /// By its last answer, it is connected with the network.
    is_connected: bool,
}

#[derive(Debug, Clone, Copy)]
enum State {
    Own,
    Through(Way),
    /// The other host is asked to take its end out first. Then it has forgotten which guests are behind the tunnel when they speak from
    /// somewhere else.
    Leaving(Way),
}

#[derive(Debug, Clone, Copy)]
struct Asked {
    request: Request,
    at: Instant,
    is_answered: bool,
}

/// The engine of one network on one host. One task owns it.
#[derive(Debug)]
pub struct Detour {
    state: State,
    works: bool,
    /// Since when the uplink has worked, or failed.
    since: Instant,
    /// The newest request.
    asked: Option<Asked>,
    /// The hosts that this one carries, and when each of them last asked for it.
    carried: BTreeMap<HostId, (Tunnel, Instant)>,
}

impl Detour {
    /// Takes over a bridge as an earlier run of the daemon has left it.
    #[must_use]
    pub fn new(now: Instant, found: &Ports) -> Self {
        let out = found.iter().find_map(|port| match port {
            Port::Out(tunnel) => Some(Way { tunnel: *tunnel, heard: now, is_connected: true }),
            Port::Uplink | Port::In(_) => None,
        });
        let carried = found.iter().filter_map(|port| match port {
            Port::In(tunnel) if out.is_none() => Some((tunnel.link.to, (*tunnel, now))),
            Port::Uplink | Port::Out(_) | Port::In(_) => None,
        });
        let carried = carried.collect();
        Self { state: out.map_or(State::Own, State::Through), works: false, since: now, asked: None, carried }
    }

    /// The ports that the bridge must have now.
    #[must_use]
    pub fn ports(&self) -> Ports {
        match self.state {
            State::Own => {
                let carried = self.carried.values().map(|(tunnel, _)| Port::In(*tunnel));
                carried.chain([Port::Uplink]).collect()
            }
            State::Through(way) | State::Leaving(way) => Ports::from([Port::Out(way.tunnel)]),
        }
    }

    /// Whether the uplink has failed for longer than a moment.
    #[must_use]
    pub fn has_failed(&self, now: Instant) -> bool {
        !self.works && now.since(self.since) >= FAILED_FOR
    }

    /// The host that connects this one with the network.
    #[must_use]
    pub fn through(&self) -> Option<HostId> {
        match self.state {
            State::Through(way) | State::Leaving(way) => way.is_connected.then_some(way.tunnel.link.to),
            State::Own => None,
        }
    }

    /// To be called every 50 ms, or so. `links` are the private links on which other hosts are heard, and `spare` is a number that no tunnel
    /// had before. The request, if there is one, is to be sent over the link of its tunnel.
    pub fn tick(&mut self, now: Instant, works: bool, links: &BTreeSet<Link>, spare: TunnelId) -> Option<Request> {
        if works != self.works {
            (self.works, self.since) = (works, now);
        }
        self.carried.retain(|_, (_, asked_at)| now.since(*asked_at) < KEPT_FOR);
        self.turn_back(now);
        let is_early = |asked: Asked| {
            let pause = if asked.is_answered { ASK_INTERVAL } else { ANSWER_TIME_MAX };
            now.since(asked.at) < pause
        };
        if self.asked.is_some_and(is_early) {
            return None;
        }
        let request = self.next_request(now, links, spare);
        self.asked = request.map(|request| Asked { request, at: now, is_answered: false });
        request
    }

    fn turn_back(&mut self, now: Instant) {
        match self.state {
            State::Through(way) if self.works => {
                let is_useless = !way.is_connected || now.since(way.heard) >= SILENT_FOR;
                if is_useless || now.since(self.since) >= WORKED_FOR {
                    self.state = State::Leaving(way);
                }
            }
            State::Leaving(way) if now.since(way.heard) >= SILENT_FOR => self.state = State::Own,
            State::Own | State::Through(_) | State::Leaving(_) => {}
        }
    }

    fn next_request(&self, now: Instant, links: &BTreeSet<Link>, spare: TunnelId) -> Option<Request> {
        let carry = |tunnel| Request { tunnel, ask: Ask::Carry };
        match self.state {
            State::Own if self.has_failed(now) => self.next_tunnel(links, spare).map(carry),
            State::Own => None,
            State::Leaving(way) => Some(Request { tunnel: way.tunnel, ask: Ask::End }),
            State::Through(way) => {
                let is_good = way.is_connected && links.contains(&way.tunnel.link);
                // In turn, as the present one may recover.
                let other = self.next_tunnel(links, spare).filter(|other| !is_good && other.link != way.tunnel.link);
                Some(carry(other.unwrap_or(way.tunnel)))
            }
        }
    }

    /// Uses the link after the link that was tried last.
    fn next_tunnel(&self, links: &BTreeSet<Link>, spare: TunnelId) -> Option<Tunnel> {
        let last = self.asked.map(|asked| asked.request.tunnel);
        let next = links.iter().find(|link| last.is_none_or(|last| **link > last.link)).or(links.first())?;
        // An answer that comes late is still of use if the number is the same.
        let id = last.filter(|last| last.link == *next).map_or(spare, |last| last.id);
        Some(Tunnel { id, link: *next })
    }

    /// The other host has answered. An answer to an older request is ignored.
    pub fn answered(&mut self, now: Instant, request: Request, answer: Answer) {
        let Some(asked) = self.asked.as_mut().filter(|asked| asked.request == request) else { return };
        asked.is_answered = true;
        let is_present = |way: Way| way.tunnel == request.tunnel;
        match (self.state, answer) {
            (State::Own, Answer::Carries) if !self.works => self.go_through(now, request.tunnel),
            (State::Through(way), Answer::Carries) if is_present(way) || !self.works => {
                self.go_through(now, request.tunnel);
            }
            (State::Through(way), Answer::CutOff | Answer::Refuses) if is_present(way) => {
                self.state = State::Through(Way { heard: now, is_connected: false, ..way });
            }
            (State::Leaving(way), Answer::Ended) if is_present(way) => self.state = State::Own,
            (State::Own | State::Through(_) | State::Leaving(_), _) => {}
        }
    }

    fn go_through(&mut self, now: Instant, tunnel: Tunnel) {
        // Those hosts look for another one.
        self.carried.clear();
        self.state = State::Through(Way { tunnel, heard: now, is_connected: true });
    }

    /// Another host asks. `request` names the tunnel as this host sees it. The answer must be sent only after the bridge has the ports of
    /// [`Self::ports`].
    pub fn asked(&mut self, now: Instant, request: Request) -> Answer {
        let Request { tunnel, ask } = request;
        let from = tunnel.link.to;
        let is_carried = self.carried.get(&from).is_some_and(|(known, _)| *known == tunnel);
        match (ask, &mut self.state) {
            (Ask::End, _) => {
                if is_carried {
                    self.carried.remove(&from);
                }
                Answer::Ended
            }
            (Ask::Carry, State::Through(way) | State::Leaving(way)) => {
                // Who asks for help has no way out for others.
                way.is_connected &= way.tunnel.link.to != from;
                Answer::Refuses
            }
            (Ask::Carry, State::Own) if self.works || is_carried => {
                self.carried.insert(from, (tunnel, now));
                if self.works { Answer::Carries } else { Answer::CutOff }
            }
            (Ask::Carry, State::Own) => Answer::Refuses,
        }
    }
}

#[cfg(test)]
mod tests;
