//! The last snapshot of the pool's state that a member has, with a host's signature if it is a quorum server's.
//!
//! ```text
//! quorum server                               hosts
//!   | makes a snapshot                          | make the same one, at the same place of the log
//!   |-- its hash ------------------------------>| know this hash
//!   |<------------------------------ signature--|
//!   |
//!   | leads, because no host has everything:    | the others are dead
//!   |-- snapshot with signature --------------->| takes it over
//! ```
//! Without a signature, a quorum server could give a host any state.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use ev_core::pool::PoolState;
use ev_wire::identity::{Role, Signature};
use ev_wire::peer::{PeerRequest, PeerResponse};
use serde::{Deserialize, Serialize};

use crate::node::{Shared, WeakNode};
use crate::store::{StoredSnapshot, Write, Writer, json};
use crate::types::{LogId, Snapshot};

/// Begins each text that is signed, so that no signature is good for something else.
const CONTEXT: &str = "evenkeel 2026-12 snapshot of the pool's state";
/// How many snapshots a host can still sign after it has made newer ones.
const HASHES_MAX: usize = 8;
/// How often a quorum server looks whether its snapshot has a signature.
const INTERVAL: Duration = Duration::from_secs(1);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// A host's signature of the snapshot with this hash.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SnapshotSignature {
    hash: String,
    signature: Signature,
}

/// Shared by the state machine, the task that makes the next snapshot, and those who ask for signatures and give them.
#[derive(Clone, Default)]
pub(crate) struct Kept(Arc<Mutex<Snapshots>>);

#[derive(Default)]
struct Snapshots {
    last: Option<StoredSnapshot>,
    /// Of the last one and of those before, the newest last.
    hashes: VecDeque<String>,
    signature: Option<SnapshotSignature>,
}

impl Kept {
    fn lock(&self) -> MutexGuard<'_, Snapshots> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn set(&self, snapshot: StoredSnapshot) {
        let hash = hash_of(&snapshot);
        let mut kept = self.lock();
        kept.hashes.push_back(hash);
        let surplus = kept.hashes.len().saturating_sub(HASHES_MAX);
        kept.hashes.drain(..surplus);
        kept.last = Some(snapshot);
    }

    /// Up to where in the log the last snapshot goes.
    pub(crate) fn place(&self) -> Option<LogId> {
        self.lock().last.as_ref()?.meta.last_log_id
    }

    /// As it is sent to another member.
    pub(crate) fn get(&self) -> Option<Snapshot> {
        let kept = self.lock();
        let mut handle = handle_of(kept.last.clone()?);
        let signature = kept.signature.as_ref().filter(|signed| Some(&signed.hash) == kept.hashes.back());
        if let Some(signed) = signature {
            let data = &mut handle.snapshot.data;
            data.push(b'\n');
            data.extend(json(signed));
        }
        Some(handle)
    }

    /// Whether this member has made or received such a snapshot.
    fn knows(&self, hash: &str) -> bool {
        self.lock().hashes.iter().any(|known| known == hash)
    }

    pub(crate) fn is_signed(&self) -> bool {
        self.lock().last.is_some() && self.lacks_signature().is_none()
    }

    fn lacks_signature(&self) -> Option<String> {
        let kept = self.lock();
        let last = kept.hashes.back()?;
        kept.signature.as_ref().is_none_or(|signed| signed.hash != *last).then(|| last.clone())
    }

    pub(crate) fn set_signature(&self, signature: Option<SnapshotSignature>) {
        self.lock().signature = signature;
    }
}

pub(crate) fn handle_of(snapshot: StoredSnapshot) -> Snapshot {
    let (last_log_id, last_membership) = (snapshot.meta.last_log_id, snapshot.meta.last_membership.clone());
    Snapshot { meta: openraft::SnapshotMeta { last_log_id, last_membership }, snapshot }
}

fn hash_of(snapshot: &StoredSnapshot) -> String {
    let mut hasher = blake3::Hasher::new();
    hasher.update(&json(&snapshot.meta)).update(b"\n").update(&snapshot.data);
    hasher.finalize().to_hex().to_string()
}

fn message(state: &PoolState, hash: &str) -> Vec<u8> {
    let pool = state.pool.as_ref().map(|pool| pool.id.to_string()).unwrap_or_default();
    format!("{CONTEXT}\n{pool} {hash}").into_bytes()
}

/// Takes the signature off a snapshot that was received. The text of the snapshot itself has no line break.
pub(crate) fn detach(data: &mut Vec<u8>) -> Option<SnapshotSignature> {
    let end = data.iter().position(|byte| *byte == b'\n')?;
    let signature = serde_json::from_slice(&data[end + 1..]).ok();
    data.truncate(end);
    signature
}

/// Whether a host that is a member by this state has signed the snapshot.
pub(crate) fn is_signed(state: &PoolState, snapshot: &StoredSnapshot, signed: Option<&SnapshotSignature>) -> bool {
    let Some(SnapshotSignature { hash, signature }) = signed else { return false };
    let Some(key) = signature.signer(&message(state, hash)) else { return false };
    *hash == hash_of(snapshot) && state.hosts().any(|host| state.key_of(host.id) == Some(&key))
}

impl Shared {
    /// On a host, for a quorum server.
    pub(crate) fn sign_snapshot(&self, hash: &str) -> PeerResponse {
        let is_known = self.me.role == Role::Host && self.kept.knows(hash);
        let sign = || self.identity.sign(&message(&self.state.borrow(), hash));
        PeerResponse::SnapshotSigned { signature: is_known.then(sign) }
    }
}

/// On a quorum server: has each new snapshot signed by the pool master.
pub(crate) async fn have_signed(node: WeakNode, writer: Writer) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        let Some(node) = node.upgrade() else { return };
        let Some(hash) = node.shared.kept.lacks_signature() else { continue };
        let Some(master) = node.leader() else { continue };
        let route = node.shared.network.route(master.member, master.addresses);
        let answer = route.call(PeerRequest::SignSnapshot { hash: hash.clone() }, ANSWER_TIMEOUT).await;
        if let Ok(PeerResponse::SnapshotSigned { signature: Some(signature) }) = answer {
            let signed = SnapshotSignature { hash, signature };
            let bytes = json(&signed);
            match writer.durable(|done| Write::SnapshotSignature { signature: bytes, done }).await {
                Ok(()) => node.shared.kept.set_signature(Some(signed)),
                // The writer has logged what to do.
                Err(error) => tracing::debug!(%error, "the signature of the snapshot was not saved"),
            }
        }
    }
}
