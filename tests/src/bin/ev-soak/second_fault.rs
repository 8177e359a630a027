//! While one host is dead, the other one loses the majority. Its protected guests must keep writing.

use std::time::Duration;

use ev_api::vm::{PowerState, VmView};
use ev_lab::Network;
use ev_tests::eventually;

use crate::site::{HOSTS, LIMIT, Site};

/// Longer than a lease and the grace time after it, when a guest that needs a lease would have ended.
const LASTS: Duration = Duration::from_secs(14);

/// `unplugged` loses the management network. The caller plugs it in again.
pub fn begin(site: &Site<'_>, dead: &str, unplugged: &str) {
    let last = HOSTS.into_iter().find(|host| *host != dead).expect("two");
    let names = eventually("each protected VM to run on its last host", LIMIT, || {
        let vms: Vec<VmView> = site.pool.try_json(last, &["vm-list"]).map_err(|failure| failure.to_string())?;
        let protected: Vec<VmView> = vms.into_iter().filter(|vm| vm.level > 0).collect();
        let is_alone = |vm: &VmView| {
            let mut replicas = vm.disks.iter().flat_map(|disk| &disk.replicas);
            vm.power == PowerState::Running && replicas.all(|replica| replica.good == (replica.host == last))
        };
        let waiting = protected.iter().find(|vm| !is_alone(vm)).map(|vm| format!("{vm:?}"));
        waiting.map_or_else(|| Ok(protected.iter().map(|vm| vm.name.clone()).collect::<Vec<_>>()), Err)
    });
    let guests: Vec<_> = site.guests.iter().filter(|guest| names.iter().any(|name| name == guest.name)).collect();
    let boots: Vec<String> = guests.iter().map(|guest| guest.boot_id(site.lab)).collect();
    eprintln!("    and then Unplugged({unplugged:?})");
    site.lab.unplug(unplugged, Network::Management).expect("the lab can do it");
    std::thread::sleep(LASTS);
    for (guest, boot) in guests.into_iter().zip(boots) {
        guest.writes();
        assert_eq!(guest.boot_id(site.lab), boot, "{} has restarted on its last host", guest.name);
    }
}
