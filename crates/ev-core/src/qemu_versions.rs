//! Decides which QEMU can continue a guest, and which machine type a VM can get (ADR 75).

use crate::ids::HostId;
use crate::pool::{Member, PoolState};
use crate::vm::Vm;

const MACHINE_PREFIX: &str = "pc-q35-";
/// QEMU drops a machine type after this number of major versions, which are years (`MACHINE_VER_DELETION_MAJOR`).
const DROPPED_AFTER: u32 = 6;
/// QEMU calls a machine type deprecated at this age. One upgrade of Debian can advance QEMU by as much again.
const OLD_AFTER: u32 = 3;

fn numbers(version: &str) -> Option<Vec<u32>> {
    version.split('.').map(|number| number.parse().ok()).collect()
}

fn machine_numbers(machine: &str) -> Option<Vec<u32>> {
    numbers(machine.strip_prefix(MACHINE_PREFIX)?)
}

/// Whether a QEMU of version `standby` may try to load a guest that runs on version `guest`.
#[must_use]
pub fn can_continue(standby: &str, guest: &str) -> bool {
    standby == guest || numbers(standby).zip(numbers(guest)).is_some_and(|(standby, guest)| standby > guest)
}

/// A warning, if the VM's present host could not continue the guest after it has moved to `to`.
#[must_use]
pub fn one_way_note(state: &PoolState, vm: &Vm, to: HostId) -> Option<String> {
    let (old, new) = (state.members.get(&vm.authority.active?)?, state.members.get(&to)?);
    (!can_continue(&old.qemu_version, &new.qemu_version)).then(|| {
        format!(
            "{} gets QEMU {}. Until {} has that version too, the guest can't move back, and has no standby for Level 3",
            vm.name, new.qemu_version, old.name
        )
    })
}

/// Why a VM can't get a machine type.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MachineError {
    #[error("{0:?} is no machine type: give newest, or a name such as pc-q35-10.0")]
    Unknown(String),
    #[error("QEMU {version} on {host} has no machine type {machine}")]
    Lacks { host: String, version: String, machine: String },
    #[error("the hosts' QEMUs have no machine type (pc-q35-…) in common")]
    NoneInCommon,
}

/// The newest machine type that all hosts have, so that any of them can take a VM over.
///
/// # Errors
/// There is none.
pub fn newest_machine(state: &PoolState) -> Result<String, MachineError> {
    let of_first = state.hosts().take(1).flat_map(|host| &host.machines);
    let common = of_first.filter(|machine| state.hosts().all(|host| host.machines.contains(*machine)));
    let newest = common.filter_map(|machine| Some((machine_numbers(machine)?, machine))).max();
    newest.map(|(_, machine)| machine.clone()).ok_or(MachineError::NoneInCommon)
}

/// The machine type that a person means by `asked`. `newest` never takes a VM back to an older one.
///
/// # Errors
/// It is none, or a host of the VM lacks it.
pub fn chosen_machine(state: &PoolState, vm: &Vm, asked: &str) -> Result<String, MachineError> {
    let machine = match asked.trim().to_ascii_lowercase() {
        word if word == "newest" => {
            std::cmp::max_by_key(newest_machine(state)?, vm.config.machine.clone(), |name| machine_numbers(name))
        }
        version if numbers(&version).is_some() => format!("{MACHINE_PREFIX}{version}"),
        name if machine_numbers(&name).is_some() => name,
        _ => return Err(MachineError::Unknown(asked.to_owned())),
    };
    match hosts_of(state, vm).find(|host| !host.machines.contains(&machine)) {
        Some(host) => Err(MachineError::Lacks { host: host.name.clone(), version: host.qemu_version.clone(), machine }),
        None => Ok(machine),
    }
}

fn hosts_of<'a>(state: &'a PoolState, vm: &'a Vm) -> impl Iterator<Item = &'a Member> {
    vm.hosts.iter().filter_map(|host| state.members.get(host))
}

/// The version of QEMU that will drop the VM's machine type, if a host's QEMU is near enough for a warning.
#[must_use]
pub fn machine_ends_with(state: &PoolState, vm: &Vm) -> Option<String> {
    let [major, minor, ..] = machine_numbers(&vm.config.machine)?[..] else { return None };
    let newest = hosts_of(state, vm).filter_map(|host| numbers(&host.qemu_version)).max()?;
    let is_old = newest >= vec![major.saturating_add(OLD_AFTER), minor];
    is_old.then(|| format!("{}.{minor}", major.saturating_add(DROPPED_AFTER)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pool::fixtures::{H1, H2, protected, vm_id};

    fn with_qemus(versions: [&str; 2]) -> PoolState {
        let mut state = protected();
        for (id, version) in [H1, H2].into_iter().zip(versions) {
            let host = state.members.get_mut(&id).unwrap();
            let known = ["7.2", "9.2", "10.0"].into_iter().filter(|machine| can_continue(version, machine));
            host.machines = known.map(|machine| format!("pc-q35-{machine}")).collect();
            host.qemu_version = version.to_owned();
        }
        state
    }

    #[test]
    fn versions_are_compared_as_numbers() {
        for (newer, older) in [("10.0.2", "7.2.22"), ("7.2.22", "7.2.9")] {
            assert!(can_continue(newer, older) && can_continue(older, older) && !can_continue(older, newer));
        }
        assert!(!can_continue("10.0.2", ""));
    }

    #[test]
    fn a_vm_gets_only_a_machine_type_that_both_hosts_have() {
        let state = with_qemus(["10.0.2", "9.2.1"]);
        let chosen = |asked| chosen_machine(&state, &state.vms[&vm_id(1)], asked);
        for asked in [" Newest ", "9.2", "PC-Q35-9.2"] {
            assert_eq!(chosen(asked).as_deref(), Ok("pc-q35-9.2"));
        }
        assert!(matches!(chosen("10.0"), Err(MachineError::Lacks { host, .. }) if host == "h2"));
        for asked in ["", "q35", "pc-q35-9.2,smm=off"] {
            assert!(matches!(chosen(asked), Err(MachineError::Unknown(_))), "{asked}");
        }
    }

    #[test]
    fn the_end_of_a_machine_type_is_told_three_years_before() {
        let end = |state: PoolState| machine_ends_with(&state, &state.vms[&vm_id(1)]);
        assert_eq!(end(with_qemus(["10.0.2", "10.1.9"])), None);
        assert_eq!(end(with_qemus(["10.0.2", "10.2.0"])).as_deref(), Some("13.2"));
    }
}
