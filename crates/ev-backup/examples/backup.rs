//! Measures backups beside restic on the raw file, for `cargo xtask bench backup`.
//!
//! The argument is the program `ev-backup`. The current folder must be empty and on XFS, with 14 GiB of room.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::FileExt;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use ev_backup::order::{Answer, Base, Order, Said, Target, Work};

const DISK_MIB: u32 = 4096;
const PART_MIB: u32 = 4;

/// Returns the seconds that the script took.
fn shell(script: &str) -> f64 {
    let start = Instant::now();
    let settings = [("RESTIC_REPOSITORY", "plain"), ("RESTIC_PASSWORD", "key"), ("RESTIC_CACHE_DIR", "cache")];
    let output = Command::new("sh").args(["-ec", script]).envs(settings).output().expect("sh is installed");
    assert!(output.status.success(), "{script}: {output:?}");
    start.elapsed().as_secs_f64()
}

/// The sum of the peaks of a process and its present children.
fn memory_kib(process: u32) -> u32 {
    let of = |entry: fs::DirEntry| {
        let status = fs::read_to_string(entry.path().join("status")).ok()?;
        let field =
            |name| status.lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().next()?.parse().ok());
        field("VmHWM:").filter(|_| [field("Pid:"), field("PPid:")].contains(&Some(process)))
    };
    fs::read_dir("/proc").expect("/proc is mounted").flatten().filter_map(of).sum()
}

/// Returns the answer, the seconds, and the peak of memory in MiB.
fn run(work: Work) -> std::io::Result<(Answer, f64, u32)> {
    let location = std::path::absolute("ours")?.display().to_string();
    let target = Target { location, key: "key".to_owned(), ..Target::default() };
    let (start, mut peak_kib) = (Instant::now(), 0);
    let mut command = Command::new(std::env::args().nth(1).expect("the argument is ev-backup"));
    // The peer has the usual priority, too.
    command.env("EVENKEEL_BACKUP_NICE", "0").stdin(Stdio::piped()).stdout(File::create("said")?);
    let mut child = command.spawn()?;
    let order = serde_json::json!(Order { target, cache: "cache".into(), stall_s: 300, work });
    writeln!(child.stdin.as_ref().expect("it is a pipe"), "{order}")?;
    while child.try_wait()?.is_none() {
        peak_kib = peak_kib.max(memory_kib(child.id()));
        std::thread::sleep(Duration::from_millis(100));
    }
    match serde_json::from_str(fs::read_to_string("said")?.lines().last().unwrap_or_default())? {
        Said::Done(answer) => Ok((answer, start.elapsed().as_secs_f64(), peak_kib / 1024)),
        said => panic!("{said:?}"),
    }
}

fn store(name: &str, base: Option<String>) -> Work {
    let files = |name: &str| [("disk-0".to_owned(), name.into())].into();
    let [vm, summary, description] = ["bench"; 3].map(str::to_owned);
    Work::Store {
        vm,
        unix_ms: 0,
        summary,
        description,
        files: files(name),
        base: base.map(|id| Base { id, files: files("old") }),
        has_damage: false,
        pool: None,
        sizes: [].into(),
    }
}

fn main() -> std::io::Result<()> {
    let (disk, mut random, mut data) =
        (File::create_new("disk")?, blake3::Hasher::new().finalize_xof(), vec![0; 1 << 20]);
    let mut write = |mib: u32| {
        random.fill(&mut data);
        disk.write_all_at(&data, u64::from(mib) << 20)
    };
    let plain = || {
        shell("sync disk; dd if=disk iflag=nocache count=0");
        shell("restic backup disk")
    };
    (0..DISK_MIB).try_for_each(&mut write)?;
    shell("cp --reflink=always disk old; restic init");
    run(Work::Open { create: true })?;
    let restic_first_s = plain();
    let (Answer::Stored { id, .. }, first_s, first_mib) = run(store("old", None))? else { panic!("no backup") };

    let changed = (0..DISK_MIB).step_by(100);
    changed.clone().try_for_each(&mut write)?;
    let changed_mib: u32 = changed.map(|mib| mib / PART_MIB).collect::<BTreeSet<_>>().iter().map(|_| PART_MIB).sum();
    shell("cp --reflink=always disk new");
    let restic_incremental_s = plain();
    let (answer, incremental_s, incremental_mib) = run(store("new", Some(id)))?;
    let Answer::Stored { read_bytes, sent_bytes, .. } = answer else { panic!("no backup") };
    let read_mib = u32::try_from(read_bytes >> 20).expect("the disk is small");

    // The large disk has the same data ten times, so that it needs no room.
    shell(&format!(
        "rm -r ours plain; for n in $(seq 0 9); do xfs_io -fc \"reflink new 0 $((n*{DISK_MIB}))m {DISK_MIB}m\" large; done"
    ));
    run(Work::Open { create: true })?;
    let (_, ten_times_s, ten_times_mib) = run(store("large", None))?;
    let figures = serde_json::json!({
        "first_s": first_s,
        "restic_first_s": restic_first_s,
        "incremental_s": incremental_s,
        "restic_incremental_s": restic_incremental_s,
        "ratio_incremental_to_restic": incremental_s / restic_incremental_s,
        "read_to_changed": f64::from(read_mib) / f64::from(changed_mib),
        "sent_mib": sent_bytes >> 20,
        "peak_memory_mib": first_mib.max(incremental_mib),
        "peak_memory_ten_times_mib": ten_times_mib,
        "first_ten_times_s": ten_times_s,
    });
    println!("{figures}");
    Ok(())
}
