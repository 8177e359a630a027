//! Makes a disk larger. A disk never shrinks, so a host can always follow the largest size that it has heard of.

use crate::ids::DiskId;
use crate::pool::authority;
use crate::pool::refusal::Refusal;
use crate::vm::{DiskConfig, SECTOR_BYTES, Vm};

/// The largest size that a disk grows to.
const GROWN_BYTES_MAX: u64 = 64 << 40;

/// Checks that a disk can have this size. It may have it already.
///
/// # Errors
/// Why not.
pub fn check_growth(disk: &DiskConfig, size_bytes: u64) -> Result<(), Refusal> {
    let index = disk.place;
    if size_bytes < disk.size_bytes {
        Err(Refusal::DiskShrinks { index, size_bytes: disk.size_bytes, asked_bytes: size_bytes })
    } else if size_bytes > GROWN_BYTES_MAX {
        Err(Refusal::DiskTooLarge { index, max_bytes: GROWN_BYTES_MAX })
    } else if !size_bytes.is_multiple_of(SECTOR_BYTES) {
        Err(Refusal::DiskSize { index, size_bytes })
    } else if disk.given().next().is_some() {
        // The new part would not be the same on both hosts.
        Err(Refusal::GivenDiskGrows(index))
    } else {
        Ok(())
    }
}

/// Both replicas stay as good as they are. The new record makes the hosts look at the size.
pub(super) fn grow(vm: &mut Vm, id: DiskId, size_bytes: u64) -> Result<(), Refusal> {
    let disk = vm.config.disks.iter_mut().find(|disk| disk.id == id).ok_or(Refusal::NoSuchDisk)?;
    check_growth(disk, size_bytes)?;
    if std::mem::replace(&mut disk.size_bytes, size_bytes) < size_bytes {
        vm.authority = authority::with_other_devices(vm, |_| {});
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pool::fixtures::{disk_id, memory_held, protected, upgraded, vm_id};
    use crate::pool::{Command, HardwareChange};

    fn grow_to(size_bytes: u64) -> Command {
        Command::VmHardware { id: vm_id(1), change: HardwareChange::GrowDisk { disk: disk_id(1, 0), size_bytes } }
    }

    #[test]
    fn a_disk_grows_once_and_keeps_its_protection() {
        let mut state = upgraded(memory_held());
        let before = state.record(1).clone();
        for _ in 0..2 {
            state.must(grow_to(1 << 40));
            assert_eq!(state.vm(1).config.disks[0].size_bytes, 1 << 40);
            let after = state.record(1);
            assert_eq!((after.generation, after.memory), (before.generation.next(), before.memory));
            assert_eq!(after.good, before.good);
        }
    }

    #[test]
    fn a_disk_does_not_shrink_and_has_whole_sectors_and_a_largest_size() {
        assert!(matches!(protected().must_refuse(grow_to(1 << 40)), Refusal::NeedsUpgrade { .. }));
        let mut state = upgraded(protected());
        state.must(grow_to(1 << 40));
        assert_eq!(
            state.must_refuse(grow_to(1 << 39)),
            Refusal::DiskShrinks { index: 0, size_bytes: 1 << 40, asked_bytes: 1 << 39 }
        );
        assert!(matches!(state.must_refuse(grow_to((1 << 40) + 1)), Refusal::DiskSize { .. }));
        assert!(matches!(state.must_refuse(grow_to(GROWN_BYTES_MAX + 512)), Refusal::DiskTooLarge { .. }));
    }
}
