//! Boots a guest from copies of its disks, only to see whether it boots (ADR 81).
//!
//! One thread starts all processes. They inherit its empty network namespace and its low priority. Linux kills them when
//! that thread ends, also by a crash. The guest keeps its network adapters, but nothing is connected to them.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::fs::fchown;
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ev_net::PrivateNetwork;
use ev_types::vm::FIRMWARE_DISK_PLACE;
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use tokio::sync::oneshot;
use uuid::Uuid;

use crate::agent::Agent;
use crate::child::{ChildSpec, spawn};
use crate::jail::Jail;
use crate::user::User;
use crate::{Accelerator, Guest, GuestSpec, Process, Qemu, QmpError, RunState, StartState};

/// Names the control group. A host runs one such guest at a time.
pub const GROUP: Uuid = Uuid::from_u128(1);
/// Below the priority of real guests.
const NICE: i32 = 5;
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// Earlier output of the serial line is dropped.
const SERIAL_BYTES_MAX: u64 = 16 << 10;
/// A larger picture is dropped.
const SCREEN_BYTES_MAX: u64 = 3 << 20;

/// What the guest has shown.
#[derive(Debug, Default)]
pub struct Seen {
    /// Time since its start.
    pub after: Duration,
    /// The agent in the guest has answered.
    pub agent_answers: bool,
    /// It has switched itself off, restarted or crashed.
    pub has_stopped: bool,
    /// The end of its serial output. The text is not trusted.
    pub serial: String,
    /// How much it has read from its first disk.
    pub read_bytes: Option<u64>,
    /// Its screen at the end, as PNG.
    pub screen: Option<Vec<u8>>,
}

/// Runs the guest until it stops, `is_enough` says so, or the future is dropped. The guest changes its disks, which are the
/// files `disk-<place>.raw` in its state folder. The caller makes and removes both folders, and removes the group [`GROUP`].
///
/// # Errors
/// The guest could not be started.
pub async fn boot(
    qemu: Qemu,
    accelerator: Accelerator,
    spec: GuestSpec,
    is_enough: impl Fn(&Seen) -> bool + Send + 'static,
) -> io::Result<Seen> {
    let spec = GuestSpec { start: StartState::Throwaway, has_offloads: false, ..spec };
    let (mut answer, answered) = oneshot::channel::<io::Result<Seen>>();
    std::thread::Builder::new().name("throwaway".to_owned()).spawn(move || {
        let work = Box::pin(async {
            let mut processes = Vec::new();
            let seen = tokio::select! {
                seen = run(&qemu, &accelerator, &spec, &mut processes, &is_enough) => seen,
                () = answer.closed() => Err(io::ErrorKind::Interrupted.into()),
            };
            for process in processes.iter().rev() {
                if process.kill().is_ok() {
                    process.exited().await;
                }
            }
            seen
        });
        let seen = confine_thread().and_then(|runtime| runtime.block_on(work));
        let _ = answer.send(seen);
    })?;
    answered.await.map_err(io::Error::other)?
}

/// The thread gets its own runtime, so that no thread of the caller's runtime begins without a network.
fn confine_thread() -> io::Result<tokio::runtime::Runtime> {
    let network: OwnedFd = PrivateNetwork::create()?.into();
    move_into_link_name_space(network.as_fd(), Some(LinkNameSpaceType::Network))?;
    // This fails only if the priority is lower already.
    let _ = rustix::process::setpriority_process(None, NICE);
    tokio::runtime::Builder::new_current_thread().enable_all().build()
}

async fn run(
    qemu: &Qemu,
    accelerator: &Accelerator,
    spec: &GuestSpec,
    processes: &mut Vec<Process>,
    is_enough: &dyn Fn(&Seen) -> bool,
) -> io::Result<Seen> {
    // QEMU could reach the files that another process of its user sees.
    let jail = Jail::for_guest(qemu, spec).map(Arc::new);
    let firmware = spec.firmware_disk.iter().map(|_| FIRMWARE_DISK_PLACE);
    for place in spec.disks.iter().map(|disk| disk.place).chain(firmware) {
        let served = serve_disk(spec, place, jail.clone());
        processes
            .push(served.map_err(|error| io::Error::other(format!("qemu-storage-daemon, disk {place}: {error}")))?);
    }
    let guest = Guest::start(qemu, accelerator, spec).await.map_err(io::Error::other)?;
    processes.push(Process::watch(guest.pid())?);
    // If memory runs out, Linux ends this guest before any other process.
    fs::write(format!("/proc/{}/oom_score_adj", guest.pid()), "1000")?;
    // The screen of a guest that has stopped often says why.
    let qmp = guest.qmp().await.map_err(io::Error::other)?;
    qmp.execute("set-action", serde_json::json!({"shutdown": "pause"})).await.map_err(io::Error::other)?;
    let (start, mut seen) = (Instant::now(), Seen::default());
    while !seen.has_stopped && !is_enough(&seen) {
        tokio::time::sleep(LOOK_INTERVAL).await;
        seen.agent_answers = Agent::connect(&spec.paths).await.is_ok();
        if look(&guest, spec, &mut seen).await.is_err() {
            seen.has_stopped = tokio::time::timeout(LOOK_INTERVAL, guest.exited()).await.is_ok();
        }
        seen.serial = String::from_utf8_lossy(&end_of(&spec.paths.serial_log(), SERIAL_BYTES_MAX)?).into_owned();
        seen.after = start.elapsed();
    }
    seen.screen = screen(&guest).await;
    Ok(seen)
}

async fn look(guest: &Guest, spec: &GuestSpec, seen: &mut Seen) -> Result<(), QmpError> {
    let qmp = guest.qmp().await?;
    if let Some(first) = spec.disks.first() {
        seen.read_bytes = Some(qmp.disk_statistics(first.place).await?.read_bytes);
    }
    seen.has_stopped = qmp.status().await? != RunState::Running;
    Ok(())
}

async fn screen(guest: &Guest) -> Option<Vec<u8>> {
    let path = guest.paths().run_dir.join("screen.png");
    guest.qmp().await.ok()?.write_screen(File::create(&path).ok()?.into()).await.ok()?;
    end_of(&path, SCREEN_BYTES_MAX).ok().filter(|picture| picture.starts_with(b"\x89PNG"))
}

fn end_of(path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
    let (mut file, mut bytes) = (File::open(path)?, Vec::new());
    let start = file.metadata()?.len().saturating_sub(bytes_max);
    file.seek(SeekFrom::Start(start))?;
    file.take(bytes_max).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Serves a file over NBD as QEMU's user, so that QEMU and the TPM find their disks as in a real VM.
fn serve_disk(spec: &GuestSpec, place: usize, jail: Option<Arc<Jail>>) -> io::Result<Process> {
    let user = User::find(&spec.user).map_err(io::Error::other)?;
    let disk = File::open(spec.paths.state_dir.join(format!("disk-{place}.raw")))?;
    fchown(&disk, Some(user.uid.as_raw()), None)?;
    let socket = UnixListener::bind(spec.paths.nbd(place))?;
    let arguments = [
        format!(
            "--blockdev=driver=file,node-name=disk,locking=off,cache.no-flush=on,filename=/proc/self/fd/{}",
            disk.as_raw_fd()
        ),
        format!("--nbd-server=addr.type=fd,addr.str={}", socket.as_raw_fd()),
        "--export=type=nbd,id=disk,node-name=disk,name=,writable=on".to_owned(),
    ];
    let pid = spawn(ChildSpec {
        program: "/usr/bin/qemu-storage-daemon".into(),
        arguments: arguments.into_iter().map(Into::into).collect(),
        environment: Vec::new(),
        user: Some(user),
        jail,
        directory: None,
        inherited: vec![disk.into(), socket.into()],
        pid_file: None,
        control_group: None,
        ends_with_parent: true,
        input: None,
        output: File::options().append(true).create(true).open(spec.paths.log())?,
    })?;
    Process::watch(pid)
}
