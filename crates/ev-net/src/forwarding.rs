//! Changes what a bridge has learned about where an address is.

use ev_types::ids::MacAddress;
use rtnetlink::packet_route::AddressFamily;
use rtnetlink::packet_route::neighbour::{NeighbourAttribute, NeighbourFlags, NeighbourMessage, NeighbourState};

use crate::dump;
use crate::links::{Action, Links, LinksError, kernel};

impl Links {
    /// The bridge sends frames for `mac` to all ports, until it gets the next frame from there. An entry that somebody has set stays.
    ///
    /// # Errors
    /// The bridge does not exist, or this process is not root.
    pub async fn forget(&self, bridge: &str, mac: MacAddress) -> Result<(), LinksError> {
        let of_bridge = NeighbourAttribute::Controller(self.get(bridge).await?.index);
        let of_address = NeighbourAttribute::LinkLayerAddress(mac.0.to_vec());
        let all = dump::whole(|| self.handle.neighbour().dump().match_family(AddressFamily::Bridge).execute());
        let all: Vec<NeighbourMessage> = all.await.map_err(kernel(Action::LookAt, bridge))?;
        for mut entry in all {
            let is_learned = matches!(entry.header.state, NeighbourState::Reachable | NeighbourState::Stale);
            if is_learned && entry.attributes.contains(&of_bridge) && entry.attributes.contains(&of_address) {
                entry.header.flags = NeighbourFlags::Controller;
                entry.attributes.retain(|one| *one == of_address || matches!(one, NeighbourAttribute::Vlan(_)));
                match self.handle.neighbour().del(entry).execute().await {
                    // It has expired or moved meanwhile.
                    Err(rtnetlink::Error::NetlinkError(error)) if error.code == -libc::ENOENT => {}
                    other => other.map_err(kernel(Action::Configure, bridge))?,
                }
            }
        }
        Ok(())
    }
}
