//! The keys, titles and cures of the alerts about a host's UPS and sensors.

use super::alert_kind::AlertKind;
use super::guard_alerts::Words;
use crate::troubles::SensorSource;

/// Matches these alerts.
macro_rules! of_hardware {
    () => {
        AlertKind::OnBattery { .. } | AlertKind::UpsSilent { .. } | AlertKind::HardwareUnhealthy { .. }
    };
}
pub(super) use of_hardware;

impl AlertKind {
    /// # Panics
    /// The alert does not match `of_hardware!`.
    pub(super) fn hardware_words(&self) -> Words {
        let (key, predicate, action) = match self {
            Self::OnBattery { host, .. } => (
                format!("on-battery/{host}"),
                "has lost its mains power",
                "check the fuse and the cable of its UPS. ev host-list shows the battery's charge, and the VMs that still run there",
            ),
            Self::UpsSilent { host, .. } => (
                format!("ups-silent/{host}"),
                "can't read its UPS",
                "check the data cable of the UPS, and the services of NUT on this host (systemctl status 'nut-*'). If the UPS is gone \
                 for good, delete its MONITOR line in /etc/nut/upsmon.conf, and restart nut-monitor. Disable that service if no UPS is left",
            ),
            Self::HardwareUnhealthy { host, source, name, .. } => {
                let (predicate, action) = of_source(*source);
                (format!("sensor/{host}/{source}/{name}"), predicate, action)
            }
            _ => unreachable!("this is no alert about hardware"),
        };
        Words { key, predicate, action: action.to_owned() }
    }
}

fn of_source(source: SensorSource) -> (&'static str, &'static str) {
    match source {
        SensorSource::Ups => (
            "can't rely on its UPS",
            "remove the cause that the message names. Until then, a power failure can end its guests",
        ),
        SensorSource::Raid => (
            "has a damaged software RAID",
            "run cat /proc/mdstat on this host. If it shows a recovery, wait for its end. Otherwise replace the failed drive",
        ),
        SensorSource::Multipath => (
            "can't rely on its paths to a storage",
            "run multipath -ll on this host, and repair the cable or the switch of each failed path. If all paths work, change the \
             timeout that the message names",
        ),
        SensorSource::Memory => (
            "has memory errors",
            "find the module in the kernel's log (journalctl --dmesg --grep EDAC). Take the host out of service (ev host-maintenance), \
             and replace the module",
        ),
        SensorSource::Ipmi | SensorSource::Other => (
            "has a hardware fault",
            "check the part, its cables and the cooling. Before you open the host, take it out of service (ev host-maintenance). If \
             the reading is normal for this machine, add the sensor to ignored_sensors in its evd.toml",
        ),
    }
}
