//! Measures `ev vm-import` beside `qemu-img convert`. Prints one JSON object on standard output. `cargo xtask bench import` runs this
//! program.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use ev_lab::DiskKind;
use ev_tests::{DebianGuest, Pool, TestLab, percentile};
use serde_json::{Map, Value, json};

const HOST: &str = "h1";
const VM: &str = "imported";
const RUNS: usize = 3;
/// The name of each case, and how `qemu-img` writes its file.
const FORMATS: [(&str, &[&str]); 4] = [
    ("compressed_vmdk", &["-O", "vmdk", "-o", "subformat=streamOptimized"]),
    ("compressed_qcow2", &["-O", "qcow2", "-c"]),
    ("qcow2", &["-O", "qcow2"]),
    ("vhdx", &["-O", "vhdx"]),
];
const LARGE_DISK: &str = "48G";
/// A peak in the last such time of a program is missed.
const MEMORY_INTERVAL: Duration = Duration::from_millis(20);

fn seconds_of(command: &mut Command) -> f64 {
    let start = Instant::now();
    let output = command.output().expect("the program is installed");
    assert!(output.status.success(), "{command:?}: {output:?}");
    start.elapsed().as_secs_f64()
}

fn make_image(lab: &TestLab, name: &str, options: &[&str]) -> PathBuf {
    let image = lab.outside("images").join(name);
    seconds_of(
        Command::new("qemu-img").arg("convert").args(options).arg(DebianGuest::of_another_product()).arg(&image),
    );
    // Otherwise the first run would share the drive with the writing of this file.
    seconds_of(Command::new("sync").arg(&image));
    image
}

fn import_s(lab: &TestLab, image: &Path) -> f64 {
    let seconds = seconds_of(lab.command(HOST, "ev").expect("the host is on").args(["vm-import", VM]).arg(image));
    for command in ["vm-delete", "vm-purge"] {
        Pool::of(lab).ok(HOST, &[command, VM, "--yes"]);
    }
    seconds
}

/// Writes to the drive that an import writes to, and flushes as an import does.
fn conversion_s(lab: &TestLab, image: &Path) -> f64 {
    let host = lab.plan().node(HOST).expect("a host of the lab");
    let raw = lab.plan().mount_point(host, DiskKind::Storage).join("converted.raw");
    let mut convert = lab.command(HOST, "qemu-img").expect("the host is on");
    let seconds = seconds_of(convert.args(["convert", "-t", "writeback", "-O", "raw"]).arg(image).arg(&raw));
    std::fs::remove_file(raw).expect("qemu-img has written it");
    seconds
}

/// The most memory that a running process of this program has had since its start.
fn peak_kib(lab: &TestLab, program: &str) -> Option<u64> {
    let of = |pid: u32| {
        let status = std::fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
        status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.split_whitespace().next()?.parse().ok())
    };
    let processes = lab.processes(HOST).expect("the host is on");
    processes.iter().filter(|process| process.program == program).filter_map(|process| of(process.pid)).max()
}

/// The most memory of `ev` and of `evd`.
fn memory_of_import_mib(lab: &TestLab, image: &Path) -> [u64; 2] {
    let of_ev = std::thread::scope(|scope| {
        let (import, mut peak) = (scope.spawn(|| import_s(lab, image)), None);
        while !import.is_finished() {
            peak = peak.max(peak_kib(lab, "ev"));
            std::thread::sleep(MEMORY_INTERVAL);
        }
        peak
    });
    [of_ev, peak_kib(lab, "evd")].map(|kib| kib.expect("the program was seen").div_ceil(1024))
}

fn main() {
    let lab = TestLab::up(2, 1);
    Pool::create(&lab);
    let mut figures = Map::new();
    for (name, options) in FORMATS {
        let image = make_image(&lab, name, options);
        let (ours, qemus): (Vec<f64>, Vec<f64>) =
            (0..RUNS).map(|_| (import_s(&lab, &image), conversion_s(&lab, &image))).unzip();
        eprintln!("{name}: {ours:.1?} s, and {qemus:.1?} s for qemu-img");
        let [ours, qemus] = [ours, qemus].map(|times| percentile(&times, 50));
        figures.insert(format!("{name}_s"), json!(ours));
        figures.insert(format!("{name}_ratio_to_qemu_img"), json!(ours / qemus));
    }
    let image = make_image(&lab, "growing", &["-O", "qcow2"]);
    let small = memory_of_import_mib(&lab, &image);
    seconds_of(Command::new("qemu-img").arg("resize").arg(&image).arg(LARGE_DISK));
    for (size, [ev, evd]) in [("small", small), ("large", memory_of_import_mib(&lab, &image))] {
        figures.insert(format!("{size}_disk_ev_memory_mib"), json!(ev));
        figures.insert(format!("{size}_disk_evd_memory_mib"), json!(evd));
    }
    println!("{}", Value::Object(figures));
}
