//! The faults: what happens, and how it is mended.

use std::cell::Cell;
use std::os::unix::fs::FileExt;
use std::time::Duration;

use ev_lab::{Direction, DiskKind, Flaw, Lab, LabError, Network, RepairKind};
use ev_tests::{Far, Pool, eventually};

/// One way in which something fails.
pub struct Fault {
    pub name: &'static str,
    /// Levels at which it is tried.
    pub levels: &'static [u8],
    /// The kinds of alerts that name its cause. The first alert must be one of them. Empty: the fault needs no alert, and raises none.
    pub alerts: &'static [&'static str],
    /// The guest must be back before anything is mended.
    pub is_survived_alone: bool,
    /// It lasts for this long at least.
    pub lasts: Duration,
    /// A first fault, a minute earlier. Only the second one is measured then, and no pool master can tell of it.
    pub before: Option<Act>,
    pub begin: Act,
    pub end: Act,
}

pub type Act = fn(&Lab, &Sides) -> Result<(), LabError>;

/// The hosts of the guest when the fault begins.
pub struct Sides {
    pub active: String,
    pub other: String,
    /// While the quorum server is far away.
    pub far: Cell<Option<Far>>,
}

pub const QUORUM_SERVER: &str = "q1";
const ALL: &[u8] = &[1, 2, 3];
/// Where the other host takes part while the guest runs.
const MIRRORED: &[u8] = &[2, 3];

const BASE: Fault = Fault {
    name: "",
    levels: MIRRORED,
    alerts: &[],
    is_survived_alone: true,
    lasts: Duration::from_secs(5),
    before: None,
    begin: |_, _| Ok(()),
    end: |_, _| Ok(()),
};

const SECOND: Fault = Fault { levels: ALL, lasts: Duration::from_secs(300), ..BASE };

/// In the order of the table.
pub const FAULTS: &[Fault] = &[
    Fault {
        name: "the active host loses its power",
        alerts: &["host-down"],
        levels: ALL,
        begin: |lab, sides| lab.kill(&sides.active),
        end: |lab, sides| lab.start(&sides.active),
        ..BASE
    },
    Fault {
        name: "the other host loses its power",
        alerts: &["host-down"],
        begin: |lab, sides| lab.kill(&sides.other),
        end: |lab, sides| lab.start(&sides.other),
        ..BASE
    },
    Fault {
        name: "both hosts lose their power",
        levels: ALL,
        is_survived_alone: false,
        begin: |lab, sides| lab.kill(&sides.active).and_then(|()| lab.kill(&sides.other)),
        end: |lab, sides| lab.start(&sides.active).and_then(|()| lab.start(&sides.other)),
        ..BASE
    },
    Fault {
        name: "the active host stands still for 20 s",
        alerts: &["host-down"],
        levels: ALL,
        lasts: Duration::from_secs(20),
        begin: |lab, sides| lab.freeze(&sides.active),
        end: |lab, sides| lab.thaw(&sides.active),
        ..BASE
    },
    Fault {
        name: "the quorum server loses its power",
        alerts: &["quorum-server-silent"],
        levels: ALL,
        begin: |lab, _| lab.kill(QUORUM_SERVER),
        end: |lab, _| lab.start(QUORUM_SERVER),
        ..BASE
    },
    Fault {
        name: "the disk of the active host fails",
        alerts: &["storage-away", "vm-trouble"],
        begin: |lab, sides| lab.fail_disk(&sides.active, DiskKind::Storage),
        end: |lab, sides| lab.repair_disk(&sides.active, DiskKind::Storage, RepairKind::Same),
        ..BASE
    },
    Fault {
        name: "the disk of the other host fails and is replaced by an empty one",
        alerts: &["storage-away", "vm-trouble"],
        begin: |lab, sides| lab.fail_disk(&sides.other, DiskKind::Storage),
        end: |lab, sides| lab.repair_disk(&sides.other, DiskKind::Storage, RepairKind::Blank),
        ..BASE
    },
    Fault {
        name: "the disk of the active host answers nothing for 20 s",
        alerts: &["storage-away", "vm-trouble"],
        lasts: Duration::from_secs(20),
        begin: |lab, sides| lab.hang_disk(&sides.active, DiskKind::Storage),
        end: |lab, sides| lab.answer_disk(&sides.active, DiskKind::Storage),
        ..BASE
    },
    Fault {
        name: "the disk of the other host answers nothing for 20 s",
        alerts: &["storage-away", "vm-trouble"],
        lasts: Duration::from_secs(20),
        begin: |lab, sides| lab.hang_disk(&sides.other, DiskKind::Storage),
        end: |lab, sides| lab.answer_disk(&sides.other, DiskKind::Storage),
        ..BASE
    },
    Fault {
        name: "the first direct cable between the hosts breaks",
        alerts: &["network-silent"],
        begin: |lab, sides| lab.cut(&sides.active, &sides.other, Some(Network::Private1), Direction::BothWays),
        end: |lab, _| lab.heal(),
        ..BASE
    },
    Fault {
        name: "both direct cables between the hosts break",
        alerts: &["network-silent"],
        begin: |lab, sides| {
            lab.cut(&sides.active, &sides.other, Some(Network::Private1), Direction::BothWays)?;
            lab.cut(&sides.active, &sides.other, Some(Network::Private2), Direction::BothWays)
        },
        end: |lab, _| lab.heal(),
        ..BASE
    },
    Fault {
        name: "the hosts don't reach each other on any network",
        alerts: &["host-down"],
        begin: |lab, sides| {
            let networks = [Network::Management, Network::Private1, Network::Private2];
            networks
                .into_iter()
                .try_for_each(|network| lab.cut(&sides.active, &sides.other, Some(network), Direction::BothWays))
        },
        end: |lab, _| lab.heal(),
        ..BASE
    },
    Fault {
        name: "the management network of the active host fails",
        alerts: &["network-silent"],
        levels: ALL,
        begin: |lab, sides| lab.unplug(&sides.active, Network::Management),
        end: |lab, sides| lab.plug(&sides.active, Network::Management),
        ..BASE
    },
    Fault {
        name: "the switch of the first private link drops jumbo frames",
        alerts: &["network-faulty"],
        begin: |lab, sides| spoil(lab, sides, Flaw::NoJumboFrames),
        end: |lab, _| lab.heal(),
        ..BASE
    },
    Fault {
        name: "the first private link loses 5 % of its packets",
        alerts: &["network-faulty"],
        begin: |lab, sides| spoil(lab, sides, Flaw::Loss(5)),
        end: |lab, _| lab.heal(),
        ..BASE
    },
    Fault {
        name: "the private addresses come 5 s after the start of evd, and then the management switch fails",
        alerts: &["network-silent"],
        begin: late_addresses,
        end: |lab, sides| sides.both().try_for_each(|host| lab.plug(host, Network::Management)),
        ..BASE
    },
    Fault {
        name: "the quorum server is 250 ms away",
        levels: ALL,
        alerts: &["quorum-server-slow"],
        begin: |lab, sides| {
            sides.far.set(Some(Far::by(lab, QUORUM_SERVER, Duration::from_millis(250))));
            Ok(())
        },
        end: |_, sides| {
            sides.far.set(None);
            Ok(())
        },
        ..BASE
    },
    Fault {
        name: "the disk of the quorum server is full",
        levels: ALL,
        alerts: &["system-disk-fails"],
        begin: |lab, _| lab.fill_disk(QUORUM_SERVER, DiskKind::System, 0),
        end: |lab, _| lab.unfill_disk(QUORUM_SERVER, DiskKind::System),
        ..BASE
    },
    Fault { name: "the database of the quorum server is damaged", levels: ALL, begin: damage_database, ..BASE },
    Fault {
        name: "the system disk of the active host is full",
        levels: ALL,
        alerts: &["system-disk-fails"],
        begin: |lab, sides| lab.fill_disk(&sides.active, DiskKind::System, 0),
        end: |lab, sides| lab.unfill_disk(&sides.active, DiskKind::System),
        ..BASE
    },
    Fault {
        name: "the system disk of the active host hangs",
        levels: ALL,
        alerts: &["system-disk-fails"],
        begin: |lab, sides| lab.hang_disk(&sides.active, DiskKind::System),
        end: |lab, sides| lab.answer_disk(&sides.active, DiskKind::System),
        ..BASE
    },
    Fault {
        name: "a UPS shuts both hosts down, and the active host does not return",
        levels: ALL,
        alerts: &["host-out-of-service"],
        begin: |lab, sides| shut_down(lab, sides).and_then(|()| lab.start(&sides.other)),
        end: |lab, sides| lab.start(&sides.active),
        ..BASE
    },
    Fault {
        name: "a UPS shuts both hosts down, and the other host does not return",
        levels: ALL,
        alerts: &["host-out-of-service"],
        begin: |lab, sides| shut_down(lab, sides).and_then(|()| lab.start(&sides.active)),
        end: |lab, sides| lab.start(&sides.other),
        ..BASE
    },
    Fault {
        name: "QEMU crashes",
        levels: ALL,
        begin: |lab, sides| lab.kill_program(&sides.active, "qemu-system-x86_64").map(drop),
        ..BASE
    },
    Fault {
        name: "the host daemon (evd) crashes on the active host",
        levels: ALL,
        begin: |lab, sides| lab.kill_program(&sides.active, "evd").map(drop),
        ..BASE
    },
    Fault {
        name: "the Availability Manager (ev-am) crashes on the active host",
        levels: ALL,
        begin: |lab, sides| lab.kill_program(&sides.active, "ev-am").map(drop),
        ..BASE
    },
    Fault {
        name: "the Availability Manager (ev-am) crashes on the other host",
        begin: |lab, sides| lab.kill_program(&sides.other, "ev-am").map(drop),
        ..BASE
    },
    Fault {
        name: "the other host is dead, and then the quorum server fails for 5 minutes",
        alerts: &["host-down"],
        before: Some(|lab, sides| lab.kill(&sides.other)),
        begin: |lab, _| lab.kill(QUORUM_SERVER),
        end: |lab, sides| lab.start(QUORUM_SERVER).and_then(|()| lab.start(&sides.other)),
        ..SECOND
    },
    Fault {
        name: "the other host is dead, and then the management network fails for 5 minutes",
        alerts: &["host-down"],
        before: Some(|lab, sides| lab.kill(&sides.other)),
        begin: |lab, sides| lab.unplug(&sides.active, Network::Management),
        end: |lab, sides| lab.start(&sides.other).and_then(|()| lab.plug(&sides.active, Network::Management)),
        ..SECOND
    },
    Fault {
        name: "the other host is in maintenance, and then the quorum server fails for 5 minutes",
        alerts: &["host-out-of-service"],
        before: Some(begin_maintenance),
        begin: |lab, _| lab.kill(QUORUM_SERVER),
        end: |lab, sides| end_maintenance(lab, sides).and_then(|()| lab.start(QUORUM_SERVER)),
        ..SECOND
    },
    Fault {
        name: "the other host is in maintenance, and then the management network fails for 5 minutes",
        alerts: &["host-out-of-service"],
        before: Some(begin_maintenance),
        begin: |lab, sides| lab.unplug(&sides.active, Network::Management),
        end: |lab, sides| lab.plug(&sides.active, Network::Management).and_then(|()| end_maintenance(lab, sides)),
        ..SECOND
    },
];

/// The other host leaves service, and is switched off.
fn begin_maintenance(lab: &Lab, sides: &Sides) -> Result<(), LabError> {
    Pool::of(lab).ok(&sides.active, &["host-maintenance", &sides.other, "--yes", "--wait"]);
    lab.kill(&sides.other)
}

fn end_maintenance(lab: &Lab, sides: &Sides) -> Result<(), LabError> {
    lab.start(&sides.other)?;
    let end = || Pool::of(lab).ev(&sides.active, &["host-maintenance", &sides.other, "--end"]);
    eventually("the end of the maintenance", Duration::from_secs(120), end);
    Ok(())
}

impl Sides {
    fn both(&self) -> impl Iterator<Item = &str> {
        [self.active.as_str(), self.other.as_str()].into_iter()
    }
}

/// The guest's streams are on the first private link, because the second one was cut for a moment.
fn spoil(lab: &Lab, sides: &Sides, flaw: Flaw) -> Result<(), LabError> {
    sides.both().try_for_each(|host| lab.set_mtu(host, Network::Private1, 9_000))?;
    for link in [Network::Private1, Network::Private2] {
        lab.cut(&sides.active, &sides.other, Some(link), Direction::BothWays)?;
        std::thread::sleep(Duration::from_millis(1_500));
        lab.heal()?;
        std::thread::sleep(Duration::from_secs(3));
    }
    lab.spoil(Network::Private1, flaw)
}

fn late_addresses(lab: &Lab, sides: &Sides) -> Result<(), LabError> {
    let give = |has_it| {
        [Network::Private1, Network::Private2]
            .into_iter()
            .try_for_each(|link| lab.set_address(&sides.active, link, has_it))
    };
    give(false)?;
    lab.kill_program(&sides.active, "evd")?;
    std::thread::sleep(Duration::from_secs(5));
    give(true)?;
    std::thread::sleep(Duration::from_secs(8));
    sides.both().try_for_each(|host| lab.unplug(host, Network::Management))
}

/// Flips a bit in each page, and restarts the daemon.
fn damage_database(lab: &Lab, _: &Sides) -> Result<(), LabError> {
    let pools = lab.plan().state_dir(lab.plan().node(QUORUM_SERVER)?).join("pools");
    let pool = pools.read_dir().ok().and_then(|mut pools| pools.next()?.ok()).expect("it serves a pool");
    let path = pool.path().join("raft.redb");
    lab.freeze(QUORUM_SERVER)?;
    let (bytes, file) = std::fs::read(&path)
        .ok()
        .zip(std::fs::File::options().write(true).open(&path).ok())
        .expect("it has a database");
    for (byte, offset) in bytes.iter().zip(0..).skip(4_096 + 40).step_by(4_096) {
        file.write_all_at(&[byte ^ 1], offset).expect("the disk works");
    }
    lab.kill_program(QUORUM_SERVER, "ev-quorumd")?;
    lab.thaw(QUORUM_SERVER)
}

/// Both hosts do what the script of a UPS does. The guest knows no power button, so it is ended when the time is over.
fn shut_down(lab: &Lab, sides: &Sides) -> Result<(), LabError> {
    std::thread::scope(|threads| {
        for host in sides.both() {
            threads.spawn(move || Pool::of(lab).ok(host, &["host-stop", "--within", "30s"]));
        }
    });
    sides.both().try_for_each(|host| lab.kill(host))
}
