//! Finds written pages in QEMU's page tables, where userfaultfd has the kernel note them.

use std::fs::File;
use std::io;

use super::blocks::{Addresses, PageNumber};
use super::sys::{Find, PAGE_BYTES_U64, WrittenRange, scan};

/// Ranges that one call of the kernel answers at most; there may be more calls.
const RANGES_MAX: usize = 512;
/// Under KVM, written pages with at most this many others between them are re-armed in one call.
const GAP_PAGES_MAX: u32 = 8;

#[derive(Debug)]
pub(super) struct PageTables(File);

impl PageTables {
    pub(super) fn of_process(pid: u32) -> io::Result<Self> {
        File::open(format!("/proc/{pid}/pagemap")).map(Self)
    }

    /// Calls `each` with the runs of written pages.
    pub(super) fn runs(&self, part: Addresses, find: Find, mut each: impl FnMut(PageNumber, u32)) -> io::Result<()> {
        let odd = || io::Error::from(io::ErrorKind::InvalidData);
        let pages = |from: u64, to: u64| u32::try_from(to.checked_sub(from)? / PAGE_BYTES_U64).ok();
        let mut found = [WrittenRange::default(); RANGES_MAX];
        let (mut from, end) = (part.start, part.start + u64::from(part.pages) * PAGE_BYTES_U64);
        while from < end {
            let (count, reached) = scan(&self.0, find, from, end, &mut found)?;
            for range in found.get(..count).ok_or_else(odd)? {
                let first = pages(part.start, range.start).and_then(|within| part.first.0.checked_add(within));
                each(PageNumber(first.ok_or_else(odd)?), pages(range.start, range.end).ok_or_else(odd)?);
            }
            if reached <= from {
                return Err(odd());
            }
            from = reached;
        }
        Ok(())
    }

    /// The same as [`Find::AllAndRearm`], for memory that KVM uses. A call that re-arms takes all of its range out of the guest's second
    /// page tables, so that reads fault too. So this looks first, and re-arms only around written pages.
    pub(super) fn runs_sparing_kvm(&self, part: Addresses, mut each: impl FnMut(PageNumber, u32)) -> io::Result<()> {
        let mut near: Vec<Addresses> = Vec::new();
        self.runs(part, Find::All, |first, pages| match near.last_mut() {
            Some(last) if first.0 <= last.first.0 + last.pages + GAP_PAGES_MAX => {
                last.pages = last.pages.max((first.0 + pages).saturating_sub(last.first.0));
            }
            _ => {
                let start = part.start + u64::from(first.0 - part.first.0) * PAGE_BYTES_U64;
                near.push(Addresses { start, pages, first });
            }
        })?;
        near.into_iter().try_for_each(|near| self.runs(near, Find::AllAndRearm, &mut each))
    }
}
