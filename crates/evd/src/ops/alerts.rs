//! Operations on events and alerts, and on their receivers.

pub mod events;
pub mod receivers;
pub mod snmp_readers;
