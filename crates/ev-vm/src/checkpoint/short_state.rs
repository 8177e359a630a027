//! A device state without the queues that its devices do not use (`ev-ramtrack/src/pause/gaps.rs`), and how it is made whole.

use super::stream::{DEVICE_STATE_BYTES_MAX, StateError};

/// A run of zeroes that was left out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Gap {
    /// So many saved bytes come before it.
    before: usize,
    zeroes: usize,
}

#[derive(Debug, Default)]
pub(super) struct ShortState {
    bytes: usize,
    /// In order, and none behind the end.
    gaps: Vec<Gap>,
}

impl ShortState {
    /// `numbers`: the length, and two for each gap. `None`: they describe no state.
    pub(super) fn parse(numbers: &[u32]) -> Option<Self> {
        let size = |number: &u32| usize::try_from(*number).unwrap_or(usize::MAX);
        let (bytes, rest) = numbers.split_first()?;
        let (pairs, []) = rest.as_chunks() else { return None };
        let gaps: Vec<_> =
            pairs.iter().map(|[before, zeroes]| Gap { before: size(before), zeroes: size(zeroes) }).collect();
        let bytes = size(bytes);
        gaps.iter().map(|gap| gap.before).chain([bytes]).is_sorted().then_some(Self { bytes, gaps })
    }

    /// Makes `whole` the state as QEMU alone would have saved it. `read` fills its argument with the saved bytes.
    pub(super) fn fill_in<E: From<StateError>>(
        &self,
        whole: &mut Vec<u8>,
        read: impl FnOnce(&mut [u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        let bytes = self.gaps.iter().fold(self.bytes, |bytes, gap| bytes.saturating_add(gap.zeroes));
        if bytes > DEVICE_STATE_BYTES_MAX {
            return Err(StateError::TooLong { bytes }.into());
        }
        set_length(whole, bytes);
        read(&mut whole[..self.bytes])?;
        // From the end, so that nothing is overwritten before it has moved.
        let (mut end, mut shift) = (self.bytes, bytes - self.bytes);
        for Gap { before, zeroes } in self.gaps.iter().rev().copied() {
            whole.copy_within(before..end, before + shift);
            shift -= zeroes;
            whole[before + shift..][..zeroes].fill(0);
            end = before;
        }
        Ok(())
    }
}

/// As `resize`, which writes byte by byte in the build of the tests, and then takes longer than the pause.
pub(super) fn set_length(buffer: &mut Vec<u8>, bytes: usize) {
    const ZEROES: [u8; 4096] = [0; 4096];
    buffer.truncate(bytes);
    while buffer.len() < bytes {
        buffer.extend_from_slice(&ZEROES[..ZEROES.len().min(bytes - buffer.len())]);
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn number(size: usize) -> u32 {
        size.try_into().unwrap()
    }

    proptest! {
        #[test]
        fn a_state_is_whole_again_whatever_the_buffer_held(
            parts in vec((vec(1..=255_u8, 0..40), 0..90_usize), 0..8),
            last in vec(1..=255_u8, 0..40),
            mut buffer in vec(any::<u8>(), 0..900),
        ) {
            let (mut whole, mut short, mut numbers) = (Vec::new(), Vec::new(), vec![0]);
            for (bytes, zeroes) in parts {
                short.extend(&bytes);
                numbers.extend([number(short.len()), number(zeroes)]);
                whole.extend(bytes.into_iter().chain(vec![0; zeroes]));
            }
            short.extend(&last);
            whole.extend(&last);
            numbers[0] = number(short.len());
            let read = |room: &mut [u8]| {
                room.copy_from_slice(&short);
                Ok::<(), StateError>(())
            };
            ShortState::parse(&numbers).unwrap().fill_in(&mut buffer, read).unwrap();
            prop_assert_eq!(buffer, whole);
        }
    }

    #[test]
    fn numbers_that_describe_no_state_are_refused() {
        for numbers in [&[][..], &[9, 1], &[9, 10, 1], &[9, 5, 1, 4, 1]] {
            assert!(ShortState::parse(numbers).is_none(), "{numbers:?}");
        }
        let huge = ShortState::parse(&[9, 5, u32::MAX]).unwrap().fill_in(&mut Vec::new(), |_| Ok(()));
        assert!(matches!(huge, Err(StateError::TooLong { .. })));
    }
}
