//! Alerts about the UPS and the sensors of each host. A host, a UPS or a sensor that says nothing ends no alert.

use super::Wanted;
use crate::availability::master::view::View;
use crate::features::FeatureLevel;
use crate::pool::AlertKind;
use crate::troubles::{DoubtfulSensor, HostTroubles, Supply};

pub(super) fn add(view: View<'_>, wanted: &mut Wanted) {
    let state = view.state;
    if state.features < FeatureLevel::UPS_AND_SENSORS {
        return;
    }
    let unknown = HostTroubles::default();
    for member in state.hosts() {
        let (host, found) = (member.id, view.findings.troubles().get(&member.id).unwrap_or(&unknown));
        wanted.keep(state.alerts_where(|kind| match kind {
            AlertKind::OnBattery { host: of, .. } | AlertKind::UpsSilent { host: of, .. } => {
                *of == host && found.supply == Supply::Unknown
            }
            AlertKind::HardwareUnhealthy { host: of, source, name, .. } => {
                *of == host && found.sensors.get(source).is_none_or(|all| all.iter().any(|one| one.name == *name))
            }
            _ => false,
        }));
        if found.supply.is_battery() {
            wanted.add(&member.name, AlertKind::OnBattery { host, low: found.supply == Supply::LowBattery });
        }
        if let Some(why) = found.silent_ups.clone() {
            wanted.add(&member.name, AlertKind::UpsSilent { host, why });
        }
        for (&source, sensors) in &found.sensors {
            for DoubtfulSensor { name, fault, urgent } in sensors.iter().cloned() {
                let Some(why) = fault else { continue };
                wanted.add(&member.name, AlertKind::HardwareUnhealthy { host, source, name, why, urgent });
            }
        }
    }
}
