//! The faults of a soak run, and how each is mended.

use std::path::Path;

use ev_lab::{Direction, DiskKind, Flaw, Lab, LabError, Network, RepairKind};
use fastrand::Rng;

use crate::checks::Forecast;
use crate::site::HOSTS;
use crate::standby;
use crate::target::Damage;

pub const QUORUM_SERVER: &str = "q1";
const UPLINK: &str = "vmnet";

#[derive(Debug, Clone)]
pub enum Fault {
    PowerCut(Vec<&'static str>),
    DeadDrive(&'static str, DiskKind, RepairKind),
    /// The hosts do not reach each other on these networks.
    Cut(Vec<Network>),
    Unplugged(&'static str),
    /// The host's uplink has another name, and is in no bridge.
    RenamedUplink(&'static str),
    BadLink(Network, Flaw),
    Crash(&'static str, &'static str),
    BadTarget(Damage),
    DeadStandbySite,
    CutStandbySite,
}

impl Fault {
    /// A drive is replaced by a blank one only if the forecast says that no data is on that host alone.
    pub fn choose(rng: &mut Rng, target: &Path, forecast: Option<&Forecast>) -> Self {
        let host = rng.choice(HOSTS).expect("two");
        let link = rng.choice([Network::Private1, Network::Private2]).expect("two");
        match rng.u8(..21) {
            0..=2 => Self::PowerCut(vec![host]),
            3 => Self::PowerCut(HOSTS.to_vec()),
            4 => Self::PowerCut([&HOSTS[..], &[QUORUM_SERVER]].concat()),
            5 => Self::PowerCut(vec![QUORUM_SERVER]),
            6 | 7 if forecast.is_some_and(|forecast| forecast.can_lose_drives_of(host)) => {
                Self::DeadDrive(host, DiskKind::Storage, RepairKind::Blank)
            }
            6 | 7 => Self::DeadDrive(host, DiskKind::Storage, RepairKind::Same),
            8 => Self::DeadDrive(host, DiskKind::Further, RepairKind::Same),
            9 if rng.bool() => Self::Cut(vec![link]),
            9 => Self::Cut(vec![Network::Management, Network::Private1, Network::Private2]),
            10 => Self::Unplugged(host),
            11 | 12 => Self::BadLink(link, if rng.bool() { Flaw::NoJumboFrames } else { Flaw::Loss(5) }),
            17 | 18 => Self::RenamedUplink(host),
            19 => Self::DeadStandbySite,
            20 => Self::CutStandbySite,
            14..17 => Self::BadTarget(Damage::choose(rng, target)),
            _ => Self::Crash(host, if rng.bool() { "evd" } else { "ev-am" }),
        }
    }

    pub fn name(&self) -> &'static str {
        match self {
            Self::PowerCut(machines) if machines.len() > 1 => "power cut of several machines",
            Self::PowerCut(_) => "power cut of one machine",
            Self::DeadDrive(_, _, RepairKind::Blank) => "drive replaced by a blank one",
            Self::DeadDrive(..) => "drive that fails and comes back",
            Self::Cut(_) | Self::Unplugged(_) => "cut network",
            Self::RenamedUplink(_) => "renamed uplink",
            Self::BadLink(..) => "link that drops frames",
            Self::Crash(..) => "crashed program",
            Self::BadTarget(_) => "damaged backup target",
            Self::DeadStandbySite | Self::CutStandbySite => "lost standby site",
        }
    }

    pub fn begin(&self, lab: &Lab) -> Result<(), LabError> {
        match self {
            Self::PowerCut(machines) => {
                // At one instant: otherwise the last machine would react to the end of the first one.
                machines.iter().try_for_each(|machine| lab.freeze(machine))?;
                machines.iter().try_for_each(|machine| lab.kill(machine))
            }
            Self::DeadDrive(host, disk, _) => lab.fail_disk(host, *disk),
            Self::Cut(networks) => {
                networks.iter().try_for_each(|network| lab.cut(HOSTS[0], HOSTS[1], Some(*network), Direction::BothWays))
            }
            Self::Unplugged(host) => lab.unplug(host, Network::Management),
            Self::BadLink(link, flaw) => {
                HOSTS.iter().try_for_each(|host| lab.set_mtu(host, *link, 9_000))?;
                lab.spoil(*link, *flaw)
            }
            Self::RenamedUplink(host) => rename(lab, host, [UPLINK, "renamed"]),
            Self::Crash(host, program) => lab.kill_program(host, program).map(drop),
            Self::DeadStandbySite => lab.kill(standby::HOST),
            Self::CutStandbySite => lab.unplug(standby::HOST, Network::Management),
            Self::BadTarget(damage) => {
                damage.begin().expect("the target's files can be changed");
                Ok(())
            }
        }
    }

    pub fn end(&self, lab: &Lab) -> Result<(), LabError> {
        match self {
            Self::PowerCut(machines) => machines.iter().try_for_each(|machine| lab.start(machine)),
            Self::DeadDrive(host, disk, repair) => lab.repair_disk(host, *disk, *repair),
            Self::Cut(_) => lab.heal(),
            Self::Unplugged(host) => lab.plug(host, Network::Management),
            Self::BadLink(link, _) => {
                lab.heal().and_then(|()| HOSTS.iter().try_for_each(|host| lab.set_mtu(host, *link, 1_500)))
            }
            Self::RenamedUplink(host) => rename(lab, host, ["renamed", UPLINK]),
            Self::Crash(..) => Ok(()),
            Self::DeadStandbySite => lab.start(standby::HOST),
            Self::CutStandbySite => lab.plug(standby::HOST, Network::Management),
            Self::BadTarget(damage) => {
                damage.end().expect("the target gets its files back");
                Ok(())
            }
        }
    }
}

fn rename(lab: &Lab, host: &str, [old, new]: [&str; 2]) -> Result<(), LabError> {
    // `evd` can switch the interface on between these steps.
    let line = format!(
        "for try in 1 2 3; do ip link set {old} down && ip link set {old} name {new} && break; done; ip link set {new} nomaster up"
    );
    let output = lab.command(host, "sh")?.args(["-c", &line]).output();
    assert!(output.as_ref().is_ok_and(|output| output.status.success()), "{line}: {output:?}");
    Ok(())
}
