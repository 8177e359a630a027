//! What the active host remembers of the pages that it has sent, so that it can send only what has changed in them.
//!
//! Only some pages are cached. A page takes the place of another one if it was sent twice since the other one was last sent. So neither
//! a file that the guest copies nor a loop over much memory pushes out the pages that are written all the time.
//!
//! The cache grows to the size of a larger epoch. Sending all its pages whole would hold the guest's answers for seconds.

use ev_engines::checkpoint::Epoch;
use ev_vm::ram::{Headroom, PAGE_BYTES, PageBytes};

/// Values of [`Note::place`]. All higher ones are places in the cache, counted from [`FIRST_PLACE`].
const NEVER_SENT: u32 = 0;
const FORGOTTEN: u32 = 1;
const FIRST_PLACE: u32 = 2;

/// The cache grows only while the host has this much memory left. The checkpoints themselves need it more.
const AVAILABLE_BYTES_MIN: u64 = 1 << 30;

/// Where the cache has one page, and when the active host last sent that page.
#[derive(Debug, Clone, Copy, Default)]
struct Note {
    place: u32,
    /// The lower bits of the last epoch that sent the page.
    sent_in: u32,
    /// Of what was sent, if the page is [`FORGOTTEN`].
    checksum: u32,
}

/// The memory has no page with this number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NoSuchPage;

/// Pages as the standby has them once it has applied all that was sent.
#[derive(Debug)]
pub struct SentPages {
    notes: Vec<Note>,
    cache: Vec<PageBytes>,
    /// The number of the page in each place of the cache.
    owners: Vec<usize>,
    cached_usual: usize,
    /// The most pages that the last epochs have had. Older epochs count less.
    epoch_pages: usize,
    /// The place that is offered to the next page.
    offered: usize,
    headroom: Headroom,
    /// The host was short of memory once, so the cache does not grow beyond its usual size any more.
    is_full: bool,
}

fn index(number: u32) -> usize {
    usize::try_from(number).expect("usize holds 32 bits")
}

impl SentPages {
    /// For a memory of `pages`, of which `cached_usual` are cached while epochs are small.
    pub fn new(pages: u32, cached_usual: u32) -> Self {
        let notes = vec![Note::default(); index(pages)];
        Self {
            notes,
            cache: Vec::new(),
            owners: Vec::new(),
            cached_usual: index(cached_usual),
            epoch_pages: 0,
            offered: 0,
            is_full: false,
            headroom: Headroom::keeping(AVAILABLE_BYTES_MIN),
        }
    }

    /// Makes room for an epoch with this many written pages, or gives back the room of earlier ones.
    pub fn prepare_for(&mut self, pages: usize) {
        self.epoch_pages = pages.max(self.epoch_pages * 15 / 16);
        let kept = self.cached_max();
        if self.cache.len() > kept + kept / 4 {
            (kept..self.cache.len()).for_each(|place| self.forget(place));
            self.owners.truncate(kept);
            self.cache.truncate(kept);
            self.cache.shrink_to_fit();
        }
    }

    fn forget(&mut self, place: usize) {
        let note = &mut self.notes[self.owners[place]];
        (note.place, note.checksum) = (FORGOTTEN, crc32c::crc32c(&self.cache[place]));
    }

    /// Whether the standby has these bytes in this page.
    pub fn has(&self, number: u32, bytes: &PageBytes) -> bool {
        match self.get(number) {
            Ok(Some(known)) => known == bytes,
            Ok(None) => self.notes[index(number)].checksum == crc32c::crc32c(bytes),
            Err(NoSuchPage) => false,
        }
    }

    fn cached_max(&self) -> usize {
        self.cached_usual.max(self.epoch_pages)
    }

    /// What the standby has in this page, if that is known. Its memory begins with zeroes.
    pub fn get(&self, number: u32) -> Result<Option<&PageBytes>, NoSuchPage> {
        Ok(match self.notes.get(index(number)).ok_or(NoSuchPage)?.place {
            NEVER_SENT => Some(&[0; PAGE_BYTES]),
            FORGOTTEN => None,
            place => self.cache.get(index(place - FIRST_PLACE)),
        })
    }

    /// Notes that the page was sent with this content.
    pub fn note(&mut self, number: u32, bytes: &PageBytes, epoch: Epoch) -> Result<(), NoSuchPage> {
        let page = index(number);
        let before = *self.notes.get(page).ok_or(NoSuchPage)?;
        let now = u32::try_from(epoch.0 & u64::from(u32::MAX)).expect("the higher bits are masked");
        let place = match before.place.checked_sub(FIRST_PLACE) {
            Some(place) => Some(index(place)),
            None => self.free_place(before, now),
        };
        match place {
            Some(place) if place == self.cache.len() => {
                self.cache.push(*bytes);
                self.owners.push(page);
            }
            Some(place) => (self.cache[place], self.owners[place]) = (*bytes, page),
            None => {}
        }
        let place = place.and_then(|place| u32::try_from(place).ok()).map_or(FORGOTTEN, |place| place + FIRST_PLACE);
        let checksum = if place == FORGOTTEN { crc32c::crc32c(bytes) } else { 0 };
        self.notes[page] = Note { place, sent_in: now, checksum };
        Ok(())
    }

    /// A place for a page that is not cached. The page that had the place is forgotten.
    fn free_place(&mut self, wanting: Note, now: u32) -> Option<usize> {
        if self.cache.len() < self.cached_max() {
            if self.cache.len() < self.cached_usual || !self.is_full && self.headroom.take(PAGE_BYTES).is_ok() {
                return Some(self.cache.len());
            }
            self.is_full = true;
        }
        let place = self.offered.checked_rem(self.owners.len())?;
        let owner = self.notes[self.owners[place]];
        self.offered = place + 1;
        let age = |note: Note| now.wrapping_sub(note.sent_in);
        (wanting.place == FORGOTTEN && age(wanting) < age(owner)).then(|| {
            self.forget(place);
            place
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn send(sent: &mut SentPages, pages: impl IntoIterator<Item = u32>, epoch: u64) {
        pages.into_iter().for_each(|page| sent.note(page, &[1; PAGE_BYTES], Epoch(epoch)).unwrap());
    }

    fn cached(sent: &SentPages) -> Vec<u32> {
        (0..1000).filter(|page| sent.get(*page) == Ok(Some(&[1; PAGE_BYTES]))).collect()
    }

    #[test]
    fn pages_that_are_written_again_and_again_take_the_place_of_the_first_copy() {
        let mut sent = SentPages::new(1000, 4);
        send(&mut sent, 0..1000, 1);
        (2..4).for_each(|epoch| send(&mut sent, 500..504, epoch));
        assert_eq!(cached(&sent), [500, 501, 502, 503]);
    }

    #[test]
    fn neither_a_copied_file_nor_a_long_loop_pushes_them_out() {
        let mut sent = SentPages::new(1000, 4);
        send(&mut sent, 0..4, 1);
        send(&mut sent, 4..1000, 2);
        assert_eq!(cached(&sent), [0, 1, 2, 3]);
        // The count of epochs passes 32 bits meanwhile.
        for epoch in u64::from(u32::MAX) - 3..u64::from(u32::MAX) + 3 {
            send(&mut sent, 0..1000, epoch);
            assert_eq!(cached(&sent), [0, 1, 2, 3]);
        }
    }

    #[test]
    fn the_cache_holds_a_large_epoch_and_shrinks_after_many_small_ones() {
        let mut sent = SentPages::new(1000, 4);
        sent.prepare_for(900);
        send(&mut sent, 0..900, 2);
        assert_eq!(cached(&sent).len(), 900);
        (0..100).for_each(|_| sent.prepare_for(1));
        assert!(cached(&sent).len() <= 5 && sent.cache.capacity() <= 5, "{:?}", cached(&sent));
    }

    #[test]
    fn the_cache_stops_growing_on_a_host_that_is_short_of_memory() {
        let mut sent = SentPages { headroom: Headroom::keeping(u64::MAX), ..SentPages::new(20_000, 4) };
        for epoch in 2..5 {
            sent.prepare_for(20_000);
            send(&mut sent, 0..20_000, epoch);
        }
        assert!(sent.cache.len() <= 4 + (16 << 20) / PAGE_BYTES, "{}", sent.cache.len());
    }

    proptest! {
        #[test]
        fn what_is_known_of_a_page_is_what_was_last_sent(
            cached_usual in 0..6_u32,
            writes in proptest::collection::vec((0..12_u32, any::<u8>(), 0..2_u64, 0..300_usize), 0..200),
        ) {
            let (mut sent, mut standby, mut epoch) = (SentPages::new(12, cached_usual), [0; 12], 1);
            for (page, byte, later, expected) in writes {
                sent.prepare_for(if expected < 12 { expected } else { 0 });
                epoch += later;
                sent.note(page, &[byte; PAGE_BYTES], Epoch(epoch)).unwrap();
                standby[index(page)] = byte;
                for (page, byte) in (0..).zip(standby) {
                    prop_assert!(sent.get(page).unwrap().is_none_or(|known| *known == [byte; PAGE_BYTES]));
                    prop_assert!(sent.has(page, &[byte; PAGE_BYTES]) && !sent.has(page, &[!byte; PAGE_BYTES]));
                }
                prop_assert!(sent.cache.len() <= sent.cached_max() * 5 / 4);
            }
            prop_assert_eq!(sent.get(12), Err(NoSuchPage));
        }
    }
}
