//! Library files that a VM needs, fetched from whichever host has them.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use ev_core::vm::LibraryFile;
use ev_vm::lacks::Lack;
use ev_wire::peer::{PeerRequest, PeerResponse};

use super::Shared;
use crate::stores::library::LibraryError;

/// How long a host may take for one part.
const PART_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause after a whole file was fetched, but could not be kept.
const PAUSE_AFTER_FAILURE: Duration = Duration::from_secs(600);

/// Why a file is not here yet.
#[derive(Debug, thiserror::Error)]
pub enum FetchError {
    #[error(
        "no host that can be reached has {name}; upload it again (ev vm-create does) or bring the host back that has it"
    )]
    Nowhere { name: String },
    #[error(transparent)]
    Library(#[from] LibraryError),
}

/// Makes sure that the file is here.
///
/// # Errors
/// No host has it, or it can't be kept.
pub async fn ensure(shared: &Shared, file: &LibraryFile) -> Result<(), FetchError> {
    if shared.app.library.has(&file.blake3) {
        return Ok(());
    }
    fetch(shared, file, false).await
}

/// Replaces the copies that have a wrong length. The VM has an alert while that fails.
pub async fn repair(shared: Shared, files: Vec<LibraryFile>, run_dir: PathBuf) {
    let mut failure = None;
    for file in &files {
        let Ok(path) = shared.app.library.path(&file.blake3) else { continue };
        if tokio::fs::metadata(path).await.is_ok_and(|own| own.len() != file.size_bytes) {
            failure = fetch(&shared, file, true).await.err().map(|error| (&file.name, error)).or(failure);
        }
    }
    let text = failure.as_ref().map(|(name, error)| match error {
        FetchError::Nowhere { .. } => format!(
            "this host's copy of {name} is damaged, and no host that answers has a whole one. Upload the file again, or eject it"
        ),
        FetchError::Library(error) => format!("this host's copy of {name} is damaged, and could not be replaced: {error}"),
    });
    Lack::LibraryFile.record(&run_dir, text.as_deref());
    if matches!(failure, Some((_, FetchError::Library(_)))) {
        tokio::time::sleep(PAUSE_AFTER_FAILURE).await;
    }
}

/// Whether that host's copy has the right length.
async fn is_whole_at(shared: &Shared, address: SocketAddr, file: &LibraryFile) -> bool {
    let request = PeerRequest::LibraryRead { blake3: file.blake3.clone(), offset: file.size_bytes.saturating_sub(1) };
    let answer = shared.member.peers.call(address, None, request, PART_TIMEOUT).await;
    matches!(answer, Ok(PeerResponse::LibraryPart(Some(last))) if last.len() == 1)
}

/// A copy that this host has stays until the new one is whole.
async fn fetch(shared: &Shared, file: &LibraryFile, checks_length: bool) -> Result<(), FetchError> {
    let state = shared.member.state();
    for host in state.hosts().filter(|host| host.id != shared.member.host) {
        for address in ev_pool::membership::addresses(host) {
            if checks_length && !is_whole_at(shared, address, file).await {
                continue;
            }
            match from(shared, address, file).await {
                Ok(true) => return Ok(()),
                Ok(false) => break,
                Err(FetchError::Library(error)) => return Err(error.into()),
                Err(FetchError::Nowhere { .. }) => {}
            }
        }
    }
    Err(FetchError::Nowhere { name: file.name.clone() })
}

/// `false`: that host does not have it.
async fn from(shared: &Shared, address: SocketAddr, file: &LibraryFile) -> Result<bool, FetchError> {
    let mut incoming = shared.app.library.receive(&file.blake3)?;
    let mut offset = 0;
    loop {
        let request = PeerRequest::LibraryRead { blake3: file.blake3.clone(), offset };
        let part = match shared.member.peers.call(address, None, request, PART_TIMEOUT).await {
            Ok(PeerResponse::LibraryPart(Some(part))) => part,
            Ok(PeerResponse::LibraryPart(None)) => return Ok(false),
            Ok(_) | Err(_) => return Err(FetchError::Nowhere { name: file.name.clone() }),
        };
        if part.is_empty() {
            break;
        }
        offset += u64::try_from(part.len()).unwrap_or(u64::MAX);
        tokio::task::block_in_place(|| incoming.write(&part))?;
    }
    tokio::task::block_in_place(|| incoming.finish())?;
    Ok(true)
}
