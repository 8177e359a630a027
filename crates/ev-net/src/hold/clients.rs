//! Counts the clients that wait for the guest.
//!
//! The answers of one turn alone would mislead. A slow server gives few answers in a short turn, and that would keep its turns short.

use std::collections::VecDeque;

/// More make no difference to the length of an epoch.
const CLIENTS_MAX: usize = 32;
/// Older questions are forgotten.
const QUESTIONS_MAX: usize = 256;

/// A client is a TCP connection on which the guest has sent data. All other frames together count as one.
#[derive(Debug, Default)]
pub struct WaitingClients {
    turn: u64,
    of_turn: Vec<Option<u64>>,
    of_turn_before: usize,
    /// Connections that have sent data since their last answer, each with the turn of its first data.
    questions: VecDeque<(u64, u64)>,
    /// For how many earlier turns the answered clients of this turn have waited, together.
    turns_waited: usize,
    unanswered: usize,
}

impl WaitingClients {
    /// Data of a connection has arrived for the guest.
    pub fn asked(&mut self, turn: u64, connection: u64) {
        if self.questions.iter().all(|(open, _)| *open != connection) {
            self.questions.truncate(QUESTIONS_MAX - 1);
            self.questions.push_front((connection, turn));
        }
    }

    /// The guest has sent a frame: with data of a connection, or any other one.
    pub fn note(&mut self, turn: u64, connection: Option<u64>) {
        if turn > self.turn {
            self.of_turn_before = if turn == self.turn + 1 { self.count_of_turn() } else { 0 };
            (self.turn, self.turns_waited, self.unanswered) = (turn, 0, 0);
            self.of_turn.clear();
        }
        if self.of_turn.len() < CLIENTS_MAX && !self.of_turn.contains(&connection) {
            self.of_turn.push(connection);
        }
        let place = self.questions.iter().position(|(open, _)| Some(*open) == connection);
        if let Some((_, asked)) = place.and_then(|place| self.questions.remove(place)) {
            // By Little's law, so many others wait. Data that gets no answer, such as an upload, adds nothing.
            let waited = usize::try_from(turn.saturating_sub(asked)).unwrap_or(usize::MAX);
            self.turns_waited = self.turns_waited.saturating_add(waited);
            self.unanswered = self.turns_waited.min(self.questions.len());
        }
    }

    /// Other frames are mostly acknowledgements of the same connections, so they count only where there is nothing else.
    fn count_of_turn(&self) -> usize {
        (self.of_turn.iter().flatten().count() + self.unanswered).clamp(self.of_turn.len().min(1), CLIENTS_MAX)
    }

    /// Of the running turn or the one before it, whichever has more. A turn that has just begun has not answered everybody yet.
    #[must_use]
    pub fn count(&self, running: u64) -> usize {
        match running.checked_sub(self.turn) {
            Some(0) => self.count_of_turn().max(self.of_turn_before),
            Some(1) => self.count_of_turn(),
            _ => 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_connection_counts_once_in_its_turn_and_in_the_next() {
        let mut clients = WaitingClients::default();
        clients.note(5, None);
        assert_eq!(clients.count(5), 1);
        [7, 8, 7, 9].into_iter().for_each(|connection| clients.note(5, Some(connection)));
        assert_eq!([5, 6, 7].map(|turn| clients.count(turn)), [3, 3, 0]);
        clients.note(6, Some(7));
        assert_eq!([6, 7].map(|turn| clients.count(turn)), [3, 1]);
        (0..1_000).for_each(|connection| clients.note(7, Some(connection)));
        assert_eq!(clients.count(7), CLIENTS_MAX);
        clients.note(9, None);
        assert_eq!(clients.count(9), 1, "turn 8 had no frames");
    }

    /// The guest answers one question in each turn, and that client asks again at once.
    fn count_of_slow_server(clients: &mut WaitingClients, connections: u64, turns_for_answer: u64) -> usize {
        (0..connections).for_each(|connection| clients.asked(1, connection));
        for answer in 0..200 {
            let turn = (answer + 1) * turns_for_answer;
            clients.note(turn, Some(answer % connections));
            clients.asked(turn + 1, answer % connections);
        }
        clients.count(200 * turns_for_answer + 1)
    }

    #[test]
    fn clients_count_while_they_wait_for_a_slow_server() {
        let count = |connections, turns| count_of_slow_server(&mut WaitingClients::default(), connections, turns);
        assert_eq!([count(1, 1), count(1, 5), count(8, 1), count(64, 1)], [1, 1, 8, CLIENTS_MAX]);
    }

    #[test]
    fn data_that_gets_no_answer_counts_for_nothing_and_takes_little_room() {
        let mut clients = WaitingClients::default();
        (100..10_000).for_each(|connection| clients.asked(1, connection));
        assert_eq!((count_of_slow_server(&mut clients, 1, 1), clients.questions.len()), (1, QUESTIONS_MAX));
    }
}
