//! Under KVM: puts the written pages of the guest's main memory on the board, in a time that hardly grows with its size (ADR 66).
//!
//! The preloaded library adds those that the processors wrote. This file adds those that QEMU's devices wrote, from QEMU's page
//! tables. It looks only at pages that are mapped, so the kernel skips each 2 MiB that no device has touched.

use std::collections::BTreeSet;
use std::io;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use super::blocks::{Addresses, PageNumber};
use super::board::{Board, Order, Ordered};
use super::faults::FaultCounter;
use super::page_tables::PageTables;
use super::reclaim::NoReclaim;
use super::sys::Find;

/// With more page tables, QEMU's view is renewed in the next pause. To search one takes about a microsecond.
const TABLES_MAX: usize = 256;
const TABLE_PAGES: u32 = 512;
/// The library unmaps all that devices have touched since the guest's start, and KVM protects all pages.
const START_TIME_MAX: Duration = Duration::from_secs(120);
const ORDER_TIME_MAX: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct KvmLog {
    pub board: Board,
    /// QEMU's view.
    view: Addresses,
    /// `None`: Linux could unmap a written page, so all of the view is armed and searched.
    no_reclaim: Option<NoReclaim>,
    /// The page tables that the view has, by the first page of each.
    tables: Mutex<BTreeSet<u32>>,
}

impl KvmLog {
    pub(super) fn new(board: Board, view: Addresses, no_reclaim: Option<NoReclaim>) -> Self {
        Self { board, view, no_reclaim, tables: Mutex::default() }
    }

    pub(super) fn searches_all(&self) -> bool {
        self.no_reclaim.is_none()
    }

    /// Has KVM log, and forgets what devices have written.
    pub(super) fn start(&self, tables: &PageTables, faults: &FaultCounter) -> io::Result<()> {
        self.wait(self.board.order(Order::Start)?, START_TIME_MAX, faults)?;
        self.collect_within(START_TIME_MAX, tables, faults)
    }

    /// Afterwards, each page that was written before is on the board, and its next write will be noted.
    pub(super) fn collect(&self, tables: &PageTables, faults: &FaultCounter) -> io::Result<()> {
        self.collect_within(ORDER_TIME_MAX, tables, faults)
    }

    fn collect_within(&self, time_max: Duration, tables: &PageTables, faults: &FaultCounter) -> io::Result<()> {
        let ordered = self.board.order(Order::Collect)?;
        self.collect_from_devices(tables, faults)?;
        self.wait(ordered, time_max, faults)
    }

    fn collect_from_devices(&self, tables: &PageTables, faults: &FaultCounter) -> io::Result<()> {
        let Some(no_reclaim) = &self.no_reclaim else {
            return tables.runs(self.view, Find::AllAndRearm, |first, count| self.board.mark(first, count));
        };
        let mut known = self.tables();
        tables.runs(self.view, Find::MappedAndRearm, |first: PageNumber, count| {
            self.board.mark(first, count);
            // A device's first read of a page counts as a write too.
            known.extend(first.0 / TABLE_PAGES..(first.0 + count).div_ceil(TABLE_PAGES));
        })?;
        // Asked afterwards, so that the answer covers the search.
        no_reclaim.check(faults)
    }

    /// Frees the page tables of QEMU's view if it has many. The guest must be stopped: a write during this would be missed.
    pub(super) fn free_tables(&self, tables: &PageTables, faults: &FaultCounter) -> io::Result<()> {
        if self.tables().len() > TABLES_MAX {
            self.collect_from_devices(tables, faults)?;
            self.wait(self.board.order(Order::Renew)?, ORDER_TIME_MAX, faults)?;
            self.tables().clear();
        }
        Ok(())
    }

    fn tables(&self) -> MutexGuard<'_, BTreeSet<u32>> {
        self.tables.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn wait(&self, ordered: Ordered, time_max: Duration, faults: &FaultCounter) -> io::Result<()> {
        self.board.wait(ordered, time_max, || faults.count().map(drop))
    }
}
