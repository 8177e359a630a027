//! What a standby site asks its source, and the byte stream between them. These routes are no part of the API.
//!
//! Each message of `ev_changes` follows its length, in four bytes. An empty message says that an answer is being prepared.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use ev_core::ids::VmId;
use ev_core::sites::{Catalog, Offer, OfferWanted, Report};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

ev_api::routes! {
    /// Lists the VMs that the token can read.
    ShowCatalog: Get "/v1/for-standby/vms" -> Catalog, ServeStandbySite, Pool, Master;
    /// Measures their disks. A VM whose hosts do not answer is left out.
    MeasureCatalog: Get "/v1/for-standby/sizes" -> BTreeMap<VmId, Measured>, ServeStandbySite, Pool, Master;
    /// Notes which copies the standby site has.
    ReportCopies: Post "/v1/for-standby/report" (report: Report) -> (), ServeStandbySite, Pool, Master;
    /// Takes a snapshot, or offers that of an interrupted round again.
    MakeOffer: Post "/v1/for-standby/offer" (wanted: OfferWanted) -> Offer, ServeStandbySite, Pool, Master;
    /// Opens the stream. The key is a snapshot, or a snapshot, a dot and its base.
    ReadChanges: Connect "/v1/for-standby/changes/{key}" [key] -> (), ServeStandbySite, Pool, Master;
    /// The same on the host that has the files.
    ReadChangesHere: Connect "/v1/local/changes/{key}" [key] -> (), ServeHost, Pool, Asked;
    /// Measures a VM's files on this host.
    MeasureVmHere: Get "/v1/local/vms/{vm}/size" [vm] -> Measured, ServeHost, Pool, Asked;
}

/// A VM on one host's storage.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct Measured {
    pub has_folder: bool,
    pub taken_bytes: u64,
    /// Its snapshots share their blocks with its replicas.
    pub shares_blocks: bool,
    /// Free space above the reserve for running VMs.
    pub spare_bytes: u64,
}

/// # Errors
/// The stream has ended.
pub async fn write_message(stream: &mut (impl AsyncWrite + Unpin), message: &[u8]) -> io::Result<()> {
    let length = u32::try_from(message.len()).map_err(io::Error::other)?;
    stream.write_all(&[&length.to_be_bytes(), message].concat()).await?;
    stream.flush().await
}

/// # Errors
/// The stream has ended or was silent for `silence_max`, or the message has more than `bytes_max`.
pub async fn read_message(
    stream: &mut (impl AsyncRead + Unpin),
    bytes_max: usize,
    silence_max: Duration,
) -> io::Result<Vec<u8>> {
    let length =
        usize::try_from(tokio::time::timeout(silence_max, stream.read_u32()).await??).map_err(io::Error::other)?;
    if length > bytes_max {
        return Err(io::Error::other("a message is too long"));
    }
    let (mut message, mut done) = (vec![0; length], 0);
    while done < length {
        match tokio::time::timeout(silence_max, stream.read(&mut message[done..])).await?? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            count => done += count,
        }
    }
    Ok(message)
}
