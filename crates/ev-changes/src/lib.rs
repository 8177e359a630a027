//! Brings the copy of a disk up to date over a slow link.
//!
//! The receiver asks, and the sender answers: which blocks have changed, what their hashes are, and what is in them. The
//! sender keeps no state between questions, so a transfer can continue at any offset. Neither side trusts the other.

mod blocks;
mod message;
mod receiver;
mod sender;
#[cfg(test)]
mod tests;

pub use blocks::copy_file;
pub use message::{MESSAGE_BYTES_MAX, Part, seal};
pub use receiver::{Counts, Error, Link, Receiver, Way};
pub use sender::{Offered, SizedPath, answer};
