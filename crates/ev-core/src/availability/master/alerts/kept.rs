//! Alerts about disks that a host has put aside, and about storages that it can't use.

use super::Wanted;
use crate::availability::master::view::View;
use crate::pool::{Alert, AlertKind};
use crate::report::PutAside;

const MIB: u64 = 1 << 20;

pub(super) fn add_missing_storages(view: View<'_>, wanted: &mut Wanted) {
    let state = view.state;
    for host in state.hosts() {
        let default = (None, view.findings.storage_away(host.id));
        let folders = state.folders_on(host.id).map(|(name, folder)| {
            let found = view.findings.folders(host.id).and_then(|folders| folders.get(&folder.id));
            (Some(name.to_owned()), found.map(|found| &found.away))
        });
        for (storage, away) in std::iter::once(default).chain(folders) {
            let alert = |why| AlertKind::StorageAway { host: host.id, storage, why };
            match away {
                None => wanted.keep(state.alerts.get_key_value(&alert(String::new()).key())),
                Some(None) => {}
                Some(Some(why)) => wanted.add(&host.name, alert(why.clone())),
            }
        }
    }
}

pub(super) fn add_put_aside(view: View<'_>, wanted: &mut Wanted) {
    for host in view.state.hosts() {
        let Some(folders) = view.findings.put_aside(host.id) else {
            let is_of_host = |alert: &Alert| matches!(&alert.kind, Some(AlertKind::DisksPutAside { host: of, .. }) if *of == host.id);
            wanted.keep(view.state.alerts.iter().filter(|(_, alert)| is_of_host(alert)));
            continue;
        };
        for PutAside { name, folder, why, bytes } in folders {
            let kind = AlertKind::DisksPutAside {
                host: host.id,
                host_name: host.name.clone(),
                vm: name.clone(),
                mib: bytes.div_ceil(MIB),
                folder: folder.clone(),
                why: why.to_string(),
            };
            wanted.add(&host.name, kind);
        }
    }
}
