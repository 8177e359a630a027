//! An emulated machine whose KVM runs ordinary guests. QEMU 10.0 emulates AMD-V, and Linux in the machine loads `kvm_amd`.
//!
//! The machine sees `/usr`, `/etc`, the checkout and the build folder of this machine, and can change none of them. It has no
//! network. Programs run about twenty times slower in it, so its clocks are slowed too (ADR 57).

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use rustix::process::{Pid, Signal, kill_process};

use super::emulator;
use super::job::{Job, quoted};
use crate::guests::cpio::Archive;
use crate::guests::kernel::{self, HOST, Kernel};
use crate::run::{quiet, target, workspace};
use crate::second_qemu;

/// The modules with which the machine mounts its root and its disk.
const FIRST_MODULES: [&str; 6] = ["virtio_blk", "9pnet_virtio", "9p", "overlay", "crc32c_generic", "ext4"];
/// One second in the machine takes this many outside, on a machine of the usual speed.
const CLOCK_DIVISOR: f64 = 10.0;
/// A boot that takes longer hangs, on a machine of the usual speed.
const BOOT_TIME_MAX: Duration = Duration::from_secs(120);
const BOOTS_MAX: usize = 3;
const MEMORY_MIB: &str = "5120";
/// Size of `/var/tmp` in the machine. The file is sparse.
const DISK_BYTES: u64 = 200 << 30;

/// The kernel and the settings with which the machine starts.
#[derive(Debug)]
pub struct Machine {
    emulator: PathBuf,
    kernel: Kernel,
    initrd: Vec<u8>,
    /// The rate of the time stamp counter that Linux is told. It is higher than the true one, so all clocks run slower.
    tsc_khz: f64,
    boot_time_max: Duration,
}

impl Machine {
    /// Gets the emulator and the kernel, and makes the initial RAM disk. `slowness` is that of this machine: see [`crate::speed`].
    pub fn prepare(slowness: f64) -> Result<Self> {
        let (emulator, kernel) = (emulator::ensure()?, kernel::ensure(HOST)?);
        let mut archive = Archive::default();
        for name in ["dev", "proc", "bin", "modules", "new"] {
            archive.folder(name);
        }
        archive.character_device("dev/console", 5, 1);
        archive.program("init", include_bytes!("init.sh"));
        archive.program("bin/busybox", &fs::read("/bin/busybox").context("reading /bin/busybox")?);
        for (number, module) in kernel.compressed_modules(&FIRST_MODULES)?.iter().enumerate() {
            archive.program(&format!("modules/{number:02}.ko"), module);
        }
        let slowness = slowness.max(1.0);
        let (tsc_khz, boot_time_max) = (tsc_khz() * CLOCK_DIVISOR * slowness, BOOT_TIME_MAX.mul_f64(slowness));
        Ok(Self { emulator, kernel, initrd: archive.finish(), tsc_khz, boot_time_max })
    }

    /// Boots the machine, runs the job in it, and returns whether the job succeeded.
    pub fn run(&self, job: &Job, output: Stdio) -> Result<bool> {
        let io = &job.folder;
        let modules = self.kernel.modules_folder();
        let settings = [("CHECKOUT", workspace()), ("TARGET", &target()), ("MODULES", &modules)];
        let settings = settings.map(|(name, path)| format!("{name}={}\n", quoted(path)));
        fs::write(io.join("settings.sh"), settings.concat())?;
        fs::write(io.join("boot.sh"), include_str!("boot.sh"))?;
        fs::write(io.join("job.sh"), job.script(Path::new("/io")))?;
        let scratch = tempfile::tempdir().context("making a temporary folder")?;
        let (initrd, disk) = (scratch.path().join("initrd"), scratch.path().join("disk"));
        fs::write(&initrd, &self.initrd)?;
        File::create(&disk)?.set_len(DISK_BYTES)?;
        quiet(Command::new("mkfs.ext4").args(["-q", "-N", "20000", "-O", "^has_journal"]).arg(&disk))?;
        let mut qemu = self.qemu(job, &initrd, &disk);
        qemu.stdin(Stdio::null()).stdout(output).stderr(File::create(io.join("qemu.log"))?);
        boot(&mut qemu, &io.join("booted"), self.boot_time_max)?.wait()?;
        match fs::read_to_string(io.join("status")) {
            Ok(status) => Ok(status.trim() == "0"),
            Err(_) => {
                bail!("the emulated machine ended early, or hung: see console.log and qemu.log in {}", io.display())
            }
        }
    }

    fn qemu(&self, job: &Job, initrd: &Path, disk: &Path) -> Command {
        let mut qemu = Job::with_time_limit(&self.emulator);
        for folder in second_qemu::firmware_folders() {
            qemu.arg("-L").arg(folder);
        }
        qemu.args(["-nodefaults", "-no-reboot", "-display", "none", "-machine", "q35", "-accel", "tcg,thread=multi"]);
        // `boot.sh` leaves the first processor unused.
        qemu.args(["-cpu", "EPYC,+svm,+npt", "-smp", "3", "-m", MEMORY_MIB]);
        qemu.args(["-chardev", &format!("file,id=console,path={}", in_option(&job.folder.join("console.log")))]);
        qemu.args(["-serial", "chardev:console", "-serial", "stdio"]);
        qemu.arg("-kernel").arg(self.kernel.image()).arg("-initrd").arg(initrd).arg("-append").arg(format!(
            "console=ttyS0 quiet panic=-1 mitigations=off nokaslr no_timer_check nohpet tsc=reliable clocksource=tsc \
             tsc_early_khz={:.0}",
            self.tsc_khz
        ));
        qemu.args(["-drive", &format!("file={},format=raw,if=virtio,cache=unsafe,discard=unmap", in_option(disk))]);
        let read_only: [(&str, PathBuf); 4] =
            [("usr", "/usr".into()), ("etc", "/etc".into()), ("checkout", workspace().into()), ("target", target())];
        let shares = read_only.into_iter().map(|(tag, path)| (tag, path, "on"));
        for (tag, path, is_read_only) in shares.chain([("io", job.folder.clone(), "off")]) {
            let share = format!("local,path={},mount_tag={tag},readonly={is_read_only}", in_option(&path));
            qemu.args(["-virtfs", &format!("{share},security_model=none,multidevs=remap")]);
        }
        qemu
    }
}

/// Starts the machine, and returns it when it has made the file `booted` or has ended. A machine that hangs before that is
/// started again (ADR 57). The job begins only after that file is there, so no job runs twice.
fn boot(qemu: &mut Command, booted: &Path, time_max: Duration) -> Result<Child> {
    for _ in 0..BOOTS_MAX {
        let (mut machine, start) = (qemu.spawn().context("starting QEMU 10.0")?, Instant::now());
        while !booted.exists() && machine.try_wait()?.is_none() && start.elapsed() < time_max {
            std::thread::sleep(Duration::from_millis(100));
        }
        if booted.exists() || machine.try_wait()?.is_some() {
            return Ok(machine);
        }
        eprintln!("    the emulated machine has not booted within {} s, and is ended", time_max.as_secs());
        // `timeout` passes this signal on to QEMU.
        kill_process(Pid::from_child(&machine), Signal::TERM)?;
        machine.wait()?;
        ensure!(!booted.exists(), "the emulated machine has booted too late");
    }
    bail!("the emulated machine hung in {BOOTS_MAX} boots: see {}", booted.with_file_name("console.log").display())
}

/// A path as the value in one of QEMU's options, where a comma must be doubled.
fn in_option(path: &Path) -> String {
    path.to_string_lossy().replace(',', ",,")
}

/// Measures the rate of this machine's time stamp counter, which the emulator passes on. `/proc/cpuinfo` has only the present
/// speed of the processor.
fn tsc_khz() -> f64 {
    // SAFETY: each x86-64 processor has this instruction, and it touches no memory. No safe function reads the counter.
    let read = || unsafe { std::arch::x86_64::_rdtsc() };
    let (start, before) = (Instant::now(), read());
    std::thread::sleep(Duration::from_millis(200));
    let thousands = u32::try_from(read().wrapping_sub(before) / 1_000).unwrap_or(u32::MAX);
    f64::from(thousands) / start.elapsed().as_secs_f64()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_boot_that_hangs_is_repeated_but_a_job_that_fails_is_not() {
        let folder = tempfile::tempdir().unwrap();
        let script = "mkdir first 2>/dev/null && exec sleep 600; : >booted; echo ran >>job; exit 1";
        let mut machine = Job::with_time_limit("sh");
        machine.args(["-c", script]).current_dir(&folder);
        let time_max = ev_pace::deadline(Duration::from_secs(3));
        let status = boot(&mut machine, &folder.path().join("booted"), time_max).unwrap().wait().unwrap();
        assert_eq!(status.code(), Some(1));
        assert_eq!(fs::read_to_string(folder.path().join("job")).unwrap(), "ran\n");
    }
}
