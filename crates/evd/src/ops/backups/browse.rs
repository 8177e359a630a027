//! Lists the guest's files in a backup. The pool master keeps the backup open between requests.

use std::time::{Duration, Instant};

use ev_api::browse::{BrowseAt, BrowseView, BrowsedEntry, BrowsedFileSystem, EntryKind};
use ev_api::{ApiError, ErrorCode};
use ev_backup::browse::{Entry, FileSystem, Listing, Question};
use jiff::Timestamp;
use rustix::fs::FileType;

use super::orders::Fault;
use super::{find, here, refused};
use crate::errors::{internal, refuse};
use crate::ops::Call;

/// After this time, a request is answered without the list.
const WAIT_MAX: Duration = Duration::from_secs(3);
const LOOK: Duration = Duration::from_millis(100);
/// A longer path is refused.
const PATH_BYTES_MAX: usize = 4_096;

pub async fn list(
    call: &Call,
    id: &str,
    BrowseAt { file_system, path, offset }: BrowseAt,
) -> Result<BrowseView, ApiError> {
    let (state, host, begun) = (call.state(), &call.app.config.name, Instant::now());
    let (id, backup) = find(&state, id)?;
    let target = state.backup_target(&backup.target).map_err(refused)?;
    if file_system.iter().chain(&path).any(|text| text.len() > PATH_BYTES_MAX || text.contains('\0')) {
        return refuse(ErrorCode::Invalid, "no guest has such a path", format!("give at most {PATH_BYTES_MAX} bytes"));
    }
    let question = match (file_system, path) {
        (None, None) => Question::FileSystems,
        (file_system, path) => Question::Folder { file_system, path: path.unwrap_or_else(|| "/".to_owned()), offset },
    };
    loop {
        let failed = |failure| Fault { host: host.clone(), failure: Some(failure) };
        let (mailbox, question) = (here::browse(call, target, &id).map_err(failed)?, question.clone());
        let asked = tokio::task::spawn_blocking(move || Ok((question.ask(&mailbox)?, mailbox.exists()))).await;
        let asked: std::io::Result<_> = asked.unwrap_or_else(|error| Err(error.into()));
        match asked.map_err(|error| internal("asking for a folder", &error))? {
            (Some(listing), _) => return view(listing),
            (None, is_open) if begun.elapsed() > WAIT_MAX => {
                let work = if is_open { "reading from" } else { "opening the backup in" };
                return Ok(BrowseView {
                    waiting: Some(format!("{host} is {work} {}", backup.target)),
                    ..BrowseView::default()
                });
            }
            (None, _) => tokio::time::sleep(LOOK).await,
        }
    }
}

fn view(listing: Listing) -> Result<BrowseView, ApiError> {
    let file_system = |FileSystem { device, kind, label, place, size_bytes }| BrowsedFileSystem {
        device,
        kind,
        label,
        place,
        size_bytes,
    };
    let none = BrowseView::default();
    match listing {
        Listing::FileSystems { all, places_unknown } => {
            Ok(BrowseView { file_systems: all.into_iter().map(file_system).collect(), places_unknown, ..none })
        }
        Listing::Folder { entries, total } => {
            Ok(BrowseView { entries: entries.into_iter().map(entry).collect(), total, ..none })
        }
        Listing::Unreadable(why) => {
            Err(ApiError::new(ErrorCode::Refused, format!("cannot list that in the backup: {why}")))
        }
    }
}

fn entry(Entry { name, status }: Entry) -> BrowsedEntry {
    let kind = match status.map(|status| FileType::from_raw_mode(status.mode)) {
        Some(FileType::Directory) => EntryKind::Folder,
        Some(FileType::RegularFile) => EntryKind::File,
        Some(FileType::Symlink) => EntryKind::Link,
        Some(_) => EntryKind::Special,
        None => EntryKind::Unreadable,
    };
    let changed = status.and_then(|status| Timestamp::from_second(status.changed_unix_s.try_into().ok()?).ok());
    BrowsedEntry {
        name,
        kind,
        size_bytes: status.filter(|_| kind == EntryKind::File).map(|status| status.size_bytes),
        changed,
    }
}
