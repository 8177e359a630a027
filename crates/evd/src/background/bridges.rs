//! Looks for other programs that get in the way of this host's bridges: firewalls and network managers.

use std::sync::Arc;
use std::time::Duration;

use crate::app::App;
use crate::host::firewall;
use crate::pool::member::Member;
use crate::uplinks;

/// Time between two looks. Each one starts up to three programs.
const INTERVAL: Duration = Duration::from_secs(20);

/// Runs until the task is ended.
pub async fn watch(app: Arc<App>, member: Arc<Member>) {
    loop {
        let state = member.state();
        let own = uplinks::in_own_bridges(&app.config, member.host, &state);
        let has_guests = state.vms_on(member.host).any(|vm| !vm.config.nics.is_empty());
        let look = move || {
            (has_guests.then(firewall::find).flatten(), own.iter().find_map(|name| uplinks::manager::find(name)))
        };
        if let Ok((firewall, managed_uplink)) = tokio::task::spawn_blocking(look).await {
            let mut found = member.found();
            (found.firewall, found.managed_uplink) = (firewall, managed_uplink);
        }
        tokio::time::sleep(INTERVAL).await;
    }
}
