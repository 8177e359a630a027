//! Any order of writes, marks and ends on the storage: after each epoch, the replica holds what the guest had.

use proptest::prelude::*;

use super::*;

const BLOCKS: usize = 8;

/// What a coordinator may send, and what happens meanwhile.
#[derive(Debug, Clone, Copy)]
enum Event {
    Write {
        first: usize,
        count: usize,
        durable: bool,
    },
    Flush,
    Mark,
    Decide,
    /// One of what is under way ends, counted from the oldest.
    End(usize),
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        4 => (0..BLOCKS, 1..4_usize, any::<bool>())
            .prop_map(|(first, count, durable)| Event::Write { first, count: count.min(BLOCKS - first), durable }),
        1 => Just(Event::Flush),
        2 => Just(Event::Mark),
        1 => Just(Event::Decide),
        6 => (0..8_usize).prop_map(Event::End),
    ]
}

/// The storage and what it should hold.
struct Model {
    bench: Bench,
    /// Content of the blocks, by number of the write.
    blocks: [u64; BLOCKS],
    /// What the guest's disk held at the end of each epoch from the first one on.
    epochs: Vec<[u64; BLOCKS]>,
    now: [u64; BLOCKS],
    /// In the stream's order: whether the guest may rely on it and all before being durable.
    stream: Vec<bool>,
    numbers: BTreeMap<OpId, u64>,
    /// Numbers of what has ended on the storage.
    ended: std::collections::BTreeSet<u64>,
}

impl Model {
    fn new() -> Self {
        Self {
            bench: Bench::in_session(),
            blocks: [0; BLOCKS],
            epochs: vec![[0; BLOCKS]],
            now: [0; BLOCKS],
            stream: vec![true],
            numbers: BTreeMap::new(),
            ended: std::collections::BTreeSet::from([0]),
        }
    }

    fn number(&self) -> u64 {
        u64::try_from(self.stream.len()).expect("few")
    }

    fn receive(&mut self, message: Message) {
        let number = self.number();
        let mut out = Vec::new();
        self.bench.replica.step(ReplicaInput::Received(message), &mut out);
        for action in out {
            if let Action::Stage { staged, .. } = action {
                self.numbers.insert(staged, number);
            }
        }
    }

    fn happen(&mut self, event: Event) {
        match event {
            Event::Write { first, count, durable } => {
                let extent = Extent {
                    offset: u64::try_from(first * 512).expect("small"),
                    length: u32::try_from(count * 512).expect("small"),
                };
                let durability = if durable { Durability::BeforeReply } else { Durability::AtFlush };
                let write = Write { extent, kind: WriteKind::Data, durability };
                let number = self.number();
                self.receive(Message::Write { op: OpId(number), write });
                self.now[first..first + count].fill(number);
                self.stream.push(durable);
            }
            Event::Flush => {
                self.receive(Message::Flush { op: OpId(self.number()) });
                self.stream.push(true);
            }
            Event::Mark if self.bench.replica.staging.as_ref().is_some_and(|s| s.undecided() < EPOCHS_MAX) => {
                let epoch = u64::try_from(self.epochs.len()).expect("few") + 1;
                self.bench.mark(epoch);
                self.epochs.push(self.now);
            }
            Event::Decide => {
                let epoch = u64::try_from(self.epochs.len()).expect("few");
                self.decide(epoch);
            }
            Event::End(index) if !self.bench.running.is_empty() => {
                let index = index % self.bench.running.len();
                self.end(index);
            }
            Event::Mark | Event::End(_) => {}
        }
    }

    fn decide(&mut self, epoch: u64) {
        let seen = self.bench.apply(epoch);
        self.check(&seen);
    }

    /// The storage ends one of ours: in whatever order it likes.
    fn end(&mut self, index: usize) {
        let (op, io) = self.bench.running.remove(index);
        match io {
            LocalIo::Write(write) => {
                let number = self.numbers[&op];
                let first = usize::try_from(write.extent.offset / 512).expect("small");
                let count = usize::try_from(write.extent.length / 512).expect("small");
                self.blocks[first..first + count].fill(number);
                self.ended.insert(number);
            }
            LocalIo::Flush => {}
            LocalIo::Read { .. } | LocalIo::Hash { .. } | LocalIo::Keep { .. } => unreachable!("nobody asked for it"),
        }
        let seen = self.bench.step(ReplicaInput::LocalDone { op, ok: true });
        for action in &seen {
            if let Action::Send(Message::Ack { op: OpId(flush), .. }) = action {
                self.ended.insert(*flush);
            }
        }
        self.check(&seen);
    }

    fn check(&mut self, seen: &[Action]) {
        // Nothing is begun before a flush or durable write that came before it has ended.
        for (op, _) in &self.bench.running {
            let Some(number) = self.numbers.get(op) else { continue };
            for before in 0..*number {
                let barrier = self.stream[usize::try_from(before).expect("small")];
                assert!(!barrier || self.ended.contains(&before), "{number} has passed {before}");
            }
        }
        for action in seen {
            if let Action::EpochApplied { epoch, .. } = action {
                let index = usize::try_from(epoch.0).expect("few") - 1;
                assert_eq!(self.blocks, self.epochs[index], "after {epoch}");
            }
        }
    }
}

proptest! {
    /// At the end of each epoch the storage holds what the guest's disk held then, whatever the storage does with what is under way.
    #[test]
    fn an_epoch_that_is_applied_is_what_the_guest_had(events in prop::collection::vec(event(), 1..200)) {
        let mut model = Model::new();
        for event in events {
            model.happen(event);
        }
        let newest = u64::try_from(model.epochs.len()).expect("few");
        model.decide(newest);
        while !model.bench.running.is_empty() {
            model.end(model.bench.running.len() - 1);
        }
        prop_assert!(!model.bench.replica.is_applying());
        prop_assert_eq!(Some(&model.blocks), model.epochs.last());
    }
}
