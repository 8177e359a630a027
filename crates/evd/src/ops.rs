//! What users can ask for, free of HTTP. Each function checks its arguments, reads or changes the pool state, and answers with types of `ev-api`.
//!
//! Most functions run on the pool master. Where another host has to do something, the master asks that host, which runs the function whose name
//! ends in `_here`. The functions of `membership` run on the host that the user asked.

pub mod access;
pub mod alerts;
pub mod backups;
pub mod diagnostics;
pub mod disks;
pub mod drill;
pub mod guard;
pub mod jobs;
pub mod licence;
pub mod members;
pub mod notes;
pub mod other_pools;
pub mod pool;
pub mod protection;
pub mod resolve;
pub mod schedules;
pub mod settings;
pub mod sites;
pub mod snapshots;
pub mod transfer;
pub mod view;
pub mod vm;

use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};

use ev_api::ApiError;
use ev_core::access::{Action, Caller, Object, Scope, may};
use ev_core::features::FeatureLevel;
use ev_core::ids::VmId;
use ev_core::pool::{Author, Command, Outcome, PoolState};

use crate::app::App;
use crate::errors::internal;
use crate::host::clock::unix_ms_now;
use crate::pool::member::Member;

/// Does something to its end, even if the client that asked for it goes away.
async fn to_the_end<T: Send + 'static>(
    what: &str,
    work: impl Future<Output = Result<T, ApiError>> + Send + 'static,
) -> Result<T, ApiError> {
    tokio::spawn(work).await.map_err(|error| internal(what, &error))?
}

/// What an operation needs to know about a request: who made it, and the pool that this host belongs to.
#[derive(Clone)]
pub struct Call {
    pub app: Arc<App>,
    pub member: Arc<Member>,
    pub by: Author,
    pub caller: Caller,
    /// The hash of the secret with which a person is signed in.
    pub session: Option<String>,
    /// Where the request comes from, if not from this host or another one.
    pub from: Option<IpAddr>,
    /// The other pool whose console passed the request on, or through whose console the session began.
    pub through: Option<String>,
    /// Identifies the request if its client sends it again. The first change of the pool state takes this key and
    /// stores it. From then on, the pool refuses the same request, because it was carried out.
    pub once: Arc<Mutex<Option<String>>>,
}

impl Call {
    /// For work that the pool master does for an earlier request, or for the pool itself.
    #[must_use]
    pub fn of_master(app: Arc<App>, member: Arc<Member>, by: Author) -> Self {
        let caller = Caller::Root;
        Self { app, member, by, caller, session: None, from: None, through: None, once: Arc::default() }
    }

    /// The same call without the key of the request, for all changes except the last one. If a later change fails, the
    /// client can send the request again, and the pool does not refuse it.
    #[must_use]
    pub fn unfinished(&self) -> Self {
        Self { once: Arc::default(), ..self.clone() }
    }

    /// The pool state as applied here.
    #[must_use]
    pub fn state(&self) -> Arc<PoolState> {
        self.member.state()
    }

    /// Whether the caller may see all of the pool.
    #[must_use]
    pub fn sees_all(&self) -> bool {
        may(&self.caller, Action::See, Object::Pool).is_ok()
    }

    /// Whether the caller may see a VM, by the labels that it has in this state.
    #[must_use]
    pub fn sees(&self, state: &PoolState, vm: VmId) -> bool {
        may(&self.caller, Action::See, state.object(&Scope::Vm(vm))).is_ok()
    }

    /// Whether the caller may be told what happens to the object of this name.
    #[must_use]
    pub fn hears_of(&self, state: &PoolState, object: &str) -> bool {
        let is_pool = state.pool.as_ref().is_some_and(|pool| pool.name == object);
        let is_taken = is_pool || state.member_named(object).is_some();
        let is_of_vm = || !is_taken && state.vm_named(object).is_some_and(|vm| self.sees(state, vm.id));
        self.sees_all() || is_of_vm()
    }

    /// Commits a change of the pool state.
    ///
    /// # Errors
    /// The state refuses it, or the pool cannot commit now.
    pub async fn propose(&self, command: Command) -> Result<Outcome, ApiError> {
        // Below the floor, a person must still be able to remove the member that keeps the pool there.
        let is_supported = self.state().features_at(unix_ms_now()) >= FeatureLevel::FLOOR;
        let key = self.once.lock().unwrap_or_else(PoisonError::into_inner).take().filter(|_| is_supported);
        let Some(key) = key else { return self.member.propose_by(self.by.clone(), command).await };
        let once = Command::Once { key: key.clone(), command: Box::new(command) };
        let outcome = self.member.propose_by(self.by.clone(), once).await;
        if outcome.is_err() {
            // The operation may try something else.
            *self.once.lock().unwrap_or_else(PoisonError::into_inner) = Some(key);
        }
        outcome
    }
}
