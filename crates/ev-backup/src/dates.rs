//! Converts between Unix time and restic's dates.

use jiff::Timestamp;

use crate::failure::{Context, Result};

/// Reads the time of a snapshot.
pub fn unix_ms(time: &str) -> Option<u64> {
    time.parse::<Timestamp>().ok()?.as_millisecond().try_into().ok()
}

/// The value of `restic backup --time`, in UTC.
pub fn for_restic(unix_ms: u64) -> Result<String> {
    let action = "write the time of the backup";
    let time = Timestamp::from_millisecond(unix_ms.try_into().context(action)?).context(action)?;
    Ok(time.strftime("%F %T").to_string())
}
