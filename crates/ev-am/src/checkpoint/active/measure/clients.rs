//! Finds out when a guest would rest at Level 3, although it is busy during the measurement. No I/O and no clock.
//!
//! A client that waits for each answer keeps the guest busy as long as no frame is held. At Level 3 its next request would come only
//! after the checkpoint, so the guest would rest, and the checkpoint would begin at once.

use std::collections::HashMap;
use std::time::Duration;

use ev_core::time::Instant;
use ev_net::{Direction, WaitingClients};

/// Further connections are not followed.
const CONNECTIONS_MAX: usize = 1_024;
/// A silent connection is forgotten after this time. A guest that has not rested for this time has other work.
const MEMORY: Duration = Duration::from_secs(1);
/// Frames within this time are parts of one request.
const BURST: Duration = Duration::from_millis(1);
/// A client waits for answers if this number of its last 16 requests were prompt.
const PROMPT_MIN: u32 = 12;

#[derive(Default)]
struct Connection {
    asked_at: Instant,
    /// `None`: the last request is open.
    answered_at: Option<Instant>,
    /// One bit for each of the last requests: it followed an answer within half of the time that the answer took.
    prompt: u16,
    /// The guest has answered in the present epoch.
    is_answered: bool,
}

impl Connection {
    fn would_wait(&self) -> bool {
        self.is_answered && self.prompt.count_ones() >= PROMPT_MIN
    }
}

/// The guest's TCP connections.
#[derive(Default)]
pub struct Clients {
    connections: HashMap<u64, Connection>,
    rested_at: Option<Instant>,
    epoch: u64,
    waiting: WaitingClients,
}

impl Clients {
    /// Data of a connection has passed.
    pub fn note(&mut self, now: Instant, direction: Direction, connection: u64) {
        match direction {
            Direction::ToGuest => self.waiting.asked(self.epoch, connection),
            Direction::FromGuest => self.waiting.note(self.epoch, Some(connection)),
        }
        let has_room = self.connections.len() < CONNECTIONS_MAX;
        match (direction, self.connections.get_mut(&connection)) {
            (Direction::FromGuest, Some(known)) => (known.answered_at, known.is_answered) = (Some(now), true),
            (Direction::ToGuest, Some(known)) if known.answered_at.is_none() && now.since(known.asked_at) < BURST => {}
            (Direction::ToGuest, Some(known)) => {
                let is_prompt = known.answered_at.take().is_some_and(|at| now.since(at) * 2 < at.since(known.asked_at));
                (known.asked_at, known.prompt) = (now, known.prompt << 1 | u16::from(is_prompt));
            }
            (Direction::ToGuest, None) if has_room => {
                self.connections.insert(connection, Connection { asked_at: now, ..Connection::default() });
            }
            (_, None) => {}
        }
    }

    pub fn end_epoch(&mut self, now: Instant) {
        self.epoch += 1;
        self.connections.retain(|_, known| now.since(known.asked_at) < MEMORY);
        self.connections.values_mut().for_each(|known| known.is_answered = false);
    }

    /// What [`ev_net::OutputHold::waiting_clients`] would say.
    pub fn would_wait(&self, has_frames: bool) -> u32 {
        self.waiting.count(self.epoch).max(has_frames.into()).try_into().unwrap_or(u32::MAX)
    }

    /// Whether the guest rests, or works only on requests that would not have come yet.
    pub fn would_rest(&mut self, now: Instant, rests: bool) -> bool {
        if rests {
            self.rested_at = Some(now);
            return true;
        }
        let mut open = self.connections.values().filter(|known| known.answered_at.is_none()).peekable();
        let can_rest = self.rested_at.is_some_and(|at| now.since(at) < MEMORY);
        can_rest && open.peek().is_some() && open.all(Connection::would_wait)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(micros: u64) -> Instant {
        Instant::default().after(Duration::from_micros(micros))
    }

    /// Twenty requests of each client, one every 5 ms and in two frames. Each answer takes `answer_us`, and the last request is open.
    fn after_requests(connections: &[u64], answer_us: u64) -> Clients {
        let mut clients = Clients::default();
        clients.would_rest(at(0), true);
        for &connection in connections {
            clients.note(at(0), Direction::ToGuest, connection);
            for start in (0..100_000).step_by(5_000) {
                clients.note(at(start + answer_us), Direction::FromGuest, connection);
                clients.note(at(start + 5_000), Direction::ToGuest, connection);
                clients.note(at(start + 5_080), Direction::ToGuest, connection);
            }
        }
        clients
    }

    #[test]
    fn a_busy_guest_would_rest_when_it_has_answered_each_waiting_client_in_this_epoch() {
        let (mut clients, now) = (after_requests(&[1, 2], 4_800), at(105_000));
        clients.end_epoch(at(100_100));
        for connection in [1, 2] {
            assert!(!clients.would_rest(now, false));
            clients.note(at(104_800), Direction::FromGuest, connection);
            clients.note(now, Direction::ToGuest, connection);
        }
        assert!(clients.would_rest(now, false));
        clients.note(now, Direction::ToGuest, 3);
        assert!(!clients.would_rest(now, false), "the request of a new client is real work");
    }

    #[test]
    fn a_guest_stays_busy_if_its_client_asks_by_the_clock_or_if_it_never_rests() {
        assert!(!after_requests(&[1], 1_000).would_rest(at(100_100), false));
        assert!(!after_requests(&[1], 4_800).would_rest(at(1_000_000), false));
    }
}
