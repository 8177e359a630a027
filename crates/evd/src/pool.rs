//! This host's membership in its pool: made, joined, kept, given up; and what members tell each other.

pub mod alone;
pub mod branch;
pub mod create;
pub mod heartbeats;
pub mod host_status;
pub mod join;
pub mod keys;
pub mod looked;
pub mod master;
pub mod member;
pub mod membership;
pub mod papers;
pub mod peer;
pub mod receivers;
pub mod record;
pub mod refusals;
pub mod repair;
pub mod reports;
pub mod seal;
pub mod secrets;
mod snapshot_parts;
pub mod twin;
pub mod web;
