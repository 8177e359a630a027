//! On the pool master: tells the receivers of alerts what happened, and calls watch URLs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ev_core::notify::{Progress, Retry, Schedule, noted_message};
use ev_core::pool::{Command, PoolState, Target, Way};
use ev_notify::{Delivered, Guest, Message, PATIENCE};
use tokio::task::JoinSet;

use crate::app::App;
use crate::host::clock;
use crate::ops::view;
use crate::pool::member::Member;
use crate::pool::receivers::tell;

/// How often it is looked whether somebody is to be told.
const INTERVAL: Duration = Duration::from_millis(500);
/// How long the pool may take to note a message. After that, the message is not sent, and the pool master tries again.
const NOTE_TIMEOUT: Duration = Duration::from_secs(8);

/// An attempt to send a message is over.
struct Over {
    name: String,
    to: Target,
    /// `None`: nothing was sent, because the pool has not confirmed that it noted the message.
    delivered: Option<Delivered>,
}

/// Runs until the task is ended.
pub async fn run(app: Arc<App>, member: Arc<Member>) {
    let mut work = Work { app, member, receivers: BTreeMap::new(), under_way: JoinSet::new(), notes: JoinSet::new() };
    let mut ticks = tokio::time::interval(INTERVAL);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            _ = ticks.tick() => work.look(),
            Some(Ok(over)) = work.under_way.join_next() => work.over(over),
        }
    }
}

struct Work {
    app: Arc<App>,
    member: Arc<Member>,
    receivers: BTreeMap<String, Telling>,
    under_way: JoinSet<Over>,
    /// Notes for the pool state of what was sent.
    notes: JoinSet<()>,
}

/// What this master knows of one receiver.
struct Telling {
    to: Target,
    schedule: Schedule,
    /// A message is on its way.
    is_busy: bool,
    progress: Progress,
}

impl Telling {
    fn new(to: Target) -> Self {
        Self { to, schedule: Schedule::default(), is_busy: false, progress: Progress::default() }
    }
}

/// The message that must be sent now. The pool state notes its newest event first. So if this host dies, the next pool
/// master sends the same message, and not one with more events. `None`: the pool has not confirmed the note.
async fn next_message(member: &Member, name: &str, begin: Command) -> Option<Message> {
    let term = member.node.leadership().borrow().term;
    if let Err(error) = member.node.propose_in_term(term, begin, NOTE_TIMEOUT).await {
        tracing::debug!(receiver = name, %error, "a message waits until the pool has noted it");
        return None;
    }
    let state = member.state();
    let events = noted_message(&state, state.receivers.get(name)?);
    // Without events, it would be a test.
    if events.is_empty() {
        return None;
    }
    let guests = state.vms.values().map(|vm| view::vm_view(&state, vm, &member.live.reports_of(vm.id)).into());
    let mut guests: Vec<Guest> = guests.collect();
    guests.sort_by(|one, other| one.name.cmp(&other.name));
    Some(
        Message::of_present(&member.pool_name, events, &state, &guests)
            .with_authors(|author| state.author_name(author)),
    )
}

/// Sends a message. If its last attempt is refused, a summary takes its place.
async fn attempt(app: &App, member: &Member, to: &Target, message: Message, is_last: bool) -> Delivered {
    let whole = tell(app, member, to, &message, PATIENCE).await;
    if !is_last || whole.retry != Retry::Refused || message.events.is_empty() {
        return whole;
    }
    let summary = tell(app, member, to, &message.summary(), PATIENCE).await;
    if summary.answer.is_ok() { summary } else { whole }
}

impl Work {
    fn look(&mut self) {
        if !self.member.is_master() {
            // What it has sent stays known: it may be master again in a moment.
            self.member.live.receivers_tried(BTreeMap::new());
            return;
        }
        let state = self.member.state();
        // One that was changed is a new one: neither failures nor messages of the old one say anything about it.
        self.receivers
            .retain(|name, telling| state.receivers.get(name).is_some_and(|now| now.to.leads_where(&telling.to)));
        for (name, receiver) in &state.receivers {
            let telling = self.receivers.entry(name.clone()).or_insert_with(|| Telling::new(receiver.to.clone()));
            if telling.is_busy {
                continue;
            }
            let news = telling.progress.news(&state, receiver);
            // A watch URL gets no events, so it has no message that must be noted.
            let begin = telling.progress.begin(name, &news);
            let is_due = match receiver.to.way {
                Way::WatchUrl(_) => telling.schedule.is_call_due(clock::now()),
                Way::Mail(_) | Way::Snmp(_) | Way::Webhook(_) | Way::Chat(_) => {
                    telling.schedule.is_due(clock::now(), begin.is_some())
                }
            };
            if is_due {
                telling.is_busy = true;
                let (app, member) = (Arc::clone(&self.app), Arc::clone(&self.member));
                let (name, to, is_last) = (name.clone(), receiver.to.clone(), telling.schedule.is_last_attempt());
                self.under_way.spawn(async move {
                    let message = match begin {
                        Some(begin) => next_message(&member, &name, begin).await,
                        None => Some(Message::of(&member.pool_name, news)),
                    };
                    let delivered = match message {
                        Some(message) => Some(attempt(&app, &member, &to, message, is_last).await),
                        None => None,
                    };
                    Over { name, to, delivered }
                });
            }
        }
        self.tell_master();
        self.note(&state);
    }

    /// A receiver that can't be told is an alert.
    fn tell_master(&self) {
        let tried = self.receivers.iter().filter_map(|(name, telling)| {
            let trouble = telling.schedule.trouble().map(str::to_owned);
            (trouble.is_some() || telling.schedule.is_well()).then(|| (name.clone(), trouble))
        });
        self.member.live.receivers_tried(tried.collect());
    }

    /// Lets the pool state say what was sent, so that another master does not send it again.
    fn note(&mut self, state: &PoolState) {
        while self.notes.try_join_next().is_some() {}
        if !self.notes.is_empty() {
            return;
        }
        for (name, telling) in &self.receivers {
            if let Some(told) = state.receivers.get(name).and_then(|receiver| telling.progress.note(name, receiver)) {
                let member = Arc::clone(&self.member);
                self.notes.spawn(async move {
                    if let Err(error) = member.propose(told).await {
                        tracing::debug!(%error, "it is not noted yet that a message was sent");
                    }
                });
            }
        }
    }

    fn over(&mut self, over: Over) {
        let Over { name, to, delivered } = over;
        let Some(telling) = self.receivers.get_mut(&name).filter(|telling| telling.to.leads_where(&to)) else { return };
        telling.is_busy = false;
        let Some(delivered) = delivered else { return };
        telling.progress.arrived(delivered.up_to.unwrap_or_default());
        match delivered.answer {
            Ok(_) => telling.schedule.sent(clock::now()),
            Err(why) => {
                tracing::warn!(receiver = name, why, "a message did not arrive; it is sent again");
                telling.schedule.failed_with(clock::now(), why, delivered.retry);
            }
        }
    }
}
