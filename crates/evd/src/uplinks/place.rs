//! Connects the bridge of one network on this host with its uplink or with tunnels. `ev_core::detour` decides which of
//! them are connected.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;
use std::time::Duration;

use ev_core::detour::{Detour, Link, Port, Ports, Request, Step, Tunnel, TunnelId, UplinkReport, steps};
use ev_core::ids::{HostId, NetworkId};
use ev_core::pool::PoolState;
use ev_core::time::Instant;
use ev_net::{FoundPort, LinkState, Links, LinksError, TunnelEnd, WatchedLink, has_address};

use super::absence::Absence;
use super::plan::{Plan, is_own_bridge};

/// The interface of a tunnel through which another host carries the frames of this one. The tunnel's number follows.
const OUT_PREFIX: &str = "evout-";
/// The interface of a tunnel through which this host carries the frames of another host. The tunnel's number follows.
const IN_PREFIX: &str = "evin-";
/// How often the probe address is tested. It must also answer within this time.
const PROBE_INTERVAL: Duration = Duration::from_millis(250);
/// An uplink has failed if its probe address has not answered for this time.
const PROBE_SILENCE: Duration = Duration::from_millis(800);
/// Time until the next attempt after a bridge could not be changed.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// A failed uplink is reported after this time, or as soon as another host carries its frames.
const TOLD_AFTER: Duration = Duration::from_secs(2);

/// The facts that a check of an uplink needs.
pub struct Surroundings<'a> {
    pub state: &'a PoolState,
    pub me: HostId,
    /// Private links on which heartbeats of other hosts arrive.
    pub links: &'a BTreeSet<Link>,
    pub carriers: &'a BTreeMap<String, WatchedLink>,
}

/// A test whether the probe address answers on this interface.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProbeQuestion {
    pub interface: String,
    pub address: Ipv4Addr,
    pub within: Duration,
}

/// The reason why a network no longer uses its present plan.
pub enum Next<'a> {
    /// The network gets another plan.
    Plan(&'a Plan),
    /// This host no longer has an uplink for the network.
    NoUplink,
    /// The network was removed from the pool.
    Nothing,
}

pub struct Place {
    pub plan: Plan,
    pub detour: Detour,
    /// The interface that goes into the bridge.
    uplink: String,
    absence: Absence,
    /// Another interface in the bridge that can lead to a switch. If there is one, no other host carries the frames,
    /// because they could loop.
    rival: Option<String>,
    /// The uplink's number from when it last existed. It keeps that number under another name.
    last_index: Option<u32>,
    /// The uplink has another name now, and is still a port. Then it is a rival too.
    is_renamed: bool,
    /// The ports of the bridge, as they were read or changed last.
    ports: Ports,
    /// The kernel's number of the uplink when the carriers were checked last. `None`: it did not exist.
    index: Option<u32>,
    /// The daemon has just started, or the uplink has just appeared or was made again. The system may be putting the
    /// uplink into the bridge now.
    is_new: bool,
    /// Why the uplink can't be used at all.
    unusable: Option<LinksError>,
    /// Why the uplink can be used, but not as configured.
    fault: Option<LinksError>,
    /// Why the bridge does not have the ports that it should have.
    stuck: Option<LinksError>,
    not_before: Option<Instant>,
    fails_since: Option<Instant>,
    /// Why no other host carries the frames. This text follows the words that the uplink has no connection.
    lack: &'static str,
    probe_answered: Instant,
    probe_asked: Option<Instant>,
}

impl Place {
    /// Takes over the ports that an earlier run of the daemon has left in the bridge.
    ///
    /// # Errors
    /// The ports of the bridge can't be read. Then nothing must be put into the bridge, because frames could loop.
    pub async fn begin(
        links: &Links,
        plan: Plan,
        run_dir: &Path,
        (state, me): (&PoolState, HostId),
    ) -> Result<Self, LinksError> {
        let (now, uplink) = (crate::host::clock::now(), plan.uplink());
        let ports = found_ports(links, &plan.bridge, &uplink, (state, me)).await?;
        if ports.iter().any(|port| *port != Port::Uplink) {
            tracing::info!(network = plan.name, ?ports, "this host's bridge is connected through a tunnel already");
        }
        Ok(Self {
            detour: Detour::new(now, &ports),
            absence: Absence::of(run_dir, &uplink),
            rival: None,
            last_index: None,
            is_renamed: false,
            uplink,
            ports,
            index: None,
            is_new: true,
            unusable: None,
            fault: None,
            stuck: None,
            not_before: None,
            fails_since: None,
            lack: "",
            probe_answered: now,
            probe_asked: None,
            plan,
        })
    }

    /// Makes sure that the bridge and the uplink exist and can be used, and reads the ports of the bridge. `own` is this
    /// host's management address.
    pub async fn set_up(&mut self, links: &Links, own: IpAddr, (state, me): (&PoolState, HostId)) {
        let usable = self.check_uplink(links, own).await;
        // Each error is logged once. The uplink is checked again soon, because a person can repair it.
        if let Err(error) = &usable
            && self.unusable.as_ref().map(ToString::to_string) != Some(error.to_string())
        {
            tracing::warn!(network = self.plan.name, %error, "could not use the uplink of a network");
        }
        self.unusable = usable.err();
        let adjusted = match self.unusable {
            None => self.adjust_mtu(links).await,
            Some(_) => Ok(()),
        };
        self.fault = adjusted.err();
        match found_ports(links, &self.plan.bridge, &self.uplink, (state, me)).await {
            Ok(ports) => self.ports = ports,
            Err(error) => self.fault = Some(error),
        }
        if self.ports.contains(&Port::Uplink) && self.absence.is_noted() {
            self.absence.forget();
        }
    }

    async fn check_uplink(&mut self, links: &Links, own: IpAddr) -> Result<(), LinksError> {
        self.rival = links.other_uplink(&self.plan.bridge, &self.uplink).await?;
        let Plan { bridge, interface, vlan, mtu, .. } = &self.plan;
        // When the system configures the network again, it removes addresses for a moment. The uplink may be the
        // interface that had the host's own address. In a bridge, the uplink could not use that address any more.
        if !self.ports.contains(&Port::Uplink) && !self.is_absent() && !has_address(own) {
            let (uplink, bridge) = (self.uplink.clone(), bridge.clone());
            return Err(LinksError::OwnAddressMissing { uplink, address: own, bridge });
        }
        links.ensure_bridge(bridge, *mtu).await?;
        if let Some(vlan) = vlan {
            links.ensure_vlan(interface, *vlan).await?;
        }
        // During a detour, the uplink is out of its bridge on purpose. Then this check would fail.
        if !self.is_absent() {
            links.check_bridge(bridge, &self.uplink).await?;
        }
        // Two uplinks in one bridge could make a loop. Somebody can have added the other one during a detour.
        if let Some(port) = self.rival.clone().filter(|_| !self.ports.contains(&Port::Uplink)) {
            return Err(LinksError::BridgeHasUplink { uplink: self.uplink.clone(), port, bridge: bridge.clone() });
        }
        links.check_uplink(bridge, &self.uplink).await
    }

    async fn adjust_mtu(&self, links: &Links) -> Result<(), LinksError> {
        links.raise_mtu(&self.plan.interface, self.plan.mtu).await?;
        links.raise_mtu(&self.uplink, self.plan.mtu).await
    }

    /// Whether another host carries the frames of this one.
    fn is_out(&self) -> bool {
        self.ports.iter().any(|port| matches!(port, Port::Out(_)))
    }

    /// Whether this program has taken the uplink out of its bridge, and must put it back.
    fn is_absent(&self) -> bool {
        self.is_out() || self.absence.is_noted()
    }

    /// Takes the uplink and tunnels out of the bridge, because the network gets another plan or has no uplink here any
    /// more. If the bridge belongs to the system, its uplink stays in it.
    pub async fn leave(self, links: &Links, next: Next<'_>) {
        let Plan { bridge, vlan, mtu, .. } = &self.plan;
        if let Next::Plan(next) = &next
            && next.uplink() == self.uplink
            && next.bridge == *bridge
            && next.mtu == *mtu
        {
            // The next `Place` takes over the ports. So a detour continues when somebody changes only the probe
            // address.
            return;
        }
        let left = async {
            for port in self.ports.iter().filter(|port| **port != Port::Uplink) {
                links.remove(&self.interface_of(*port)).await?;
            }
            links.let_in(&self.uplink).await?;
            let has_plan = match next {
                Next::Plan(next) if next.uplink() == self.uplink && next.bridge == *bridge => return Ok(()),
                Next::Plan(_) => true,
                Next::NoUplink | Next::Nothing => false,
            };
            let is_systems = links.address_of(bridge).await?.is_some() || !has_plan && !is_own_bridge(bridge);
            if is_systems {
                if self.is_absent() {
                    links.attach_uplink(bridge, &self.uplink).await?;
                    self.absence.forget();
                }
                return Ok(());
            }
            if self.ports.contains(&Port::Uplink) || self.is_absent() {
                links.give_back(&self.uplink).await?;
                self.absence.forget();
            }
            if let Next::Nothing = next {
                links.remove(bridge).await?;
            }
            // Evenkeel has made the interface of the VLAN.
            if vlan.is_some() { links.remove(&self.uplink).await } else { Ok(()) }
        };
        if let Err(error) = left.await {
            tracing::warn!(network = self.plan.name, %error, "could not take the earlier uplink of a network out of its bridge");
        }
    }

    /// Checks the uplink. Returns a request to another host if one must be sent now.
    pub fn tick(&mut self, now: Instant, around: &Surroundings<'_>, spare: TunnelId) -> Option<Request> {
        let uplink = around.carriers.get(&self.uplink);
        let index = uplink.map(|link| link.index);
        // If the system has made the uplink again since the last check, only the number shows it. The name is the same.
        self.is_new |= index.is_some() && index != self.index;
        self.index = index;
        self.last_index = index.or(self.last_index);
        let is_earlier_uplink = |link: &WatchedLink| Some(link.index) == self.last_index && link.has_master;
        self.is_renamed = index.is_none() && around.carriers.values().any(is_earlier_uplink);
        let has_carrier = uplink.is_some_and(|link| link.state == LinkState::Up);
        let is_answered = self.plan.probe.is_none() || now.since(self.probe_answered) < PROBE_SILENCE;
        let works = has_carrier && is_answered && self.is_usable();
        self.fails_since = if works { None } else { self.fails_since.or(Some(now)) };
        self.lack = if self.has_rival() {
            ". Its bridge has another uplink, so no other host carries its frames"
        } else {
            lack(around)
        };
        self.detour.tick(now, works || self.has_rival(), around.links, spare)
    }

    fn has_rival(&self) -> bool {
        self.rival.is_some() || self.is_renamed
    }

    /// The next test of the probe address, if one must begin now. While the uplink is in the bridge, the test uses the
    /// bridge, because the uplink itself receives no frames.
    pub fn next_probe(&mut self, now: Instant) -> Option<ProbeQuestion> {
        let address = self.plan.probe?;
        if self.probe_asked.is_some_and(|asked| now.since(asked) < PROBE_INTERVAL) {
            return None;
        }
        self.probe_asked = Some(now);
        Some(ProbeQuestion { interface: self.probed_interface(), address, within: PROBE_INTERVAL })
    }

    pub fn probed(&mut self, now: Instant, question: &ProbeQuestion, answers: bool) {
        if answers && question.interface == self.probed_interface() {
            self.probe_answered = now;
        }
    }

    fn probed_interface(&self) -> String {
        if self.ports.contains(&Port::Uplink) { self.plan.bridge.clone() } else { self.uplink.clone() }
    }

    /// Whether the uplink can be in the bridge. If it is there already, it stays there, even if its last check has
    /// failed.
    fn is_usable(&self) -> bool {
        self.unusable.is_none() || self.ports.contains(&Port::Uplink)
    }

    /// The ports that the bridge should have: those that [`Detour`] has chosen, but no uplink that can't be used.
    fn wanted(&self) -> Ports {
        let mut wanted = self.detour.ports();
        if !self.is_usable() {
            wanted.remove(&Port::Uplink);
        }
        if self.has_rival() {
            // The other uplink was put into the bridge during a detour. Until [`Detour`] has ended the detour, the
            // tunnel must not be in the bridge, because frames could loop.
            wanted.retain(|port| !matches!(port, Port::Out(_)));
        }
        wanted
    }

    /// The uplink, if another host carries its frames or must carry them. Then nobody must put the uplink into the
    /// bridge.
    #[must_use]
    pub fn replaced_uplink(&self) -> Option<&str> {
        let is_replaced = self.is_out() || self.wanted().iter().any(|port| matches!(port, Port::Out(_)));
        is_replaced.then_some(self.uplink.as_str())
    }

    /// Makes the kernel refuse to put a replaced uplink into a bridge. If the uplink is still in a bridge, this does
    /// nothing. Then it must be taken out first.
    async fn keep_uplink_out(&self, links: &Links) -> Result<(), LinksError> {
        let Some(uplink) = self.replaced_uplink() else { return Ok(()) };
        match links.keep_out(uplink).await {
            Err(LinksError::InUse { .. }) => Ok(()),
            kept_out => kept_out,
        }
    }

    /// Whether the bridge has the ports that it should have. After a failed change, this is not known, so the answer is
    /// `false`.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        self.stuck.is_none() && !self.is_new && self.ports == self.wanted()
    }

    /// Gives the bridge the ports that it should have. Returns `true` if the guests are now connected through another
    /// port. Then they must be announced to the network.
    pub async fn settle(&mut self, links: &Links, state: &PoolState, me: HostId) -> bool {
        let now = crate::host::clock::now();
        if self.is_settled() || self.not_before.is_some_and(|time| now < time) {
            return false;
        }
        let before = self.ports.clone();
        self.is_new = false;
        let changed = self.change_ports(links, state, me).await;
        if self.ports != before {
            tracing::info!(network = self.plan.name, ports = ?self.ports, ?before, "changed the ports of a network's bridge");
        }
        if let Err(error) = &changed {
            tracing::warn!(network = self.plan.name, %error, "could not change the ports of a network's bridge; will retry in 1 s");
        }
        self.not_before = changed.is_err().then(|| now.after(RETRY_PAUSE));
        self.stuck = changed.err();
        self.ports.difference(&before).any(|port| matches!(port, Port::Uplink | Port::Out(_)))
    }

    async fn change_ports(&mut self, links: &Links, state: &PoolState, me: HostId) -> Result<(), LinksError> {
        // This comes before the ports are read. So the system can't put the uplink back between the read and the
        // change.
        let kept_out = self.keep_uplink_out(links).await;
        // The ports must be read again, because a wrong idea of them could make a loop. The system can have put the
        // uplink back, and a change that failed can have been made in part.
        self.ports = found_ports(links, &self.plan.bridge, &self.uplink, (state, me)).await?;
        self.rival = links.other_uplink(&self.plan.bridge, &self.uplink).await?;
        let wanted = self.wanted();
        // Errors about MACVLAN and VXLAN must come before any port is taken out. So a kernel without them keeps the
        // present ports.
        if wanted.difference(&self.ports).any(|port| matches!(port, Port::Out(_))) {
            kept_out?;
        }
        for port in wanted.difference(&self.ports) {
            if let Port::Out(tunnel) | Port::In(tunnel) = port {
                let name = self.interface_of(*port);
                let Some((local, remote)) = addresses(state, me, tunnel.link) else {
                    match port {
                        // The uplink must stay in the bridge if there can be no tunnel. Otherwise this host would lose
                        // the network.
                        Port::Out(_) => return Err(LinksError::NoSuchLink { name }),
                        Port::Uplink | Port::In(_) => continue,
                    }
                };
                let end = TunnelEnd { name: &name, id: tunnel.id.number(), local, remote, mtu: self.plan.mtu };
                links.ensure_tunnel(&end).await?;
            }
        }
        for step in steps(&self.ports, &wanted) {
            match step {
                Step::TakeOut(Port::Uplink) => {
                    self.absence.note(&self.plan.bridge);
                    links.take_out(&self.uplink).await?;
                    // If the system has put the uplink back already, this fails, and the tunnel is not put into the
                    // bridge.
                    links.keep_out(&self.uplink).await?;
                }
                Step::TakeOut(port) => links.remove(&self.interface_of(port)).await?,
                // `attach_uplink` checks the uplink again. While it was out of the bridge, the system may have given it
                // an address.
                Step::PutIn(Port::Uplink) => {
                    links.let_in(&self.uplink).await?;
                    links.attach_uplink(&self.plan.bridge, &self.uplink).await?;
                    self.absence.forget();
                }
                Step::PutIn(port) => links.put_in(&self.plan.bridge, &self.interface_of(port)).await?,
            }
            match step {
                Step::TakeOut(port) => self.ports.remove(&port),
                Step::PutIn(port) => self.ports.insert(port),
            };
        }
        Ok(())
    }

    fn interface_of(&self, port: Port) -> String {
        match port {
            Port::Uplink => self.uplink.clone(),
            Port::Out(tunnel) => format!("{OUT_PREFIX}{:06x}", tunnel.id.number()),
            Port::In(tunnel) => format!("{IN_PREFIX}{:06x}", tunnel.id.number()),
        }
    }

    /// The names of the tunnel interfaces in the bridge.
    pub fn tunnels(&self) -> impl Iterator<Item = String> {
        self.ports.iter().filter(|port| **port != Port::Uplink).map(|port| self.interface_of(*port))
    }

    /// How this host is connected with the network. Alerts and `ev` show this.
    #[must_use]
    pub fn report(&self, network: NetworkId, now: Instant) -> UplinkReport {
        let through = self.detour.through().filter(|_| self.is_out());
        let fails = self.fails_since.is_some_and(|since| now.since(since) >= TOLD_AFTER) || through.is_some();
        let why = match (&self.unusable, self.stuck.as_ref().or(self.fault.as_ref())) {
            (Some(error), _) => Some(error.to_string()),
            (None, _) if fails => {
                let lack = match &self.stuck {
                    _ if through.is_some() => String::new(),
                    Some(error) => format!(", and its bridge could not be changed: {error}"),
                    None => self.lack.to_owned(),
                };
                Some(format!("its uplink {} has no connection{lack}", self.uplink))
            }
            (None, Some(error)) => Some(error.to_string()),
            (None, None) => None,
        };
        UplinkReport { network, interface: self.uplink.clone(), works: !fails, through, trouble: why }
    }
}

/// Why no other host carries the frames. This text follows the words that the uplink has no connection.
fn lack(around: &Surroundings<'_>) -> &'static str {
    let has_link = |host: HostId| around.state.members.get(&host).is_some_and(|host| !host.private.is_empty());
    let mut others = around.state.hosts().filter(|host| host.id != around.me).peekable();
    if others.peek().is_none() {
        ""
    } else if !has_link(around.me) || !others.any(|host| has_link(host.id)) {
        ". Another host could carry the frames of its VMs, but there is no private link between the hosts: add \
         `private_addresses` to evd.toml on both hosts. Such frames are not encrypted, so they never use the \
         management network"
    } else if around.links.is_empty() {
        ", and no other host answers on a private link"
    } else {
        ", and no other host has a working uplink"
    }
}

/// The addresses of both ends of a private link.
pub fn addresses(state: &PoolState, me: HostId, link: Link) -> Option<(IpAddr, IpAddr)> {
    let place = usize::from(link.number.checked_sub(1)?);
    let address = |host: HostId| state.members.get(&host)?.private.get(place).copied();
    Some((address(me)?, address(link.to)?))
}

/// Reads which uplink and tunnels are in a bridge. Removes tunnels that lead to no host of the pool, because nothing
/// else would remove them.
async fn found_ports(
    links: &Links,
    bridge: &str,
    uplink: &str,
    (state, me): (&PoolState, HostId),
) -> Result<Ports, LinksError> {
    let mut ports = Ports::new();
    for found in links.ports().await?.iter().filter(|found| found.bridge.as_deref() == Some(bridge)) {
        if found.name == uplink {
            ports.insert(Port::Uplink);
        } else if is_tunnel(&found.name) {
            match tunnel_port(found, state, me) {
                Some(port) => {
                    ports.insert(port);
                }
                None => links.remove(&found.name).await?,
            }
        }
    }
    Ok(ports)
}

fn is_tunnel(name: &str) -> bool {
    name.starts_with(OUT_PREFIX) || name.starts_with(IN_PREFIX)
}

/// The names of all tunnel interfaces that no network uses. They need not be in a bridge.
pub fn unused_tunnels<'a>(found: &'a [FoundPort], used: &BTreeSet<String>) -> Vec<&'a str> {
    let names = found.iter().map(|found| found.name.as_str());
    names.filter(|name| is_tunnel(name) && !used.contains(*name)).collect()
}

fn tunnel_port(found: &FoundPort, state: &PoolState, me: HostId) -> Option<Port> {
    let (port, id): (fn(Tunnel) -> Port, &str) = match found.name.strip_prefix(OUT_PREFIX) {
        Some(id) => (Port::Out, id),
        None => (Port::In, found.name.strip_prefix(IN_PREFIX)?),
    };
    let id = TunnelId::new(u32::from_str_radix(id, 16).ok()?);
    let remote = found.remote?;
    let link = state.hosts().filter(|host| host.id != me).find_map(|host| {
        let place = host.private.iter().position(|address| *address == remote)?;
        Some(Link { to: host.id, number: u16::try_from(place + 1).ok()? })
    });
    Some(port(Tunnel { id, link: link? }))
}

#[cfg(test)]
mod tests;
