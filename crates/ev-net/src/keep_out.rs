//! Makes the kernel refuse to put an uplink into a bridge while another host carries the frames.
//!
//! Linux gives the frames of an interface either to a bridge or to MACVLAN interfaces. So while the uplink has a
//! MACVLAN interface, it can't be put into a bridge. The MACVLAN interface is never switched on, and the host can use
//! the uplink as before.

use std::collections::BTreeSet;

use rtnetlink::LinkMacVlan;
use rtnetlink::packet_route::link::{LinkMessage, MacVlanMode};

use crate::links::{Links, LinksError, link_name, not_made};

/// Start of the names of these MACVLAN interfaces. The uplink's index follows, as a hexadecimal number.
const PREFIX: &str = "evkeep-";

fn keeper_of(index: u32) -> String {
    format!("{PREFIX}{index:x}")
}

impl Links {
    /// Makes the kernel refuse every request to put this interface into a bridge. If the interface does not exist,
    /// nothing happens.
    ///
    /// # Errors
    /// [`LinksError::InUse`]: the interface is in a bridge now. Other errors: the kernel has no MACVLAN, or this
    /// process is not root.
    pub async fn keep_out(&self, name: &str) -> Result<(), LinksError> {
        let Some(link) = self.find(name).await? else { return Ok(()) };
        let keeper = keeper_of(link.index);
        if self.find(&keeper).await?.is_some() {
            return Ok(());
        }
        let interface = LinkMacVlan::new(&keeper, link.index, MacVlanMode::Private).build();
        match self.handle.link().add(interface).execute().await {
            Err(rtnetlink::Error::NetlinkError(error)) if error.code == -libc::EBUSY => {
                Err(LinksError::InUse { name: name.to_owned() })
            }
            added => added.map_err(not_made(&keeper, "MACVLAN interfaces", "macvlan")),
        }
    }

    /// Ends [`Self::keep_out`] for this interface.
    ///
    /// # Errors
    /// This process is not root.
    pub async fn let_in(&self, name: &str) -> Result<(), LinksError> {
        match self.find(name).await? {
            Some(link) => self.remove(&keeper_of(link.index)).await,
            None => Ok(()),
        }
    }

    /// Ends [`Self::keep_out`] for all interfaces except those in `kept_out`.
    ///
    /// # Errors
    /// This process is not root.
    pub async fn let_in_others(&self, kept_out: &BTreeSet<String>) -> Result<(), LinksError> {
        let links = self.all().await?;
        let is_kept_out = |link: &&LinkMessage| link_name(link).is_some_and(|name| kept_out.contains(&name));
        let needed: BTreeSet<String> =
            links.iter().filter(is_kept_out).map(|link| keeper_of(link.header.index)).collect();
        let mut unused: Vec<String> = links.iter().filter_map(link_name).collect();
        unused.retain(|name| name.starts_with(PREFIX) && !needed.contains(name));
        for name in unused {
            self.remove(&name).await?;
        }
        Ok(())
    }
}
