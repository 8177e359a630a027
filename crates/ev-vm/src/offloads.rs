//! Gives QEMU the TAP devices that NICs with offloads need, and finds their other ends (ADR 68).

use std::collections::BTreeMap;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::path::Path;

use ev_net::{PrivateNetwork, QemuEnd};
use ev_types::vm::NicModel;

use crate::args::nic_name;
use crate::launch::{is_locked, read_pid};
use crate::socket::connect_to_qemu;
use crate::spec::{GuestSpec, PID_FILE};

/// Adds what QEMU must inherit, and returns the numbers of the TAP devices by the places of their NICs.
///
/// QEMU also inherits the namespace, so that a later Availability Manager finds it.
pub(crate) fn prepare(spec: &GuestSpec, inherited: &mut Vec<OwnedFd>) -> BTreeMap<usize, i32> {
    if !spec.has_offloads || spec.nic_model != NicModel::Virtio {
        return BTreeMap::new();
    }
    let made = PrivateNetwork::create().and_then(|network| {
        let taps = spec.nics.iter().map(|nic| Ok((nic.place, network.add_tap(&nic_name(nic.place))?)));
        Ok((taps.collect::<io::Result<BTreeMap<_, _>>>()?, network))
    });
    match made {
        Ok((taps, network)) => {
            let numbers = taps.iter().map(|(place, tap)| (*place, tap.as_raw_fd())).collect();
            inherited.extend(taps.into_values().chain([network.into()]));
            numbers
        }
        Err(error) => {
            tracing::warn!(%error, "could not make a network namespace with TAP devices; the NICs have no offloads, and are slower");
            BTreeMap::new()
        }
    }
}

/// Connects to the NIC of a VM's QEMU that has this path ([`crate::GuestPaths::nic`]), whether it has offloads or not.
///
/// # Errors
/// QEMU does not run, or does not have this NIC yet. See also [`connect_to_qemu`].
pub fn connect_to_nic(path: &Path) -> io::Result<QemuEnd> {
    let pid_file = path.with_file_name(PID_FILE);
    // The number is QEMU's only while the file is locked, so the lock is checked before and after.
    let runs = || is_locked(&pid_file).unwrap_or(false);
    let network = runs().then(|| read_pid(&pid_file)).flatten().and_then(PrivateNetwork::of_process).filter(|_| runs());
    match (network, path.file_stem().and_then(|name| name.to_str())) {
        (Some(network), Some(name)) => network.connect(name).map(QemuEnd::Packets),
        _ => connect_to_qemu(path).map(QemuEnd::Stream),
    }
}
