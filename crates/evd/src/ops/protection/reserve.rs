//! Refuses to start an unprotected VM on a host that needs its memory to take over protected VMs.

use ev_api::{ApiError, ErrorCode};
use ev_core::ids::HostId;
use ev_core::pool::PoolState;
use ev_core::reserve::{Newcomer, lack};

use crate::errors::refuse;
use crate::pool::member::Member;

/// # Errors
/// The memory would not be enough.
pub fn check(member: &Member, state: &PoolState, host: HostId, newcomer: Newcomer) -> Result<(), ApiError> {
    // A host that does not answer starts nothing now.
    let Some(memory_mib) = member.live.status_of(host).map(|said| said.memory_mib) else { return Ok(()) };
    let found = lack(state, host, memory_mib, newcomer).filter(|_| state.settings.memory_reserve);
    let Some(found) = found else { return Ok(()) };
    let (host, partner) = (state.member_name(host), state.member_name(found.partner));
    refuse(
        ErrorCode::Refused,
        format!(
            "with this VM, {host} could not take over the protected VMs of {partner}: all of them would need {} MiB \
             there, and {host} has {memory_mib} MiB",
            found.needed_mib
        ),
        format!(
            "shut down another unprotected VM on {host}, or add memory. To start VMs all the same: ev pool-set \
             --memory-reserve off"
        ),
    )
}
