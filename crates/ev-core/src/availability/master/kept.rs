//! Alerts about disks that a host has put aside, and about storages that it can't use.

use super::Master;
use super::alerts::Wanted;
use crate::pool::{Alert, AlertKind, PoolState};
use crate::report::PutAside;

const MIB: u64 = 1 << 20;

impl Master {
    pub(super) fn alerts_of_missing_storages(&self, state: &PoolState, wanted: &mut Wanted) {
        for host in state.hosts() {
            let default = (None, self.seen.findings.storage_away(host.id));
            let folders = state.folders_on(host.id).map(|(name, folder)| {
                let view = self.seen.findings.folders(host.id).and_then(|folders| folders.get(&folder.id));
                (Some(name.to_owned()), view.map(|view| &view.away))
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

    pub(super) fn alerts_of_put_aside(&self, state: &PoolState, wanted: &mut Wanted) {
        for host in state.hosts() {
            let Some(folders) = self.seen.findings.put_aside(host.id) else {
                let is_of_host = |alert: &Alert| matches!(&alert.kind, Some(AlertKind::DisksPutAside { host: of, .. }) if *of == host.id);
                wanted.keep(state.alerts.iter().filter(|(_, alert)| is_of_host(alert)));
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
}
