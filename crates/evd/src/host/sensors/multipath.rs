//! Finds failed paths of multipath devices, and whether VMs would wait until Linux has changed to another path (ADR 102).

use std::io;
use std::path::Path;

use ev_api::sensor::SensorHealth::{Failing, Warning};
use ev_core::troubles::SensorSource;

use super::Readings;
use super::kernel::{Found, each, names_in, number, word};

/// Added to the timeouts of iSCSI, for late timers and for the request on the other path.
const MARGIN_S: u64 = 2;

/// How long the VMs of this host wait for their storage.
#[derive(Debug, Clone, Copy)]
pub struct Patience {
    pub storage_timeout_ms: u64,
    /// The highest timeout that a person can set.
    pub storage_timeout_ms_max: u64,
    /// The most impatient VM waits for the timeout divided by this.
    pub part: u64,
}

#[must_use]
pub fn check(root: &Path, patience: Patience) -> Readings {
    each(SensorSource::Multipath, &root.join("sys/block"), "dm-", |device| look(root, device, patience))
}

fn look(root: &Path, device: &Path, patience: Patience) -> Found {
    if !word(device, "dm/uuid")?.starts_with("mpath-") {
        return Ok(None);
    }
    let (paths, mut working, mut change_s) = (names_in(&device.join("slaves"))?, 0, 0);
    for path in paths.iter().map(|name| device.join("slaves").join(name).join("device")) {
        if matches!(word(&path, "state").as_deref(), Ok("running" | "live")) {
            working += 1;
            change_s = change_s.max(iscsi_change_s(root, &path)?.unwrap_or(0));
        }
    }
    let needed_ms = change_s.saturating_mul(1_000 * patience.part);
    let early = "VMs would drop their replicas before Linux has changed to another path";
    let verdict = match working {
        0 => Some((Failing, "no path is known to work".to_owned())),
        1 => Some((Warning, "only one path is known to work".to_owned())),
        _ if working < paths.len() => Some((Warning, "not all paths are known to work".to_owned())),
        _ if needed_ms > patience.storage_timeout_ms_max => {
            Some((Warning, format!("{early}. Shorten the timeouts of iSCSI, as the manual's page iscsi.md shows")))
        }
        _ => (needed_ms > patience.storage_timeout_ms).then(|| {
            (
                Warning,
                format!("{early}, which takes up to {change_s} s. Run: ev pool-set --storage-timeout {needed_ms}"),
            )
        }),
    };
    Ok(Some((format!("{working} of {} paths", paths.len()), verdict)))
}

/// How long a request can wait on this path after the path has gone silent. `None`: the path does not use iSCSI.
fn iscsi_change_s(root: &Path, path: &Path) -> io::Result<Option<u64>> {
    let path = path.canonicalize()?;
    let Some(session) = path.iter().find_map(|part| part.to_str()?.strip_prefix("session")) else { return Ok(None) };
    let connection = root.join(format!("sys/class/iscsi_connection/connection{session}:0"));
    let pings = [number(&connection, "recv_tmo")?, number(&connection, "ping_tmo")?];
    let recovery = word(&root.join(format!("sys/class/iscsi_session/session{session}")), "recovery_tmo")?;
    // Without pings, or with the recovery time `off`, these timers end no wait.
    let recovery_s = recovery.parse().ok().filter(|_| !pings.contains(&0)).unwrap_or(u64::MAX);
    Ok(Some([pings[0], pings[1], MARGIN_S].into_iter().fold(recovery_s, u64::saturating_add)))
}
