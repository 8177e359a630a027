//! The two mappings of the guest's main memory. QEMU's devices use one, and KVM the other.

use core::ffi::c_int;

use crate::sys::{self, Errno};

pub(super) const HUGE_BYTES: usize = 2 << 20;
/// So much is unmapped at once while the guest runs.
const EMPTY_BYTES_MAX: usize = 64 << 20;
/// As QEMU advises for its own mapping.
const AS_QEMU: [c_int; 2] = [libc::MADV_DONTDUMP, libc::MADV_DONTFORK];

pub(super) struct Views {
    file: c_int,
    uffd: c_int,
    qemus: usize,
    kvms: usize,
    bytes: usize,
}

impl Views {
    /// QEMU has mapped all of `file` at `qemus`.
    pub(super) fn new(file: c_int, uffd: c_int, qemus: usize, bytes: usize) -> Result<Self, Errno> {
        let file = sys::duplicate(file)?;
        let kvms = sys::reserve(bytes + HUGE_BYTES)?.next_multiple_of(HUGE_BYTES);
        sys::map_shared(Some(kvms), bytes, file)?;
        let views = Self { file, uffd, qemus, kvms, bytes };
        AS_QEMU.into_iter().chain([libc::MADV_HUGEPAGE]).for_each(|advice| views.advise_kvms(advice));
        Ok(views)
    }

    pub(super) fn kvms(&self) -> usize {
        self.kvms
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Where a range of QEMU's view is in the file. `None`: it is not wholly inside.
    pub(super) fn offset_of(&self, address: usize, bytes: usize) -> Option<usize> {
        let offset = address.checked_sub(self.qemus)?;
        (offset.checked_add(bytes)? <= self.bytes).then_some(offset)
    }

    /// The first offset from this one on that was ever used.
    pub(super) fn next_data(&self, offset: usize) -> Option<usize> {
        sys::seek(self.file, offset, libc::SEEK_DATA).ok()
    }

    /// A kernel without huge pages refuses some advice.
    pub(super) fn advise_kvms(&self, advice: c_int) {
        let _ = sys::advise(self.kvms, self.bytes, advice);
    }

    /// Unmaps the pages of QEMU's view in parts. [`Self::renew`] would hold up the guest for a second with 64 GiB of them.
    pub(super) fn empty_qemus(&self) {
        for offset in (0..self.bytes).step_by(EMPTY_BYTES_MAX) {
            let _ = sys::advise(self.qemus + offset, EMPTY_BYTES_MAX.min(self.bytes - offset), libc::MADV_DONTNEED);
        }
    }

    /// Replaces QEMU's view in one step. Its content stays, because that is in the file.
    pub(super) fn renew(&self) -> Result<(), Errno> {
        sys::map_shared(Some(self.qemus), self.bytes, self.file)?;
        for advice in [libc::MADV_NOHUGEPAGE].into_iter().chain(AS_QEMU) {
            let _ = sys::advise(self.qemus, self.bytes, advice);
        }
        sys::register(self.uffd, self.qemus, self.bytes)
    }
}
