//! One reader of the stream.
//!
//! The pool master describes the pool as it sees it. Any other host passes the pool master's lines on to its readers. While there is no pool master,
//! it describes the pool itself. Each time the source changes, readers get the whole pool again, and then its changes.

use std::collections::{BTreeSet, VecDeque};
use std::fmt::Write;
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::extract::Request;
use axum::http::header;
use axum::response::Response;
use ev_api::client::{Client, Target};
use ev_api::event::EventView;
use ev_api::lines::Lines;
use ev_api::route::Route;
use ev_api::routes::FollowPool;
use ev_api::stream::{Line, StreamFrom, VmFigures};
use ev_api::token::AdminToken;
use ev_core::ids::VmId;
use ev_core::pool::PoolState;
use jiff::Timestamp;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::answer::Instead;
use super::{auth, compressed};
use crate::feed::{Concerns, Piece, Shot};
use crate::ops::Call;
use crate::ops::alerts::events;
use crate::remote;

/// After this time without anything else, a beat is told.
const BEAT: Duration = Duration::from_secs(1);

/// How many past events a new reader gets.
const EVENTS_FIRST: u16 = 200;

/// How long the pool master may take to begin.
const MASTER_TIMEOUT: Duration = Duration::from_secs(3);

pub async fn follow(call: Call, asked: FollowPool, request: Request) -> Result<Response, Instead> {
    let reader = Reader::new(call, asked.from, auth::token(request.headers()));
    let lines = futures::stream::unfold(reader, |mut reader| async { Some((reader.next().await?, reader)) });
    // The description of a large pool contains many repetitions, and the connection to a browser can be slow.
    Ok(compressed::answer(lines, request.headers())?)
}

/// What a reader has been told so far.
#[derive(Debug, Clone, Default)]
struct Told {
    /// Run and number of the shot; `None`: it must be told everything.
    shot: Option<(String, u64)>,
    /// `None`: the last ones.
    event: Option<u64>,
}

impl Told {
    fn from(from: &StreamFrom) -> Self {
        let parts: Vec<&str> = from.since.as_deref().unwrap_or_default().split('.').collect();
        let known = match parts[..] {
            [run, shot, event] => shot.parse().ok().zip(event.parse().ok()).map(|(shot, event)| (run, shot, event)),
            _ => None,
        };
        let event: Option<u64> = known.map(|(_, _, event)| event);
        Self { shot: known.map(|(run, shot, _)| (run.to_owned(), shot)), event: from.events_since.or(event) }
    }

    /// The position in the stream. A reader that comes back sends it as `since`.
    fn at(&self) -> String {
        let (run, shot) = self.shot.clone().unwrap_or_default();
        format!("{run}.{shot}.{}", self.event.unwrap_or_default())
    }
}

pub struct Reader {
    call: Call,
    token: Option<AdminToken>,
    direct: bool,
    /// The request's own `since`. It is passed on when the pool master is asked for the first time.
    since: Option<String>,
    shots: watch::Receiver<Arc<Shot>>,
    states: watch::Receiver<Arc<PoolState>>,
    told: Told,
    /// The VMs that the reader could see at the last check. `None`: the whole pool.
    seen: Option<BTreeSet<VmId>>,
    /// Lines of the last look that are not sent yet. The next look comes when all are.
    waiting: VecDeque<Bytes>,
    figures_at: Option<Instant>,
    /// The pool master's lines, while another host is it.
    master: Option<Lines>,
}

/// Before the pool master is asked again.
const AGAIN: Duration = Duration::from_millis(100);

impl Reader {
    /// `token` is the one that the request carried.
    pub fn new(call: Call, from: StreamFrom, token: Option<AdminToken>) -> Self {
        let (shots, states) = (call.app.feed.subscribe(), call.member.states());
        Self {
            shots,
            states,
            told: Told::from(&from),
            seen: None,
            direct: from.direct,
            since: from.since,
            call,
            token,
            waiting: VecDeque::new(),
            figures_at: None,
            master: None,
        }
    }

    /// `None`: the reader may not follow the pool any more.
    pub async fn next(&mut self) -> Option<Bytes> {
        loop {
            if let Some(line) = self.waiting.pop_front() {
                return Some(line);
            }
            if self.states.has_changed().is_err() {
                return None;
            }
            self.call.caller = auth::still(&self.call)?;
            if self.knows_itself() {
                (self.master, self.since) = (None, None);
                self.look().await;
            } else if self.direct {
                return None;
            } else if let Some(line) = self.of_master().await {
                return Some(line);
            }
        }
    }

    fn knows_itself(&self) -> bool {
        let member = &self.call.member;
        member.is_master() || (member.master_api().is_none() && !self.direct)
    }

    /// The pool master's next line. If it can't be asked, this host tells what it knows itself.
    async fn of_master(&mut self) -> Option<Bytes> {
        if self.master.is_none() {
            self.master = timeout(MASTER_TIMEOUT, self.ask_master()).await.ok().flatten();
            if self.master.is_none() {
                self.look().await;
                return None;
            }
            // The pool master's first line has the whole pool. If this host has to describe the pool later, it begins with the whole pool, too. It
            // repeats the events from here on, because it does not look into the pool master's lines.
            self.told.shot = None;
            let newest = self.call.state().events.back().map_or(0, |event| event.number);
            self.told.event.get_or_insert(newest.saturating_sub(u64::from(EVENTS_FIRST)));
        }
        let line = self.master.as_mut()?.next_text().await;
        if line.is_err() {
            self.master = None;
            // It can have ended because that host is pool master no longer, which this one does not know yet.
            tokio::time::sleep(AGAIN).await;
        }
        line.ok()
    }

    async fn ask_master(&mut self) -> Option<Lines> {
        let address = self.call.member.master_api()?;
        let from = StreamFrom { since: self.since.take(), events_since: self.told.event, direct: true };
        let client = self.token.as_ref().zip(self.call.from);
        if let (Some(token), None) = (&self.token, client) {
            // As the one who asked, with no more rights.
            let client = Client::new(Target::Remote { addresses: vec![address], token: token.clone() });
            return client.follow_lines(FollowPool { from }).await.ok();
        }
        let query = serde_urlencoded::to_string(&from).ok()?;
        let request = Request::builder().uri(format!("{}?{query}", FollowPool::ROW.path)).header(header::HOST, "host");
        let request = request.body(Body::empty()).ok()?;
        let response = match client {
            Some((token, from)) => {
                remote::forward_for(&self.call.member, address, request, Some(token), from).await.ok()?
            }
            None => remote::forward(&self.call.member, address, request).await.ok()?,
        };
        response.status().is_success().then(|| Lines::new(response.into_body()))
    }

    async fn news(&mut self) {
        // The senders live as long as this host belongs to its pool. When they are gone, the next look ends the stream.
        let _ = tokio::select! {
            shot = self.shots.changed() => shot,
            state = self.states.changed() => state,
        };
    }

    /// Waits for news for up to a second, and puts it into lines.
    async fn look(&mut self) {
        let is_first = self.told.shot.is_none() && self.shots.borrow().is_fresh();
        let is_silent = !is_first && timeout(BEAT, self.news()).await.is_err();
        let shot = Arc::clone(&self.shots.borrow_and_update());
        let state = Arc::clone(&self.states.borrow_and_update());
        let seen = self.sees_now(&state);
        if self.seen != seen {
            // A role or a label has changed. So the reader can now see other objects, although these have not changed.
            (self.told.shot, self.seen) = (None, seen);
        }
        if shot.is_fresh() {
            self.tell_objects(&shot, &state);
        }
        if self.told.shot.is_some() {
            self.tell_events(&state);
            if self.figures_at != Some(shot.figures_at) {
                self.figures_at = Some(shot.figures_at);
                let vms = shot.figures.iter().filter(|figures| self.call.sees(&state, VmId(figures.vm)));
                let vms: Vec<VmFigures> = vms.cloned().collect();
                self.tell(&Line::Figures { time: Timestamp::now(), vms });
            }
        }
        if is_silent && self.waiting.is_empty() {
            self.tell(&Line::Beat { time: Timestamp::now() });
        }
    }

    fn sees_now(&self, state: &PoolState) -> Option<BTreeSet<VmId>> {
        let vms = || state.vms.keys().copied().filter(|vm| self.call.sees(state, *vm)).collect();
        (!self.call.sees_all()).then(vms)
    }

    fn tell(&mut self, line: &Line) {
        if let Ok(mut json) = serde_json::to_vec(line) {
            json.push(b'\n');
            self.waiting.push_back(json.into());
        }
    }

    fn tell_objects(&mut self, shot: &Shot, state: &PoolState) {
        // A reader that sees only a part of the pool may see another part after it reconnects. So its position names no
        // run, and it then gets all objects again.
        let run = if self.seen.is_none() { shot.run.simple().to_string() } else { String::new() };
        let is_known = |of: &str, number: u64| of == run && (shot.forgotten..=shot.number).contains(&number);
        let known = self.told.shot.as_ref().filter(|(of, number)| is_known(of, *number)).map(|(_, number)| *number);
        // The state before these lines: a reader that comes back has perhaps not got all of them.
        let at = self.told.at();
        self.told.shot = Some((run, shot.number));
        let Some(known) = known else { return self.tell_whole(shot, state) };
        for piece in shot.objects.values().filter(|piece| piece.number > known) {
            if let Some(json) = self.part(piece, state) {
                self.waiting.push_back(format!("{{\"line\":\"change\",\"at\":\"{at}\",{json}}}\n").into());
            }
        }
        for (_, id, concerns) in shot.gone.iter().filter(|(number, ..)| *number > known) {
            if self.concerns(concerns, state) {
                self.tell(&Line::Gone { at: at.clone(), id: id.clone() });
            }
        }
    }

    fn tell_whole(&mut self, shot: &Shot, state: &PoolState) {
        let mut news = events::after(&self.call, state, self.told.event);
        if self.told.event.is_none() {
            news.drain(..news.len().saturating_sub(usize::from(EVENTS_FIRST)));
        }
        self.told.event = state.events.back().map(|event| event.number).or(self.told.event);
        let (at, time) = (self.told.at(), Timestamp::now());
        let mut line = format!("{{\"line\":\"whole\",\"at\":\"{at}\",\"time\":\"{time}\",\"objects\":[");
        let objects = shot.objects.values().filter_map(|piece| self.part(piece, state));
        for (place, json) in objects.enumerate() {
            let _ = write!(line, "{}{{{json}}}", if place == 0 { "" } else { "," });
        }
        let events = serde_json::to_string(&news).unwrap_or_else(|_| "[]".to_owned());
        let _ = writeln!(line, "],\"events\":{events}}}");
        self.waiting.push_back(line.into());
    }

    /// Each event, in order, whatever else is told.
    fn tell_events(&mut self, state: &PoolState) {
        let newest = state.events.back().map(|event| event.number);
        if newest <= self.told.event {
            return;
        }
        let news: Vec<EventView> = events::after(&self.call, state, self.told.event);
        for event in news {
            self.told.event = Some(event.number);
            let at = self.told.at();
            self.tell(&Line::Event { at, event });
        }
        self.told.event = newest;
    }

    /// What this reader may know of an object.
    fn part<'a>(&self, piece: &'a Piece, state: &PoolState) -> Option<&'a str> {
        match &piece.concerns {
            Concerns::All { in_short } if !self.call.sees_all() => Some(in_short),
            concerns => self.concerns(concerns, state).then_some(&piece.json),
        }
    }

    fn concerns(&self, concerns: &Concerns, state: &PoolState) -> bool {
        match concerns {
            Concerns::All { .. } => true,
            Concerns::Vm(vm) => self.call.sees(state, *vm),
            Concerns::Named(name) => self.call.hears_of(state, name),
        }
    }
}
