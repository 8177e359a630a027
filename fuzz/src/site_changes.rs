//! The messages between a standby site and its source. Each side gets all of them, and the copy must keep its size.

use std::collections::BTreeMap;
use std::io;

use ev_changes::{Counts, Link, Offered, Part, Receiver, SizedPath, Way, answer, seal};

use crate::file_with;

const DISK: [u8; 8_704] = [7; 8_704];
const SIZE_BYTES: u64 = 8_704;
const WAYS: [Way; 3] = [Way::FromEmpty, Way::FromBase, Way::ByHashes];

struct By<F>(F);

impl<F: FnMut(&[u8]) -> Option<Vec<u8>>> Link for By<F> {
    fn ask(&mut self, question: &[u8]) -> io::Result<Vec<u8>> {
        self.0(question).ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
    }
}

fn send(question: &[u8]) -> Vec<u8> {
    let files = [file_with(&DISK), file_with(&DISK.map(|byte| byte + 1))];
    let [file, base] = files.each_ref().map(|file| SizedPath { path: file.path().to_owned(), size_bytes: SIZE_BYTES });
    answer(&BTreeMap::from([(Part::Disk(0), Offered { file, base: Some(base) })]), question)
}

fn receive(way: Way, ask: impl FnMut(&[u8]) -> Option<Vec<u8>>) -> bool {
    let (copy, link, counts) = (file_with(&[0; DISK.len()]), &mut By(ask), &mut Counts::default());
    let mut receiver = Receiver { link, counts, part: Part::Disk(0), file: copy.as_file(), size_bytes: SIZE_BYTES };
    let is_done = receiver.update(way, 0, |_| Ok(())).is_ok();
    assert_eq!(copy.as_file().metadata().expect("it is open").len(), SIZE_BYTES);
    is_done
}

/// The first byte chooses the way. Questions and answers follow in turn, each after a byte with its length.
pub fn run(input: &[u8]) -> bool {
    let Some((way, mut rest)) = input.split_first() else { return false };
    let mut next = || {
        let length = usize::from(*rest.split_off_first()?);
        rest.split_off(..length).map(seal)
    };
    receive(WAYS[usize::from(*way) % WAYS.len()], |_| next().map(|question| send(&question)).and_then(|_| next()))
}

/// One whole transfer of each way.
pub fn seeds() -> Vec<Vec<u8>> {
    let seed = |(number, way): (u8, Way)| {
        let mut seed = vec![number];
        receive(way, |question| {
            let answer = send(question);
            for body in [question, &answer].map(|message| &message[seal(&[]).len()..]) {
                seed.push(body.len().try_into().expect("the messages are short"));
                seed.extend(body);
            }
            Some(answer)
        });
        seed
    };
    (0..).zip(WAYS).map(seed).collect()
}
