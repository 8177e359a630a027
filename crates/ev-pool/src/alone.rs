//! A host continues without the pool's other members: a person has said that they are lost for good, or the isolation rule has decided it.
//!
//! ```text
//!   continue_alone: the file `continue-alone` ──► at the next start of this member: the database is kept under another name,
//!                                                 a state without the others takes its place, this host is its only voter
//! ```
//!
//! `ev_core::pool` says what the state is then, and how the members that were left behind are kept apart. The file goes last, so a start that
//! is interrupted is done again. `histories` compares the pools of hosts that meet again.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use ev_core::features::FeatureLevel;
use ev_core::ids::MemberId;
use ev_core::pool::{NUMBERS_LEFT_FREE, PoolState};
use ev_storage::durable;
use openraft::Membership;
use openraft::vote::leader_id_adv::CommittedLeaderId;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::machine::{Latest, Machine};
use crate::membership::addresses;
use crate::propose::unix_ms;
use crate::store::{self, OpenError, json};
use crate::types::{LogId, StoredMembership, Vote, node_of};

const ORDER_FILE: &str = "continue-alone";
/// New members get numbers from somewhere in this range on. It is so large that two hosts that both continue alone don't draw the same.
const FIRST_NUMBERS: u64 = 1_000_000_000;
/// Tells this process from earlier ones.
static PROCESS: LazyLock<Uuid> = LazyLock::new(Uuid::new_v4);

/// Who has decided that a host continues alone.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Decider {
    /// The other members are lost for good.
    #[default]
    Person,
    /// [`ev_core::isolation`]: the other host can come back as what it was.
    IsolationRule,
}

/// What was decided.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
struct Order {
    unix_ms: u64,
    /// The number of the next member.
    first_number: u64,
    #[serde(default)]
    by: Decider,
    /// The process that has noted it.
    #[serde(default)]
    process: Uuid,
}

/// Lets the member whose folder this is continue alone from its next start on. `state` is what it knows.
///
/// # Errors
/// The folder can't be written to.
pub fn continue_alone(dir: &Path, state: &PoolState, by: Decider) -> io::Result<()> {
    let drawn = Uuid::new_v4().as_u64_pair().0 % FIRST_NUMBERS;
    let first_number = state.next_member + NUMBERS_LEFT_FREE + drawn;
    let order = Order { unix_ms: unix_ms(), first_number, by, process: *PROCESS };
    durable::replace(&dir.join(ORDER_FILE), &json(&order))
}

/// Why a member could not continue alone.
#[derive(Debug, thiserror::Error)]
pub enum AloneError {
    #[error(transparent)]
    Open(#[from] OpenError),
    #[error("preparing to continue the pool alone failed: {source}. Nothing was changed. Check the disk with {}", dir.display())]
    Io { dir: PathBuf, source: io::Error },
    #[error(
        "this host can't continue the pool alone, because its copy of the pool's state does not contain the host itself"
    )]
    NotInState,
}

/// Carries out what was decided, if anything.
pub(crate) fn carry_out(dir: &Path, me: MemberId, supports: FeatureLevel) -> Result<(), AloneError> {
    let io = |source| AloneError::Io { dir: dir.to_owned(), source };
    let order_file = dir.join(ORDER_FILE);
    let order: Order = match std::fs::read(&order_file) {
        Ok(text) => serde_json::from_slice(&text).map_err(|error| io(error.into()))?,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(io(error)),
    };
    let path = dir.join("raft.redb");
    let (mut contents, writer, thread) = store::open(&path)?;
    let (entries, vote) = (std::mem::take(&mut contents.entries), contents.vote);
    let latest = Machine::latest(&mut contents, writer, entries, &path, supports);
    // The file is closed when its writer is gone.
    drop(thread.join());
    let mut latest = latest?;
    let was_done = latest.state.next_member >= order.first_number;
    // While this host was down, a person may have let the other one continue. So the rule must decide again.
    let is_late = order.by == Decider::IsolationRule && order.process != *PROCESS;
    if !was_done && !is_late {
        keep_old(&path, order.first_number).map_err(io)?;
        match order.by {
            Decider::Person => latest.state.continue_alone(order.unix_ms, me, order.first_number),
            Decider::IsolationRule => latest.state.continue_by_rule(order.unix_ms, me, order.first_number),
        }
        let own = latest.state.members.get(&me).ok_or(AloneError::NotInState)?;
        let nodes = BTreeMap::from([(me.0, node_of(&addresses(own)))]);
        let group = Membership::from(nodes);
        latest.last = Some(next_place(&latest, vote, me));
        latest.membership = StoredMembership::new(latest.last, group);
        store::begin_anew(&path, &latest.into_snapshot())?;
    }
    std::fs::remove_file(&order_file).map_err(io)?;
    durable::sync_folder(dir).map_err(io)
}

/// The place of the new state in the log, in a term of its own. No other member has an entry there, so a host that comes back gets this state, and does
/// not take its own one for it.
fn next_place(latest: &Latest, vote: Option<Vote>, me: MemberId) -> LogId {
    let known = latest.last.map(|last| last.leader_id.term).max(vote.map(|vote| vote.leader_id.term));
    let index = latest.last.map_or(0, |last| last.index + 1);
    LogId::new(CommittedLeaderId { term: known.unwrap_or_default() + 1, node_id: me.0 }, index)
}

/// Keeps the database as it was, beside the new one.
fn keep_old(path: &Path, number: u64) -> io::Result<()> {
    let kept = path.with_extension(format!("redb.before-{number}"));
    let unfinished = path.with_extension("redb.copy");
    std::fs::copy(path, &unfinished)?;
    std::fs::File::open(&unfinished)?.sync_all()?;
    std::fs::rename(unfinished, kept)
}
