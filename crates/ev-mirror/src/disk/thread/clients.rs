//! The NBD clients of a disk: QEMU, or any other.

use std::collections::VecDeque;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{UnixListener, UnixStream};

use ev_engines::mirror::{Durability, Extent, Input, OpId, Write, WriteKind};
use ev_sockets::Sockets;

use super::Thread;
use super::engine::Engine;
use super::ops::Origin;
use super::ring::{self, Tag};
use super::slots::Slots;
use crate::buffer::{IoBuffer, SendQueue};
use crate::disk::spec::{DiskSpec, OpenError};
use crate::nbd::{Allocation, AllocationExtent, Connection, DoneReply, Export, NbdError, ReadReply, Request, Zeroing};
use crate::pipe::Pipe;

/// Requests of all clients under way at once. More are left in the clients' sockets until some are done.
const REQUESTS_MAX: usize = 256;
/// Bytes of requests under way at once; one request more is always taken.
const REQUEST_BYTES_MAX: u64 = 128 << 20;
/// Clients at once; one more is turned away.
const CLIENTS_MAX: usize = 32;
/// With Linux's usual 208 KiB, both sides would wake each other five times for a read or a write of 1 MiB.
const SEND_BYTES: usize = 2 << 20;

/// All clients, and their requests.
#[derive(Default)]
pub struct Clients {
    listener: Option<UnixListener>,
    /// Whether clients are taken.
    serving: bool,
    accepting: bool,
    slots: Slots<Client>,
    requests: usize,
    request_bytes: u64,
    /// Answers that wait for the gate, in order.
    held: VecDeque<(u32, Reply, Verdict)>,
    read_bytes: u64,
    write_bytes: u64,
}

impl Clients {
    pub fn listen(spec: &DiskSpec) -> Result<Self, OpenError> {
        Ok(Self { listener: listen(spec)?, ..Self::default() })
    }

    pub fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    /// How many are under way.
    pub fn requests(&self) -> usize {
        self.requests
    }

    pub fn have_held_answers(&self) -> bool {
        !self.held.is_empty()
    }

    pub fn read_bytes(&self) -> u64 {
        self.read_bytes
    }

    pub fn write_bytes(&self) -> u64 {
        self.write_bytes
    }
}

/// One client.
struct Client {
    socket: UnixStream,
    connection: Connection,
    out: SendQueue,
    receiving: bool,
    sending: bool,
    /// Its requests under way.
    requests: usize,
    /// Nothing more is taken from it; it goes when nothing of it is under way.
    leaving: bool,
}

/// How a request is answered.
pub enum Reply {
    Read(ReadReply),
    Done(DoneReply),
}

/// A request that waits for the gate, or has been answered.
pub enum Verdict {
    Done,
    Data(IoBuffer),
    Piped(Pipe),
    Failed,
}

/// The disk's NBD socket. It is there as soon as the disk is open, so that the AM can give it to QEMU's user.
fn listen(spec: &DiskSpec) -> Result<Option<UnixListener>, OpenError> {
    let Some(path) = &spec.nbd_socket else { return Ok(None) };
    let _absent_is_fine = std::fs::remove_file(path);
    let bound = UnixListener::bind(path).and_then(|listener| {
        listener.set_nonblocking(true)?;
        Ok(listener)
    });
    bound.map(Some).map_err(|source| OpenError::NbdSocket { path: path.clone(), source })
}

impl Thread {
    /// Takes NBD clients while this host has a role for the disk. Others wait in the socket's queue until it has.
    pub fn serve(&mut self, serve: bool) {
        self.clients.serving = serve;
        if !serve {
            self.turn_out_all();
        }
    }

    /// QEMU connects again, and asks again for what was not answered.
    pub fn turn_out_all(&mut self) {
        for number in self.clients.slots.numbers() {
            self.turn_out(number);
        }
    }

    /// Ends the poll that is under way on the socket.
    pub fn stop_listening(&mut self) {
        self.serve(false);
        if let Some(listener) = self.clients.listener.take() {
            let _ = rustix::net::shutdown(&listener, rustix::net::Shutdown::Both);
        }
    }

    pub fn pump_listener(&mut self) -> io::Result<()> {
        let Some(listener) = &self.clients.listener else { return Ok(()) };
        if self.clients.serving && !self.clients.accepting {
            self.clients.accepting = true;
            self.ring.poll(listener.as_raw_fd(), Tag::Accept)?;
        }
        Ok(())
    }

    pub fn accept(&mut self) {
        self.clients.accepting = false;
        if !self.clients.serving {
            return;
        }
        while let Some(Ok((socket, _))) = self.clients.listener.as_ref().map(UnixListener::accept) {
            if self.clients.slots.numbers().len() >= CLIENTS_MAX {
                tracing::warn!(disk = %self.spec.disk, "too many NBD clients; one was turned away");
                continue;
            }
            if let Err(error) = self.enlarge_both_ends(&socket) {
                tracing::debug!(disk = %self.spec.disk, %error, "an NBD socket keeps its small buffer; large requests are slower");
            }
            let mut out = SendQueue::default();
            let export = Export { name: self.export_name(), size_bytes: self.spec.size_bytes };
            let connection = Connection::new(export, &mut out);
            self.clients.slots.insert(Client {
                socket,
                connection,
                out,
                receiving: false,
                sending: false,
                requests: 0,
                leaving: false,
            });
        }
    }

    fn enlarge_both_ends(&self, socket: &UnixStream) -> io::Result<()> {
        rustix::net::sockopt::set_socket_send_buffer_size_force(socket, SEND_BYTES)?;
        let client = ev_sockets::peer(socket)?;
        let path = self.spec.nbd_socket.as_ref().ok_or(io::ErrorKind::NotFound)?;
        ev_sockets::enlarge(client, Sockets::ConnectedTo(path.as_os_str().as_bytes()), SEND_BYTES)
    }

    fn export_name(&self) -> String {
        self.spec.disk.to_string()
    }

    /// Takes requests, sends replies, and lets go of clients that are done.
    pub fn pump_clients(&mut self) -> io::Result<()> {
        for number in self.clients.slots.numbers() {
            self.take_requests(number);
            self.send_replies(number)?;
            let room = self.has_room();
            let Some(client) = self.clients.slots.get_mut(number) else { continue };
            if !client.receiving && !client.leaving && room {
                client.receiving = true;
                let socket = client.socket.as_raw_fd();
                self.ring.receive(socket, client.connection.space(), Tag::ClientReceive(number))?;
            }
            // At the end nothing is waited for that may never be answered; the client asks the next process again.
            let answered = client.requests == 0 || self.ending;
            if client.leaving && !client.receiving && !client.sending && answered {
                self.clients.slots.remove(number);
            }
        }
        Ok(())
    }

    /// Sends at once what the socket takes, and the rest by the ring.
    fn send_replies(&mut self, number: u32) -> io::Result<()> {
        while let Some(client) = self.clients.slots.get_mut(number)
            && !client.sending
            && !client.out.is_empty()
        {
            if let Some(pipe) = client.out.front_pipe() {
                client.sending = true;
                let socket = client.socket.as_raw_fd();
                return self.ring.splice(pipe.outlet(), None, socket, pipe.bytes(), Tag::ClientSend(number));
            }
            match ring::send_now(&client.socket, client.out.front()) {
                Ok(Some(count)) => client.out.sent(count, &mut self.pool),
                Ok(None) => {
                    client.sending = true;
                    let socket = client.socket.as_raw_fd();
                    return self.ring.send(socket, client.out.front(), Tag::ClientSend(number));
                }
                Err(_) => {
                    client.out = SendQueue::default();
                    self.turn_out(number);
                }
            }
        }
        Ok(())
    }

    fn turn_out(&mut self, number: u32) {
        if let Some(client) = self.clients.slots.get_mut(number) {
            client.leaving = true;
            let _ = client.socket.shutdown(std::net::Shutdown::Both);
        }
    }

    pub fn client_received(&mut self, number: u32, result: io::Result<u32>) {
        let Some(client) = self.clients.slots.get_mut(number) else { return };
        client.receiving = false;
        match result {
            Ok(count) if count > 0 => client.connection.received(usize::try_from(count).expect("usize holds 32 bits")),
            Ok(_) | Err(_) => self.turn_out(number),
        }
    }

    pub fn client_sent(&mut self, number: u32, result: io::Result<u32>) {
        let Some(client) = self.clients.slots.get_mut(number) else { return };
        client.sending = false;
        match result {
            Ok(count @ 1..) if client.out.front_pipe().is_some() => client.out.spliced(count, &mut self.pipes),
            Ok(count @ 1..) => client.out.sent(usize::try_from(count).expect("usize holds 32 bits"), &mut self.pool),
            Ok(0) | Err(_) => {
                client.out = SendQueue::default();
                self.turn_out(number);
            }
        }
    }

    /// Whether another request may be taken.
    fn has_room(&self) -> bool {
        let limits = self.clients.requests < REQUESTS_MAX && self.clients.request_bytes < REQUEST_BYTES_MAX;
        // What comes while the role changes is for the new one.
        limits && self.roles.is_set() && !self.is_too_far_ahead() && !self.earlier_writes_wait()
    }

    /// Whether a client that is gone has left writes under way, perhaps because storage is slow or full. They would change what the next guest has
    /// read, so it is served after them.
    fn earlier_writes_wait(&self) -> bool {
        self.clients.slots.values().any(|client| client.leaving && client.requests > 0)
    }

    /// Takes what has come from a client, as long as there is room for more.
    fn take_requests(&mut self, number: u32) {
        while self.has_room() {
            let Some(client) = self.clients.slots.get_mut(number) else { return };
            if client.receiving || client.leaving {
                return;
            }
            match client.connection.next(&mut client.out, &mut self.pool) {
                Ok(Some(Request::Disconnect)) => {
                    client.leaving = true;
                    return;
                }
                Ok(Some(request)) => self.begin(number, request),
                Ok(None) => return,
                Err(error) => {
                    tracing::warn!(disk = %self.spec.disk, %error, "an NBD client was disconnected");
                    self.turn_out(number);
                    return;
                }
            }
        }
    }

    fn begin(&mut self, client: u32, request: Request) {
        match request {
            Request::Read { extent, reply } => {
                let op = self.guest_op(client, Reply::Read(reply), None, extent.length);
                self.input(Input::Read { op, extent });
            }
            Request::Write { extent, data, durability, reply } => {
                let op = self.guest_op(client, Reply::Done(reply), Some(data), extent.length);
                self.guest_write(op, extent, WriteKind::Data, durability);
            }
            Request::WriteZeroes { extent, zeroing, durability, reply } => {
                let op = self.guest_op(client, Reply::Done(reply), None, 0);
                self.guest_write(op, extent, kind_of(zeroing), durability);
            }
            Request::Trim { extent, durability, reply } => {
                let op = self.guest_op(client, Reply::Done(reply), None, 0);
                self.guest_trim(op, extent, durability);
            }
            Request::Flush { reply } => {
                let op = self.guest_op(client, Reply::Done(reply), None, 0);
                self.in_order(|order, out| order.flush(op, out));
            }
            Request::BlockStatus { extent, reply } => {
                let extents = self.allocation(extent);
                if let Some(client) = self.clients.slots.get_mut(client) {
                    reply.extents(extents, &mut client.out);
                }
            }
            Request::Disconnect => unreachable!("handled by the caller"),
        }
    }

    pub(super) fn guest_write(&mut self, op: OpId, extent: Extent, kind: WriteKind, durability: Durability) {
        self.clients.write_bytes += u64::from(extent.length);
        self.in_order(|order, _| order.write(op, Write { extent, kind, durability }));
    }

    fn guest_op(&mut self, client: u32, reply: Reply, data: Option<IoBuffer>, bytes: u32) -> OpId {
        if let Some(client) = self.clients.slots.get_mut(client) {
            client.requests += 1;
        }
        self.clients.requests += 1;
        self.clients.request_bytes += u64::from(bytes);
        if matches!(reply, Reply::Read(_)) {
            self.clients.read_bytes += u64::from(bytes);
        }
        // On a replica the coordinator's numbers count.
        let first = if matches!(self.engine, Engine::Replica(_)) { OpId::BESIDE } else { 0 };
        self.ops.add(first, Origin::Guest { client, reply, bytes }, data)
    }

    /// A flush that the AM asked for.
    pub(super) fn flush_for(&mut self, origin: Origin) {
        let op = self.ops.add(0, origin, None);
        self.input(Input::Flush { op });
    }

    /// An input that only a coordinator takes; fails what it was about otherwise.
    pub(super) fn input(&mut self, input: Input) {
        let now = ev_wire::lease::boot_time();
        match &mut self.engine {
            Engine::Coordinator(coordinator) => coordinator.step(now, input, &mut self.actions),
            Engine::Replica(_) => self.serve_beside(input),
            Engine::Idle(_) => match input {
                Input::Read { op, .. } | Input::Write { op, .. } | Input::Flush { op } => {
                    self.actions.push(ev_engines::mirror::Action::Fail { op });
                }
                Input::LocalDone { .. }
                | Input::LocalLost
                | Input::LocalHashes { .. }
                | Input::Committed { .. }
                | Input::SuperblockStored { .. }
                | Input::LinkUp
                | Input::LinkDown
                | Input::Received(_)
                | Input::Record(_)
                | Input::Tick
                | Input::Verify { .. }
                | Input::MarkEpoch { .. }
                | Input::CatchUp
                | Input::EndAhead
                | Input::WasAhead
                | Input::NothingProposed(_)
                | Input::ReliedOn { .. }
                | Input::Room(_)
                | Input::Hold
                | Input::Snapshot { .. }
                | Input::Release
                | Input::Grown { .. }
                | Input::Tidy => {}
            },
        }
    }

    /// Whether a guest may hear of what was done. While it writes ahead, what it does with that knowledge is held where it would be
    /// seen; and whoever asks a replica is no guest yet.
    fn lets_out(&self) -> bool {
        let may = self.gate.is_open() || self.is_ahead() || matches!(self.engine, Engine::Replica(_));
        may && !self.pausing.withholds_answers()
    }

    /// Ends an operation towards whoever asked for it. A guest hears of it only while the gate is open.
    pub fn conclude(&mut self, op: OpId, verdict: Verdict) {
        let Some(origin) = self.ops.replace_origin(op, Origin::Engine) else { return };
        let ok = !matches!(verdict, Verdict::Failed);
        match origin {
            Origin::Guest { client, reply, bytes } => {
                self.answer_guest(client, reply, bytes, verdict);
                self.in_order(|order, _| order.ended(op, ok));
            }
            Origin::Barrier => self.in_order(|order, _| order.ended(op, ok)),
            Origin::Control(done) if matches!(verdict, Verdict::Done) => {
                // At once: a partner that goes now has flushed, and later the log would have to name what it may lack.
                self.coordinate(Input::Tidy);
                self.ticks.answer_when_tidy(done);
            }
            Origin::Control(done) => {
                let _ = done.try_send(false);
            }
            Origin::Sync(done) => {
                let _ = done.try_send(matches!(verdict, Verdict::Done));
            }
            Origin::Engine => {}
        }
        self.ops.forget(op, &mut self.pool);
    }

    /// Answers a request of the guest as soon as the guest may hear of it.
    pub(super) fn answer_guest(&mut self, client: u32, reply: Reply, bytes: u32, verdict: Verdict) {
        self.clients.requests -= 1;
        self.clients.request_bytes -= u64::from(bytes);
        if self.clients.held.is_empty() && self.lets_out() {
            self.answer(client, reply, verdict);
        } else {
            self.clients.held.push_back((client, reply, verdict));
        }
    }

    /// Lets out what waited for the gate.
    pub fn release_held(&mut self) {
        while !self.clients.held.is_empty() && self.lets_out() {
            if let Some((client, reply, verdict)) = self.clients.held.pop_front() {
                self.answer(client, reply, verdict);
            }
        }
    }

    fn answer(&mut self, number: u32, reply: Reply, verdict: Verdict) {
        let Some(client) = self.clients.slots.get_mut(number) else { return };
        client.requests -= 1;
        let out = &mut client.out;
        match (reply, verdict) {
            (Reply::Read(reply), Verdict::Data(buffer)) => reply.data(buffer, out, &mut self.pool),
            (Reply::Read(reply), Verdict::Piped(pipe)) => reply.piped(pipe, out),
            (Reply::Read(reply), Verdict::Done | Verdict::Failed) => reply.fail(NbdError::Io, out),
            (Reply::Done(reply), Verdict::Done) => reply.done(out),
            (Reply::Done(reply), Verdict::Data(_) | Verdict::Piped(_) | Verdict::Failed) => {
                reply.fail(NbdError::Io, out)
            }
        }
    }

    /// Which parts are holes, as far as this host's replica knows and counts.
    fn allocation(&self, extent: Extent) -> Vec<AllocationExtent> {
        let all = |allocation| vec![AllocationExtent { length: extent.length, allocation }];
        if self.engine.local_state() != ev_types::report::ReplicaState::Online {
            return all(Allocation::Data);
        }
        super::holes::within(self.store.replica_file(), extent).unwrap_or_else(|_| all(Allocation::Data))
    }
}

fn kind_of(zeroing: Zeroing) -> WriteKind {
    match zeroing {
        Zeroing::MayDeallocate => WriteKind::Zeroes,
        Zeroing::KeepAllocated => WriteKind::ZeroesAllocated,
    }
}
