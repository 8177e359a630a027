//! What hosts, VMs, networks and others may be called.

use super::refusal::Refusal;

/// Longest name of anything, in bytes.
pub const NAME_BYTES_MAX: usize = 63;

/// Whether something can have this name.
///
/// # Errors
/// [`Refusal::BadName`].
pub fn check_name(name: &str) -> Result<(), Refusal> {
    let inner = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_');
    let begins_well = name.starts_with(|c: char| c.is_ascii_alphanumeric());
    if begins_well && name.len() <= NAME_BYTES_MAX && name.chars().all(inner) {
        Ok(())
    } else {
        Err(Refusal::BadName(name.to_owned()))
    }
}

/// A user's name can also be a mail address.
pub(super) fn check_user_name(name: &str) -> Result<(), Refusal> {
    check_name(&name.replace(['@', '+'], "_")).map_err(|_| Refusal::BadName(name.to_owned()))
}
