//! The links to the Availability Manager of the VM's other host.

use std::net::IpAddr;

use ev_core::availability::keeper::Role;
use ev_core::ids::DiskId;
use ev_wire::am::AmConfig;
use ev_wire::identity::Identity;

use super::Am;
use crate::links::{Channel, LinkNotice, Links, LinksSpec, Pace, Side, Tls};

pub(super) struct Partner {
    tls: Tls,
    /// `None`: the VM has no other host, or no role yet.
    links: Option<Links>,
    is_heard: bool,
}

impl Partner {
    pub(super) fn new(identity: &Identity) -> Self {
        Self { tls: Tls::new(identity), links: None, is_heard: false }
    }

    pub(super) fn is_heard(&self) -> bool {
        self.is_heard
    }

    /// Whether there is a partner, and it is not heard.
    pub(super) fn is_silent(&self) -> bool {
        self.links.is_some() && !self.is_heard
    }

    /// A new stream is wanted.
    pub(super) fn stream_down(&self, channel: Channel) {
        if let Some(links) = &self.links {
            links.stream_down(channel);
        }
    }

    pub(super) fn set_disks(&self, disks: Vec<DiskId>) {
        if let Some(links) = &self.links {
            links.set_disks(disks);
        }
    }

    pub(super) fn set_pace(&self, pace: Pace) {
        if let Some(links) = &self.links {
            links.set_pace(pace);
        }
    }

    pub(super) fn tell_addresses(&self, nic: usize, addresses: Vec<IpAddr>) {
        if let (Some(links), Ok(nic)) = (&self.links, u16::try_from(nic)) {
            links.learned(nic, addresses);
        }
    }

    /// Returns whether the links have ended, because they need other addresses or another host.
    pub(super) fn reconfigure(&mut self, old: &AmConfig, new: &AmConfig) -> bool {
        if let Some(links) = self.links.as_ref().filter(|_| new.link_avoided != old.link_avoided) {
            links.avoid(&new.link_avoided);
        }
        let have_changed =
            new.partner != old.partner || new.link_listen != old.link_listen || new.link_partner != old.link_partner;
        self.links.take_if(|_| have_changed);
        have_changed
    }
}

impl Am {
    /// The active side dials, the other one accepts; without a partner there are no links.
    pub(super) fn set_links(&mut self, role: Role) {
        let side = match role {
            Role::Coordinator { .. } => Side::Dials,
            Role::Replica { .. } => Side::Accepts,
        };
        let Some(partner) = self.config.partner else {
            self.partner.links = None;
            return;
        };
        match &self.partner.links {
            Some(links) if links.partner() == partner => links.set_side(side),
            Some(_) | None => {
                let spec = LinksSpec {
                    tls: self.partner.tls.clone(),
                    vm: self.config.vm_id,
                    partner,
                    listen: self.config.link_listen.clone(),
                    dial: self.config.link_partner.clone(),
                    disks: self.disks.ids(),
                };
                self.partner
                    .links
                    .insert(Links::start(spec, side, self.outbox.links.clone()))
                    .avoid(&self.config.link_avoided);
            }
        }
    }

    pub(super) fn on_link(&mut self, notice: LinkNotice) {
        match notice {
            LinkNotice::Stream { channel: Channel::Disk(disk), stream } => {
                if let Some(partner) = self.config.partner {
                    self.disks.link(disk, *stream, partner);
                }
            }
            LinkNotice::Stream { channel: channel @ (Channel::Lane | Channel::Memory), stream } => {
                self.level3_stream(channel, stream);
            }
            LinkNotice::PartnerHeard(heard) => {
                self.partner.is_heard = heard;
                if heard {
                    tracing::info!("the partner's AM is heard");
                } else {
                    tracing::warn!("the partner's AM is not heard on any path");
                }
            }
            LinkNotice::Learned { nic, addresses } => self.take_partners_addresses(usize::from(nic), addresses),
        }
    }
}
