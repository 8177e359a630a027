//! Ends the detours of this host when no daemon will look after its bridges any more.

use std::collections::BTreeSet;
use std::path::Path;

use ev_net::{Links, LinksError};

use super::absence::{Absence, absent_uplinks};
use super::place::unused_tunnels;

/// Ends all detours, and puts the uplinks back into their bridges. Without this, the kernel would keep the uplinks out of
/// all bridges until the host is restarted.
///
/// # Errors
/// A tunnel or an interface that keeps an uplink out can't be removed. The uplinks stay out then, because an uplink and a
/// tunnel together could make a loop.
pub async fn end_detours(run_dir: &Path) -> Result<(), LinksError> {
    let links = Links::open()?;
    let found = links.ports().await?;
    for name in unused_tunnels(&found, &BTreeSet::new()) {
        links.remove(name).await?;
    }
    links.let_in_others(&BTreeSet::new()).await?;
    for (uplink, bridge) in absent_uplinks(run_dir) {
        match links.attach_uplink(&bridge, &uplink).await {
            Ok(()) => Absence::of(run_dir, &uplink).forget(),
            Err(error) => tracing::warn!(uplink, bridge, %error, "could not put an uplink back into its bridge"),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::net::{IpAddr, Ipv4Addr};

    use ev_net::TunnelEnd;

    use super::*;

    #[tokio::test]
    async fn an_uplink_that_a_dead_daemon_has_left_out_during_a_detour_is_put_back_and_its_tunnel_removed() {
        let trial = ev_net::trial::in_own_network(|links| async move {
            let folder = tempfile::tempdir().unwrap();
            links.ensure_bridge("guests", 1500).await?;
            let (local, remote) = (IpAddr::V4(Ipv4Addr::LOCALHOST), IpAddr::V4(Ipv4Addr::new(127, 0, 0, 2)));
            // The first one stands for a network adapter.
            for (name, id) in [("up0", 1), ("evout-00004d", 77)] {
                links.ensure_tunnel(&TunnelEnd { name, id, local, remote, mtu: 1500 }).await?;
            }
            links.put_in("guests", "evout-00004d").await?;
            links.keep_out("up0").await?;
            Absence::of(folder.path(), "up0").note("guests");
            links.put_in("guests", "up0").await.unwrap_err();

            end_detours(folder.path()).await?;
            let found = links.ports().await?;
            let ports: Vec<_> = found.iter().map(|port| (port.name.as_str(), port.bridge.as_deref())).collect();
            assert_eq!(ports, [("up0", Some("guests"))]);
            assert!(!Absence::of(folder.path(), "up0").is_noted());
            Ok(())
        });
        trial.await.unwrap();
    }

    #[tokio::test]
    async fn an_earlier_uplink_is_not_put_into_a_bridge_that_has_another_uplink_now() {
        let trial = ev_net::trial::in_own_network(|links| async move {
            let folder = tempfile::tempdir().unwrap();
            for bridge in ["guests", "eno3"] {
                links.ensure_bridge(bridge, 1500).await?;
            }
            let (local, remote) = (IpAddr::V4(Ipv4Addr::LOCALHOST), IpAddr::V4(Ipv4Addr::new(127, 0, 0, 2)));
            links.ensure_tunnel(&TunnelEnd { name: "up0", id: 1, local, remote, mtu: 1500 }).await?;
            Absence::of(folder.path(), "up0").note("guests");
            let present = links.ensure_vlan("eno3", 5).await?;
            links.put_in("guests", &present).await?;

            end_detours(folder.path()).await?;
            let found = links.ports().await?;
            let ports: Vec<_> = found.iter().filter(|port| port.bridge.is_some()).map(|port| &port.name).collect();
            assert_eq!(ports, [&present]);
            Ok(())
        });
        trial.await.unwrap();
    }
}
