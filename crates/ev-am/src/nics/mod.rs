//! The guest's NICs: a TAP on the network's bridge for each, frames carried under the gate, neighbours told.

mod doubt;
mod filters;
pub mod learned;

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use ev_core::ids::MacAddress;
use ev_core::vm::{NicConfig, Vm};
use ev_net::{Continued, FrameGate, Links, LinksError, NicPump, NicPumpSpec, OutputHold, Tap, TapError, announce};
use ev_vm::GuestPaths;

pub use doubt::Alive;
use doubt::Doubt;
pub use filters::Filters;
use learned::Learned;

/// Why a NIC is not connected.
#[derive(Debug, thiserror::Error)]
pub enum NicError {
    #[error(transparent)]
    Tap(#[from] TapError),
    #[error(transparent)]
    Links(#[from] LinksError),
    #[error("cannot start the thread that carries frames: {0}")]
    Pump(#[from] std::io::Error),
}

/// All NICs of a guest that runs here. Dropping this takes the TAPs away.
pub struct Nics {
    places: Vec<Place>,
    ways_out: WaysOut,
    paths: GuestPaths,
}

/// What decides about the guest's frames.
#[derive(Clone)]
struct WaysOut {
    gate: Arc<dyn FrameGate>,
    hold: Arc<OutputHold>,
    filters: Filters,
    /// `Some`: the guest does not run here yet.
    keeping: Option<Alive>,
}

struct Place {
    config: NicConfig,
    tap_name: String,
    socket: std::path::PathBuf,
    state: Result<Connected, NicError>,
    /// What the guest was last seen to use, so that only changes are told.
    told: BTreeSet<IpAddr>,
}

struct Connected {
    tap: Tap,
    pump: NicPump,
    doubt: Option<Doubt>,
}

impl Nics {
    /// Connects all NICs that the guest of `vm` has.
    pub async fn connect(
        vm: &Vm,
        paths: &GuestPaths,
        gate: Arc<dyn FrameGate>,
        hold: Arc<OutputHold>,
        filters: &Filters,
    ) -> Self {
        let ways_out = WaysOut { gate, hold, filters: filters.clone(), keeping: None };
        let mut nics = Self { places: Vec::new(), ways_out, paths: paths.clone() };
        nics.follow(vm).await;
        nics
    }

    /// For a standby. After [`Self::follow`], its NICs keep the frames that arrive for the guest, and send nothing.
    pub fn keeping(
        paths: &GuestPaths,
        gate: Arc<dyn FrameGate>,
        hold: Arc<OutputHold>,
        filters: &Filters,
        alive: Alive,
    ) -> Self {
        Self {
            places: Vec::new(),
            ways_out: WaysOut { gate, hold, filters: filters.clone(), keeping: Some(alive) },
            paths: paths.clone(),
        }
    }

    pub fn hold(&self) -> Arc<OutputHold> {
        Arc::clone(&self.ways_out.hold)
    }

    /// The guest is about to continue here.
    pub async fn connect_kept(&mut self, vm: &Vm) {
        for place in &mut self.places {
            // The bridge may have been recreated since, without the TAP.
            if let Ok(connected) = &place.state
                && let Err(error) = plug(&connected.tap, &place.config).await
            {
                place.state = Err(error);
            }
        }
        self.mend().await;
        self.follow(vm).await;
        self.pumps().for_each(NicPump::connect);
    }

    /// The guest has continued here.
    pub fn deliver(&mut self, continued: &Continued) {
        self.ways_out.keeping = None;
        for connected in self.places.iter_mut().filter_map(|place| place.state.as_mut().ok()) {
            connected.doubt = None;
            connected.pump.deliver(continued.clone());
        }
    }

    fn pumps(&self) -> impl Iterator<Item = &NicPump> {
        self.places.iter().filter_map(|place| Some(&place.state.as_ref().ok()?.pump))
    }

    /// Connects the NICs that the guest has got, and takes those away that it has released. One that can't be connected is left out for
    /// now ([`Self::mend`]): the guest runs without it, as it would with a pulled cable.
    pub async fn follow(&mut self, vm: &Vm) {
        let of_guest = || vm.config.nics.iter().filter(|nic| nic.presence.is_now());
        self.places.retain(|place| of_guest().any(|nic| nic.mac == place.config.mac));
        for config in of_guest() {
            if self.places.iter().any(|place| place.config.mac == config.mac) {
                continue;
            }
            let nic = config.place;
            let (socket, tap_name) = (self.paths.nic(nic), tap_name(vm.number, nic));
            let state = connect(config, &tap_name, &socket, &self.ways_out).await;
            if let Err(error) = &state {
                tracing::error!(nic, %error, "a NIC is not connected; on this host, the guest has to do without it for now");
            }
            self.places.push(Place { config: config.clone(), tap_name, socket, state, told: BTreeSet::new() });
        }
    }

    /// Tries again to connect what is not.
    pub async fn mend(&mut self) {
        for place in &mut self.places {
            if place.state.is_err() {
                place.state = connect(&place.config, &place.tap_name, &place.socket, &self.ways_out).await;
                if place.state.is_ok() {
                    tracing::info!(nic = place.config.place, "the NIC is connected now");
                }
            }
        }
    }

    /// What is wrong, for people.
    pub fn troubles(&self) -> Vec<String> {
        let trouble = |place: &Place| {
            let error = place.state.as_ref().err()?;
            Some(format!("NIC {} is not connected: {error}", place.config.place))
        };
        self.places.iter().filter_map(trouble).collect()
    }

    /// The addresses that the guest was seen to use, for the NICs where that changed since the last call.
    pub fn newly_learned(&mut self) -> Vec<(usize, BTreeSet<IpAddr>)> {
        let mut news = Vec::new();
        for place in &mut self.places {
            let Ok(connected) = &place.state else { continue };
            let seen = connected.pump.learned();
            if !seen.is_empty() && seen != place.told {
                place.told.clone_from(&seen);
                news.push((place.config.place, seen));
            }
        }
        news
    }

    /// Tells neighbours where the guest is now. Runs by itself for about two seconds.
    pub fn announce(&self, learned: &Learned) {
        for place in &self.places {
            let Ok(connected) = &place.state else { continue };
            tokio::spawn(tell(
                connected.tap.clone(),
                place.config.mac,
                learned.of(place.config.place),
                Arc::clone(&self.ways_out.gate),
            ));
        }
    }
}

async fn tell(tap: Tap, mac: MacAddress, addresses: Vec<IpAddr>, gate: Arc<dyn FrameGate>) {
    if let Err(error) = announce(&tap, mac, &addresses, &*gate).await {
        tracing::warn!(%mac, %error, "could not tell neighbours where the guest is now; they learn it from its next frame");
    }
}

/// At most 15 bytes, and unique on the host: the VM's number is unique in the pool.
fn tap_name(vm_number: u16, nic: usize) -> String {
    format!("ev{vm_number}n{nic}")
}

async fn plug(tap: &Tap, config: &NicConfig) -> Result<(), NicError> {
    Ok(Links::open()?.plug(tap, &config.bridge, config.mac).await?)
}

async fn connect(
    config: &NicConfig,
    tap_name: &str,
    socket: &std::path::Path,
    ways_out: &WaysOut,
) -> Result<Connected, NicError> {
    let tap = Tap::create(tap_name)?;
    plug(&tap, config).await?;
    let start = if ways_out.keeping.is_some() { NicPump::start_keeping } else { NicPump::start };
    let pump = start(NicPumpSpec {
        name: ev_vm::args::nic_name(config.place),
        socket: socket.to_owned(),
        connect: ev_vm::connect_to_nic,
        tap: tap.clone(),
        mac: config.mac,
        gate: Arc::clone(&ways_out.gate),
        hold: Arc::clone(&ways_out.hold),
        filter: ways_out.filters.of_nic(config),
    })?;
    Ok(Connected { tap, pump, doubt: ways_out.keeping.clone().map(|alive| Doubt::start(alive, config)) })
}

#[cfg(test)]
mod tests {
    #[test]
    fn tap_names_fit_the_kernel() {
        assert!(super::tap_name(u16::MAX, ev_core::vm::NICS_MAX).len() <= 15);
    }
}
