//! Says who can talk to whom, and delivers the heartbeats of the hosts.

use ev_core::availability::master::Path;
use ev_core::detour::UplinkReport;
use ev_core::ids::NetworkId;

use super::host::Life;
use super::world::World;

impl World {
    fn is_up(&self, member: usize) -> bool {
        if member == 2 { self.quorum_up } else { self.hosts[member].life == Life::Up }
    }

    /// Whether two members can talk over the management network now.
    fn on_management(&self, a: usize, b: usize) -> bool {
        self.is_up(a) && self.is_up(b) && (a == b || !self.cuts.contains(&(a.min(b), a.max(b))))
    }

    /// Whether two members can talk now.
    pub(super) fn connected(&self, a: usize, b: usize) -> bool {
        let is_detour = self.has_detours && !self.private_cut && a < 2 && b < 2 && self.is_up(a) && self.is_up(b);
        is_detour || self.on_management(a, b)
    }

    /// Whether a host reaches a majority of the three voters, itself included.
    pub(super) fn reaches_majority(&self, host: usize) -> bool {
        (0..3).filter(|other| self.connected(host, *other)).count() >= 2
    }

    /// Heartbeats of all hosts that can hear each other on the management network or a private link.
    pub(super) fn heartbeats(&mut self) {
        if let Some((weak, master)) =
            self.lacks_uplink.zip(self.leader).filter(|(weak, master)| self.connected(*weak, *master))
        {
            let report = |network: &NetworkId| UplinkReport {
                network: *network,
                interface: "eno2".to_owned(),
                works: false,
                through: None,
                trouble: None,
            };
            let (host, reports) = (self.hosts[weak].id, self.state.networks.keys().map(report).collect());
            self.hosts[master].master.host_uplinks(host, reports);
        }
        for (from, to) in [(0, 1), (1, 0)] {
            let both_up = self.hosts[from].life == Life::Up && self.hosts[to].life == Life::Up;
            let sender = self.hosts[from].id;
            let now = self.hosts[to].clock(self.now_ms);
            if self.on_management(from, to) {
                self.hosts[to].master.heartbeat(now, sender, Path(0));
            }
            if both_up && !self.private_cut {
                self.hosts[to].master.heartbeat(now, sender, Path(1));
            }
        }
    }
}
