//! Library files that a VM needs, fetched from whichever host has them.

use std::net::SocketAddr;
use std::time::Duration;

use ev_core::vm::LibraryFile;
use ev_wire::peer::{PeerRequest, PeerResponse};

use super::Shared;
use crate::stores::library::LibraryError;

/// How long a host may take for one part.
const PART_TIMEOUT: Duration = Duration::from_secs(10);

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

/// Fetches the file if this host's copy has a wrong length. With `also_missing`, also if there is none.
///
/// # Errors
/// As [`ensure`].
pub async fn repair(shared: &Shared, file: &LibraryFile, also_missing: bool) -> Result<(), FetchError> {
    match tokio::fs::metadata(shared.app.library.path(&file.blake3)?).await {
        Ok(own) if own.len() != file.size_bytes => fetch(shared, file, true).await,
        Err(error) if also_missing && error.kind() == std::io::ErrorKind::NotFound => fetch(shared, file, false).await,
        // A disk that can't be read has its own alert.
        Ok(_) | Err(_) => Ok(()),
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
