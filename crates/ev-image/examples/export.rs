//! Compares the speed of an export with that of `qemu-img` alone. Prints one JSON object on standard output. Needs
//! root.

use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use ev_image::ovf::Machine;
use ev_image::{ExportedMachine, ImageTool};
use ev_types::vm::{DiskFormat, Firmware, GuestSystem};

const DISK_MIB: usize = 512;
const ROUNDS: usize = 5;
/// The number of a user that has no account.
const USER: u32 = 70_000;

/// Fills a disk. Every second MiB has data, and half of that data can be compressed.
fn fill(path: &Path) -> std::io::Result<()> {
    let mut file = BufWriter::new(File::create(path)?);
    let mut random = 1_u64;
    for mib in 0..DISK_MIB {
        let mut piece = vec![0; 1 << 20];
        if mib % 2 == 0 {
            for chunk in piece[..1 << 19].chunks_mut(8) {
                random ^= random << 13;
                random ^= random >> 7;
                random ^= random << 17;
                chunk.copy_from_slice(&random.to_le_bytes());
            }
        }
        file.write_all(&piece)?;
    }
    file.into_inner()?.sync_all()
}

async fn export(disk: &Path, folder: &Path) -> f64 {
    let machine = Machine {
        vcpus: 1,
        memory_mib: 1024,
        firmware: Firmware::Bios,
        system: GuestSystem::Linux,
        disks: Vec::new(),
        networks: Vec::new(),
        own: None,
    };
    let exported = ExportedMachine { name: "vm".to_owned(), machine, disks: vec![disk.to_owned()], variables: None };
    let start = Instant::now();
    let tool = ImageTool::installed(USER);
    tool.export(exported, DiskFormat::Qcow2, folder, |_| {}).await.expect("it is exported");
    start.elapsed().as_secs_f64()
}

fn convert(disk: &Path, target: &Path) -> f64 {
    let start = Instant::now();
    let mut command = Command::new("qemu-img");
    command.args(["convert", "-f", "raw", "-O", "qcow2", "-c", "-o", "compression_type=zstd"]).arg(disk).arg(target);
    assert!(command.status().expect("qemu-img is installed").success());
    // An export also waits until its files are durable.
    File::open(target).and_then(|file| file.sync_all()).expect("it is written");
    start.elapsed().as_secs_f64()
}

#[tokio::main]
async fn main() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = |name: &str| -> PathBuf { folder.path().join(name) };
    let disk = path("disk.raw");
    fill(&disk).expect("room for the disk");
    let mut ratios = Vec::new();
    for round in 0..ROUNDS {
        let alone = convert(&disk, &path(&format!("{round}.qcow2")));
        let whole = export(&disk, &path(&round.to_string())).await;
        eprintln!("qemu-img: {alone:.2} s, export: {whole:.2} s");
        ratios.push(alone / whole);
    }
    ratios.sort_by(f64::total_cmp);
    println!("{}", serde_json::json!({ "ratio_export_to_qemu_img": ratios[ROUNDS / 2] }));
}
