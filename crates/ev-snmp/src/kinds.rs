//! Each kind of event is a notification of its own, with a number that stays. A new kind gets the next free number.

use ev_core::pool::{AlertKind, Event, EventKind};

/// A kind of notification.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Kind {
    pub number: u32,
    /// Without the `ev` that all names of the MIB begin with.
    pub name: &'static str,
    pub text: &'static str,
}

/// Something without a kind of its own: another release has recorded it.
pub const OTHER: Kind = Kind { number: 1, name: "Other", text: "Something else happened: see evEventText." };
/// The answer to `ev notify-test`.
pub const TEST: Kind = Kind { number: 2, name: "Test", text: "Somebody has asked for a test. Nothing else happened." };

macro_rules! kinds {
    ($list:ident, $of:ident($type:ident): $($number:literal $name:ident $text:literal)+ $(other $other:ident)*) => {
        pub const $list: &[Kind] = &[$(Kind { number: $number, name: stringify!($name), text: $text }),+];

        fn $of(kind: &$type) -> u32 {
            match kind {
                $($type::$name { .. } => $number,)+
                $($type::$other { .. } => OTHER.number,)*
            }
        }
    };
}

kinds! { EVENTS, of_event(EventKind):
    10 PoolCreated "A pool was made."
    11 MemberJoined "A host or quorum server joined the pool."
    12 MemberRemoved "A host or quorum server was removed from the pool."
    13 ContinuedAlone "A person let one host continue the pool without the others."
    14 MembersUpgraded "All members are upgraded, and new functions can be used."
    15 MemberTooOld "A member runs a version that is too old for the pool."
    16 MemberFinding "A member reports something about its own files."
    17 TokenCreated "An access token was made."
    18 TokenRevoked "An access token was revoked."
    19 ReceiverSet "A receiver of alerts was added or changed."
    20 ReceiverRemoved "A receiver of alerts was removed."
    21 NetworkAdded "A network was added to the pool."
    22 StorageSetBack "The storage of a host came back in an older state, or empty."
    23 WritesLost "The newest writes to a disk are lost."
    24 VmCreated "A VM was made."
    25 VmFirmwareMirrored "The UEFI variables of a VM are mirrored from now on."
    26 VmRenamed "A VM has another name."
    27 VmDeleted "A VM was deleted. Its disks are kept for now."
    28 VmRestored "A deleted VM was restored."
    29 VmPurged "The disks of a deleted VM are removed for good."
    30 VmDesired "Somebody has asked for a VM to start, to shut down or to reboot."
    31 VmBootChanged "A VM has another CD-ROM or boot medium from its next start on."
    32 VmPlaced "A VM has another level of protection, or other hosts."
    33 VmStarted "A VM was started."
    34 VmTakenOver "A VM was restarted on its other host."
    35 VmContinued "A VM continues on its other host, without a restart."
    36 VmReverted "The disks of a VM were restored to an older state."
    37 VmEnded "A VM has ended."
    38 GuestRebooted "A guest has rebooted itself."
    39 GuestRebootsAgainAndAgain "A guest reboots itself again and again."
    40 ReplicaLost "One of a disk's two replicas is out of date."
    41 ReplicaGood "Both replicas of a disk are up to date."
    42 MemoryHeld "A VM can continue on its other host at any moment."
    43 StandbyLost "A VM would have to restart if its host failed."
    44 DiskCompared "The two replicas of a disk were compared."
    45 SnmpReaderSet "A monitoring system can query the hosts by SNMP."
    46 SnmpReaderRemoved "A monitoring system can no longer query the hosts by SNMP."
    47 JobFailed "A job has failed."
    48 MemberKeyChanged "A member has lost its key and made a new one."
    49 KeysRenewed "The hosts have new keys of the pool."
    50 UserSet "A user was added, or has another role."
    51 UserInvited "A user was invited to set a password."
    52 UserRemoved "A user was removed."
    53 ApiNamesSet "Browsers can reach the pool by other names."
    54 WebAuthorityMade "The pool has a new authority for the certificates that browsers get."
    55 CertificateSet "Browsers get a certificate that a person has given to the pool."
    56 CertificateRemoved "Browsers get a certificate of the pool's web authority again."
    57 SecondFactorOn "A user signs in with a second factor."
    58 SecondFactorOff "A user signs in without a second factor."
    59 RecoveryCodeUsed "A user has signed in with a recovery code."
    60 VmDevicesChanged "A VM has another network adapter or driver CD from its next start on."
    61 VmHardwareChanged "Disks, network adapters, processors, memory or the start order of a VM were changed."
    62 SnapshotTaken "A snapshot of a VM was taken."
    63 SnapshotDeleted "A snapshot of a VM was deleted."
    64 SnapshotLost "A host has lost its copy of a snapshot."
    65 SnapshotReverted "The disks of a VM are as they were in a snapshot."
    66 StorageAdded "A storage has a folder on a host."
    67 StorageRemoved "A storage was removed."
    68 VmMoved "A VM has moved to another host."
    69 HostLeaves "A host leaves service: its VMs move to other hosts, or shut down."
    70 HostOut "A host is out of service, and can be switched off."
    71 HostReturns "A host returns to service, or stays because of an obstacle."
    72 HostBack "A host is in service again."
    73 NetworkChanged "A network of VMs has other settings."
    74 NetworkRemoved "A network was removed from the pool."
    75 ContinuedWithout "A host continues the pool without the other one, because the isolation address answers."
    76 MemberReturned "A host is back that the pool had continued without."
    77 WatchUrlSet "The pool master calls a watch URL every minute."
    78 WatchUrlRemoved "The pool master no longer calls a watch URL."
    79 VmLabelled "A VM has other labels, so other people can have rights on it."
    80 SnapshotRevertEnded "The disks of a VM do not go back to a snapshot, because a person has ended that."
    81 WebAuthorityRenewed "The authority for the certificates that browsers get must be imported again."
    82 GuestHung "A guest has hung, and its watchdog restarts it."
    83 DrillReported "A drill has ended with a report."
    90 BackupsChanged "Backups, a backup target or a schedule of backups were changed."
    91 ReceiverCutOff "A receiver of alerts was removed or changed without a fresh password."
    92 DriveRenamed "A drive that a person has named as a disk has another path."
    93 SitesChanged "A standby site was set up, or a VM has changed its site."
    other AlertBegan other AlertOver
}

kinds! { ALERTS, of_alert(AlertKind):
    100 HostDown "A host is down or cut off."
    101 NetworkSilent "No heartbeat arrives from a host on one of its networks."
    102 NoPoolMaster "The pool has no master."
    103 MemberStopped "A host can't take part in its pool."
    104 NoQuorumServer "The pool has two hosts and no quorum server."
    105 QuorumServerSilent "A quorum server does not answer."
    106 TokenWithoutEnd "An administrator's token never ends."
    107 TokenEnds "An access token ends within a week."
    108 TokenEnded "An access token has ended."
    109 ReceiverAway "A receiver of alerts can't be reached."
    110 StorageAway "The storage of a host can't be used."
    111 StorageLow "The storage of a host is nearly full."
    112 DisksPutAside "Disks that belong to no VM were found and put aside."
    113 VmFailing "A VM ends again and again."
    114 VmStuck "The pool master can't start or continue a VM, or change its record."
    115 HostsLeftBehind "Disks of a VM are on hosts that were left behind."
    116 DisksOutOfReach "A VM can't run: the newest state of its disks is out of reach."
    117 NoRedundancy "A VM has only one replica that is up to date."
    118 MemoryNotHeld "A VM would have to restart if its host failed."
    119 VmTrouble "A host reports a problem with a VM."
    120 RoomMissing "The storage for a VM's disks is full."
    121 ReplicasDiffer "The two replicas of a disk differ."
    122 BlocksReplaced "A host keeps blocks that a repair has replaced."
    123 HostsSilent "A quorum server receives nothing from any host of the pool."
    124 CertificateEnds "The pool's own certificate for browsers ends within 30 days."
    125 CertificateEnded "The pool's own certificate for browsers has ended."
    126 CertificateKeyKnown "Somebody outside of the pool knows the private key of its own certificate for browsers."
    140 HostOutOfService "A host is out of service for maintenance, for a reboot, or because it was switched off."
    141 UplinkDown "A host can't reach a network of VMs over its own uplink."
    142 HostAwaited "A host is silent, and the pool continues without it."
    143 IsolationAddressSilent "A host does not reach the isolation address."
    144 PoolForked "Two hosts have continued the pool without each other."
    145 VmForked "Two hosts have continued a VM without each other, with different data."
    146 AuditTrailFails "A host can't write its audit trail."
    147 ProcessorFeatureLost "A host's processor lacks a feature that the processor model of a VM has."
    148 KvmTrialFails "A trial guest does not finish under KVM on a host that has had KVM."
    149 DaemonSilent "The daemon of a host is silent, and the VMs of that host run."
    150 SystemDiskFails "The system disk of a host or quorum server is full, hangs or fails."
    151 VoteMissing "A host or quorum server answers, but its vote does not count."
    152 QuorumServerSlow "A quorum server answers slowly."
    153 QuorumServerInPool "A quorum server runs in a VM of its own pool."
    154 NetworkFaulty "A network between hosts loses packets, drops large ones, or blocks a port."
    155 LinkPortsBlocked "The ports for the disks and the memory of VMs are blocked."
    156 FirewallDropsFrames "The firewall of a host drops the frames of its VMs."
    157 UplinkManaged "A network manager configures an uplink of a host."
    158 GuestsEmulated "VMs run on a host without KVM."
    159 SnapshotsLacking "A host lacks copies of snapshots."
    160 HostRunsTwice "Two machines send heartbeats as one host."
    161 MachineTypeOld "QEMU will drop the machine type of a VM."
    162 DriveUnhealthy "A drive of a host reports a fault."
    163 BackupKeyNotStored "Nobody has confirmed that a recovery key is stored outside of the pool."
    164 BackupsDamaged "A backup target has lost or changed data."
    165 BackupsUnchecked "A backup target could not be checked."
    166 BackupsNotDeleted "Expired backups could not be deleted."
    167 ScheduleFailed "A run of a schedule has failed."
    168 ScheduleLate "A run of a schedule is late."
    170 DrillFailed "A drill has found a broken promise."
    180 LastBackupsDeleted "The last good backups of a VM were deleted without a fresh password."
    181 BackupTargetUnconfirmed "No person has confirmed the place of a backup target."
    182 BackupTargetRemoved "A backup target was removed without a fresh password."
    183 BackupTargetLocal "A backup target is on the system disk of a host, or on a storage of VMs."
    184 BackupTargetLow "A backup target is nearly full."
    185 BackupKeyPending "The replacement of a recovery key is not finished."
    186 ScheduleIdle "A schedule makes no backups."
    187 SecretKnown "Somebody outside of the pool knows one of its secrets."
    188 DriveUnusable "A file or drive that a person has named as a disk can't be used."
    189 ShutdownIgnored "A guest was asked to shut down, and still runs."
    190 HostOutOfMemory "Linux has killed a guest, because memory had run out."
    191 ClockWrong "The clocks of two hosts differ, or one shows a date in the past."
    192 OnBattery "The UPS of a host has switched to its battery."
    193 UpsSilent "A host can't read its UPS."
    194 HardwareUnhealthy "A sensor, a UPS, a software RAID or the memory of a host reports a fault."
    195 StandbySiteLate "The standby site has no recent copy of some VMs."
    196 CopiesLate "This standby site has no recent copy of some VMs."
    197 SitesConflict "Two sites may run the same VM."
}

/// The number of the notification that tells of an event.
#[must_use]
pub fn of(event: &Event) -> u32 {
    match &event.kind {
        None => OTHER.number,
        Some(EventKind::AlertBegan { alert } | EventKind::AlertOver { alert }) => of_alert(alert),
        Some(kind) => of_event(kind),
    }
}

/// All kinds, by number.
pub fn all() -> impl Iterator<Item = Kind> {
    [OTHER, TEST].into_iter().chain(EVENTS.iter().copied()).chain(ALERTS.iter().copied())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_two_kinds_have_the_same_number_or_name() {
        let kinds: Vec<Kind> = all().collect();
        assert!(kinds.is_sorted_by_key(|kind| kind.number));
        for (place, kind) in kinds.iter().enumerate() {
            let is_same = |other: &Kind| other.number == kind.number || other.name == kind.name;
            assert!(!kinds[..place].iter().any(is_same), "{kind:?}");
        }
    }
}
