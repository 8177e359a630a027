//! Says what a person should do about each kind of alert.

use super::alert_kind::{AlertKind, LargeSnapshot, Left, MemoryLack};
use super::guard_alerts::of_guard;
use super::hardware_alerts::of_hardware;
use super::site_alerts::of_sites;
use crate::ids::VmId;
use crate::pool::maintenance::Purpose;
use crate::pool::vms::compared::Compared;
use crate::size::DiskSize;
use crate::troubles::{About, DiskFault, NO_INTERFACE, PathFault};

const ISOLATION_ACTION: &str = "check the device that has this address, and the network to it. To use another one: ev pool-set \
                                --isolation-address";
const NEARER_ACTION: &str = "check the load of the quorum server, and the network to it. If it is far away, add a nearer one \
                             (ev quorum-add), and remove this one";
const AUDIT_ACTION: &str = "free space in this folder, or repair its disk. The host tries again every 10 s";
const FEATURE_ACTION: &str = "undo the change of firmware, microcode or kernel on this host (ev check shows whether KVM works). Or \
                              give each VM another model (ev vm-set NAME --cpu best), and restart it";
const KVM_ACTION: &str = "check the load and the kernel log of this host. It repeats the trial every minute";
const REDUNDANCY_ACTION: &str = "start the other host again, or repair its disk. The disks are then copied automatically (ev \
                                 vm-sync shows the progress)";
/// Each of both hosts has data that the other one lacks, so only a person can decide.
const FORK_ACTION: &str = "decide which host has the right data. On the other one, run ev vm-shutdown --all, ev host-leave \
                           --end-pool and ev host-join. It keeps its disks, and ev alert-list then says how to use them";
const DRIVE_ACTION: &str = "if the drive is too hot, repair the cooling. Otherwise take the host out of service (ev \
                            host-maintenance), and replace the drive";
const DAMAGE_ACTION: &str = "check the target's drives, and make new backups (ev vm-backup). Try to restore each damaged backup \
                             as a new VM, and delete it only if that fails or you do not need it";
const DELETION_ACTION: &str = "remove the cause that the message names. If the target refuses deletions, let the hosts delete \
                               files there, or keep more backups (ev schedule-set)";
const TWICE_ACTION: &str = "switch the old machine off, and erase its disks before it joins a network again";
const CLOCK_ACTION: &str = "run date on each host. Where it is wrong, install a time service (apt install chrony), and check that it \
                            reaches a time server (chronyc sources)";
const MEMORY_ACTION: &str = "find what takes the memory (journalctl --dmesg, top), and end it or move VMs away. This alert ends an \
                             hour after the last kill";
const FETCH_ACTION: &str =
    "remove the cause that the message names, or delete snapshots that you do not need (ev snapshot-list)";
const SILENT_NETWORK_ACTION: &str = "check this network's cables, switches and addresses at both hosts (ev host-list on the pool master shows the silent paths)";
const STOPPED_ACTION: &str = "do what the message says. Until then, this host shows an old state of the pool";
const TOKEN_ACTION: &str = "make a new token (ev token-create), and give it to the programs that use this one";
const STUCK_ACTION: &str = "run ev vm-show to see which host or disk is missing. When it is back, the pool master tries again \
    automatically";
const REACH_ACTION: &str = "start that host again. If it is only cut off, it may still run the VM. Only if it is lost for good, \
    switch it off, and restore an older state without the newest writes: ev vm-revert";

impl AlertKind {
    /// What a person should do about it. `object` is the name of the host or VM that the alert is about.
    #[must_use]
    pub fn action(&self, object: &str) -> String {
        match self {
            Self::HostDown { .. } => format!("check {object}'s power and cables"),
            Self::HostAwaited { .. } => awaited_action(object),
            Self::DaemonSilent { .. } => daemon_action(object),
            Self::SystemDiskFails { fault, .. } => system_disk_action(*fault, object),
            Self::VoteMissing { .. } => format!("read the log of the daemon on {object} (ev diagnose collects it)"),
            Self::QuorumServerSlow { .. } => NEARER_ACTION.into(),
            Self::QuorumServerInPool { .. } => outside_action(object),
            Self::NetworkFaulty { fault, .. } => path_action(*fault),
            Self::LinkPortsBlocked { port, .. } => port_action(*port),
            Self::DriveUnhealthy { .. } => DRIVE_ACTION.into(),
            Self::ClockWrong { .. } => CLOCK_ACTION.into(),
            Self::HostRunsTwice { .. } => TWICE_ACTION.into(),
            Self::HostOutOfMemory { .. } => MEMORY_ACTION.into(),
            Self::FirewallDropsFrames { repair, .. } | Self::UplinkManaged { repair, .. } => {
                format!("run on {object}: {repair}")
            }
            Self::GuestsEmulated { .. } => format!("run ev check on {object}. It says how to turn KVM on"),
            Self::SnapshotsLacking { why: None, .. } => "nothing. ev snapshot-list shows the copies".into(),
            Self::SnapshotsLacking { .. } => FETCH_ACTION.into(),
            Self::IsolationAddressSilent { .. } => ISOLATION_ACTION.into(),
            Self::PoolForked { .. } | Self::VmForked { .. } => FORK_ACTION.into(),
            Self::HostOutOfService { purpose, .. } => return_action(*purpose, object),
            Self::NetworkSilent { .. } => SILENT_NETWORK_ACTION.into(),
            Self::NoPoolMaster { .. } => "start the members that don't answer, or repair the network to them".into(),
            Self::HostsSilent => "check the hosts' power, and the network between them and the quorum server".into(),
            Self::MemberStopped { .. } => STOPPED_ACTION.into(),
            Self::NoQuorumServer => "add a quorum server on a third machine (ev quorum-add)".into(),
            Self::QuorumServerSilent { .. } => "start the quorum server again, or check the network to it".into(),
            Self::TokenWithoutEnd { id, .. } => endless_action(id),
            Self::TokenEnds { .. } => TOKEN_ACTION.into(),
            Self::TokenEnded { id, .. } => {
                format!("make a new token for them (ev token-create), and remove this one: ev token-revoke {id}")
            }
            Self::CertificateEnds | Self::CertificateEnded | Self::CertificateKeyKnown => self.renewal().into(),
            Self::DrillFailed { .. } => "read the report (ev drill-show), repair, and run ev drill again".into(),
            Self::ReceiverAway { receiver, .. } => receiver_action(receiver),
            Self::BackupKeyNotStored { name } => format!("store it elsewhere. Then: ev backup-key-confirm {name}"),
            Self::BackupsDamaged { name, .. } => format!("{DAMAGE_ACTION}. Then: ev backup-verify {name}"),
            Self::BackupsUnchecked { name, .. } => format!("remove the cause. Then: ev backup-verify {name}"),
            Self::BackupsNotDeleted { .. } => DELETION_ACTION.into(),
            of_guard!() => self.guard_words().action,
            of_hardware!() => self.hardware_words().action,
            of_sites!() => self.site_words().action,
            Self::AuditTrailFails { .. } => AUDIT_ACTION.into(),
            Self::ProcessorFeatureLost { .. } => FEATURE_ACTION.into(),
            Self::KvmTrialFails { .. } => KVM_ACTION.into(),
            Self::StorageAway { .. } => away_action(object),
            Self::StorageLow { snapshots, .. } => storage_action(snapshots),
            Self::DisksPutAside { host_name, folder, .. } => put_aside_action(host_name, folder),
            Self::UplinkDown { name, why, .. } if why.contains(NO_INTERFACE) => renamed_action(name, object),
            Self::UplinkDown { uplink, through, .. } => uplink_action(uplink, through.is_some(), object),
            Self::VmFailing { .. } => "see ev vm-show and the log of QEMU on its host".into(),
            Self::ScheduleFailed { .. } => "remove the cause that the message names. The pool tries again".into(),
            Self::ScheduleLate { .. } => "look for a slow job (ev job-list), and check the hosts' clocks".into(),
            Self::MachineTypeOld { .. } => format!("run ev vm-set {object} --machine newest, then restart the VM"),
            Self::ShutdownIgnored { .. } => shutdown_action(object),
            Self::VmStuck { .. } => STUCK_ACTION.into(),
            Self::HostsLeftBehind { left, .. } => left.action().into(),
            Self::DisksOutOfReach { .. } => REACH_ACTION.into(),
            Self::NoRedundancy { .. } => REDUNDANCY_ACTION.into(),
            Self::MemoryNotHeld { lack, .. } => lack.action().into(),
            Self::VmTrouble { host, trouble, .. } => trouble_action(About::of(trouble), host, object),
            Self::DriveUnusable { host_name, .. } => trouble_action(About::Other, host_name, object),
            Self::RoomMissing { host_name, .. } => room_action(host_name),
            Self::ReplicasDiffer { outcome, index, .. } => difference_action(outcome, *index, object),
            Self::BlocksReplaced { vm, index, host_name, .. } => replaced_action(*vm, *index, host_name, object),
        }
    }

    /// What to do about the pool's own certificate.
    fn renewal(&self) -> &'static str {
        if *self == Self::CertificateKeyKnown {
            "have the certificate revoked, get one with a new key, and give it to the pool: ev certificate-set"
        } else {
            "get a new certificate, and give it to the pool: ev certificate-set. Without one, remove the old one: ev \
             certificate-remove"
        }
    }
}

impl Left {
    fn action(self) -> &'static str {
        match self {
            Self::Nothing => {
                "if that host still exists, let it join the pool again (ev host-join). It keeps the disks, and ev \
                 alert-list then says how to use them. After that, delete this VM"
            }
            Self::OlderState => {
                "if that host still exists, let it join the pool again (ev host-join). It keeps the disks, and ev \
                 alert-list then says how to use them. If that host is lost for good, restore the older state: \
                 ev vm-revert"
            }
            Self::NewestState => "give the VM a new second host: ev vm-protect",
        }
    }
}

impl MemoryLack {
    fn action(&self) -> &'static str {
        match self {
            Self::BeingSent(_) => {
                "wait until the copy is complete (ev vm-show shows the state). If it does not end, check the links \
                 between the hosts (ev host-list)"
            }
            Self::Off(_) => "remove the cause named above; protection then resumes automatically (ev vm-show)",
            Self::Missing(_) => {
                "check the links between the hosts (ev host-list). Protection then resumes automatically (ev vm-show)"
            }
        }
    }
}

fn awaited_action(host: &str) -> String {
    format!(
        "check {host}'s power and cables. It comes back automatically. If it is lost for good: ev \
         host-remove {host} --force"
    )
}

fn port_action(port: u16) -> String {
    format!("let TCP port {port} through the firewalls of both hosts. Each VM has its own port, from 7500 on")
}

fn system_disk_action(fault: DiskFault, member: &str) -> String {
    let what = match fault {
        DiskFault::Full => format!("free space on the system disk of {member}"),
        DiskFault::Hangs | DiskFault::Fails => {
            format!("check the system disk of {member} (kernel log, smartctl). VMs can still run there")
        }
    };
    format!("{what}. It takes part again automatically when the disk works")
}

fn path_action(fault: PathFault) -> String {
    match fault {
        PathFault::Loss => "check the cables, switch ports and network adapters of this network".to_owned(),
        PathFault::LargePackets => {
            "allow jumbo frames on each switch of this network, or set the same, lower MTU on all its hosts".to_owned()
        }
        PathFault::NoConnection { port } => format!("let TCP port {port} through all firewalls in this network"),
    }
}

fn trouble_action(about: About, host: &str, vm: &str) -> String {
    match about {
        About::Emulation => format!("run ev check on {host}. It says how to turn KVM on"),
        About::OwnStorage | About::OwnBlocks => format!("check the drives of {host} (kernel log, smartctl)"),
        About::OtherStorage => format!("check the drives of the other host of {vm} (kernel log, smartctl)"),
        About::OwnReplica => format!("if this lasts, check the storage of {host}. ev disk-show {vm} says more"),
        About::Link => {
            "check the links between the hosts (ev host-list), and that both have the same release".to_owned()
        }
        About::Nic => format!("check the networks of {host} (ev network-list)"),
        About::Other => format!("do on {host} what the message says"),
    }
}

fn shutdown_action(vm: &str) -> String {
    format!("look at its screen. To take the request back: ev vm-start {vm}. To cut its power: ev vm-force-off {vm}")
}

fn away_action(host: &str) -> String {
    format!("check that the drive of this storage works (kernel log, smartctl), and that {host} has mounted it")
}

fn renamed_action(network: &str, host: &str) -> String {
    format!(
        "the interface may have another name since an upgrade or a change of hardware. Find it on {host} (ip link). The command \
         replaces all uplinks, so it must name those of the other hosts too: ev network-set {network} --uplink {host}:NAME"
    )
}

fn uplink_action(uplink: &str, is_carried: bool, host: &str) -> String {
    if is_carried {
        format!("check the cable and the switch port of {uplink} on {host}. The VMs then use it again automatically")
    } else {
        format!(
            "do what the message says, or check the cable and the switch port of {uplink} on {host} (ev network-list \
             shows all uplinks)"
        )
    }
}

fn return_action(purpose: Purpose, host: &str) -> String {
    match purpose {
        Purpose::Maintenance => {
            format!("when the work is done, put it back into service: ev host-maintenance {host} --end")
        }
        Purpose::Reboot => "wait until it has started again. It then returns to service automatically".to_owned(),
        Purpose::PowerOff => "switch it on. It then returns to service automatically".to_owned(),
    }
}

fn storage_action(snapshots: &[LargeSnapshot]) -> String {
    let delete = |LargeSnapshot { vm, name, mib }: &LargeSnapshot| {
        format!(". To free {}: ev snapshot-delete {vm} {name}", DiskSize::of_mib(*mib))
    };
    let deletions: String = snapshots.iter().map(delete).collect();
    format!("free space on this host, or make its file system larger{deletions}")
}

fn replaced_action(vm: VmId, index: usize, host: &str, name: &str) -> String {
    format!(
        "if the guest's data is correct, remove this file on {host}: vms/{vm}/disk-{index}.raw.replaced in the state \
         folder (/var/lib/evenkeel). If the old blocks were the right ones, restore them: ev disk-put-back {name} \
         --host {host}"
    )
}

fn difference_action(outcome: &Compared, index: usize, vm: &str) -> String {
    if outcome.is_repaired() {
        return format!("compare them again: ev disk-verify {vm} --wait");
    }
    format!(
        "find the host whose storage has errors (kernel log, smartctl). Then copy the blocks of the other host: \
         ev disk-verify {vm} --disk {index} --repair-from HOST. A VM at Level 3 needs Level 2 for that: ev vm-protect {vm} \
         --level 2"
    )
}

fn daemon_action(object: &str) -> String {
    format!("do not switch {object} off. Check its system disk, and the log of its daemon (journalctl --unit evd)")
}

fn outside_action(object: &str) -> String {
    format!("add a quorum server on a machine outside of this pool (ev quorum-add). Then: ev quorum-remove {object}")
}

fn endless_action(id: &str) -> String {
    format!(
        "make a new token, which ends after some time (ev token-create), and use it instead. Then revoke this \
         one: ev token-revoke {id}"
    )
}

fn receiver_action(receiver: &str) -> String {
    format!(
        "check the server that the message names, or change the receiver (ev notify-add). Then try it: ev notify-test {receiver}"
    )
}

fn put_aside_action(host_name: &str, folder: &str) -> String {
    format!(
        "to use them, make a VM of them on {host_name}: ev vm-import NAME {folder}/disk-0.raw. \
         If nobody needs them, remove the folder; that deletes them for good"
    )
}

fn room_action(host_name: &str) -> String {
    format!(
        "free space on {host_name}, or make its file system larger. The VM then continues automatically, \
         without a restart"
    )
}
