//! The pool master's work: one task owns the engine of `ev_core::availability::master`, tells it what happened, and
//! proposes what it decides. On hosts that do not lead it only listens.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ev_core::availability::master::{Master, Missed, Path, Renewed, Storage};
use ev_core::ids::{Generation, HostId, MemberId, VmId};
use ev_core::pool::{Command, Outcome, PoolState, Refusal};
use ev_core::report::AmReport;
use ev_core::time::Instant;
use ev_core::troubles::Answered;
use ev_pool::{Leadership, VoterRole};
use ev_wire::lease::HeardFile;
use ev_wire::peer::{DirectedVm, Directive, RenewAnswer, RenewCall};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use crate::app::App;
use crate::host::clock;
use crate::pool::branch;
use crate::pool::master::{Engine, Question};
use crate::pool::member::Member;

/// How often the engine looks at what the guests need, and how often also at what people are to be told.
const TICK: Duration = Duration::from_millis(25);
const TELL_INTERVAL: Duration = Duration::from_millis(200);
/// The same as [`TICK`] while the quick heartbeats of a host are overdue.
const WARY_TICK: Duration = Duration::from_millis(4);
/// The log has each gap of this length between quick heartbeats, because it can explain a slower takeover.
const LOGGED_GAP: Duration = Duration::from_millis(50);
/// How long one proposal may take; the engine makes it again.
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// How often the voters are asked whether they are there.
const VOTERS_INTERVAL: Duration = Duration::from_secs(1);
/// Proposals under way; while there are more, no further ones are made.
const PROPOSALS_MAX: usize = 64;

/// A change of a record that was refused, with the generation that it was against.
struct Refused {
    vm: VmId,
    seen: Generation,
    why: Refusal,
}

/// Runs until the task is ended.
pub async fn run(app: Arc<App>, member: Arc<Member>, engine: Engine) {
    let mut work = Work {
        engine: Master::new(member.host),
        term: 0,
        proposals: JoinSet::new(),
        alerts: JoinSet::new(),
        voters: JoinSet::new(),
        voters_asked: None,
        told_at: None,
        quick_heard: BTreeMap::new(),
        app,
        member,
    };
    work.run(engine.0).await;
}

struct Work {
    engine: Master,
    /// The term for which the engine was told that it leads.
    term: u64,
    /// Changes of records; one that the state has refused comes back.
    proposals: JoinSet<Option<Refused>>,
    /// Alerts; the engine asks for them again until they are committed, so one batch goes at a time.
    alerts: JoinSet<()>,
    /// The question to the voters whether they are there.
    voters: JoinSet<BTreeMap<MemberId, Answered>>,
    voters_asked: Option<Instant>,
    told_at: Option<Instant>,
    quick_heard: BTreeMap<HostId, Instant>,
    app: Arc<App>,
    member: Arc<Member>,
}

impl Work {
    async fn run(&mut self, mut questions: mpsc::Receiver<Question>) {
        let mut ticks = tokio::time::interval(TICK);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut states = self.member.states();
        let mut leadership = self.member.node.leadership();
        loop {
            tokio::select! {
                _ = ticks.tick() => {}
                changed = states.changed() => if changed.is_err() { return },
                changed = leadership.changed() => if changed.is_err() { return },
                question = questions.recv() => {
                    let Some(question) = question else { return };
                    self.answer(question);
                    // What it changes is looked at with the next tick. To look at all VMs after each question would make the work
                    // grow with the square of their number.
                    continue;
                }
            }
            let known = *leadership.borrow_and_update();
            self.follow_leadership(known);
            self.look();
            // After a takeover, the guest that starts needs the processors more.
            let has_standby = || self.member.state().vms.values().any(|vm| vm.authority.memory.is_some());
            if self.engine.is_wary(clock::now()) && has_standby() {
                ticks.reset_after(WARY_TICK);
                self.member.node.reassure_voters().await;
            }
        }
    }

    /// Another term is another master, even if it is this host again: others may have granted leases in between.
    fn follow_leadership(&mut self, known: Leadership) {
        let leads = self.engine.leads();
        if known.is_me && !(leads && self.term == known.term) {
            tracing::info!(term = known.term, "this host is pool master now");
            self.term = known.term;
            self.engine.elected(clock::now());
        } else if leads && !known.is_me {
            tracing::info!("this host is no longer pool master");
            self.engine.deposed();
        }
    }

    /// An asker that is gone asks again.
    fn answer(&mut self, question: Question) {
        let state = self.member.state();
        match question {
            Question::Report { report, answer } => drop(answer.send(self.take_report(*report, &state))),
            Question::Renew { host, calls, answer } => drop(answer.send(self.renew(host, &calls, &state))),
        }
    }

    fn take_report(&mut self, report: AmReport, state: &PoolState) -> Directive {
        let vm = report.vm;
        self.member.live.report(report.clone());
        let lease = self.engine.report(clock::now(), report, state);
        let vm = state.vms.get(&vm).map(|vm| DirectedVm::Whole(Box::new(vm.clone())));
        Directive { vm, lease_ms: lease.map(milliseconds) }
    }

    fn renew(&mut self, host: HostId, calls: &[RenewCall], state: &PoolState) -> Vec<RenewAnswer> {
        let now = clock::now();
        let renew = |call: &RenewCall| {
            let RenewCall { vm, generation } = *call;
            let is_shown = self.member.live.still_holds(vm, host);
            let Renewed { lease, report_wanted } = self.engine.renew(now, host, vm, generation, state);
            let report_wanted = report_wanted || !is_shown;
            RenewAnswer { vm, generation, lease_ms: lease.map(milliseconds), report_wanted }
        };
        calls.iter().map(renew).collect()
    }

    fn ask_voters(&mut self) {
        let now = clock::now();
        while let Some(answered) = self.voters.try_join_next() {
            if let Ok(answers) = answered {
                let voters = self.member.node.status().members.into_iter().filter(|one| one.role == VoterRole::Voter);
                let silent = voters.map(|voter| voter.at.member).filter(|voter| !answers.contains_key(voter));
                self.engine.voters_asked(now, &silent.collect());
                self.engine.members_answered(now, answers);
            }
        }
        let due = self.voters_asked.is_none_or(|at| now.since(at) >= VOTERS_INTERVAL);
        if self.engine.leads() && self.voters.is_empty() && due {
            self.voters_asked = Some(now);
            self.hear_hosts();
            let node = self.member.node.clone();
            self.voters.spawn(async move { node.try_members().await });
        }
    }

    /// Tells the engine what the hosts' daemons said last.
    fn hear_hosts(&mut self) {
        self.engine.receivers_tried(self.member.live.receivers());
        self.member.node.set_branch(branch::own(&self.member));
        self.engine.met_fork(self.member.node.fork());
        for host in self.member.state().hosts() {
            if let Some(status) = self.member.live.status_of(host.id) {
                if let (Some(free_bytes), Some(total_bytes)) = (status.free_bytes, status.total_bytes) {
                    self.engine.host_storage(host.id, Storage { free_bytes, total_bytes });
                }
                self.engine.host_snapshots(host.id, status.kept.snapshot_bytes);
                self.engine.host_uplinks(host.id, status.uplinks);
                self.engine.host_reaches_isolation(host.id, status.reaches_isolation);
                self.engine.host_put_aside(host.id, status.kept.put_aside);
                self.engine.host_storage_away(host.id, status.kept.storage_away);
                self.engine.host_audit_trouble(host.id, status.audit_trouble);
                self.engine.host_kvm_trouble(host.id, status.kvm_trouble);
                self.engine.host_troubles(host.id, status.found);
                self.engine.host_folders(host.id, status.folders);
            }
        }
    }

    fn hear_heartbeats(&mut self) {
        for ((host, path), at) in self.member.ear.last() {
            if let Ok(path) = u8::try_from(path) {
                self.engine.heartbeat(at, host, Path(path));
            }
        }
        for (host, at) in self.member.ear.take_quick_arrivals() {
            let gap = self.quick_heard.insert(host, at).map(|before| at.since(before));
            if let Some(gap) = gap.filter(|gap| *gap >= LOGGED_GAP) {
                tracing::info!(%host, gap_ms = milliseconds(gap), "quick heartbeats arrive again");
            }
            self.engine.quick_heartbeat(at, host);
        }
    }

    fn look(&mut self) {
        // Before the heartbeats are read: if this task stands still afterwards, that is no silence of another host.
        let now = clock::now();
        self.hear_heartbeats();
        while let Some(done) = self.proposals.try_join_next() {
            if let Ok(Some(Refused { vm, seen, why })) = done {
                self.engine.proposal_refused(clock::now(), vm, seen, why);
            }
        }
        while self.alerts.try_join_next().is_some() {}
        self.ask_voters();
        // A guest could be started here, from a replica that is older than the record says.
        if !self.member.looked.is_done() || self.proposals.len() >= PROPOSALS_MAX {
            return;
        }
        let mut commands = Vec::new();
        let state = self.member.state();
        for vm in self.engine.doubted(now, &state) {
            match HeardFile::last_with_pace(&self.app.vm_run(vm)) {
                Some((at, true)) => self.engine.standby_heard_quick(vm, at),
                Some((at, false)) => self.engine.standby_heard(vm, at),
                None => {}
            }
        }
        if self.told_at.is_none_or(|told_at| now.since(told_at) >= TELL_INTERVAL) {
            self.told_at = Some(now);
            self.engine.tick(now, clock::unix_ms_now(), &state, &mut commands);
        } else {
            self.engine.decide(now, &state, &mut commands);
        }
        let master = self.member.node.leadership().borrow().master;
        match master.and_then(|master| self.engine.missed(now, master, &state)) {
            Some(Missed::Quick) => self.member.node.miss_master_early(),
            Some(Missed::Ordinary) => self.member.node.miss_master(),
            None => {}
        }
        let (alerts, changes): (Vec<_>, Vec<_>) = commands.into_iter().partition(|command| {
            matches!(
                command,
                Command::AlertRaise { .. }
                    | Command::AlertClear { .. }
                    | Command::VmPurge { .. }
                    | Command::VmHardware { .. }
            )
        });
        for change in changes {
            tracing::info!(?change, "proposing");
            self.proposals.spawn(change_record(Arc::clone(&self.member), self.term, change));
        }
        if self.alerts.is_empty() && !alerts.is_empty() {
            self.alerts.spawn(settle_alerts(Arc::clone(&self.member), self.term, alerts));
        }
    }
}

fn milliseconds(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

async fn change_record(member: Arc<Member>, term: u64, change: Command) -> Option<Refused> {
    let about = match &change {
        Command::VmAuthority { id, if_generation, .. } => Some((*id, *if_generation)),
        _ => None,
    };
    match member.node.propose_in_term(term, change, PROPOSE_TIMEOUT).await {
        Ok(Outcome::Refused(refusal)) => {
            tracing::info!(%refusal, "a proposal was refused");
            about.map(|(vm, seen)| Refused { vm, seen, why: refusal })
        }
        Ok(_) => None,
        Err(error) => {
            tracing::warn!(%error, "a proposal was not committed; it is made again if it still holds");
            None
        }
    }
}

async fn settle_alerts(member: Arc<Member>, term: u64, alerts: Vec<Command>) {
    for alert in alerts {
        match member.node.propose_in_term(term, alert, PROPOSE_TIMEOUT).await {
            Ok(Outcome::Refused(refusal)) => tracing::warn!(%refusal, "an alert was refused"),
            Ok(_) => {}
            // The engine asks for all that is still due at its next tick.
            Err(error) => return tracing::debug!(%error, "an alert was not committed"),
        }
    }
}
