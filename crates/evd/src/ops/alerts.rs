//! Operations on events and alerts, and on their receivers.

pub mod events;
mod farewell;
pub mod receivers;
pub mod snmp_readers;
