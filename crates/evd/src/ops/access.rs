//! Operations that decide who gets in, and the audit trail.

pub mod audit;
pub mod certificate;
pub mod hand_over;
pub mod new_session;
pub mod roles;
pub mod second_factor;
pub mod sign_in;
pub mod tokens;
pub mod users;
