//! Reads what a VM's programs take on both hosts.

use std::time::Duration;

use ev_tests::{System, VmProcesses};

/// Where the VM is on each host.
pub struct Vm<'a>(VmProcesses<'a>);

impl<'a> Vm<'a> {
    pub fn of(system: &System<'a>) -> Self {
        Self(VmProcesses { lab: system.lab, uuid: system.uuid() })
    }

    pub fn processor_s(&self) -> [f64; 2] {
        self.0.processor_s()
    }

    /// The memory of its AM on `h1`, without the guest's.
    pub fn manager_mib(&self) -> f64 {
        let process = self.0.find("h1", "am").expect("the VM has an AM on h1");
        let status = std::fs::read_to_string(format!("/proc/{process}/status")).expect("the AM runs");
        let kib =
            status.lines().find_map(|line| line.strip_prefix("RssAnon:")?.split_whitespace().next()?.parse().ok());
        kib.map(|kib: f64| kib / 1024.0).expect("Linux tells a process's own memory")
    }

    /// The newest takeover that the AM's log on that host has: `running: 10.962969ms`.
    pub fn takeover(&self, host: &str) -> Option<Duration> {
        let node = self.0.lab.plan().node(host).expect("a host of the lab");
        let log = self.0.lab.plan().state_dir(node).join("logs").join(format!("{}.log", self.0.uuid));
        let text = std::fs::read_to_string(log).ok()?;
        let line = text.lines().rev().find(|line| line.contains("went on from its memory"))?;
        let time = line.split_once("running: ")?.1.split(' ').next()?;
        let (number, factor) = match time.strip_suffix("ms") {
            Some(number) => (number, 1e-3),
            None => (time.strip_suffix('s')?, 1.0),
        };
        Some(Duration::from_secs_f64(number.parse::<f64>().ok()? * factor))
    }
}
