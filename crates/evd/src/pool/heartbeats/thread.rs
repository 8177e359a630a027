//! The thread that sends and receives all heartbeats. It has real-time priority, so each round does only a bounded amount of work.

use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::time::Duration;

use ev_core::ids::HostId;
use ev_core::time::Instant;
use ev_wire::heartbeat::{Beat, HEARTBEAT_BYTES_MAX, Heartbeat, HeartbeatError, LARGE, LOSING, QUICK};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use tokio::sync::watch;

use super::large::LargeSender;
use super::{Heart, HeartKeys, INTERVAL, Path, ear, quick};
use crate::host::clock;

/// No heartbeat leaves when the daemon's tasks have not run for this long. A daemon that hangs must not look alive.
const HANGS_AFTER: Duration = Duration::from_millis(500);
/// After a failed bind (the address is not there yet, as a rule).
const BIND_RETRY: Duration = Duration::from_secs(1);
/// The thread sleeps for as long as it has received, if a round had more datagrams than [`DATAGRAMS_USUAL`]. So a flood gets at most
/// half of a processor.
const DATAGRAMS_USUAL: usize = 32;
/// From one socket in one round.
const DATAGRAMS_MAX: usize = 256;
/// The shortest round. It limits a flood that is too slow to fill a round.
const ROUND_MIN: Duration = Duration::from_micros(500);

/// This host's end of one path.
struct End {
    path: Path,
    address: SocketAddr,
    socket: Option<UdpSocket>,
    large: Option<LargeSender>,
    bind_at: Instant,
    beat: Beat,
    quick_beat: Beat,
}

/// When something is due that is done at even intervals.
struct Rhythm {
    interval: Duration,
    next: Instant,
}

impl Rhythm {
    /// Turns that were missed are left out.
    fn is_due(&mut self, now: Instant) -> bool {
        let is_due = now >= self.next;
        if is_due {
            let next = self.next.after(self.interval);
            self.next = if next > now { next } else { now.after(self.interval) };
        }
        is_due
    }
}

/// Returns when the sender of `worked_at` is dropped.
pub(super) fn run(heart: &Heart, worked_at: &watch::Receiver<Instant>) {
    let is_real_time = ev_priority::real_time::enter()
        .inspect_err(
            |error| tracing::warn!(%error, "no real-time priority for heartbeats, so Level 3 takes over later"),
        )
        .is_ok();
    let beat = Beat { run: clock::unix_ns_now(), sequence: 0 };
    let end = |(path, address): (Path, &_)| {
        let address = SocketAddr::new(*address, heart.port);
        End { path, address, socket: None, large: None, bind_at: Instant(0), beat, quick_beat: beat }
    };
    let mut ends: Vec<End> = (0..).zip(&heart.addresses).map(end).collect();
    let [mut ordinary, mut quick] = [INTERVAL, quick::INTERVAL].map(|interval| Rhythm { interval, next: clock::now() });
    while worked_at.has_changed().is_ok() {
        let now = clock::now();
        let works = now.since(*worked_at.borrow()) < HANGS_AFTER;
        let is_quick = is_real_time && !heart.quick.borrow().is_empty() && !*heart.has_twin.borrow();
        let (is_due, is_quick_due) = (ordinary.is_due(now), quick.is_due(now) && is_quick);
        for end in &mut ends {
            end.bind(now);
            if is_due && works {
                end.send(heart, now);
            }
            if is_quick_due && works {
                end.send_quick(heart, now);
            }
        }
        if is_due {
            heart.ear.judge_losses(now);
        }
        listen(heart, &ends, if is_quick { quick.next.min(ordinary.next) } else { ordinary.next });
    }
}

/// Waits for datagrams until that time at most, and notes them.
fn listen(heart: &Heart, ends: &[End], until: Instant) {
    let began = clock::now();
    let sockets = ends.iter().filter_map(|end| end.socket.as_ref());
    let mut watched: Vec<PollFd<'_>> = sockets.map(|socket| PollFd::new(socket, PollFlags::IN)).collect();
    let left = Timespec::try_from(until.since(began)).expect("it is at most the interval of heartbeats");
    let is_ready = poll(&mut watched, Some(&left)) != Ok(0);
    if is_ready {
        let woken = clock::now();
        let count: usize = ends.iter().map(|end| end.receive(heart)).sum();
        let now = clock::now();
        let rest = if count > DATAGRAMS_USUAL { now.since(woken) } else { ROUND_MIN.saturating_sub(now.since(began)) };
        std::thread::sleep(rest);
    }
}

impl End {
    fn bind(&mut self, now: Instant) {
        if self.socket.is_some() || now < self.bind_at {
            return;
        }
        let bind = || -> io::Result<UdpSocket> {
            let socket = UdpSocket::bind(self.address)?;
            socket.set_nonblocking(true)?;
            Ok(socket)
        };
        match bind() {
            Ok(socket) => self.socket = Some(socket),
            Err(error) => {
                tracing::warn!(own = %self.address, %error, "cannot listen for heartbeats; is the address on this host?");
                self.bind_at = now.after(BIND_RETRY);
            }
        }
    }

    fn send(&mut self, heart: &Heart, now: Instant) {
        self.beat.sequence += 1;
        heart.ear.sent(self.path, self.beat, now);
        let hosts: Vec<HostId> = heart.targets.borrow().keys().copied().collect();
        for host in hosts {
            if *heart.has_twin.borrow() {
                self.send_to(heart, host, self.path, Beat { run: ear::TWIN_RUN, ..self.beat }, None);
            } else {
                self.send_to(heart, host, self.path, self.beat, heart.ear.newest(host, self.path));
            }
        }
    }

    fn send_quick(&mut self, heart: &Heart, now: Instant) {
        self.quick_beat.sequence += 1;
        let hosts = heart.quick.borrow().clone();
        for host in hosts {
            let losing = if heart.ear.loses_quick(host, self.path, now) { LOSING } else { 0 };
            self.send_to(heart, host, self.path | QUICK | losing, self.quick_beat, heart.ear.newest(host, self.path));
            if self.quick_beat.sequence.is_multiple_of(quick::LARGE_EVERY) {
                self.send_large(heart, host);
            }
        }
    }

    fn send_large(&mut self, heart: &Heart, host: HostId) {
        self.large = self.large.take().or_else(|| LargeSender::bind(self.address.ip()).ok());
        if let (Some(large), Some(target)) = (&self.large, self.target(heart, host)) {
            let (path, received) = (self.path | QUICK | LARGE, heart.ear.newest(host, self.path));
            let heartbeat = Heartbeat { pool: heart.pool, host: heart.host, path, beat: self.quick_beat, received };
            let _ = large.send(&heartbeat, &heart.keys.borrow().own, target);
        }
    }

    fn target(&self, heart: &Heart, host: HostId) -> Option<SocketAddr> {
        heart.targets.borrow().get(&host)?.get(usize::from(self.path)).copied()
    }

    fn send_to(&self, heart: &Heart, host: HostId, path: Path, beat: Beat, received: Option<Beat>) {
        if let (Some(socket), Some(target)) = (&self.socket, self.target(heart, host)) {
            let heartbeat = Heartbeat { pool: heart.pool, host: heart.host, path, beat, received };
            let datagram = heartbeat.encode(&heart.keys.borrow().own);
            // A network that is down is what heartbeats are there to find out.
            let _ = socket.send_to(&datagram, target);
        }
    }

    /// Returns the number of datagrams.
    fn receive(&self, heart: &Heart) -> usize {
        let Some(socket) = &self.socket else { return 0 };
        let mut datagram = [0; HEARTBEAT_BYTES_MAX];
        for count in 0..DATAGRAMS_MAX {
            let Ok(length) = socket.recv(&mut datagram) else { return count };
            let decoded = decode(&datagram[..length], &heart.keys.borrow());
            match decoded {
                Ok(beat) if beat.pool == heart.pool && beat.host != heart.host => {
                    heart.ear.note(&beat, self.path, clock::now());
                }
                Ok(_) => {}
                Err(error) => tracing::debug!(%error, "a datagram on the heartbeat port was not taken"),
            }
        }
        DATAGRAMS_MAX
    }
}

fn decode(datagram: &[u8], keys: &HeartKeys) -> Result<Heartbeat, HeartbeatError> {
    let believed = keys.believed.iter().find_map(|key| Heartbeat::decode(datagram, key).ok());
    Heartbeat::decode(datagram, &keys.own).or_else(|error| believed.ok_or(error))
}
