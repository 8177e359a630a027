//! The task that owns a QMP socket: writes commands in the order of asking, hands answers to who asked, and events to
//! whoever listens. It ends with the connection; everyone who still waits is then told.

use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, OwnedFd};

use futures::StreamExt;
use rustix::net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags};
use serde_json::Value;
use tokio::io::{AsyncWriteExt, Interest};
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::{broadcast, mpsc, oneshot};
use tokio_util::codec::{FramedRead, LinesCodec};

use super::message::{Message, command_line, parse};
use super::{Event, QmpError};

/// Longest line that QEMU may send, in bytes; a longer one ends the connection. `query-qmp-schema` is about 0.3 MB.
pub(super) const LINE_BYTES_MAX: usize = 16 << 20;
/// Requests that may wait to be written; more wait in their callers.
pub(super) const REQUESTS_QUEUED_MAX: usize = 32;
/// Commands that may wait for an answer; a request beyond that ends the connection, as QEMU is then stuck.
const COMMANDS_PENDING_MAX: usize = 1024;

type Answer = oneshot::Sender<Result<Value, QmpError>>;

/// A command to be written and answered.
pub(super) struct Request {
    pub command: String,
    pub arguments: Value,
    /// QEMU gets a copy with the command.
    pub descriptor: Option<OwnedFd>,
    pub answer: Answer,
}

pub(super) type Lines = FramedRead<OwnedReadHalf, LinesCodec>;

pub(super) fn lines(half: OwnedReadHalf) -> Lines {
    FramedRead::new(half, LinesCodec::new_with_max_length(LINE_BYTES_MAX))
}

struct Pending {
    command: String,
    answer: Answer,
}

pub(super) struct Connection {
    lines: Lines,
    write: OwnedWriteHalf,
    events: broadcast::Sender<Event>,
    pending: BTreeMap<u64, Pending>,
    next_id: u64,
}

/// Why the task ended; for the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Ended {
    ByUs,
    ByQemu,
    NoQmp,
    Stuck,
}

impl Connection {
    pub(super) fn new(lines: Lines, write: OwnedWriteHalf, events: broadcast::Sender<Event>) -> Self {
        Self { lines, write, events, pending: BTreeMap::new(), next_id: 1 }
    }

    /// Serves until the connection or all handles are gone.
    pub(super) async fn run(mut self, mut requests: mpsc::Receiver<Request>) {
        let ended = loop {
            tokio::select! {
                line = self.lines.next() => match line {
                    Some(Ok(line)) => {
                        if let Err(ended) = self.take_line(&line) {
                            break ended;
                        }
                    }
                    Some(Err(_)) | None => break Ended::ByQemu,
                },
                request = requests.recv() => match request {
                    Some(request) => {
                        if let Err(ended) = self.send(request).await {
                            break ended;
                        }
                    }
                    None => break Ended::ByUs,
                },
            }
        };
        tracing::debug!(?ended, pending = self.pending.len(), "QMP connection ended");
        for (_, Pending { command, answer }) in std::mem::take(&mut self.pending) {
            let _ = answer.send(Err(QmpError::Closed { command }));
        }
    }

    fn take_line(&mut self, line: &str) -> Result<(), Ended> {
        match parse(line) {
            Some(Message::Answer { id, result }) => {
                let Some(Pending { command, answer }) = self.pending.remove(&id) else {
                    return Ok(());
                };
                let result = result.map_err(|refusal| QmpError::Refused {
                    command,
                    class: refusal.class,
                    description: refusal.desc,
                });
                // The asker may have given up by now.
                let _ = answer.send(result);
                Ok(())
            }
            Some(Message::Event(event)) => {
                tracing::debug!(kind = ?event.kind, "QMP event");
                // Nobody may be listening.
                let _ = self.events.send(event);
                Ok(())
            }
            Some(Message::Greeting) => Ok(()),
            Some(Message::NotUnderstood(refusal)) => {
                tracing::warn!(class = refusal.class, description = refusal.desc, "QEMU did not understand us");
                Err(Ended::NoQmp)
            }
            None => {
                tracing::warn!("QEMU sent a line that is not QMP");
                Err(Ended::NoQmp)
            }
        }
    }

    async fn send(&mut self, Request { command, arguments, descriptor, answer }: Request) -> Result<(), Ended> {
        if self.pending.len() >= COMMANDS_PENDING_MAX {
            return Err(Ended::Stuck);
        }
        let line = command_line(self.next_id, &command, &arguments);
        self.pending.insert(self.next_id, Pending { command, answer });
        self.next_id += 1;
        let sent = match descriptor {
            Some(descriptor) => self.send_with(line.as_bytes(), &descriptor).await.map_err(|_| Ended::ByQemu)?,
            None => 0,
        };
        self.write.write_all(&line.as_bytes()[sent..]).await.map_err(|_| Ended::ByQemu)
    }

    /// Sends the descriptor with the first bytes, and returns their number.
    async fn send_with(&self, bytes: &[u8], descriptor: &OwnedFd) -> io::Result<usize> {
        let socket: &UnixStream = self.write.as_ref();
        let send = || {
            let (mut space, descriptors) =
                ([MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))], [descriptor.as_fd()]);
            let mut control = SendAncillaryBuffer::new(&mut space);
            control.push(SendAncillaryMessage::ScmRights(&descriptors));
            Ok(rustix::net::sendmsg(socket, &[IoSlice::new(bytes)], &mut control, SendFlags::NOSIGNAL)?)
        };
        socket.async_io(Interest::WRITABLE, send).await
    }
}
