//! In a pool of two hosts that has an isolation address: asks the address and the other host, and lets this host continue alone when
//! `ev_core::isolation` says so.

use std::collections::VecDeque;
use std::io;
use std::net::IpAddr;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use ev_core::ids::HostId;
use ev_core::isolation::{ASK_INTERVAL, CONFIRM_INTERVAL, Isolation, SILENCE};
use ev_core::time::Instant;
use ev_net::Ping;
use tokio::task::JoinSet;
use tokio::time::MissedTickBehavior;
use uuid::Uuid;

use crate::app::App;
use crate::host::clock;
use crate::pool::alone;
use crate::pool::member::Member;

/// How often this host checks whether it continues alone.
const TICK: Duration = Duration::from_millis(50);
/// How long the other host may take to confirm that both belong together.
const CONFIRM_TIMEOUT: Duration = Duration::from_millis(400);
/// The number of requests to the address that can still be answered.
const QUESTIONS_MAX: usize = 32;

/// Runs until the task is ended, or until this host continues alone.
pub async fn watch(app: Arc<App>, member: Arc<Member>) {
    let mut ticks = tokio::time::interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut watch: Option<Watch> = None;
    loop {
        ticks.tick().await;
        let state = member.state();
        let address = state.settings.isolation_address.filter(|_| state.decides_by_isolation());
        let partner = state.hosts().map(|host| host.id).find(|host| *host != member.host);
        let Some((address, partner)) = address.zip(partner) else {
            watch = None;
            set_reaches(&member, None);
            continue;
        };
        let known = watch.take().filter(|known| (known.address, known.partner) == (address, partner));
        let watch = watch.insert(known.unwrap_or_else(|| Watch::new(address, partner)));
        if watch.look(app.config.management_address, &member) {
            tracing::warn!(%address, "the other host is silent, and the isolation address answers: this host continues alone");
            // This task ends with the membership.
            tokio::spawn(alone::continue_by_rule(Arc::clone(&app), Arc::clone(&member), partner, clock::now()));
            return;
        }
    }
}

fn set_reaches(member: &Member, reaches: Option<bool>) {
    *member.reaches_isolation.lock().unwrap_or_else(PoisonError::into_inner) = reaches;
}

struct Watch {
    address: IpAddr,
    partner: HostId,
    began: Instant,
    isolation: Isolation,
    /// `None`: no question can be sent now.
    ping: Option<Ping>,
    /// The last questions to the address, and when each was sent.
    questions: VecDeque<(u16, Instant)>,
    confirming: JoinSet<Option<Instant>>,
    confirm_asked: Instant,
    /// Whether the log says already that this host waits for the other one.
    has_told: bool,
}

impl Watch {
    fn new(address: IpAddr, partner: HostId) -> Self {
        Self {
            address,
            partner,
            began: clock::now(),
            isolation: Isolation::default(),
            ping: None,
            questions: VecDeque::new(),
            confirming: JoinSet::new(),
            confirm_asked: Instant(0),
            has_told: false,
        }
    }

    /// Whether this host continues alone now.
    fn look(&mut self, own: IpAddr, member: &Arc<Member>) -> bool {
        let now = clock::now();
        if let Some(at) = member.last_life(self.partner) {
            self.isolation.heard(at);
        }
        self.ask_address(own, now);
        self.ask_partner(member, now);
        let reaches = self.isolation.reaches_address(now);
        set_reaches(member, (reaches || now.since(self.began) >= SILENCE).then_some(reaches));
        let continues = self.isolation.may_continue(now) && member.node.partner() == Some(self.partner);
        self.tell(member, now, continues);
        continues
    }

    fn ask_address(&mut self, own: IpAddr, now: Instant) {
        let answered = self.ping.as_ref().map(Ping::answered).unwrap_or_default();
        for (number, at) in &self.questions {
            if answered.contains(number) {
                self.isolation.answered(*at);
            }
        }
        let last = self.questions.back().copied();
        if last.is_some_and(|(_, at)| now.since(at) < ASK_INTERVAL) {
            return;
        }
        let number = last.map_or(0, |(number, _)| number.wrapping_add(1));
        if let Err(error) = self.send(own, number) {
            tracing::debug!(%error, address = %self.address, "the isolation address was not asked; will retry");
            // The route to the address may have changed.
            self.ping = None;
        }
        self.questions.push_back((number, now));
        if self.questions.len() > QUESTIONS_MAX {
            self.questions.pop_front();
        }
    }

    fn send(&mut self, own: IpAddr, number: u16) -> io::Result<()> {
        if self.ping.is_none() {
            let [a, b, ..] = *Uuid::new_v4().as_bytes();
            self.ping = Some(Ping::new(own, self.address, u16::from_be_bytes([a, b]))?);
        }
        self.ping.as_ref().map_or(Ok(()), |ping| ping.ask(number))
    }

    /// Asks the other host to confirm that both vote in the same pool, while they do.
    fn ask_partner(&mut self, member: &Arc<Member>, now: Instant) {
        while let Some(answered) = self.confirming.try_join_next() {
            if let Ok(Some(asked)) = answered {
                self.isolation.confirmed(asked);
            }
        }
        let is_due = self.confirming.is_empty() && now.since(self.confirm_asked) >= CONFIRM_INTERVAL;
        if is_due && member.node.partner() == Some(self.partner) {
            self.confirm_asked = now;
            let (node, partner) = (member.node.clone(), self.partner);
            self.confirming.spawn(async move { node.is_confirmed_by(partner, CONFIRM_TIMEOUT).await.then_some(now) });
        }
    }

    /// Logs why VMs wait.
    fn tell(&mut self, member: &Member, now: Instant, continues: bool) {
        let is_silent = member.last_life(self.partner).is_none_or(|at| now.since(at) >= SILENCE + TICK);
        if is_silent && !continues && !self.has_told {
            tracing::warn!(
                address = %self.address,
                "the other host is silent, and this host may not continue alone, because the isolation address did not answer all the time, or \
                 because this host has not been in touch with the other one since its start. Protected VMs wait for the other host"
            );
        }
        self.has_told = is_silent;
    }
}
