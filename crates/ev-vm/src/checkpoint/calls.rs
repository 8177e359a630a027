//! A pause by direct calls of the preloaded library (`ev-ramtrack/src/pause/mod.rs` has the messages).
//!
//! QEMU can send anything here. That can only harm its own guest.

use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::FileExt;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketType, recv, send, sockopt};
use rustix::process::{PidfdGetfdFlags, pidfd_getfd};
use rustix::time::{ClockId, clock_gettime};

use super::capture::{CaptureError, PAUSE_TIME_MAX};
use super::control::{Control, Stop};
use super::short_state::ShortState;
use crate::qmp::QmpError;
use crate::ram::GuestMemory;

/// More than the library sends.
const ANSWER_BYTES_MAX: usize = 1 << 10;

#[derive(Debug, Clone, Copy)]
enum Kind {
    Stop,
    Save,
    Resume,
}

impl Kind {
    fn number(self) -> u32 {
        match self {
            Self::Stop => 1,
            Self::Save => 2,
            Self::Resume => 3,
        }
    }

    fn command(self) -> String {
        match self {
            Self::Stop => "direct stop",
            Self::Save => "direct save",
            Self::Resume => "direct resume",
        }
        .to_owned()
    }
}

/// An order that is not answered yet.
#[derive(Debug, Clone, Copy)]
struct Order {
    kind: Kind,
    number: u32,
    given: Instant,
}

#[derive(Debug)]
pub(super) struct Calls {
    /// The socket that QEMU keeps for us.
    socket: OwnedFd,
    /// Readable when QEMU has ended. The socket does not tell, because this process has kept one end open.
    process: OwnedFd,
    next_number: u32,
    open: Option<Order>,
    save_deadline: Instant,
    saved: ShortState,
    last_resume: Duration,
}

impl Calls {
    /// `socket`: the number of QEMU's descriptor.
    pub(super) fn open(pid: u32, socket: i32) -> io::Result<Self> {
        let process = ev_sockets::process(pid)?;
        let socket = pidfd_getfd(&process, socket, PidfdGetfdFlags::empty())?;
        if sockopt::socket_domain(&socket)? != AddressFamily::UNIX
            || sockopt::socket_type(&socket)? != SocketType::SEQPACKET
        {
            return Err(io::ErrorKind::InvalidData.into());
        }
        Ok(Self {
            socket,
            process,
            // Answers to an earlier capture may still come.
            next_number: uuid::Uuid::new_v4().as_fields().0,
            open: None,
            save_deadline: Instant::now(),
            saved: ShortState::default(),
            last_resume: Duration::ZERO,
        })
    }

    fn order(&mut self, kind: Kind) -> Result<(), QmpError> {
        let order = Order { kind, number: self.next_number, given: Instant::now() };
        self.next_number = order.number.wrapping_add(1);
        let message = [order.number, kind.number()].map(u32::to_le_bytes);
        let sent = send(&self.socket, message.as_flattened(), SendFlags::DONTWAIT | SendFlags::NOSIGNAL);
        self.open = sent.is_ok().then_some(order);
        sent.map(drop).map_err(|_| QmpError::Closed { command: kind.command() })
    }

    /// Waits for the answer to the newest order. Returns its errno, or the numbers behind that.
    fn answer(&mut self, deadline: Instant) -> Result<Result<Vec<u32>, Errno>, QmpError> {
        let Order { kind, number, .. } = self.open.expect("an order was given");
        let mut bytes = [0; ANSWER_BYTES_MAX];
        loop {
            let length = match recv(&self.socket, &mut bytes[..], RecvFlags::DONTWAIT) {
                Ok((length @ 1.., _)) => length,
                Err(Errno::AGAIN | Errno::INTR) => 0,
                Ok(_) | Err(_) => return Err(QmpError::Closed { command: kind.command() }),
            };
            let mut numbers = bytes[..length].as_chunks().0.iter().copied().map(u32::from_le_bytes);
            if numbers.next() == Some(number) {
                self.open = None;
                return match numbers.next().ok_or(QmpError::Protocol)? {
                    0 => Ok(Ok(numbers.collect())),
                    errno @ 1..4096 => Ok(Err(Errno::from_raw_os_error(errno.cast_signed()))),
                    _ => Err(QmpError::Protocol),
                };
            }
            self.sleep(kind, deadline)?;
        }
    }

    /// Until something can be read.
    fn sleep(&self, kind: Kind, deadline: Instant) -> Result<(), QmpError> {
        let Some(left) = deadline.checked_duration_since(Instant::now()) else {
            return Err(QmpError::TimedOut { command: kind.command(), waited: PAUSE_TIME_MAX });
        };
        let mut both = [&self.socket, &self.process].map(|fd| PollFd::new(fd, PollFlags::IN));
        // The next read meets an error again.
        let _ = poll(&mut both, Timespec::try_from(left).ok().as_ref());
        if both[1].revents().is_empty() { Ok(()) } else { Err(QmpError::Closed { command: kind.command() }) }
    }
}

fn refused(kind: Kind, errno: Errno) -> QmpError {
    QmpError::Refused { command: kind.command(), class: "GenericError".to_owned(), description: errno.to_string() }
}

/// `at_us` is the low 32 bits of a reading of the boot-time clock.
fn age_of(at_us: u32) -> Duration {
    let now = Duration::try_from(clock_gettime(ClockId::Boottime)).unwrap_or_default();
    let now_us = u32::try_from(now.as_micros() % (1 << 32)).unwrap_or_default();
    Duration::from_micros(now_us.wrapping_sub(at_us).into())
}

impl Control for Calls {
    /// Waits until the guest has resumed.
    fn be_ready(&mut self) -> Result<(), QmpError> {
        let Some(Order { given, .. }) = self.open else { return Ok(()) };
        let numbers = self.answer(Instant::now() + PAUSE_TIME_MAX)?.map_err(|errno| refused(Kind::Resume, errno))?;
        // This thread has handed the checkpoint over meanwhile, so the answer can be old.
        let age = numbers.first().map_or(Duration::ZERO, |at_us| age_of(*at_us));
        self.last_resume = given.elapsed().saturating_sub(age).min(PAUSE_TIME_MAX);
        Ok(())
    }

    fn begin_stop(&mut self) -> Result<(), QmpError> {
        self.order(Kind::Stop)
    }

    fn end_stop(&mut self, deadline: Instant) -> Result<Stop, QmpError> {
        match self.answer(deadline)? {
            Ok(_) => Ok(Stop::Stopped),
            Err(Errno::SRCH) => Ok(Stop::NotRunning),
            Err(errno) => Err(refused(Kind::Stop, errno)),
        }
    }

    fn begin_save(&mut self, deadline: Instant) -> Result<(), QmpError> {
        self.save_deadline = deadline;
        self.order(Kind::Save)
    }

    fn end_save(&mut self) -> Result<(), QmpError> {
        let numbers = self.answer(self.save_deadline)?.map_err(|errno| refused(Kind::Save, errno))?;
        self.saved = ShortState::parse(&numbers).ok_or(QmpError::Protocol)?;
        Ok(())
    }

    /// Does not wait, so that the checkpoint can be sent meanwhile. QEMU carries the order out whatever becomes of this process.
    fn resume(&mut self) -> Result<Instant, QmpError> {
        self.order(Kind::Resume)?;
        Ok(Instant::now() + self.last_resume)
    }

    fn stay(&mut self) -> Result<(), QmpError> {
        Ok(())
    }

    fn read_state(&self, memory: &GuestMemory, into: &mut Vec<u8>) -> Result<(), CaptureError> {
        self.saved.fill_in(into, |room| {
            memory.state_file().read_exact_at(room, 0).map_err(|source| CaptureError::ReadState { source })
        })
    }
}
