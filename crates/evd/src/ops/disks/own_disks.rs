//! Files and devices that a person has named, and gets back when their disk is removed or their VM is deleted.

use ev_api::{ApiError, ErrorCode};
use ev_core::features::FeatureLevel;
use ev_core::pool::PoolState;
use ev_core::vm::{DiskConfig, Vm};

use crate::host::clock::unix_ms_now;
use crate::pool::refusals;

/// What happens if such a file or device lacks writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outdated {
    Refuse,
    /// A person has accepted that.
    GiveBack,
}

/// Returns what a person must know about the files and devices of these disks.
///
/// # Errors
/// One of them lacks writes, and nobody has accepted that.
pub fn check<'a>(
    state: &PoolState,
    vm: &Vm,
    disks: impl IntoIterator<Item = &'a DiskConfig>,
    outdated: Outdated,
) -> Result<Vec<String>, ApiError> {
    let mut notes = Vec::new();
    for disk in disks {
        let Some((host, given)) = vm.outdated_given(disk) else { continue };
        let (name, host_name) = (&vm.name, state.member_name(host));
        let lacks = format!("{host_name}:{} lacks the newest data of disk {} of {name}", given.path, disk.place);
        if outdated == Outdated::Refuse {
            let update = if vm.hosts.contains(&host) {
                format!("ev vm-sync {name} --wait")
            } else {
                format!(
                    "ev vm-protect {name} --level 2 --host {host_name} --overwrite {host_name}:{} --wait",
                    given.path
                )
            };
            let hint = format!("bring it up to date first: {update}. Or take it back as it is, with --force");
            return Err(ApiError::new(ErrorCode::Refused, format!("{lacks}, and you would get it back so")).hint(hint));
        }
        if !vm.has_only_copy_of(disk) {
            notes.push(lacks);
            continue;
        }
        // A pool master of an earlier release would purge that data.
        let is_kept = state.check_features(FeatureLevel::PROVED_DELETIONS, unix_ms_now());
        is_kept.map_err(|refusal| refusals::of_state(&refusal))?;
        notes.push(format!("{lacks}. Evenkeel keeps that data until you purge it"));
    }
    Ok(notes)
}
