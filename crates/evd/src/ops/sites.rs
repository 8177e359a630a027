//! Standby sites. `ev_core::sites` decides, and these files do the work.
//!
//! The source makes tokens here, and answers in `serve`. The standby's pool master checks `settings`, and pays each source a
//! `visit`. The host of a copy fetches each `round`. `failover` moves a VM in either direction.

pub mod failover;
pub mod link;
pub mod round;
pub mod serve;
pub mod settings;
pub mod states;
pub mod steps;
pub mod test_disks;
pub mod view;
pub mod visit;

use std::time::Duration;

use ev_api::site::{StandbyToken, VmChoice};
use ev_api::token::AdminToken;
use ev_api::vm::Done;
use ev_api::{ApiError, ErrorCode};
use ev_changes::Part;
use ev_core::ids::VmId;
use ev_core::pool::{Command, Member as PoolMember, Refusal, check_labels};
use ev_core::sites::{Choice, CustodyChange, SitesChange};
use ev_core::vm::{Boot, LibraryFile, VmConfig};

use super::access::tokens::lasting_fingerprint;
use super::{Call, resolve};
use crate::between_sites::{MeasureVmHere, Measured};
use crate::errors::{internal, refuse};
use crate::pool::refusals;
use crate::pool::secrets::{hash, secret};
use crate::remote;

/// A text of the other site is cut at this length.
const TEXT_CHARACTERS_MAX: usize = 500;
const MEASURE_TIMEOUT: Duration = Duration::from_secs(5);

pub async fn allow(call: &Call, site: String, which: &VmChoice) -> Result<StandbyToken, ApiError> {
    let state = call.state();
    let vms = choice(which, |name| resolve::vm(&state, name).map(|vm| vm.id))?;
    let token = AdminToken { fingerprint: lasting_fingerprint(call).await?, secret: secret() };
    change(call, SitesChange::Allow { site, token_hash: hash(&token.secret), vms }).await?;
    let pool = state.pool.as_ref().map(|pool| pool.name.clone()).unwrap_or_default();
    Ok(StandbyToken { token: token.to_string(), pool, addresses: state.hosts().filter_map(|host| host.api).collect() })
}

pub async fn revoke(call: &Call, site: String) -> Result<Done, ApiError> {
    change(call, SitesChange::Revoke { site }).await.map(|()| Done::default())
}

fn choice(which: &VmChoice, find: impl Fn(&str) -> Result<VmId, ApiError>) -> Result<Choice, ApiError> {
    match (which.vms.as_slice(), which.label.as_deref().map(str::trim), which.all) {
        ([], None, true) => Ok(Choice::All),
        ([], Some(label), false) => {
            check_labels(&[label.to_owned()].into()).map(|()| Choice::Label(label.to_owned())).map_err(refused)
        }
        (names @ [_, ..], None, false) => {
            names.iter().map(|name| find(name.trim())).collect::<Result<_, _>>().map(Choice::Vms)
        }
        _ => refuse(ErrorCode::Invalid, "it is not clear which VMs are meant", "give one of --vm, --label and --all"),
    }
}

async fn change(call: &Call, change: SitesChange) -> Result<(), ApiError> {
    call.propose(Command::Sites(Box::new(change))).await.map(drop)
}

async fn change_vm(call: &Call, id: VmId, how: CustodyChange) -> Result<(), ApiError> {
    change(call, SitesChange::Vm { id, change: how }).await
}

/// Lets people see why the work on a VM has failed. `round` is the number under which that work began.
pub async fn note_trouble(call: &Call, vm: VmId, round: u64, error: &ApiError) {
    let trouble = Some(in_words(error));
    if call.state().sites.custody.get(&vm).is_some_and(|custody| custody.trouble != trouble) {
        tracing::warn!(%vm, trouble, "the work on a VM of two sites has failed; will retry");
        // The next failure notes it again.
        let _ = change_vm(call, vm, CustodyChange::Note { round, trouble, percent: None }).await;
    }
}

/// Runs work that blocks, and tells it when nobody waits for it any more.
///
/// Storage can hang, and the runtime would wait for its own threads when `evd` ends.
pub async fn on_own_thread(
    work: impl FnOnce(&dyn Fn() -> bool) -> Result<(), ApiError> + Send + 'static,
) -> Result<(), ApiError> {
    let (runtime, (done, outcome)) = (tokio::runtime::Handle::current(), tokio::sync::oneshot::channel());
    let thread = std::thread::Builder::new().name("sites".to_owned()).spawn(move || {
        let _entered = runtime.enter();
        let outcome = work(&|| done.is_closed());
        let _nobody_waits = done.send(outcome);
    });
    thread.map_err(|error| failed(error).hint("check the limits on threads"))?;
    outcome.await.map_err(|error| internal("copying disks", &error))?
}

fn refused(refusal: impl Into<Refusal>) -> ApiError {
    refusals::of_state(&refusal.into())
}

fn failed(why: impl std::fmt::Display) -> ApiError {
    ApiError::new(ErrorCode::Refused, tame(&why.to_string()))
}

/// A text that can have words of the other site, made fit for terminals and for the pool state.
fn tame(text: &str) -> String {
    text.chars().filter(|letter| !letter.is_control()).take(TEXT_CHARACTERS_MAX).collect()
}

fn in_words(error: &ApiError) -> String {
    tame(&error.hint.as_ref().map_or_else(|| error.message.clone(), |hint| format!("{}; {hint}", error.message)))
}

async fn measure_on(call: &Call, host: &PoolMember, vm: VmId) -> Result<Measured, ApiError> {
    let asked = remote::ask(&call.member, host, MeasureVmHere { vm: vm.to_string() });
    tokio::time::timeout(MEASURE_TIMEOUT, asked).await.map_err(|_| failed(format!("{} does not answer", host.name)))?
}

fn boot_files(config: &VmConfig) -> Vec<(Part, &LibraryFile)> {
    let Boot::Kernel { kernel, initrd, .. } = &config.boot else { return Vec::new() };
    [Part::Kernel, Part::Initrd].into_iter().zip(std::iter::once(kernel).chain(initrd)).collect()
}
