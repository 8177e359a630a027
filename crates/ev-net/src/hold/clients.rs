//! Counts the clients for which frames wait.

use super::Turn;

/// More make no difference to the length of an epoch.
const CLIENTS_MAX: usize = 32;

/// A client is a TCP connection on which the guest has sent data. All other frames together count as one.
#[derive(Debug, Default)]
pub(super) struct Clients {
    turn: u64,
    of_turn: Vec<Option<u64>>,
    of_turn_before: usize,
}

impl Clients {
    pub(super) fn note(&mut self, Turn(turn): Turn, connection: Option<u64>) {
        if turn > self.turn {
            self.of_turn_before = if turn == self.turn + 1 { self.count_of_turn() } else { 0 };
            self.turn = turn;
            self.of_turn.clear();
        }
        if self.of_turn.len() < CLIENTS_MAX && !self.of_turn.contains(&connection) {
            self.of_turn.push(connection);
        }
    }

    /// Other frames are mostly acknowledgements of the same connections, so they count only where there is nothing else.
    fn count_of_turn(&self) -> usize {
        self.of_turn.iter().flatten().count().max(self.of_turn.len().min(1))
    }

    /// Of the running turn or the one before it, whichever has more. A turn that has just begun has not answered everybody yet.
    pub(super) fn count(&self, Turn(running): Turn) -> usize {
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
        let mut clients = Clients::default();
        clients.note(Turn(5), None);
        assert_eq!(clients.count(Turn(5)), 1);
        [7, 8, 7, 9].into_iter().for_each(|connection| clients.note(Turn(5), Some(connection)));
        assert_eq!([5, 6, 7].map(|turn| clients.count(Turn(turn))), [3, 3, 0]);
        clients.note(Turn(6), Some(7));
        assert_eq!([6, 7].map(|turn| clients.count(Turn(turn))), [3, 1]);
        (0..1_000).for_each(|connection| clients.note(Turn(7), Some(connection)));
        assert_eq!(clients.count(Turn(7)), CLIENTS_MAX);
        clients.note(Turn(9), None);
        assert_eq!(clients.count(Turn(9)), 1, "turn 8 had no frames");
    }
}
