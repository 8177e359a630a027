//! A pool in which each VM changes once a second.
//!
//! The daemons of the hosts and of the quorum server are real. A script stands for each Availability Manager, and the reports that it would send come from here.

use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use ev_api::host::HostState;
use ev_api::pool::QuorumAdd;
use ev_api::routes::{AddQuorumServer, CreateVm, ListHosts, ListVms};
use ev_core::authority::{Authority, Power};
use ev_core::ids::{DiskId, HostId, MemberId, VmId};
use ev_core::report::{AmReport, CopyProgress, DiskReport, GuestState, Level3Report, Level3State, ReplicaState};
use ev_wire::identity::Identity;
use ev_wire::peer::{DirectedVm, PeerRequest, PeerResponse};
use ev_wire::transport::PeerClient;
use tokio::task::JoinSet;

use crate::harness::{self, Host, eventually, small_vm};

/// The environment variable that names the file for the result of a benchmark.
pub const RESULT: &str = "EVENKEEL_LOAD_RESULT";

/// What a guest's copy would have to do. How far it is tells when the report was made.
const COPY_BYTES: u64 = 1 << 40;

/// Holds the lock by which `evd` sees that an Availability Manager lives.
const MANAGER: &str = r#"#!/bin/bash
run=$(grep -o '"run_dir": *"[^"]*"' "$2" | cut -d'"' -f4)
exec 9>>"$run/am.pid"
flock -n 9 || exit 1
echo $$ > "$run/am.pid"
exec sleep infinity
"#;

/// Hosts and VMs that are asked for.
pub fn size() -> (u8, usize) {
    let wanted = std::env::var("EVENKEEL_LOAD").unwrap_or_else(|_| "3,40".to_owned());
    let (hosts, vms) = wanted.split_once(',').unwrap();
    (hosts.parse().unwrap(), vms.parse().unwrap())
}

/// The hosts. With them, the scripts end that stand for Availability Managers.
pub struct Pool {
    pub hosts: Vec<Host>,
    quorum_server: Child,
    _manager: tempfile::TempDir,
}

impl Drop for Pool {
    fn drop(&mut self) {
        let _ = self.quorum_server.kill().and_then(|()| self.quorum_server.wait());
        for host in &mut self.hosts {
            // It would start them again.
            host.kill();
            let vms = std::fs::read_dir(host.socket().with_file_name("vms"));
            let files = vms.into_iter().flatten().flatten().map(|vm| vm.path().join("am.pid"));
            let processes = files.filter_map(|file| std::fs::read_to_string(file).ok()?.trim().parse().ok());
            for process in processes.filter_map(rustix::process::Pid::from_raw) {
                let _ = rustix::process::kill_process(process, rustix::process::Signal::KILL);
            }
        }
    }
}

/// Makes the pool. Its VMs change until the returned tasks are dropped. A copy's `done_bytes` say how many milliseconds after `start` the report was
/// made.
pub async fn pool(hosts: u8, vms: usize, start: Instant) -> (Pool, JoinSet<()>) {
    let folder = tempfile::tempdir().unwrap();
    std::fs::set_permissions(folder.path(), std::fs::Permissions::from_mode(0o755)).unwrap();
    let manager = folder.path().join("manager");
    std::fs::write(&manager, MANAGER).unwrap();
    std::fs::set_permissions(&manager, std::fs::Permissions::from_mode(0o755)).unwrap();
    let config = folder.path().join("quorumd.toml");
    let (address, state) = (harness::server_address(), folder.path().join("quorumd"));
    std::fs::write(&config, format!("address = '{address}'\nstate_dir = '{}'\n", state.display())).unwrap();
    let hosts = joined(hosts, &manager).await;
    let quorum_server = quorumd(&config).spawn().expect("ev-quorumd is built: use --workspace");
    let pool = Pool { hosts, quorum_server, _manager: folder };
    let invite = async || quorumd(&config).arg("invite").output().ok().filter(|output| output.status.success());
    let invitation = String::from_utf8(eventually("an invitation", invite).await.stdout).unwrap().trim().to_owned();
    let server = QuorumAdd { name: "third".to_owned(), invitation };
    pool.hosts[0].local().ask(AddQuorumServer { server }).await.unwrap();
    let mut machines = machines(&pool.hosts, vms).await;

    let mut reports = JoinSet::new();
    let master = SocketAddr::new(pool.hosts[0].address, 7412);
    for (host, number) in pool.hosts.iter().zip(1..) {
        let own = machines.extract_if(.., |machine| machine.host == MemberId(number)).collect();
        reports.spawn(report(host.identity(), master, own, start));
    }
    (pool, reports)
}

fn quorumd(config: &Path) -> Command {
    let mut command = Command::new(Path::new(env!("CARGO_BIN_EXE_evd")).with_file_name("ev-quorumd"));
    command.arg("--config").arg(config).stdin(Stdio::null()).stderr(Stdio::null());
    command
}

async fn joined(hosts: u8, manager: &Path) -> Vec<Host> {
    let more = format!("am_program = '{}'\n", manager.display());
    let program = Path::new(env!("CARGO_BIN_EXE_evd"));
    let all: Vec<Host> = (1..=hosts).map(|number| Host::start_as(number, program, &more)).collect();
    all[0].create_pool().await;
    for host in &all[1..] {
        host.join(&all[0].token().await).await.unwrap();
    }
    let online = async || {
        let known = all[0].local().ask(ListHosts {}).await.ok()?;
        known.iter().all(|host| host.state == HostState::Online).then_some(())
    };
    eventually("all hosts to be online", online).await;
    all
}

async fn machines(hosts: &[Host], count: usize) -> Vec<Machine> {
    for number in 0..count {
        let host = Some(hosts[number % hosts.len()].name.clone());
        let new = ev_api::vm::VmCreate { host, ..small_vm(&format!("vm{number:03}")) };
        hosts[0].local().ask(CreateVm { new }).await.unwrap();
    }
    let vms = hosts[0].local().ask(ListVms {}).await.unwrap();
    let number = |name: &str| name.strip_prefix("host").unwrap().parse().unwrap();
    vms.iter()
        .map(|vm| Machine {
            vm: VmId(vm.uuid),
            disk: DiskId(vm.disks[0].uuid),
            host: MemberId(number(&vm.hosts[0])),
            record: Authority::default(),
        })
        .collect()
}

/// A VM with one disk, on one host.
struct Machine {
    vm: VmId,
    disk: DiskId,
    host: HostId,
    /// As the pool master has last told it.
    record: Authority,
}

impl Machine {
    /// The guest runs as soon as its record says so.
    fn report(&self, made_ms: u64) -> AmReport {
        let copy =
            CopyProgress { full: false, total_bytes: COPY_BYTES, done_bytes: made_ms, moved_bytes: 0, left_s: None };
        let disk = DiskReport { copy: Some(copy), ..DiskReport::new(self.disk, ReplicaState::Online) };
        let (guest, level3) = match self.record.power {
            Power::On { since } => (GuestState::Running { since }, Some(figures(made_ms))),
            Power::Off => (GuestState::Absent, None),
        };
        let Authority { generation, power, .. } = self.record;
        AmReport { generation, power, guest, disks: vec![disk], level3, ..harness::report(self.vm, self.host) }
    }
}

/// What Level 3 costs. Each figure differs from report to report.
fn figures(made_ms: u64) -> Level3Report {
    let figure = |least: u64| least + made_ms % least;
    Level3Report {
        confirmed: made_ms,
        epoch_us: figure(20_000),
        pause_median_us: figure(900),
        pause_p99_us: figure(2_300),
        pages_per_s: figure(3_100),
        bytes_per_s: figure(12_700_000),
        latency_median_us: figure(11_000),
        latency_p99_us: figure(19_000),
        lag_median_us: figure(2_100),
        ..Level3Report::new(Level3State::Protected)
    }
}

/// Reports once a second about the VMs of one host, for as long as it is polled.
async fn report(identity: Identity, master: SocketAddr, mut machines: Vec<Machine>, start: Instant) {
    let client = PeerClient::new(&identity);
    let mut ticks = tokio::time::interval(Duration::from_secs(1));
    loop {
        ticks.tick().await;
        for machine in &mut machines {
            let made_ms = u64::try_from(start.elapsed().as_millis()).unwrap();
            let request = PeerRequest::Report(Box::new(machine.report(made_ms)));
            let answer = client.call(master, None, request, Duration::from_secs(2)).await;
            let Ok(PeerResponse::Directive(directive)) = answer else { continue };
            match directive.vm {
                Some(DirectedVm::Whole(vm)) => machine.record = vm.authority,
                Some(DirectedVm::RecordOnly { authority }) => machine.record = authority,
                None => {}
            }
        }
    }
}
