//! Storage that is as slow as a real drive. It needs the kernel's `dm-delay`, and control groups of version 2 with `io`.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::error::LabError;
use crate::lab::Lab;
use crate::plan::DiskKind;
use crate::tool::{run, text};

/// Each read takes this long, in milliseconds. If all delays are shorter, `dm-delay` waits in a busy loop and takes a whole
/// processor from the hosts (`flush_worker_fn` in Linux 6.12).
const READ_MS: u32 = 50;

/// The file beside an image that has the time of each flush, in milliseconds.
fn delay_file(image: &Path) -> PathBuf {
    image.with_extension("flush-ms")
}

/// Calls `mount` with the loop device of an image, or with a device that delays its flushes if the image has a delay.
pub(crate) fn with_delay(
    image: &Path,
    device: &str,
    mount: impl FnOnce(&str) -> Result<String, LabError>,
) -> Result<String, LabError> {
    let Ok(flush_ms) = fs::read_to_string(delay_file(image)) else { return mount(device) };
    run("modprobe", &["dm-delay"])?;
    let (name, sectors) = (format!("ev-lab{}", device.replace('/', "-")), run("blockdev", &["--getsz", device])?);
    let table = format!("0 {} delay {device} 0 {READ_MS} {device} 0 0 {device} 0 {flush_ms}", sectors.trim());
    run("dmsetup", &["create", "--noudevsync", &name, "--table", &table])?;
    let kernel_name = run("dmsetup", &["info", "--columns", "--noheadings", "-o", "blkdevname", &name]);
    let mounted = kernel_name.and_then(|kernel_name| mount(&format!("/dev/{}", kernel_name.trim())));
    // It goes when the mount does.
    run("dmsetup", &["remove", "--noudevsync", "--deferred", &name]).and(mounted)
}

impl Lab {
    /// Restarts a host with a storage whose flushes take `flush`, and whose reads are slow too. Until the host is switched
    /// off, its programs can write `bytes_per_s` there.
    pub fn restart_with_slow_storage(&self, name: &str, flush: Duration, bytes_per_s: u64) -> Result<(), LabError> {
        let node = self.running(name)?;
        let write = |path: PathBuf, text: String| fs::write(&path, text).map_err(LabError::file("write", path));
        self.kill(name)?;
        write(delay_file(&self.plan().image(node, DiskKind::Storage)), flush.as_millis().to_string())?;
        self.start(name)?;
        let root = &self.record().cgroup_root;
        // Without `memory`, Linux would not know whose pages it writes back.
        for group in [root.clone(), root.join(self.plan().cgroup())] {
            write(group.join("cgroup.subtree_control"), "+io +memory".to_owned())?;
        }
        self.set_storage_speed(name, flush, bytes_per_s)
    }

    /// Changes the speed that [`Lab::restart_with_slow_storage`] has set, while the host runs.
    pub fn set_storage_speed(&self, name: &str, flush: Duration, bytes_per_s: u64) -> Result<(), LabError> {
        let node = self.running(name)?;
        let device = run("mountpoint", &["--fs-devno", &text(&self.plan().mount_point(node, DiskKind::Storage))])?;
        let (major, minor) = device.trim().split_once(':').unwrap_or_default();
        let dmsetup = |words: &[&str]| run("dmsetup", &[words, &["--noudevsync", "-j", major, "-m", minor]].concat());
        let table = dmsetup(&["table"])?;
        // The time of a flush is the last word.
        let (rest, _) = table.trim().rsplit_once(' ').unwrap_or_default();
        dmsetup(&["reload", "--table", &format!("{rest} {}", flush.as_millis())])?;
        dmsetup(&["resume", "--nolockfs"])?;
        let path = self.cgroup(node).path().join("io.max");
        fs::write(&path, format!("{major}:{minor} wbps={bytes_per_s}")).map_err(LabError::file("write", path))
    }
}
