//! Measures checkpoints under KVM, and prints one JSON object.
//!
//! - `kvm pauses`: the pause at 1 and at 64 GiB. It runs on each `/dev/kvm`, and means something only outside of an emulator.
//! - `kvm counts`: what an emulated machine does not distort. It needs a KVM that boots Linux, and `strace`.

#[allow(dead_code, reason = "the tests use the rest")]
#[path = "../tests/support/mod.rs"]
mod support;

use std::process::{Command, Stdio};
use std::time::Duration;

use ev_vm::checkpoint::{Capture, Checkpoint, EpochBuffer};
use ev_vm::ram::GuestMemory;
use ev_vm::{Accelerator, Guest, GuestSpec, Qemu};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use support::checkpoints::taken;
use support::firmware::{Writing, rounds, without_devices};
use support::tracked::{machines, tiny, until_said};
use support::{Ending, Folders, until};

/// 5,000 pages, spread over 312 MiB.
const WRITING: Writing = Writing { pages: 5_000, step_pages: 16, read_mib: 0 };
const THREADS: usize = 2;
const TIMED_CHECKPOINTS: usize = 100;
const COUNTED_CHECKPOINTS: u32 = 10;
/// In so many rounds, the guest has read nearly each page of 1 GiB.
const READING_ROUNDS: u32 = 300;

#[tokio::main]
async fn main() {
    let (qemu, machine) = machines().swap_remove(usize::from(std::env::args().any(|word| word == "--qemu10")));
    let figures = match std::env::args().nth(1).as_deref() {
        Some("pauses") => {
            let (small, large) = (pause_ms(&qemu, machine, 1).await, pause_ms(&qemu, machine, 64).await);
            json!({ "pause_kvm_1_gib_median_ms": small, "pause_kvm_64_gib_median_ms": large, "pause_64_gib_ratio": large / small })
        }
        Some("counts") => json!({
            "faults_per_written_page": faults_per_page(&qemu, machine, 0).await,
            "faults_per_written_page_while_reading": faults_per_page(&qemu, machine, 1_024).await,
            "empty_64_gib_real_mib": real_mib(&qemu, machine).await,
            "kvm_calls_1_disk": calls(&qemu, machine, 1, true).await,
            "kvm_calls_16_disks": calls(&qemu, machine, 16, true).await,
            "kvm_calls_16_disks_protected_later": calls(&qemu, machine, 16, false).await,
        }),
        _ => panic!("say pauses or counts"),
    };
    println!("{figures}");
}

/// A guest that writes pages, and its checkpoints.
struct Writer {
    guest: Ending,
    memory: GuestMemory,
    capture: Capture,
    epoch: Option<EpochBuffer>,
    _folders: Folders,
}

impl Writer {
    async fn start(qemu: &Qemu, machine: &str, gib: u32, writing: Writing) -> Self {
        let folders = Folders::new();
        let (guest, memory) = writing.start(&folders, qemu, without_devices(&folders, machine, gib << 10)).await;
        let capture = Capture::start(&guest, THREADS).unwrap();
        let epoch = Some(capture.buffer().unwrap());
        Self { guest, memory, capture, epoch, _folders: folders }
    }

    /// Takes a checkpoint when the guest has written all its pages again. Returns the pause, and the pages.
    async fn checkpoint(&mut self) -> (Duration, u32) {
        let before = rounds(&self.memory);
        until("a whole round", || rounds(&self.memory) > before + 1).await;
        let Checkpoint { mut epoch, times, pause_pages, .. } =
            taken(&mut self.capture, self.epoch.take().unwrap()).await;
        epoch.clear();
        self.epoch = Some(epoch);
        (times.running, pause_pages)
    }
}

async fn pause_ms(qemu: &Qemu, machine: &str, gib: u32) -> f64 {
    let mut writer = Writer::start(qemu, machine, gib, WRITING).await;
    let mut pauses = Vec::new();
    for _ in 0..TIMED_CHECKPOINTS {
        let (pause, pages) = writer.checkpoint().await;
        assert!(pages >= WRITING.pages, "{pages} pages");
        pauses.push(pause);
    }
    pauses.sort();
    pauses[pauses.len() / 2].as_secs_f64() * 1_000.0
}

async fn faults_per_page(qemu: &Qemu, machine: &str, read_mib: u32) -> f64 {
    let mut writer = Writer::start(qemu, machine, 2, Writing { read_mib, ..WRITING }).await;
    // The first use of a page is a fault in any case.
    while read_mib > 0 && rounds(&writer.memory) < READING_ROUNDS {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    writer.checkpoint().await;
    let (before, mut pages) = (faults(&writer.guest).await, 0);
    for _ in 0..COUNTED_CHECKPOINTS {
        pages += writer.checkpoint().await.1;
    }
    let taken = faults(&writer.guest).await - before;
    f64::from(u32::try_from(taken).unwrap()) / f64::from(pages)
}

/// Of QEMU and of this process, with page tables.
async fn real_mib(qemu: &Qemu, machine: &str) -> u64 {
    let kib = |process: &str, names: &[&str]| -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{process}/status")).unwrap();
        let of = |name: &&str| {
            status.lines().find_map(|line| line.strip_prefix(*name)?.split_whitespace().next()?.parse().ok())
        };
        names.iter().map(|name| -> u64 { of(name).unwrap() }).sum()
    };
    let own = ["RssAnon:", "VmPTE:"];
    let before = kib("self", &own);
    let mut writer = Writer::start(qemu, machine, 64, Writing { step_pages: 1, ..WRITING }).await;
    for _ in 0..COUNTED_CHECKPOINTS {
        writer.checkpoint().await;
    }
    (kib(&writer.guest.pid().to_string(), &["RssAnon:", "RssShmem:", "VmPTE:"]) + kib("self", &own) - before) >> 10
}

/// Calls into KVM for each checkpoint of Linux on two processors. Those that run the guest or bring it interrupts do not count.
async fn calls(qemu: &Qemu, machine: &str, disks: usize, is_paused_often: bool) -> Value {
    let folders = Folders::new();
    let mut spec = GuestSpec { is_paused_often, ..tiny(&folders, machine, 256, "") };
    let _servers = folders.add_disks(&mut spec, disks).await;
    let guest = Ending(Guest::start(qemu, &Accelerator::Kvm, &spec).await.unwrap());
    until_said(&folders, "ready on port").await;
    let mut capture = Capture::start(&guest, THREADS).unwrap();
    let mut epoch = capture.buffer().unwrap();
    // The first stop takes back the event descriptors that KVM has.
    epoch = taken(&mut capture, epoch).await.epoch;
    let (log, messages) = (folders.paths.state_dir.join("calls"), folders.paths.state_dir.join("strace"));
    let mut strace = Command::new("strace");
    strace.args(["--follow-forks", "--trace=ioctl", "--attach", &guest.pid().to_string(), "--output"]).arg(&log);
    let mut strace = strace.stdin(Stdio::null()).stderr(std::fs::File::create(&messages).unwrap()).spawn().unwrap();
    until("strace", || std::fs::read_to_string(&messages).unwrap().contains("attached")).await;
    for _ in 0..COUNTED_CHECKPOINTS {
        epoch.clear();
        epoch = taken(&mut capture, epoch).await.epoch;
    }
    kill_process(Pid::from_child(&strace), Signal::TERM).unwrap();
    strace.wait().unwrap();
    let is_counted = |line: &&str| {
        line.contains("ioctl(") && !["KVM_RUN", "KVM_IRQ_LINE", "KVM_SIGNAL_MSI"].iter().any(|name| line.contains(name))
    };
    let count = std::fs::read_to_string(log).unwrap().lines().filter(is_counted).count();
    json!(f64::from(u32::try_from(count).unwrap()) / f64::from(COUNTED_CHECKPOINTS))
}

/// Of the guest's one processor.
async fn faults(guest: &Guest) -> u64 {
    let asked = json!({ "target": "vcpu", "providers": [{ "provider": "kvm", "names": ["pf_taken"] }] });
    let answer = guest.qmp().await.unwrap().execute("query-stats", asked).await.unwrap();
    answer[0]["stats"][0]["value"].as_u64().expect("KVM counts its faults")
}
