//! Runs `smartctl` to list this machine's drives and to read their health.

mod verdict;

use std::time::Duration;

use ev_api::host::{DriveView, DrivesView};
use serde_json::Value;

use super::probe::Probe;

/// After this time `smartctl` is killed, and the drive's health is unknown.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Further drives are not checked.
const DRIVES_MAX: usize = 128;

#[derive(Debug)]
pub struct Smartctl(Probe);

impl Smartctl {
    #[must_use]
    pub fn installed() -> Self {
        Self(Probe::installed("smartctl", "smartmontools", TIMEOUT))
    }

    /// Checks one drive after the other.
    pub async fn check(&mut self) -> DrivesView {
        // Unlike `--scan-open`, this does not open the drives.
        let listed = match self.run(&["--scan"]).await.and_then(|scan| verdict::listed(&scan)) {
            Ok(listed) => listed,
            Err(why) => return DrivesView { found: Vec::new(), trouble: Some(why) },
        };
        let mut found = Vec::new();
        for (path, kind) in listed.into_iter().take(DRIVES_MAX) {
            found.push(self.drive(&path, &kind).await);
        }
        DrivesView { found, trouble: None }
    }

    async fn drive(&mut self, path: &str, kind: &str) -> DriveView {
        // The drives of a RAID controller share one path.
        let device = if kind.contains(',') { format!("{path}:{kind}") } else { path.to_owned() };
        // Without a type, its detection can wake the drive. The scan lists SATA drives as `scsi`, too.
        let kind = if kind == "scsi" { "sat,auto" } else { kind };
        let nocheck = format!("--nocheck=standby,{}", verdict::STATUS_ASLEEP);
        let arguments = [nocheck.as_str(), "--info", "--health", "--attributes", "--device", kind, path];
        match self.run(&arguments).await {
            Ok(output) => verdict::of(device, &output),
            Err(why) => DriveView { device, why: Some(why), ..DriveView::default() },
        }
    }

    /// The output contains the exit status.
    async fn run(&mut self, arguments: &[&str]) -> Result<Value, String> {
        let answer = self.0.run(&[&["--json"], arguments].concat()).await?;
        serde_json::from_str(&answer.text)
            .map_err(|error| format!("cannot read the output of smartctl, which must be version 7 or newer: {error}"))
    }
}
