//! Gives a drill its own files with the disks of a received state. If another host has the state, they come from there.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use ev_api::ApiError;
use ev_api::client::Stream;
use ev_changes::{Link, Part};
use ev_core::ids::SnapshotId;
use ev_core::pool::{Refusal, Snapshot};
use ev_core::sites;
use ev_core::vm::VmConfig;
use tokio::runtime::Handle;

use super::link::exchange;
use super::round::{fetch_boot_files, fetch_whole};
use super::{failed, on_own_thread, refused};
use crate::between_sites::ReadChangesHere;
use crate::ops::Call;
use crate::remote;
use crate::stores::files;
use crate::stores::receiving::files_in;

/// Returns the state's hardware. The work ends soon after the future is dropped.
pub async fn clone_into(call: &Call, id: SnapshotId, folder: PathBuf) -> Result<VmConfig, ApiError> {
    let (state, call) = (call.state(), call.clone());
    let snapshot = state.snapshots.get(&id).cloned().ok_or_else(|| refused(Refusal::NoSuchSnapshot))?;
    let config = snapshot.config.as_ref().clone();
    if snapshot.hosts.contains(&call.member.host) {
        let from = files::snapshot(&call.app.vm_state(snapshot.vm), id);
        return on_own_thread(move |is_ended| clone(&from, &folder, &snapshot, is_ended)).await.map(|()| config);
    }
    let host = sites::host_for(&state, id, None, |host| call.member.is_online(host));
    let host =
        host.and_then(|(host, _)| state.members.get(&host)).ok_or_else(|| failed("no host that has it is up"))?;
    let stream = Box::new(remote::open::<ReadChangesHere>(&call.member, remote::api_of(host)?, &id.to_string()).await?);
    let fetched = on_own_thread(move |is_ended| {
        let link = &mut ToHost { stream, is_ended };
        for (place, disk) in files_in(&folder, &snapshot.config) {
            fetch_whole(link, Part::Disk(place), &disk.path, disk.size_bytes).map_err(failed)?;
        }
        fetch_boot_files(&call, link, &snapshot.config, &folder.join("boot-file")).map_err(failed)
    });
    fetched.await.map(|()| config)
}

fn may_continue(is_ended: &dyn Fn() -> bool) -> io::Result<()> {
    if is_ended() { Err(io::ErrorKind::Interrupted.into()) } else { Ok(()) }
}

fn clone(from: &Path, to: &Path, snapshot: &Snapshot, is_ended: &dyn Fn() -> bool) -> Result<(), ApiError> {
    files_in(from, &snapshot.config).into_iter().try_for_each(|(place, disk)| {
        let cloned = disk.open().and_then(|from| {
            may_continue(is_ended)?;
            ev_changes::copy_file(&from, &File::create_new(files::replica(to, place))?, || may_continue(is_ended))
        });
        cloned.map_err(|error| failed(format!("{}: {error}", disk.path.display())))
    })
}

struct ToHost<'a> {
    stream: Box<dyn Stream>,
    is_ended: &'a dyn Fn() -> bool,
}

impl Link for ToHost<'_> {
    fn ask(&mut self, question: &[u8]) -> io::Result<Vec<u8>> {
        may_continue(self.is_ended)?;
        Handle::current().block_on(exchange(&mut self.stream, question))
    }
}
