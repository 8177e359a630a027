//! Finds this machine's USB devices in sysfs, and hands one to the kernel's driver for USB/IP.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::net::TcpStream;
use std::os::fd::AsRawFd;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use rustix::fs::OFlags;

/// A request fails if `usbip` or `modprobe` takes longer.
const PROGRAM_TIMEOUT: Duration = Duration::from_secs(10);
const HUB_CLASS: &str = "09";
/// Values of `usbip_status`.
const AVAILABLE: &str = "1";
const USED: &str = "2";

#[derive(Debug)]
pub struct Device {
    /// Such as `1-2.3`. The first number can change at each boot.
    pub port: String,
    /// The controller and the way through the hubs, which stay the same.
    pub socket: String,
    /// The numbers of its maker and its model.
    pub id: String,
    pub title: String,
    folder: PathBuf,
    root: PathBuf,
}

/// All devices but hubs.
pub fn all(root: &Path) -> Result<Vec<Device>> {
    let mut all: Vec<Device> =
        entries(&root.join("sys/bus/usb/devices"))?.into_iter().filter_map(|folder| Device::at(root, folder)).collect();
    all.sort_by(|one, other| one.port.cmp(&other.port));
    Ok(all)
}

/// The folders to which the links in a folder of sysfs lead. A device can vanish meanwhile.
fn entries(folder: &Path) -> Result<Vec<PathBuf>> {
    match folder.read_dir() {
        Ok(links) => Ok(links.filter_map(|link| link.ok()?.path().canonicalize().ok()).collect()),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        Err(error) => bail!("cannot read {}: {error}", folder.display()),
    }
}

/// Other guests must not wait for a device that hangs. Such a program can't always be killed, so only a thread waits for its end.
fn run(program: &'static str, arguments: &[&str]) -> Result<()> {
    let ((ended, outcome), arguments) = (std::sync::mpsc::channel(), arguments.join(" "));
    std::thread::spawn(move || {
        static RUNNING: Mutex<()> = Mutex::new(());
        let result = match RUNNING.try_lock() {
            Ok(_alone) => ev_setup::interfaces::run(program, &arguments.split(' ').collect::<Vec<_>>()),
            Err(_) => Err(std::io::Error::other("an earlier program still hangs. Unplug its device")),
        };
        ended.send(result)
    });
    outcome.recv_timeout(PROGRAM_TIMEOUT).with_context(|| format!("{program} hangs. Unplug the device"))??;
    Ok(())
}

/// A device chooses its own texts, so control characters are removed.
fn attribute(folder: &Path, name: &str) -> Option<String> {
    Some(String::from_utf8_lossy(&fs::read(folder.join(name)).ok()?).replace(char::is_control, "").trim().to_owned())
}

impl Device {
    fn at(root: &Path, folder: PathBuf) -> Option<Self> {
        let read = |name: &str| attribute(&folder, name);
        read("bDeviceClass").filter(|class| class != HUB_CLASS)?;
        let bus = format!("usb{}", read("busnum")?);
        let controller = folder.ancestors().find(|one| one.ends_with(&bus))?.parent()?.file_name()?.to_str()?;
        let id = format!("{}:{}", read("idVendor")?, read("idProduct")?);
        let words: Vec<String> = ["manufacturer", "product"].into_iter().filter_map(read).collect();
        Some(Self {
            port: folder.file_name()?.to_str()?.to_owned(),
            socket: format!("{controller}/{}", read("devpath")?),
            title: if words.is_empty() { id.clone() } else { words.join(" ") },
            id,
            root: root.to_owned(),
            folder,
        })
    }

    /// It is empty if the device does not have it now.
    pub fn attribute(&self, name: &str) -> String {
        attribute(&self.folder, name).unwrap_or_default()
    }

    pub fn is_attached(&self) -> bool {
        self.attribute("usbip_status") == USED
    }

    /// A small board can have its own network adapter, its system drive and its UPS on USB.
    pub fn check_unused(&self) -> Result<()> {
        let own = |class: &str| {
            let all = entries(&self.root.join(class))?.into_iter();
            anyhow::Ok(all.filter(|one| one.starts_with(&self.folder)))
        };
        let is_up = |adapter: PathBuf| attribute(&adapter, "operstate").as_deref() != Some("down");
        ensure!(!own("sys/class/net")?.any(is_up), "{} is a network adapter that this machine uses", self.title);
        // A program that drives a device itself, as NUT does, gets this driver for its interface.
        ensure!(
            own("sys/bus/usb/drivers/usbfs")?.next().is_none(),
            "a program of this machine uses {}, such as the driver of a UPS",
            self.title
        );
        for name in own("sys/block")?.filter_map(|drive| Some(drive.file_name()?.to_owned())) {
            let (drive, alone) =
                (self.root.join("dev").join(name), (OFlags::EXCL | OFlags::NONBLOCK).bits().cast_signed());
            let opened = File::options().read(true).custom_flags(alone).open(&drive);
            opened.with_context(|| {
                format!("this machine may be using the drive {}. Unmount it first", drive.display())
            })?;
        }
        Ok(())
    }

    /// From now on the kernel serves the connection, also after this program has ended.
    pub fn attach(&self, connection: &TcpStream) -> Result<()> {
        if self.attribute("usbip_status") != AVAILABLE {
            // After a failed reset, the driver refuses the device until it is bound again.
            self.release()?;
            self.check_unused()?;
            run("modprobe", &["usbip-host"])?;
            run("usbip", &["bind", "--busid", &self.port])?;
        }
        fs::write(self.folder.join("usbip_sockfd"), connection.as_raw_fd().to_string())
            .context("the kernel has refused the connection")
    }

    /// Gives the device back to this machine.
    pub fn release(&self) -> Result<()> {
        if !self.attribute("usbip_status").is_empty() {
            run("usbip", &["unbind", "--busid", &self.port])?;
        }
        Ok(())
    }
}
