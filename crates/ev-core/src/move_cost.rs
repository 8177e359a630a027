//! Estimates how much a move of a VM sends to the other host, and how long that takes.

use std::time::Duration;

use crate::size::DiskSize;
use crate::vm::{Level, Vm};

const MIB: u64 = 1 << 20;
const BITS_PER_BYTE: u64 = 8;

/// How much data a move sends, and how long that takes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MoveCost {
    /// 0: the other host has the VM's disks already.
    pub disk_bytes: u64,
    /// `None`: the link was not tested.
    pub time: Option<Duration>,
}

impl MoveCost {
    /// Estimates the cost of a move. `mbit_per_s` is the speed of the link, if it was tested.
    #[must_use]
    pub fn of(vm: &Vm, mbit_per_s: Option<u64>) -> Self {
        let disk_bytes = disk_bytes(vm);
        let bytes = disk_bytes.saturating_add(u64::from(vm.config.memory_mib) * MIB);
        // At 1 Mbit/s, a bit takes a microsecond.
        let at_one = Duration::from_micros(bytes.saturating_mul(BITS_PER_BYTE));
        let time = mbit_per_s.and_then(|speed| at_one.checked_div(u32::try_from(speed).ok()?));
        Self { disk_bytes, time }
    }

    /// The text after the name of a host: `, about 20 s`.
    #[must_use]
    pub fn words(&self) -> String {
        let disks = match self.disk_bytes {
            0 => String::new(),
            bytes => format!(" with {} of disks", DiskSize(bytes)),
        };
        self.time.map_or_else(|| disks.clone(), |time| format!("{disks}, about {}", span(time)))
    }
}

/// The size of the disks that a move copies. For a protected VM it is 0, because the VM moves only to a host that has
/// its disks.
pub(crate) fn disk_bytes(vm: &Vm) -> u64 {
    if vm.level == Level::Unprotected { vm.config.all_disks().map(|(_, disk)| disk.size_bytes).sum() } else { 0 }
}

/// A time in words: `20 s`.
#[must_use]
pub fn span(time: Duration) -> String {
    match time.as_secs() + u64::from(time.subsec_nanos() > 0) {
        seconds @ 0..120 => format!("{seconds} s"),
        seconds @ 120..7_200 => format!("{} min", seconds.div_ceil(60)),
        seconds @ 7_200.. => format!("{} h", seconds.div_ceil(3_600)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pool::fixtures::{H1, H2, create, memory_held, place, upgraded};

    #[test]
    fn a_move_sends_the_memory_and_only_at_level_0_the_disks() {
        let mut state = upgraded(memory_held());
        state.must(create(3));
        let cost = MoveCost::of(state.vm(3), Some(1_000));
        assert_eq!((cost.disk_bytes, cost.time), (MIB, Some(Duration::from_nanos(65 * 8 * 1_048_576))));
        state.must(place(3, Level::Component, &[H1, H2]));
        let cost = MoveCost::of(state.vm(3), Some(1_000));
        assert_eq!((cost.disk_bytes, cost.time), (0, Some(Duration::from_nanos(64 * 8 * 1_048_576))));
        assert_eq!(MoveCost::of(state.vm(3), Some(0)).time, None, "the link carried nothing");
    }
}
