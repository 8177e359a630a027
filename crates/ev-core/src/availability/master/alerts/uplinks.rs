//! Alerts about hosts that can't reach a network of VMs over their own uplinks.

use super::Wanted;
use crate::availability::master::view::View;
use crate::pool::AlertKind;

pub(super) fn add(view: View<'_>, wanted: &mut Wanted) {
    let state = view.state;
    for host in state.hosts() {
        let Some(uplinks) = view.findings.uplinks(host.id) else {
            let of_host = |kind: &AlertKind| matches!(kind, AlertKind::UplinkDown { host: of, .. } if *of == host.id);
            wanted.keep(state.alerts.iter().filter(|(_, alert)| alert.kind.as_ref().is_some_and(of_host)));
            continue;
        };
        for report in uplinks.iter().filter(|report| !report.works || report.trouble.is_some()) {
            // The network was removed in the meantime.
            let Some(network) = state.networks.get(&report.network) else { continue };
            let kind = AlertKind::UplinkDown {
                host: host.id,
                network: network.id,
                name: network.name.clone(),
                uplink: report.interface.clone(),
                through: report.through.filter(|other| view.is_alive(*other)).map(|other| state.member_name(other)),
                why: report.trouble.clone().unwrap_or_default(),
            };
            wanted.add(&host.name, kind);
        }
    }
}
