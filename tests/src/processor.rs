//! Processor time of processes, as Linux counts it (proc(5)).

use crate::TestLab;

/// Linux counts processor time in hundredths of a second on all its ordinary builds.
const TICKS_PER_S: f64 = 100.0;

/// Seconds of a processor that a process has taken since its start. `None`: it has ended.
pub fn processor_s(process: u32) -> Option<f64> {
    seconds(&std::fs::read_to_string(format!("/proc/{process}/stat")).ok()?)
}

/// The Availability Managers and QEMUs of one VM.
#[derive(Debug)]
pub struct VmProcesses<'a> {
    pub lab: &'a TestLab,
    pub uuid: String,
}

impl VmProcesses<'_> {
    /// Seconds of a processor that they have taken, on `h1` and on `h2`.
    pub fn processor_s(&self) -> [f64; 2] {
        ["h1", "h2"].map(|host| ["am", "qemu"].iter().filter_map(|name| processor_s(self.find(host, name)?)).sum())
    }

    /// `name` is `am` or `qemu`.
    pub fn find(&self, host: &str, name: &str) -> Option<u32> {
        let folder = self.lab.plan().run_dir(self.lab.plan().node(host).ok()?).join("vms").join(&self.uuid);
        std::fs::read_to_string(folder.join(format!("{name}.pid"))).ok()?.trim().parse().ok()
    }
}

fn seconds(stat: &str) -> Option<f64> {
    // After the program's name, which may contain spaces; user and system time are fields 14 and 15.
    let fields: Vec<&str> = stat.rsplit_once(')')?.1.split_whitespace().collect();
    let number = |field: usize| fields.get(field - 3)?.parse::<f64>().ok();
    Some((number(14)? + number(15)?) / TICKS_PER_S)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn user_and_system_time_are_found_after_any_program_name() {
        let stat = "7 (a (b) c) S 1 7 7 0 -1 4194560 900 0 0 0 150 25 3 4 20 0 1 0 100 0 0";
        assert_eq!(seconds(stat), Some(1.75));
        assert!(processor_s(std::process::id()).is_some());
    }
}
