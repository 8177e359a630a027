//! A QEMU that waits on the standby: whether it can take over from the active host's, its start, and its end.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ev_checkpoint::{Fitted, Image, MemoryShape};
use ev_vm::checkpoint::{Spare, Standby as WaitingQemu};
use ev_vm::ram::GuestMemory;
use ev_vm::{Accelerator, Guest, GuestSpec, Qemu};

/// How long a QEMU that is of no more use may take to be gone.
const END_TIME_MAX: Duration = Duration::from_secs(5);

pub struct Prepared {
    pub qemu: WaitingQemu,
    pub spare: Spare,
    pub image: Arc<Mutex<Image>>,
    /// Names of its devices.
    devices: BTreeSet<String>,
}

impl Prepared {
    /// Whether it can go on from checkpoints of a guest with these devices.
    ///
    /// # Errors
    /// Why not, in words.
    pub fn check(&self, devices: &BTreeSet<String>) -> Result<(), String> {
        other_devices(&self.devices, devices).map_or(Ok(()), Err)
    }
}

/// Which devices only one of both sides has. An older active side does not name its own.
fn other_devices(here: &BTreeSet<String>, there: &BTreeSet<String>) -> Option<String> {
    let others: Vec<&str> = here.symmetric_difference(there).map(String::as_str).collect();
    let is_known = !there.is_empty() && !others.is_empty();
    is_known.then(|| {
        format!(
            "only one of both sides has these devices: {}. This ends by itself when both sides have the same settings of the \
             VM. If it does not end within a minute, restart the VM",
            others.join(", ")
        )
    })
}

/// Checks that this host's QEMU can continue the guest from checkpoints of a QEMU of that version with that machine type.
pub async fn fits(own: &Qemu, guest: &GuestSpec, qemu: &str, machine: &str) -> Result<(), String> {
    let own = own.probe().await.map_err(|error| error.to_string())?;
    let is_known = own.machines.contains(machine);
    match misfit((&own.version.to_string(), &guest.machine), (qemu, machine), is_known) {
        Some(misfit) => Err(misfit),
        None => Ok(()),
    }
}

/// Why QEMU and machine type here can't go on from a checkpoint of theirs there, if so.
fn misfit(here: (&str, &str), there: (&str, &str), is_known: bool) -> Option<String> {
    let ((own_qemu, own_machine), (qemu, machine)) = (here, there);
    if !ev_core::qemu_versions::can_continue(own_qemu, qemu) {
        return Some(format!(
            "QEMU is {own_qemu} on the standby and {qemu} on the active host: upgrade QEMU on the standby"
        ));
    }
    if own_machine != machine {
        return Some(format!(
            "the machine type is {own_machine} on the standby and {machine} on the active host: start the guest anew"
        ));
    }
    (!is_known).then(|| {
        format!("QEMU {own_qemu} on the standby has no machine type {machine}: install the same package on both hosts")
    })
}

/// Why a guest that runs with the accelerator `theirs` can't continue with that of this host.
fn other_accelerator(ours: &Accelerator, theirs: Option<&str>) -> Option<String> {
    theirs.filter(|theirs| *theirs != ours.name()).map(|_| match ours {
        Accelerator::Tcg { reason } => format!("the guest runs under KVM, which the standby can't use: {reason}"),
        Accelerator::Kvm => {
            "the guest is emulated, and the standby uses KVM: run ev check on the guest's host, repair KVM \
                             there, and restart the VM"
                .to_owned()
        }
    })
}

/// Starts a QEMU that waits, clears its memory, and starts a spare one. `theirs` is the accelerator of the running guest.
pub async fn prepare(
    qemu: &Qemu,
    spec: &GuestSpec,
    shape: MemoryShape,
    theirs: Option<&str>,
) -> Result<Prepared, String> {
    let accelerator = qemu.accelerator(&spec.user).await;
    if let Some(why) = other_accelerator(&accelerator, theirs) {
        return Err(why);
    }
    let spare = Spare::prepare(qemu, &accelerator, spec).await.map_err(|error| error.to_string())?;
    let waiting = WaitingQemu::prepare(qemu, &accelerator, spec).await.map_err(|error| error.to_string())?;
    if spare.has_more_than(waiting.guest()) {
        end(waiting.guest()).await;
        return Err("the standby could not make TAP devices for the guest's NICs; its log says why".to_owned());
    }
    let pid = waiting.guest().pid();
    ev_priority::lower_processors(pid);
    ev_priority::memory::set_worth(pid, ev_priority::memory::Worth::ProtectedGuest);
    let devices = match waiting.guest().devices_and_cds().await {
        Ok(devices) => devices,
        Err(error) => {
            end(waiting.guest()).await;
            return Err(error.to_string());
        }
    };
    let cleared = tokio::task::spawn_blocking(move || {
        let memory = GuestMemory::of_process(pid).map_err(|error| error.to_string())?;
        let memory = Fitted::new(memory, shape).map_err(|error| error.to_string())?;
        Image::new(memory).map_err(|error| error.to_string())
    });
    match cleared.await.map_err(|error| error.to_string()).and_then(|cleared| cleared) {
        Ok(image) => Ok(Prepared { qemu: waiting, spare, image: Arc::new(Mutex::new(image)), devices }),
        Err(why) => {
            end(waiting.guest()).await;
            Err(why)
        }
    }
}

/// Ends a QEMU that waits.
pub async fn end(guest: &Guest) {
    if let Err(error) = guest.kill() {
        tracing::error!(pid = guest.pid(), %error, "cannot end a waiting QEMU; end it by hand");
    }
    if tokio::time::timeout(END_TIME_MAX, guest.exited()).await.is_err() {
        tracing::error!(pid = guest.pid(), "a waiting QEMU does not end; end it by hand");
    }
}

#[cfg(test)]
mod tests {
    use super::{misfit, other_devices};

    #[test]
    fn a_standby_with_other_devices_is_none_and_they_are_named() {
        let set = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        let ours = set(&["virtio-disk-0", "virtio-disk-1"]);
        assert_eq!(other_devices(&ours, &ours), None);
        assert_eq!(other_devices(&ours, &set(&[])), None, "an older program");
        let why = other_devices(&ours, &set(&["virtio-disk-0", "virtio-nic-1"])).unwrap();
        assert!(why.contains("virtio-disk-1, virtio-nic-1"), "{why}");
    }

    #[test]
    fn an_older_qemu_or_another_machine_type_is_no_standby_and_both_are_named() {
        let ours = ("10.0.2", "pc-q35-7.2");
        assert_eq!(misfit(ours, ours, true), None);
        assert_eq!(misfit(ours, ("7.2.22", "pc-q35-7.2"), true), None);
        for (there, is_known, parts) in [
            (("10.0.3", "pc-q35-7.2"), true, ["10.0.2 on the standby", "10.0.3 on the active"]),
            (("10.0.2", "pc-q35-10.0"), true, ["pc-q35-7.2 on the standby", "pc-q35-10.0 on the active"]),
            (ours, false, ["10.0.2 on the standby", "no machine type pc-q35-7.2"]),
        ] {
            let why = misfit(ours, there, is_known).unwrap();
            assert!(parts.iter().all(|part| why.contains(part)), "{why}");
        }
    }
}
