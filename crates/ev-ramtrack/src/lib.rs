//! Preloaded (`LD_PRELOAD`) into QEMU: registers the mappings of guest memory with a userfaultfd in asynchronous
//! write-protect mode, so that another process can ask the kernel which pages were written (`PAGEMAP_SCAN`).
//!
//! It is told by `EVENKEEL_RAMTRACK` (see `config.rs`) which files are guest memory and where to report; without that
//! variable it does nothing. It never fails a call of QEMU's: what it can't do, it reports, and QEMU goes on untracked.
//!
//! ```text
//! load:   parse the variable ─► userfaultfd (inherited /dev/userfaultfd, else the system call) ─► report "loaded"
//! mmap:   the kernel's answer ─► one of the files, shared and writable? ─► register ─► report "tracked" ─► the answer
//! ioctl:  KVM_SET_CLOCK gets the time that the guest stood still added (`clock.rs`); KVM_KVMCLOCK_CTRL is left out
//!         after a short pause; memory slots and event descriptors go through `log`; all others are passed on
//! madvise: MADV_HUGEPAGE on a tracked mapping is left out: a written huge page that is unmapped leaves no trace
//! ```
//!
//! It also pauses the guest by direct calls (`pause/`), makes QEMU save its devices faster (`queues.rs`), and under KVM reads KVM's
//! dirty log (`log/`).
//!
//! No panic. No allocation and no lock either, except in calls about guest memory and KVM: the others may come from anywhere.

mod clock;
mod config;
mod hooks;
mod log;
mod pause;
mod program;
mod queues;
mod report;
mod sys;
mod tracked;
