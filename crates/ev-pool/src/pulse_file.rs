//! Keeps the pulses that are newer than the database's last commit. That costs one block, and a commit costs about eight (ADR 101).
//!
//! The file has two blocks, which are written in turn. So a power cut leaves the earlier one whole.
//!
//! | bytes of a block | content |
//! |---|---|
//! | 0 to 32 | BLAKE3 of the commit's stamp and of the remaining bytes |
//! | 32 to 40 | the number of this write since that commit, big-endian |
//! | 40 to 4,096 | the pulses as JSON, followed by spaces |
//!
//! Each commit has a random stamp. A database that was restored alone has another stamp, and so keeps its own older pulses.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

const BLOCK_BYTES: u16 = 4096;

pub(crate) type Stamp = [u8; 16];

#[derive(Debug)]
pub(crate) struct PulseFile {
    file: File,
    /// Of the last commit. `None`: there was none since the file was opened.
    stamp: Option<Stamp>,
    writes: u64,
}

fn path_beside(database: &Path) -> PathBuf {
    database.with_file_name("pulses-1")
}

fn checksum(stamp: &[u8], content: &[u8]) -> [u8; blake3::OUT_LEN] {
    blake3::Hasher::new().update(stamp).update(content).finalize().into()
}

/// The newest pulses that were written after the commit with this stamp. Without them, the member only looks older than it is.
pub(crate) fn read(database: &Path, stamp: &[u8]) -> Option<Vec<u8>> {
    let path = path_beside(database);
    let warn = |error: &io::Error| tracing::warn!(%error, "cannot read {}: this member may have to wait for a pool master", path.display());
    let bytes = std::fs::read(&path).inspect_err(warn).ok()?;
    let blocks = bytes.chunks_exact(BLOCK_BYTES.into()).map(|block| block.split_at(blake3::OUT_LEN));
    let newest = blocks.filter(|(sum, content)| *sum == checksum(stamp, content)).map(|(_, content)| content).max()?;
    Some(newest[size_of::<u64>()..].trim_ascii_end().to_vec())
}

impl PulseFile {
    pub(crate) fn open(database: &Path) -> io::Result<Self> {
        let file = File::options().write(true).create(true).truncate(false).open(path_beside(database))?;
        File::open(database.parent().ok_or(ErrorKind::NotFound)?)?.sync_all()?;
        Ok(Self { file, stamp: None, writes: 0 })
    }

    /// The database has durably committed this stamp, with the newest pulses.
    pub(crate) fn follow(&mut self, stamp: Stamp) {
        (self.stamp, self.writes) = (Some(stamp), 0);
    }

    /// Returns whether the pulses are durable. If not, they must go into the database.
    pub(crate) fn write(&mut self, pulses: &[u8]) -> bool {
        let mut content = [&self.writes.to_be_bytes(), pulses].concat();
        let room = usize::from(BLOCK_BYTES) - blake3::OUT_LEN;
        let Some(stamp) = self.stamp.filter(|_| content.len() <= room) else { return false };
        content.resize(room, b' ');
        let block = [&checksum(&stamp, &content), content.as_slice()].concat();
        let offset = self.writes % 2 * u64::from(BLOCK_BYTES);
        let is_durable = self.file.write_all_at(&block, offset).and_then(|()| self.file.sync_data()).is_ok();
        self.writes += u64::from(is_durable);
        is_durable
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use ev_core::pulse::{Pulse, PulseRecord};

    use super::*;
    use crate::store::{Write, Writer, json, open};
    use crate::types::Vote;

    async fn save(writer: &Writer, own: u64) {
        let pulses = json(&PulseRecord { own: Pulse(own), ..PulseRecord::default() });
        writer.durable(|done| Write::Pulses { pulses, done }).await.unwrap();
    }

    /// The pulse of a member that starts with these files, and still has after its next vote.
    async fn pulse_of(database: &[u8], pulses: &[u8]) -> u64 {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("raft.redb");
        fs::write(&path, database).unwrap();
        fs::write(path_beside(&path), pulses).unwrap();
        let (contents, writer, thread) = open(&path).unwrap();
        writer.write_little();
        writer.durable(|done| Write::Vote { vote: json(&Vote::new(9, 1)), done }).await.unwrap();
        drop(writer);
        thread.join().unwrap();
        assert_eq!(open(&path).unwrap().0.pulses, contents.pulses);
        contents.pulses.own.0
    }

    #[tokio::test]
    async fn pulses_survive_a_power_cut_without_a_commit_and_never_make_an_old_database_look_new() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("raft.redb");
        let files = || (fs::read(&path).unwrap(), fs::read(path_beside(&path)).unwrap());
        let (_, writer, thread) = open(&path).unwrap();
        writer.write_little();
        save(&writer, 1).await;
        let (old, _) = files();
        for own in 2..=4 {
            save(&writer, own).await;
        }
        let (database, mut pulses) = files();
        assert!(database == old, "a pulse has cost a commit");
        assert_eq!(pulse_of(&old, &pulses).await, 4);
        pulses[50] ^= 1;
        assert_eq!(pulse_of(&old, &pulses).await, 3);
        assert_eq!(pulse_of(&old, &[]).await, 1);

        writer.durable(|done| Write::Vote { vote: json(&Vote::new(2, 1)), done }).await.unwrap();
        assert_eq!(pulse_of(&files().0, &files().1).await, 4);
        save(&writer, 5).await;
        save(&writer, 6).await;
        assert_eq!(pulse_of(&old, &files().1).await, 1, "this database lacks the vote");
        drop(writer);
        thread.join().unwrap();
        assert_eq!(pulse_of(&files().0, &[]).await, 6, "an earlier release reads only the database");
    }
}
