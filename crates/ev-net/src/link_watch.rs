//! Watches which network interfaces the host has, and which of them can carry frames.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use futures::StreamExt;
use rtnetlink::packet_core::NetlinkPayload;
use rtnetlink::packet_route::link::{LinkAttribute, LinkFlags, LinkMessage, State};
use rtnetlink::packet_route::{AddressFamily, RouteNetlinkMessage};
use rtnetlink::{Handle, MulticastGroup};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::dump;
use crate::links::{LinksError, link_name};

/// How often all interfaces are read again. The kernel drops messages about changes if many arrive at once.
const REREAD_INTERVAL: Duration = Duration::from_secs(5);

/// The state of an interface.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LinkState {
    /// It can carry frames.
    Up,
    /// It is switched on but has no carrier. The cable, the switch or the other end can be the cause.
    NoCarrier,
    /// It is switched off.
    Down,
}

/// An interface that the host has now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WatchedLink {
    /// The kernel's number of the interface. If somebody removes an interface and makes it again, the number changes.
    pub index: u32,
    /// Whether the interface can carry frames.
    pub state: LinkState,
    /// Whether the interface is a port of a bridge or a bond.
    pub has_master: bool,
}

/// A task that keeps the state of all interfaces up to date. The task ends when this value is dropped.
#[derive(Debug)]
pub struct LinkWatch {
    states: watch::Receiver<States>,
    task: JoinHandle<()>,
}

impl LinkWatch {
    /// Starts to watch the interfaces in the network namespace of this thread.
    ///
    /// # Errors
    /// The kernel gives no netlink socket, or does not list the interfaces.
    pub async fn start() -> Result<Self, LinksError> {
        let (connection, handle, mut messages) =
            rtnetlink::new_multicast_connection(&[MulticastGroup::Link]).map_err(LinksError::Socket)?;
        tokio::spawn(connection);
        let first = read_all(&handle).await.map_err(LinksError::Socket)?;
        let (sender, states) = watch::channel(first);
        let task = tokio::spawn(async move {
            let mut rereads = tokio::time::interval(REREAD_INTERVAL);
            loop {
                tokio::select! {
                    message = messages.next() => match message {
                        Some(Ok((message, _))) => apply(&sender, message.payload),
                        Some(Err(error)) => tracing::warn!(%error, "could not follow the changes of the host's interfaces"),
                        None => break,
                    },
                    _ = rereads.tick() => match read_all(&handle).await {
                        Ok(all) => { sender.send_if_modified(|states| replace(states, all)); }
                        Err(error) => tracing::warn!(%error, "could not read the host's interfaces"),
                    },
                }
            }
        });
        Ok(Self { states, task })
    }

    /// All interfaces of the host by name. The receiver is notified of each change.
    #[must_use]
    pub fn states(&self) -> watch::Receiver<BTreeMap<String, WatchedLink>> {
        self.states.clone()
    }
}

impl Drop for LinkWatch {
    fn drop(&mut self) {
        self.task.abort();
    }
}

type States = BTreeMap<String, WatchedLink>;

fn replace(states: &mut States, all: States) -> bool {
    let changed = *states != all;
    *states = all;
    changed
}

async fn read_all(handle: &Handle) -> io::Result<States> {
    let links: Vec<LinkMessage> =
        dump::whole(|| handle.link().dump().execute()).await.map_err(|error| io::Error::other(error.to_string()))?;
    Ok(links.iter().filter_map(|link| Some((link_name(link)?, watched(link)))).collect())
}

fn apply(sender: &watch::Sender<States>, payload: NetlinkPayload<RouteNetlinkMessage>) {
    let NetlinkPayload::InnerMessage(message) = payload else { return };
    // The kernel also sends messages about ports of bridges, with another address family. If an interface leaves its
    // bridge, such a message looks as if the interface was deleted.
    let own = |link: &LinkMessage| link.header.interface_family == AddressFamily::Unspec;
    sender.send_if_modified(|states| match &message {
        RouteNetlinkMessage::NewLink(link) | RouteNetlinkMessage::DelLink(link) if !own(link) => false,
        RouteNetlinkMessage::NewLink(link) => {
            let Some(name) = link_name(link) else { return false };
            // The interface can have had another name.
            states.retain(|earlier, known| known.index != link.header.index || *earlier == name);
            states.insert(name, watched(link)) != Some(watched(link))
        }
        RouteNetlinkMessage::DelLink(link) => link_name(link).is_some_and(|name| states.remove(&name).is_some()),
        _ => false,
    });
}

fn watched(link: &LinkMessage) -> WatchedLink {
    let has_master = link.attributes.iter().any(|attribute| matches!(attribute, LinkAttribute::Controller(1..)));
    WatchedLink { index: link.header.index, state: state(link), has_master }
}

fn state(link: &LinkMessage) -> LinkState {
    if !link.header.flags.contains(LinkFlags::Up) {
        return LinkState::Down;
    }
    let operational = link.attributes.iter().find_map(|attribute| match attribute {
        LinkAttribute::OperState(state) => Some(*state),
        _ => None,
    });
    match operational {
        // Some drivers report no state, such as that of the loopback interface.
        Some(State::Up | State::Unknown) | None => LinkState::Up,
        Some(_) => LinkState::NoCarrier,
    }
}
