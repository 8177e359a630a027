//! Begins the work for other sites: visits and the steps of failovers on the pool master, and rounds on each host.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use ev_core::ids::VmId;
use ev_core::pool::{Author, PoolState};
use ev_core::sites::{self, Round};
use tokio::sync::Semaphore;
use tokio::task::{AbortHandle, JoinSet};

use crate::app::App;
use crate::host::clock::unix_ms_now;
use crate::ops::Call;
use crate::ops::sites::link::Pace;
use crate::ops::sites::{note_trouble, on_own_thread, round, states, steps, visit};
use crate::pool::member::Member;

/// Between two looks for due work, unless the pool state changes.
const INTERVAL: Duration = Duration::from_secs(1);
const VISIT_INTERVAL: Duration = Duration::from_secs(5);
/// Between two looks at the files of all states.
const INSPECT_INTERVAL: Duration = Duration::from_secs(10);
/// Pause after a failure. It grows with each failure in a row, because each attempt can cost a snapshot.
const RETRY_PAUSE: Duration = Duration::from_secs(2);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(30);

/// The rounds that this host runs at once. Others wait.
static ROUNDS: Semaphore = Semaphore::const_new(8);

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Work {
    Visits(String),
    Steps(VmId),
    Rounds(VmId),
}

/// Runs until the task is ended.
pub async fn run(app: Arc<App>, member: Arc<Member>) {
    let call = Call::of_master(app, Arc::clone(&member), Author::Pool);
    let own = Call { by: Author::Member(member.host), ..call.clone() };
    let (mut tasks, mut running) = (JoinSet::new(), BTreeMap::<Work, AbortHandle>::new());
    let (mut states, pace) = (member.states(), Pace::default());
    loop {
        let _ = tokio::time::timeout(INTERVAL, states.changed()).await;
        while tasks.try_join_next().is_some() {}
        running.retain(|_, task| !task.is_finished());
        for work in wanted(&member, &member.state()) {
            running.entry(work.clone()).or_insert_with(|| match work {
                Work::Visits(site) => tasks.spawn(visits(call.clone(), site)),
                Work::Steps(vm) => tasks.spawn(take_steps(call.clone(), vm)),
                Work::Rounds(vm) => tasks.spawn(rounds(own.clone(), vm, pace.clone())),
            });
        }
    }
}

fn leads(member: &Member) -> bool {
    member.is_master() && member.node.is_up_to_date()
}

fn is_here(member: &Member, state: &PoolState, vm: VmId) -> bool {
    state.vms.get(&vm).is_some_and(|vm| vm.hosts.contains(&member.host))
        && member.node.is_up_to_date()
        && !state.is_at_rest(member.host)
}

fn wanted(member: &Member, state: &PoolState) -> BTreeSet<Work> {
    let vms = || state.sites.custody.keys().copied();
    let mut all: BTreeSet<Work> = vms().filter(|vm| is_here(member, state, *vm)).map(Work::Rounds).collect();
    if leads(member) {
        all.extend(state.sites.sources.keys().cloned().map(Work::Visits));
        all.extend(vms().filter(|vm| sites::next_step(state, *vm).is_some()).map(Work::Steps));
    }
    all
}

async fn visits(call: Call, site: String) {
    // The source learns of a new state or role at once.
    let news = |state: &PoolState| {
        let of_vms = state
            .sites
            .custody
            .keys()
            .map(|vm| (state.role_of(*vm), state.newest_received(*vm).map(|(one, _)| one.id)));
        (of_vms.collect::<Vec<_>>(), state.source_site(&site).ok().map(|source| source.pulling.clone()))
    };
    while leads(&call.member) && call.state().sites.sources.contains_key(&site) {
        let told = news(&call.state());
        if let Err(error) = Box::pin(visit::pay(&call, &site)).await {
            tracing::debug!(site, %error, "could not note a visit to the other site; will retry");
        }
        let _ = tokio::time::timeout(VISIT_INTERVAL, call.member.states().wait_for(|state| news(state) != told)).await;
    }
}

async fn take_steps(call: Call, vm: VmId) {
    let mut pause = RETRY_PAUSE;
    while leads(&call.member) {
        let state = call.state();
        let Some(step) = sites::next_step(&state, vm) else { return };
        if let Err(error) = Box::pin(steps::take(&call, vm, step.clone())).await
            && sites::next_step(&call.state(), vm).as_ref() == Some(&step)
        {
            note_trouble(&call, vm, state.sites.custody[&vm].round, &error).await;
        }
        let has_changed = |state: &Arc<PoolState>| sites::next_step(state, vm).as_ref() != Some(&step);
        let is_new = tokio::time::timeout(pause, call.member.states().wait_for(has_changed)).await.is_ok();
        pause = if is_new { RETRY_PAUSE } else { RETRY_PAUSE_MAX.min(pause * 2) };
    }
}

fn due(call: &Call, vm: VmId) -> Option<Round> {
    let (state, member) = (call.state(), &call.member);
    sites::receiving_host(&state, vm, |host| member.is_online(host)).filter(|host| *host == member.host)?;
    sites::due_round(&state, vm, member.host, unix_ms_now())
}

async fn rounds(call: Call, vm: VmId, pace: Pace) {
    let (mut failures, mut inspect_at) = (0, Instant::now());
    while is_here(&call.member, &call.state(), vm) {
        let turn = if due(&call, vm).is_some() { Some(ROUNDS.acquire().await) } else { None };
        let (number, role) = call.state().sites.custody.get(&vm).map(|custody| (custody.round, custody.role)).unzip();
        let (own, pace) = (call.clone(), pace.clone());
        let inspects = Instant::now() >= inspect_at;
        if inspects {
            inspect_at = Instant::now() + INSPECT_INTERVAL;
        }
        let work = on_own_thread(move |is_ended| {
            if inspects {
                states::inspect(&own, vm);
            }
            states::settle(&own, vm)?;
            due(&own, vm).map_or(Ok(()), |due| round::fetch(&own, &due, &pace, is_ended))
        });
        failures = if let Err(error) = work.await {
            note_trouble(&call, vm, number.unwrap_or_default(), &error).await;
            failures + 1
        } else {
            0
        };
        drop(turn);
        let pause = (RETRY_PAUSE * failures).clamp(INTERVAL, RETRY_PAUSE_MAX);
        let _ = tokio::time::timeout(
            pause,
            call.member.states().wait_for(|state| role.is_some_and(|role| role != state.role_of(vm))),
        )
        .await;
    }
}
