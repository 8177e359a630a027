//! Alerts about hosts on which Linux has killed a guest for lack of memory.

use std::time::Duration;

use super::Wanted;
use crate::availability::master::guests::Guests;
use crate::availability::master::view::View;
use crate::pool::AlertKind;

/// The kill has freed memory, so nothing shows that the cause is gone. The alert's cure names this time.
const STANDS: Duration = Duration::from_secs(3_600);

pub(super) fn add(view: View<'_>, guests: &Guests, wanted: &mut Wanted) {
    for host in view.state.hosts() {
        match guests.killed_on(host.id) {
            Some((at, vm)) if view.now.since(*at) < STANDS => {
                wanted.add(&host.name, AlertKind::HostOutOfMemory { host: host.id, vm_name: vm.clone() });
            }
            Some(_) => {}
            None => {
                let is_it =
                    |kind: &AlertKind| matches!(kind, AlertKind::HostOutOfMemory { host: of, .. } if *of == host.id);
                let unix_ms = wanted.unix_ms;
                let is_recent = |since: u64| Duration::from_millis(unix_ms.abs_diff(since)) < STANDS;
                wanted.keep(view.state.alerts_where(is_it).filter(|(_, alert)| is_recent(alert.since_unix_ms)));
            }
        }
    }
}
