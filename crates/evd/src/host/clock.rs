//! The clocks of this host. Deadlines and leases use the boot-time clock: it counts suspended time and never steps, so a host that was frozen
//! sees that time has passed.

pub use ev_api::event::timestamp;
pub use ev_wire::lease::boot_time as now;
use jiff::Timestamp;

/// The time of day, as the pool state has it: milliseconds since 1970.
#[must_use]
pub fn unix_ms_now() -> u64 {
    u64::try_from(Timestamp::now().as_millisecond()).unwrap_or_default()
}

/// The time of day in nanoseconds since 1970.
#[must_use]
pub fn unix_ns_now() -> u64 {
    u64::try_from(Timestamp::now().as_nanosecond()).unwrap_or_default()
}
