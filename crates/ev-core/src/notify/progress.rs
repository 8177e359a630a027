//! Decides which events are in a message to a receiver. If a message is sent again, it has the same events, and so the
//! same `Message-ID`.
//!
//! ```text
//! the pool state notes the newest event ──► the message is sent ──► the pool state notes that it has arrived
//!                   ▲                                │
//!                   └─ no answer, or another master ─┘
//! ```
//!
//! Before each attempt, the pool master proposes [`Command::ReceiverMessage`]. Then it sends the message that the pool
//! state has noted. If the pool state does not know that an earlier message has arrived, it keeps the note of the
//! earlier message. So the master sends the earlier message again, and newer events wait for the next message.

use std::sync::Arc;

use super::is_news_for;
use crate::pool::{Command, Event, PoolState, Receiver};

/// What one host knows of the messages to one receiver. The pool state learns later that a message has arrived.
#[derive(Debug, Default)]
pub struct Progress {
    /// All messages with events up to this one have arrived.
    arrived: u64,
    /// No event up to this one has to be sent any more.
    looked: u64,
}

impl Progress {
    /// The events that the receiver was not told of.
    pub fn news(&mut self, state: &PoolState, receiver: &Receiver) -> Vec<Arc<Event>> {
        let known = receiver.told.max(self.arrived).max(self.looked);
        let new = state.events.iter().rev().take_while(|event| event.number > known);
        let mut news: Vec<_> = new.filter(|event| is_news_for(state, event, &receiver.to)).cloned().collect();
        news.reverse();
        // The pool no longer keeps the events of the noted message, or they no longer concern the receiver. So nothing
        // of that message is left to send.
        if let Some(newest) = receiver.sending.filter(|newest| news.first().is_none_or(|event| event.number > *newest))
        {
            self.arrived = self.arrived.max(newest);
        }
        if news.is_empty() {
            self.looked = state.events.back().map_or(0, |event| event.number);
        }
        news
    }

    /// The command that must be committed before a message is sent. `None`: there is no news.
    #[must_use]
    pub fn begin(&self, name: &str, news: &[Arc<Event>]) -> Option<Command> {
        let newest = news.last()?.number;
        Some(Command::ReceiverMessage { name: name.to_owned(), told: self.arrived, newest })
    }

    /// Notes that a message has arrived. `up_to` is the number of its newest event.
    pub fn arrived(&mut self, up_to: u64) {
        self.arrived = self.arrived.max(up_to);
    }

    /// The command that notes in the pool state what has arrived, so that another pool master does not send it again.
    /// `None`: the pool state knows it.
    #[must_use]
    pub fn note(&self, name: &str, receiver: &Receiver) -> Option<Command> {
        let is_new = receiver.told < self.arrived;
        is_new.then(|| Command::ReceiverTold { name: name.to_owned(), number: self.arrived })
    }
}

/// The events of the message that the pool state has noted for a receiver. Empty: it has noted none.
#[must_use]
pub fn noted_message(state: &PoolState, receiver: &Receiver) -> Vec<Arc<Event>> {
    let Some(newest) = receiver.sending else { return Vec::new() };
    let noted = state.events.iter().filter(|event| event.number > receiver.told && event.number <= newest);
    noted.filter(|event| is_news_for(state, event, &receiver.to)).cloned().collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::pool::fixtures::{pool, upgraded};
    use crate::pool::{Severity, Target, WatchUrl, Way, Webhook};

    const ANNA: &str = "anna";

    /// How an attempt to send a message ends.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    enum End {
        Arrives,
        /// The message arrives, and the connection breaks before the answer.
        ArrivesUnanswered,
        Fails,
        /// The pool does not confirm in time that it has noted the message, so the message is not sent.
        IsNotNoted,
    }

    #[derive(Debug, Clone, Copy)]
    enum Step {
        Event(Severity),
        Send(End),
        /// The pool state notes what has arrived.
        Note,
        /// The other host becomes pool master. `restarts`: it has forgotten what it knew.
        NewMaster {
            restarts: bool,
        },
        /// The pool carries out a command that it had not confirmed in time.
        Late,
    }

    fn step() -> impl Strategy<Value = Step> {
        let severity = prop_oneof![Just(Severity::Info), Just(Severity::Warning), Just(Severity::Error)];
        let end = prop_oneof![
            3 => Just(End::Arrives),
            2 => Just(End::ArrivesUnanswered),
            2 => Just(End::Fails),
            1 => Just(End::IsNotNoted),
        ];
        prop_oneof![
            4 => severity.prop_map(Step::Event),
            4 => end.prop_map(Step::Send),
            2 => Just(Step::Note),
            2 => any::<bool>().prop_map(|restarts| Step::NewMaster { restarts }),
            1 => Just(Step::Late),
        ]
    }

    struct World {
        state: PoolState,
        /// Number of the last event before there was a receiver.
        before: u64,
        hosts: [Progress; 2],
        master: usize,
        late: Vec<Command>,
        /// Numbers of the events in each message that has arrived, without copies.
        messages: Vec<Vec<u64>>,
        /// The present pool master knows that the last message has arrived.
        is_answered: bool,
    }

    impl World {
        fn new() -> Self {
            let mut state = upgraded(pool());
            let way = Way::Webhook(Webhook { url: "https://example.org".to_owned(), authority: None, proxy: None });
            let to = Target { way, secret: None, least: Severity::Warning };
            state.must(Command::ReceiverSet { name: ANNA.to_owned(), to: Box::new(to) });
            Self {
                before: state.receivers[ANNA].told,
                state,
                hosts: Default::default(),
                master: 0,
                late: Vec::new(),
                messages: Vec::new(),
                is_answered: false,
            }
        }

        fn event(&mut self, severity: Severity) {
            self.state.must(Command::EventAdd { severity, object: String::new(), text: String::new(), kind: None });
        }

        fn news(&mut self) -> Vec<Arc<Event>> {
            self.hosts[self.master].news(&self.state, &self.state.receivers[ANNA])
        }

        fn send(&mut self, end: End) {
            let news = self.news();
            let Some(begin) = self.hosts[self.master].begin(ANNA, &news) else { return };
            if end == End::IsNotNoted {
                self.late.push(begin);
                return;
            }
            self.state.must(begin);
            let message = noted_message(&self.state, &self.state.receivers[ANNA]);
            let numbers: Vec<u64> = message.iter().map(|event| event.number).collect();
            let newest = *numbers.last().expect("a message has events");
            if end != End::Fails {
                self.arrive(numbers);
            }
            if end == End::Arrives {
                self.hosts[self.master].arrived(newest);
                self.is_answered = true;
            }
        }

        fn arrive(&mut self, numbers: Vec<u64>) {
            let last = self.messages.last().cloned().unwrap_or_default();
            if numbers.first() > last.last() {
                self.messages.push(numbers);
                self.is_answered = false;
            } else {
                assert_eq!(numbers, last, "only the last message may arrive again, and as it was");
                assert!(!self.is_answered, "the pool master knew that {numbers:?} had arrived");
            }
        }

        fn step(&mut self, step: Step) {
            match step {
                Step::Event(severity) => self.event(severity),
                Step::Send(end) => self.send(end),
                Step::Note => {
                    if let Some(told) = self.hosts[self.master].note(ANNA, &self.state.receivers[ANNA]) {
                        self.state.must(told);
                    }
                }
                Step::NewMaster { restarts } => {
                    self.master = 1 - self.master;
                    self.is_answered = false;
                    if restarts {
                        self.hosts[self.master] = Progress::default();
                    }
                }
                Step::Late => {
                    if let Some(command) = self.late.pop() {
                        self.state.must(command);
                    }
                }
            }
        }
    }

    proptest! {
        #[test]
        fn each_event_is_in_one_message_and_only_the_last_message_arrives_again(
            steps in proptest::collection::vec(step(), 1..80),
        ) {
            let mut world = World::new();
            for step in steps {
                world.step(step);
            }
            while !world.news().is_empty() {
                world.send(End::Arrives);
            }
            let events = world.state.events.iter().filter(|event| event.number > world.before);
            let wanted = events.filter(|event| event.severity >= Severity::Warning).map(|event| event.number);
            prop_assert_eq!(world.messages.concat(), wanted.collect::<Vec<_>>());
        }
    }

    #[test]
    fn the_next_message_is_sent_if_the_pool_no_longer_keeps_the_events_of_a_failed_one() {
        let mut world = World::new();
        world.event(Severity::Warning);
        world.send(End::Fails);
        world.state.events.clear();
        world.event(Severity::Error);
        world.send(End::Arrives);
        assert_eq!(world.messages, [[world.state.next_event - 1]]);
        assert!(world.news().is_empty());
    }

    #[test]
    fn a_watch_url_gets_no_events_and_gets_no_old_ones_after_a_change_to_a_webhook() {
        let mut world = World::new();
        let webhook = world.state.receivers[ANNA].to.clone();
        let way = Way::WatchUrl(WatchUrl { url: "https://example.org".to_owned(), authority: None, proxy: None });
        let set = |to| Command::ReceiverSet { name: ANNA.to_owned(), to: Box::new(to) };
        world.state.must(set(Target { way, ..webhook.clone() }));
        world.event(Severity::Error);
        assert!(world.news().is_empty());
        world.state.must(set(webhook));
        world.hosts = Default::default();
        assert!(world.news().is_empty());
    }
}
