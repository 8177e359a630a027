//! Measures how slow this machine is now, by booting the tiny guest. Deadlines in tests follow this number.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};

use crate::guests;
use crate::steps::step;

/// Time from QEMU's start to the guest's first line on a machine of the usual speed, which has two processors.
const USUAL: Duration = Duration::from_secs(3);
/// A guest that has not booted by then never will.
const BOOT_MAX: Duration = Duration::from_secs(120);
/// The same under KVM, where it needs about a second.
const BOOT_UNDER_KVM_MAX: Duration = Duration::from_secs(20);
/// The first line that the guest's own program prints.
const FIRST_LINE: &str = "EVENKEEL-GUEST";

/// How many times slower than usual this machine is; below 1 on a faster one.
pub fn slowness() -> Result<f64> {
    let slowness = step("measuring the speed of this machine", 3, || boot("tcg,thread=single", BOOT_MAX))?
        .as_secs_f64()
        / USUAL.as_secs_f64();
    eprintln!(
        "    booting a guest took {slowness:.1} times as long as usual; a slower machine gets longer deadlines in tests"
    );
    Ok(slowness)
}

/// Whether this machine's KVM runs an ordinary guest. On some virtual machines it runs only firmware.
pub fn boots_under_kvm() -> bool {
    boot("kvm", BOOT_UNDER_KVM_MAX).is_ok()
}

/// Boots the guest and returns the time until its first line.
fn boot(accelerator: &str, time_max: Duration) -> Result<Duration> {
    let folder = guests::folder().join("tiny");
    let mut qemu = Command::new("qemu-system-x86_64");
    qemu.args(["-nodefaults", "-machine", "q35", "-accel", accelerator, "-m", "256", "-display", "none"]);
    qemu.arg("-kernel").arg(folder.join("vmlinuz")).arg("-initrd").arg(folder.join("initrd"));
    qemu.args([
        "-append",
        "console=ttyS0 quiet mitigations=off nokaslr no_timer_check panic=-1",
        "-serial",
        "stdio",
        "-no-reboot",
    ]);
    let start = Instant::now();
    let mut child = qemu.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().context("starting qemu-system-x86_64")?;
    let output = BufReader::new(child.stdout.take().context("QEMU has an output")?);
    let (sender, receiver) = mpsc::channel();
    std::thread::spawn(move || sender.send(output.lines().map_while(Result::ok).any(|line| line.contains(FIRST_LINE))));
    let booted = receiver.recv_timeout(time_max).unwrap_or(false);
    let took = start.elapsed();
    child.kill().and_then(|()| child.wait()).context("ending QEMU")?;
    if !booted {
        bail!("the tiny guest did not boot; its files are in {}", folder.display());
    }
    Ok(took)
}
