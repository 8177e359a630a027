//! Copies of the newest TCP frames that wait, for the standby. Only TCP is sure to ignore a frame that arrives twice.

use std::collections::VecDeque;

use super::Turn;
use crate::frame::Frame;

/// Enough for a short answer to each of a hundred clients. Of a long one, the last frames make TCP ask for the others.
const BYTES_MAX: usize = 16 << 10;
const TCP: u8 = 6;

#[derive(Debug, Default)]
pub(super) struct Last {
    frames: VecDeque<(Turn, Box<[u8]>)>,
    bytes: usize,
}

pub(crate) fn is_tcp(frame: &[u8]) -> bool {
    match frame.get(12..) {
        // With a tag of a VLAN.
        Some([0x81, 0x00, _, _, rest @ ..] | rest) => match rest {
            [0x08, 0x00, header @ ..] => header.get(9) == Some(&TCP),
            [0x86, 0xdd, header @ ..] => header.get(6) == Some(&TCP),
            _ => false,
        },
        None => false,
    }
}

impl Last {
    pub(super) fn note(&mut self, turn: Turn, frame: Frame<'_>) {
        if !is_tcp(frame.bytes) {
            return;
        }
        let packed = frame.pack();
        self.bytes += packed.len();
        self.frames.push_back((turn, packed));
        // With offloads, the newest frame alone can be longer.
        while self.bytes > BYTES_MAX
            && self.frames.len() > 1
            && let Some((_, oldest)) = self.frames.pop_front()
        {
            self.bytes -= oldest.len();
        }
    }

    /// Removes those of this turn and earlier ones, and returns them packed.
    pub(super) fn take_through(&mut self, last: Turn) -> Vec<Box<[u8]>> {
        let (taken, later): (VecDeque<_>, _) = self.frames.drain(..).partition(|(turn, _)| *turn <= last);
        self.frames = later;
        self.bytes = self.frames.iter().map(|(_, frame)| frame.len()).sum();
        taken.into_iter().map(|(_, frame)| frame).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(before_header: &[u8], protocol_at: usize, protocol: u8, mark: u8) -> Box<[u8]> {
        let mut frame = vec![mark; 1_000];
        frame[12..12 + before_header.len()].copy_from_slice(before_header);
        frame[12 + before_header.len() + protocol_at] = protocol;
        frame.into()
    }

    #[test]
    fn only_tcp_is_kept_and_no_frame_of_a_later_turn_is_taken() {
        let tcp = [frame(&[8, 0], 9, 6, 1), frame(&[0x86, 0xdd], 6, 6, 2), frame(&[0x81, 0, 0, 7, 8, 0], 9, 6, 3)];
        let others =
            [frame(&[8, 0], 9, 17, 6), frame(&[0x86, 0xdd], 6, 17, 6), frame(&[8, 6], 9, 6, 6), [6; 13].into()];
        let mut last = Last::default();
        let later = Frame { offload: &[1; 10], bytes: &frame(&[8, 0], 9, 6, 9) };
        last.note(Turn(2), later);
        tcp.iter().chain(&others).for_each(|frame| last.note(Turn(1), Frame::complete(frame)));
        assert_eq!(last.take_through(Turn(1)), tcp.map(|frame| Frame::complete(&frame).pack()));
        assert_eq!(last.take_through(Turn(2)), [later.pack()]);
    }

    #[test]
    fn of_many_frames_the_newest_stay() {
        let mut last = Last::default();
        (0..100).for_each(|mark| last.note(Turn(1), Frame::complete(&frame(&[8, 0], 9, 6, mark))));
        assert!(last.take_through(Turn(1)).iter().map(|frame| Frame::unpack(frame).bytes[0]).eq(84..100));
        let long = frame(&[8, 0], 9, 6, 1).repeat(60);
        (0..2).for_each(|_| last.note(Turn(2), Frame::complete(&long)));
        assert!(last.take_through(Turn(2)) == [Frame::complete(&long).pack()]);
    }
}
