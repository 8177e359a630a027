//! The tiny guest on plain QEMU, with a raw file and a TAP device. Benchmarks compare Evenkeel with it.

use std::time::{Duration, Instant};

use ev_api::vm::VmView;
use ev_lab::Network;
use serde_json::json;
use tempfile::NamedTempFile;

use crate::{MonitoredQemu, TestLab, TinyImage};

const MIGRATION_PORT: u16 = 4444;
const MIGRATION_TIME_MAX: Duration = Duration::from_secs(300);
const LOOK: Duration = Duration::from_millis(5);

/// Both hosts of the lab share its disk.
#[derive(Debug)]
pub struct PlainQemu<'a> {
    lab: &'a TestLab,
    like: VmView,
    arguments: &'a [String],
    disk: NamedTempFile,
    running: Option<MonitoredQemu>,
}

impl<'a> PlainQemu<'a> {
    pub const ADDRESS: &'static str = "10.10.3.31";

    /// Starts it on `h1`, like the VM that `ev` has made from these arguments.
    ///
    /// # Panics
    /// If it does not start.
    pub fn start(lab: &'a TestLab, like: VmView, arguments: &'a [String]) -> Self {
        for host in ["h1", "h2"] {
            lab.shell(
                host,
                &format!("ip tuntap add plain0 mode tap && ip link set plain0 master {} up", like.nics[0].bridge),
            );
        }
        let disk = NamedTempFile::new().expect("a temporary file");
        disk.as_file().set_len(like.disks[0].size_bytes).expect("an empty disk");
        let mut plain = Self { lab, like, arguments, disk, running: None };
        plain.running = Some(plain.launch("h1", &[]));
        plain
    }

    /// Seconds of a processor that it has taken.
    ///
    /// # Panics
    /// If it has ended.
    pub fn processor_s(&self) -> f64 {
        self.running.as_ref().and_then(|process| crate::processor_s(process.pid())).expect("QEMU runs")
    }

    fn launch(&self, host: &str, more: &[&str]) -> MonitoredQemu {
        let value = |option: &str| self.arguments.iter().skip_while(|word| *word != option).nth(1).expect("an option");
        let accelerator = if self.like.accelerator.as_deref() == Some("kvm") { "kvm" } else { "tcg,thread=single" };
        let mut qemu = self.lab.command(host, "qemu-system-x86_64").expect("the host runs");
        qemu.args(["-nodefaults", "-display", "none", "-machine", "q35", "-accel", accelerator]);
        if accelerator != "kvm" {
            // As for Evenkeel's emulated guests, whose queues could hang otherwise (ADR 9).
            qemu.args(["-global", "virtio-device.event_idx=off"]);
        }
        // The guest's first process needs a console.
        qemu.args(["-serial", "null"]);
        qemu.args(["-cpu", &self.like.cpu_model, "-smp", value("--vcpus"), "-m", value("--memory")]);
        qemu.args(["-kernel", value("--kernel"), "-initrd", value("--initrd")]);
        qemu.args(["-append", &value("--append").replace(TinyImage::ADDRESS, Self::ADDRESS)]);
        qemu.args(["-drive", &format!("file={},format=raw,if=virtio", self.disk.path().display())]);
        qemu.args([
            "-netdev",
            "tap,id=nic,ifname=plain0,script=no,downscript=no",
            "-device",
            "virtio-net-pci,netdev=nic",
        ]);
        MonitoredQemu::start(qemu.args(more))
    }

    /// Starts QEMU on the other host, and migrates the guest there over the first private link. QEMU's own limit of the rate is lifted.
    ///
    /// # Panics
    /// If that fails.
    pub fn migrate(&mut self, to: &str) {
        let node = self.lab.plan().node(to).expect("a host");
        let uri = format!("tcp:{}:{MIGRATION_PORT}", node.address(Network::Private1).expect("it has the link"));
        let (mut old, mut new) = (self.running.take().expect("it runs"), self.launch(to, &["-incoming", &uri]));
        old.ask("migrate-set-parameters", &json!({ "max-bandwidth": 1_u64 << 40 }));
        old.ask("migrate", &json!({ "uri": uri }));
        let start = Instant::now();
        while new.ask("query-status", &json!({}))["running"] != true {
            assert!(start.elapsed() < MIGRATION_TIME_MAX, "{}", old.ask("query-migrate", &json!({})));
            std::thread::sleep(LOOK);
        }
        self.running = Some(new);
    }
}
