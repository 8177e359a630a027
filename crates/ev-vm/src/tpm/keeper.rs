//! Passes all bytes between QEMU and `swtpm`, and stores the TPM's state before the guest gets an answer.

use std::fs;
use std::io::{self, IoSlice, IoSliceMut, Read, Write};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use rustix::event::{PollFd, PollFlags, poll};
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage, SendFlags,
    recvmsg, sendmsg,
};

use super::SWTPM;
use super::disk::Area;
use super::slots::{self, Found, SLOT_BYTES};
use crate::child::{ChildSpec, spawn};

/// Each keeper has a folder whose name begins so, in QEMU's folder. Its process id follows.
pub(super) const FOLDER: &str = "tpm-";
/// The file in which `swtpm` has all that outlasts a power cut.
const STATE_FILE: &str = "tpm2-00.permall";
/// How two commands of the control channel begin (`tpm_ioctl.h`). QEMU sends them in this order when it loads a checkpoint.
const SET_STATEBLOB: [u8; 4] = 13_u32.to_be_bytes();
const INIT: [u8; 4] = 2_u32.to_be_bytes();
const BUFFER_BYTES: usize = 64 << 10;

/// Keeps the disk in step with the file of `swtpm`.
struct Store {
    file: PathBuf,
    /// `None`: the guest never runs.
    area: Option<Area>,
    /// What both slots are known to have.
    stored: Vec<u8>,
}

impl Store {
    fn load(&mut self) -> io::Result<()> {
        let Some(area) = &mut self.area else { return Ok(()) };
        match slots::find(&area.read()) {
            Found::Nothing => Ok(()),
            Found::State(state) => fs::write(&self.file, state),
            Found::Damaged => Err(io::Error::other(
                "the state of the TPM is damaged on the firmware disk: compare the replicas (ev disk-verify), or go \
                 back to a snapshot",
            )),
        }
    }

    /// Waits for as long as the disk does.
    fn save(&mut self) -> io::Result<()> {
        let state = match fs::read(&self.file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            state => state?,
        };
        let Some(area) = self.area.as_mut().filter(|_| state != self.stored) else { return Ok(()) };
        let mut slot = slots::encode(&state).ok_or_else(|| io::Error::other("the TPM's state is too long"))?;
        if self.stored.is_empty()
            && let Some(mut older) = slots::only_in_first(&area.read()).and_then(slots::encode)
        {
            area.write(SLOT_BYTES, &mut older);
        }
        for at in [0, SLOT_BYTES] {
            area.write(at, &mut slot);
        }
        self.stored = state;
        Ok(())
    }
}

fn save(store: &Mutex<Store>) -> io::Result<()> {
    store.lock().unwrap_or_else(PoisonError::into_inner).save()
}

/// `place`: where the state is stored, and whether the TPM begins with what is there.
pub fn run(place: Option<(Area, bool)>) -> io::Result<()> {
    rustix::thread::set_name(c"ev-tpm")?;
    // QEMU has the same user, and could otherwise leave its filter of system calls through this process.
    rustix::process::set_dumpable_behavior(rustix::process::DumpableBehavior::NotDumpable)?;
    let qemu = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    let folder = new_folder()?;
    let (watched, removed) = (qemu.try_clone()?, folder.clone());
    in_background(move || end_with_qemu(&watched, &removed))?;
    let begins_from_disk = place.as_ref().is_some_and(|(_, from_disk)| *from_disk);
    let mut store = Store { file: folder.join(STATE_FILE), area: place.map(|(area, _)| area), stored: Vec::new() };
    if begins_from_disk {
        store.load()?;
    }
    let (swtpm, store) = (start_swtpm(&folder)?, Arc::new(Mutex::new(store)));
    let is_loaded = Arc::new(AtomicBool::new(false));
    let (from, to, shared) = (swtpm.try_clone()?, qemu.try_clone()?, (Arc::clone(&store), Arc::clone(&is_loaded)));
    in_background(move || {
        let (store, is_loaded) = shared;
        pass(&from, &to, || {
            // The checkpoint can have an answer whose state reached only the other host's disk. The takeover does not wait for this.
            let store = is_loaded.swap(false, Ordering::SeqCst).then(|| Arc::clone(&store));
            store.map_or(Ok(()), |store| in_background(move || save(&store)))
        })?;
        Err(io::Error::other("swtpm has ended"))
    })?;
    pass_orders(&qemu, &swtpm, &store, &is_loaded)?;
    end_with_qemu(&qemu, &folder)
}

/// A thread whose failure ends the keeper, so that no answer is given without it.
fn in_background(work: impl FnOnce() -> io::Result<()> + Send + 'static) -> io::Result<()> {
    let body = move || {
        if let Err(error) = work() {
            eprintln!("the TPM has failed: {error}");
            std::process::exit(1);
        }
    };
    std::thread::Builder::new().spawn(body).map(drop)
}

/// Also ends a write that still waits for the disk. It must not arrive after the writes of the next guest.
fn end_with_qemu(qemu: &UnixStream, folder: &Path) -> io::Result<()> {
    rustix::io::retry_on_intr(|| poll(&mut [PollFd::new(qemu, PollFlags::RDHUP)], None))?;
    // The next keeper removes what is left.
    let _ = fs::remove_dir_all(folder);
    std::process::exit(0)
}

fn new_folder() -> io::Result<PathBuf> {
    for entry in fs::read_dir(".")?.flatten().filter(|entry| entry.file_name().to_string_lossy().starts_with(FOLDER)) {
        // Its keeper may be removing it, too.
        let _ = fs::remove_dir_all(entry.path());
    }
    let folder = PathBuf::from(format!("{FOLDER}{}", std::process::id()));
    fs::create_dir(&folder).map(|()| folder)
}

/// Returns its control channel. It ends with this process, and limits its own system calls.
fn start_swtpm(folder: &Path) -> io::Result<UnixStream> {
    let (ours, theirs) = UnixStream::pair()?;
    let (state, control) =
        (format!("dir={}", folder.display()), format!("type=unixio,clientfd={}", theirs.as_raw_fd()));
    spawn(ChildSpec {
        program: SWTPM.into(),
        arguments: ["socket", "--tpm2", "--tpmstate", &state, "--ctrl", &control].map(Into::into).into(),
        environment: Vec::new(),
        user: None,
        jail: None,
        directory: None,
        inherited: vec![theirs.into()],
        pid_file: None,
        control_group: None,
        ends_with_parent: true,
        input: None,
        output: io::stderr().as_fd().try_clone_to_owned()?.into(),
    })?;
    Ok(ours)
}

/// Passes bytes on until their sender hangs up. `before` is called before each part.
fn pass(mut from: &UnixStream, mut to: &UnixStream, before: impl Fn() -> io::Result<()>) -> io::Result<()> {
    let mut buffer = vec![0; BUFFER_BYTES];
    loop {
        let count = from.read(&mut buffer)?;
        if count == 0 {
            return Ok(());
        }
        before()?;
        to.write_all(&buffer[..count])?;
    }
}

/// Passes QEMU's orders on. One of them brings the socket for the guest's commands, and `swtpm` gets one of ours in its place.
fn pass_orders(
    qemu: &UnixStream,
    mut swtpm: &UnixStream,
    store: &Arc<Mutex<Store>>,
    is_loaded: &AtomicBool,
) -> io::Result<()> {
    let (mut buffer, mut loads) = (vec![0; BUFFER_BYTES], false);
    loop {
        let (count, socket) = receive(qemu, &mut buffer)?;
        let order = &buffer[..count];
        if order.is_empty() {
            return Ok(());
        }
        loads |= order.starts_with(&SET_STATEBLOB);
        if order.starts_with(&INIT) && order.len() == 8 && std::mem::take(&mut loads) {
            is_loaded.store(true, Ordering::SeqCst);
        }
        match socket {
            Some(guest) => send_with(swtpm, order, &pass_commands(guest.into(), Arc::clone(store))?)?,
            None => swtpm.write_all(order)?,
        }
    }
}

/// Returns the socket for `swtpm`.
fn pass_commands(guest: UnixStream, store: Arc<Mutex<Store>>) -> io::Result<UnixStream> {
    let (swtpm, theirs) = UnixStream::pair()?;
    let (from, to) = (guest.try_clone()?, swtpm.try_clone()?);
    in_background(move || pass(&from, &to, || Ok(())))?;
    in_background(move || pass(&swtpm, &guest, || save(&store)))?;
    Ok(theirs)
}

fn receive(from: &UnixStream, buffer: &mut [u8]) -> io::Result<(usize, Option<OwnedFd>)> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    let received = recvmsg(from, &mut [IoSliceMut::new(buffer)], &mut control, RecvFlags::CMSG_CLOEXEC)?;
    let socket = control.drain().find_map(|message| match message {
        RecvAncillaryMessage::ScmRights(mut sockets) => sockets.next(),
        _ => None,
    });
    Ok((received.bytes, socket))
}

fn send_with(to: &UnixStream, bytes: &[u8], socket: &UnixStream) -> io::Result<()> {
    let (mut space, sockets) = ([MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))], [socket.as_fd()]);
    let mut control = SendAncillaryBuffer::new(&mut space);
    control.push(SendAncillaryMessage::ScmRights(&sockets));
    Ok(sendmsg(to, &[IoSlice::new(bytes)], &mut control, SendFlags::NOSIGNAL).map(drop)?)
}
