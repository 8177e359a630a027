//! Tells the pool when a person's drive has another path on this host, so that pages and messages name the present one.
//!
//! No write depends on this, because `ev-am` finds the drive by its identity.

use std::sync::Arc;
use std::time::Duration;

use ev_core::features::FeatureLevel;
use ev_core::ids::HostId;
use ev_core::pool::{Command, PoolState, StorageChange};
use ev_storage::known::KnownDisk;

use crate::pool::member::Member;

/// A new path must last this long. While a host boots, a stable name can appear later than its device.
const INTERVAL: Duration = Duration::from_secs(5);

/// Runs until the task is ended.
pub async fn follow(member: Arc<Member>) {
    let mut before = Vec::new();
    loop {
        tokio::time::sleep(INTERVAL).await;
        let (state, host) = (member.state(), member.host);
        let now = tokio::task::spawn_blocking(move || renamed(&state, host)).await.unwrap_or_default();
        for change in now.iter().filter(|change| before.contains(*change)) {
            if let Err(error) = member.propose(Command::Storages { change: change.clone() }).await {
                tracing::debug!(%error, ?change, "the pool does not know the new name of a drive yet");
            }
        }
        before = now;
    }
}

fn renamed(state: &PoolState, host: HostId) -> Vec<StorageChange> {
    if state.features < FeatureLevel::KNOWN_DRIVES {
        return Vec::new();
    }
    let devices = state.given_replicas().filter(|(.., on, given)| *on == host && given.is_device());
    let changes = devices.filter_map(|(vm, disk, _, given)| {
        let path = KnownDisk::of(given, host).find().ok()?.to_str().filter(|path| *path != given.path)?.to_owned();
        Some(StorageChange::Rename { vm: vm.id, disk: disk.id, host, identity: given.device.clone()?, path })
    });
    changes.collect()
}
