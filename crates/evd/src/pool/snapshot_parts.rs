//! Gives parts of this host's copy of a snapshot to a host that lacks it.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use ev_core::ids::SnapshotId;
use ev_wire::peer::PeerResponse;
use rustix::fs::{Advice, SeekFrom};

use super::member::Member;
use crate::stores::files;

const PART_BYTES: u64 = 1 << 20;

/// Answers [`ev_wire::peer::PeerRequest::SnapshotRead`].
pub async fn give(member: &Member, id: SnapshotId, place: usize, offset: u64) -> PeerResponse {
    let state = member.state();
    let known =
        state.snapshots.get(&id).filter(|snapshot| snapshot.hosts.contains(&member.host)).and_then(|snapshot| {
            let (_, disk) = snapshot.config.all_disks().find(|(known, _)| *known == place)?;
            Some((member.vms_folder.join(snapshot.vm.to_string()), disk.size_bytes))
        });
    let Some((vm, size_bytes)) = known else { return PeerResponse::Failed("it has no copy".to_owned()) };
    let read = tokio::task::spawn_blocking(move || {
        read_part(&files::replica(&files::snapshot(&vm, id), place), size_bytes, offset)
    });
    let part = read.await.unwrap_or_else(|error| Err(io::Error::other(error)));
    part.unwrap_or_else(|error| PeerResponse::Failed(format!("its copy can't be read: {error}")))
}

fn read_part(path: &Path, size_bytes: u64, from: u64) -> io::Result<PeerResponse> {
    let file = File::open(path)?;
    let found = file.metadata()?;
    if found.len() != size_bytes {
        return Err(io::Error::other(format!("a disk has {} bytes instead of {size_bytes}", found.len())));
    }
    let (offset, end) = match rustix::fs::seek(&file, SeekFrom::Data(from)) {
        Err(rustix::io::Errno::NXIO) => (size_bytes, size_bytes),
        start => (start?, rustix::fs::seek(&file, SeekFrom::Hole(start?))?),
    };
    let bytes = (end - offset).min(PART_BYTES);
    let mut data = vec![0; usize::try_from(bytes).map_err(io::Error::other)?];
    file.read_exact_at(&mut data, offset)?;
    rustix::fs::fadvise(&file, offset, std::num::NonZeroU64::new(bytes), Advice::DontNeed)?;
    Ok(PeerResponse::SnapshotPart { offset, data, taken_bytes: files::taken_bytes(&found) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_parts_of_a_disk_have_all_its_data_and_a_short_file_gives_none() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let mut disk = vec![0; 8 << 20];
        disk[1 << 20..(5 << 19) + 512].fill(7);
        disk[(8 << 20) - 512..].fill(8);
        for part in [1 << 20..(5 << 19) + 512, (8 << 20) - 512..8 << 20] {
            file.as_file().write_all_at(&disk[part.clone()], part.start.try_into().unwrap()).unwrap();
        }
        let (mut copy, mut next) = (vec![0; 8 << 20], 0);
        while let PeerResponse::SnapshotPart { offset, data, .. } = read_part(file.path(), 8 << 20, next).unwrap()
            && !data.is_empty()
        {
            copy[usize::try_from(offset).unwrap()..][..data.len()].copy_from_slice(&data);
            next = offset + u64::try_from(data.len()).unwrap();
        }
        assert!(copy == disk);
        assert!(read_part(file.path(), 9 << 20, 0).is_err());
    }
}
