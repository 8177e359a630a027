//! Detours begin and end in time, and no order, loss or repetition of messages and no death of a host makes a loop.

use ev_types::ids::MemberId;
use proptest::prelude::*;
use proptest::sample::Index;

use super::*;

const TICK_MS: u64 = 50;
const HOSTS: usize = 3;
/// Networks do not know of each other, but their tunnels and messages use the same links.
const NETWORKS: usize = 2;

fn id(host: usize) -> HostId {
    MemberId(u64::try_from(host).unwrap() + 1)
}

fn place(host: HostId) -> usize {
    usize::try_from(host.0).unwrap() - 1
}

/// A message on its way.
#[derive(Debug, Clone, Copy)]
enum Message {
    Question { from: usize, to: usize, network: usize, request: Request },
    Answer { to: usize, network: usize, request: Request, answer: Answer },
}

#[derive(Debug, Default)]
struct Host {
    /// The ports in the kernel's bridges. They stay there when the daemon crashes.
    bridges: [Ports; NETWORKS],
    /// `None`: the daemon does not run.
    engines: Option<[Detour; NETWORKS]>,
    uplinks: [bool; NETWORKS],
}

#[derive(Debug)]
struct World {
    now: Instant,
    hosts: Vec<Host>,
    messages: Vec<Message>,
    /// Hosts whose private links carry nothing.
    unlinked: BTreeSet<usize>,
    tunnels: u32,
    /// The number of bridge changes that still succeed. The daemon that attempts the next change crashes before making it.
    dies_after: Option<usize>,
}

#[derive(Debug, Clone)]
enum Happening {
    Pass { ms: u64 },
    Uplink { host: usize, network: usize, works: bool },
    Unlink { host: usize, is_cut: bool },
    Deliver(Index),
    Repeat(Index),
    Lose(Index),
    DieSoon { changes: usize },
    DaemonDies { host: usize },
    DaemonStarts { host: usize },
    PowerFails { host: usize },
}

impl World {
    fn new(hosts: usize) -> Self {
        let host = |_| Host { uplinks: [true; NETWORKS], ..Host::default() };
        let (hosts, messages, unlinked) = ((0..hosts).map(host).collect(), Vec::new(), BTreeSet::new());
        let mut world = Self { now: Instant(1), hosts, messages, unlinked, tunnels: 0, dies_after: None };
        (0..world.hosts.len()).for_each(|host| world.start(host));
        world
    }

    fn start(&mut self, host: usize) {
        let (now, host) = (self.now, &mut self.hosts[host]);
        let bridges = &host.bridges;
        host.engines.get_or_insert_with(|| std::array::from_fn(|network| Detour::new(now, &bridges[network])));
    }

    fn links(&self, host: usize) -> BTreeSet<Link> {
        let works = |one: &usize| !self.unlinked.contains(one) && self.hosts[*one].engines.is_some();
        let others = (0..self.hosts.len()).filter(|other| *other != host && works(other) && works(&host));
        others.map(|other| Link { to: id(other), number: 1 }).collect()
    }

    /// Gives a bridge the ports that its engine wants; `false`: the daemon has died, perhaps in the middle.
    fn settle(&mut self, host: usize, network: usize) -> bool {
        let Some(engines) = &self.hosts[host].engines else { return false };
        for step in steps(&self.hosts[host].bridges[network], &engines[network].ports()) {
            if self.dies_after == Some(0) {
                (self.dies_after, self.hosts[host].engines) = (None, None);
                return false;
            }
            self.dies_after = self.dies_after.map(|changes| changes - 1);
            let bridge = &mut self.hosts[host].bridges[network];
            let is_new = match step {
                Step::TakeOut(port) => bridge.remove(&port),
                Step::PutIn(port) => bridge.insert(port),
            };
            assert!(is_new, "{step:?}");
            self.assert_no_loop(network);
        }
        true
    }

    /// Whatever uplinks have a carrier: it can return at any moment. Bridges and the switch are nodes; each uplink and each tunnel with two
    /// ends is an edge.
    fn assert_no_loop(&self, network: usize) {
        let switch = self.hosts.len();
        let mut edges = Vec::new();
        let mut ends: BTreeMap<TunnelId, Vec<usize>> = BTreeMap::new();
        for (host, state) in self.hosts.iter().enumerate() {
            for port in &state.bridges[network] {
                match port {
                    Port::Uplink => edges.push((host, switch)),
                    Port::Out(tunnel) | Port::In(tunnel) => ends.entry(tunnel.id).or_default().push(host),
                }
            }
        }
        edges.extend(ends.values().filter(|ends| ends.len() == 2).map(|ends| (ends[0], ends[1])));
        let mut group: Vec<usize> = (0..=switch).collect();
        for (one, other) in &edges {
            let (kept, joined) = (group[*one], group[*other]);
            assert_ne!(kept, joined, "a loop in network {network}: {:?}", self.hosts);
            group.iter_mut().filter(|group| **group == joined).for_each(|group| *group = kept);
        }
    }

    fn pass(&mut self, ms: u64) {
        self.now = self.now.after(Duration::from_millis(ms));
        for host in 0..self.hosts.len() {
            let links = self.links(host);
            for network in 0..NETWORKS {
                let works = self.hosts[host].uplinks[network];
                self.tunnels += 1;
                let Some(engines) = &mut self.hosts[host].engines else { break };
                let request = engines[network].tick(self.now, works, &links, TunnelId::new(self.tunnels));
                if self.settle(host, network)
                    && let Some(request) = request
                {
                    let to = place(request.tunnel.link.to);
                    self.messages.push(Message::Question { from: host, to, network, request });
                }
            }
        }
    }

    fn deliver(&mut self, message: Message) {
        match message {
            Message::Question { from, to, network, request } => {
                let Some(engines) = &mut self.hosts[to].engines else { return };
                let tunnel = Tunnel { link: Link { to: id(from), ..request.tunnel.link }, ..request.tunnel };
                let answer = engines[network].asked(self.now, Request { tunnel, ..request });
                if self.settle(to, network) {
                    self.messages.push(Message::Answer { to: from, network, request, answer });
                }
            }
            Message::Answer { to, network, request, answer } => {
                let Some(engines) = &mut self.hosts[to].engines else { return };
                engines[network].answered(self.now, request, answer);
                self.settle(to, network);
            }
        }
    }

    fn happen(&mut self, happening: &Happening) {
        let count = self.hosts.len();
        let chosen = |index: &Index, messages: &[Message]| (!messages.is_empty()).then(|| index.index(messages.len()));
        match happening {
            Happening::Pass { ms } => self.pass(*ms),
            Happening::Uplink { host, network, works } => self.hosts[host % count].uplinks[*network] = *works,
            Happening::Unlink { host, is_cut: true } => {
                self.unlinked.insert(host % count);
            }
            Happening::Unlink { host, is_cut: false } => {
                self.unlinked.remove(&(host % count));
            }
            Happening::Deliver(index) => {
                if let Some(index) = chosen(index, &self.messages) {
                    let message = self.messages.remove(index);
                    self.deliver(message);
                }
            }
            Happening::Repeat(index) => {
                if let Some(index) = chosen(index, &self.messages) {
                    self.deliver(self.messages[index]);
                }
            }
            Happening::Lose(index) => {
                if let Some(index) = chosen(index, &self.messages) {
                    self.messages.remove(index);
                }
            }
            Happening::DieSoon { changes } => self.dies_after = Some(*changes),
            Happening::DaemonDies { host } => self.hosts[host % count].engines = None,
            Happening::DaemonStarts { host } => self.start(host % count),
            Happening::PowerFails { host } => {
                let host = &mut self.hosts[host % count];
                host.bridges = <[Ports; NETWORKS]>::default();
                host.engines = None;
            }
        }
    }

    /// Everything but the uplinks works, and each message arrives at once.
    fn calm(&mut self, ms: u64) {
        (self.dies_after, self.unlinked) = (None, BTreeSet::new());
        (0..self.hosts.len()).for_each(|host| self.start(host));
        for _ in 0..ms / TICK_MS {
            self.pass(TICK_MS);
            while let Some(message) = self.messages.pop() {
                self.deliver(message);
            }
        }
    }

    /// The host whose uplink connects this host with the switch. It can be this host itself. `None`: no host connects it.
    fn way_out(&self, host: usize, network: usize) -> Option<usize> {
        let leads_out = |host: usize| {
            self.hosts[host].uplinks[network] && self.hosts[host].bridges[network].contains(&Port::Uplink)
        };
        if leads_out(host) {
            return Some(host);
        }
        self.hosts[host].bridges[network].iter().find_map(|port| {
            let Port::Out(tunnel) = port else { return None };
            let other = place(tunnel.link.to);
            let end = Port::In(Tunnel { id: tunnel.id, link: Link { to: id(host), ..tunnel.link } });
            (leads_out(other) && self.hosts[other].bridges[network].contains(&end)).then_some(other)
        })
    }

    /// Ends of tunnels in all bridges.
    fn tunnel_ends(&self) -> usize {
        let is_tunnel = |port: &&Port| **port != Port::Uplink;
        self.hosts.iter().flat_map(|host| host.bridges.iter().flatten()).filter(is_tunnel).count()
    }
}

fn happenings() -> impl Strategy<Value = Vec<Happening>> {
    let (host, network) = (0..HOSTS, 0..NETWORKS);
    let one = prop_oneof![
        8 => prop_oneof![Just(50_u64), Just(300), Just(2_100), 1..70_000_u64].prop_map(|ms| Happening::Pass { ms }),
        4 => (host.clone(), network, any::<bool>())
            .prop_map(|(host, network, works)| Happening::Uplink { host, network, works }),
        8 => any::<Index>().prop_map(Happening::Deliver),
        1 => any::<Index>().prop_map(Happening::Repeat),
        1 => any::<Index>().prop_map(Happening::Lose),
        1 => (host.clone(), any::<bool>()).prop_map(|(host, is_cut)| Happening::Unlink { host, is_cut }),
        1 => (0..4_usize).prop_map(|changes| Happening::DieSoon { changes }),
        1 => host.clone().prop_map(|host| Happening::DaemonDies { host }),
        2 => host.clone().prop_map(|host| Happening::DaemonStarts { host }),
        1 => host.prop_map(|host| Happening::PowerFails { host }),
    ];
    prop::collection::vec(one, 1..120)
}

proptest! {
    #[test]
    fn there_is_never_a_loop_and_in_the_end_each_host_is_connected_if_any_is(
        hosts in 2..=HOSTS,
        happenings in happenings(),
    ) {
        let mut world = World::new(hosts);
        for happening in &happenings {
            world.happen(happening);
        }
        world.calm(10_000);
        for network in 0..NETWORKS {
            let any_works = world.hosts.iter().any(|host| host.uplinks[network]);
            for host in 0..hosts {
                let way = world.way_out(host, network);
                prop_assert_eq!(way.is_some(), any_works, "host {} in network {}: {:?}", host, network, world.hosts);
                prop_assert_eq!(way == Some(host), world.hosts[host].uplinks[network]);
            }
        }
    }
}

/// How long it takes until a host has this way out, in ms.
fn time_until(world: &mut World, host: usize, way: Option<usize>) -> u64 {
    let mut ms = 0;
    while world.way_out(host, 0) != way {
        assert!(ms < 10_000, "{:?}", world.hosts);
        world.calm(TICK_MS);
        ms += TICK_MS;
    }
    ms
}

#[test]
fn a_detour_begins_after_300_ms_and_ends_when_the_uplink_has_worked_for_2_s() {
    let mut world = World::new(2);
    world.calm(1_000);
    world.hosts[0].uplinks[0] = false;
    assert_eq!(time_until(&mut world, 0, Some(1)), 350);
    assert_eq!(world.hosts[0].engines.as_ref().unwrap()[0].through(), Some(id(1)));
    assert_eq!(world.way_out(0, 1), Some(0), "the other network keeps its uplink");
    world.hosts[0].uplinks[0] = true;
    let back = time_until(&mut world, 0, Some(0));
    assert!((2_000..=2_300).contains(&back), "{back}");
    assert_eq!(world.hosts[1].bridges[0], Ports::from([Port::Uplink]));
}

#[test]
fn a_short_failure_changes_nothing() {
    let mut world = World::new(2);
    world.calm(1_000);
    world.hosts[0].uplinks[0] = false;
    world.calm(250);
    world.hosts[0].uplinks[0] = true;
    world.calm(1_000);
    assert_eq!(world.hosts[0].bridges[0], Ports::from([Port::Uplink]));
    assert_eq!(world.tunnel_ends(), 0);
}

#[test]
fn when_the_carrying_host_fails_too_the_first_uplink_that_returns_serves_both() {
    let mut world = World::new(2);
    world.calm(1_000);
    world.hosts[0].uplinks[0] = false;
    time_until(&mut world, 0, Some(1));
    world.hosts[1].uplinks[0] = false;
    world.calm(1_000);
    assert_eq!((world.way_out(0, 0), world.way_out(1, 0)), (None, None));
    world.hosts[0].uplinks[0] = true;
    let own = time_until(&mut world, 0, Some(0));
    let both = own + time_until(&mut world, 1, Some(0));
    assert!(both <= 1_000, "without the pause of 2 s: {both}");
}

#[test]
fn a_daemon_that_starts_again_keeps_the_detour_that_the_kernel_has() {
    let mut world = World::new(2);
    world.calm(1_000);
    world.hosts[0].uplinks[0] = false;
    time_until(&mut world, 0, Some(1));
    let before = world.hosts[0].bridges.clone();
    for host in [0, 1] {
        world.hosts[host].engines = None;
        // The other daemon runs meanwhile.
        for _ in 0..200 {
            world.pass(TICK_MS);
            world.messages.clear();
        }
        world.calm(1_000);
        assert_eq!(world.hosts[0].bridges, before);
        assert_eq!(world.way_out(0, 0), Some(1));
    }
}

#[test]
fn a_silent_carrying_host_delays_the_return_by_2_s_at_most() {
    let mut world = World::new(2);
    world.calm(1_000);
    world.hosts[0].uplinks[0] = false;
    time_until(&mut world, 0, Some(1));
    world.hosts[1].engines = None;
    world.hosts[0].uplinks[0] = true;
    let mut ms = 0;
    while world.way_out(0, 0) != Some(0) {
        world.pass(TICK_MS);
        ms += TICK_MS;
        assert!(ms <= 2_200, "{:?}", world.hosts);
    }
    world.calm(61_000);
    assert_eq!(world.tunnel_ends(), 0, "nobody asks for it any more");
}

#[test]
fn without_a_private_link_the_uplink_stays_in_the_bridge() {
    let mut world = World::new(2);
    world.unlinked.insert(1);
    world.hosts[0].uplinks[0] = false;
    for _ in 0..40 {
        world.pass(TICK_MS);
    }
    assert!(world.messages.is_empty());
    assert_eq!(world.hosts[0].bridges[0], Ports::from([Port::Uplink]));
}
