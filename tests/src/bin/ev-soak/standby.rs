//! The standby site, which copies the guests through all operations and faults.

use ev_api::snapshot::SnapshotView;
use ev_tests::{Sites, eventually};

use crate::checks::{check_file, copy};
use crate::guest::Guest;
use crate::site::{LIMIT, Site};

pub const HOST: &str = "h3";

pub fn add(sites: Sites<'_>, guests: &[Guest]) {
    let names: Vec<&str> = guests.iter().map(|guest| guest.name).collect();
    sites.add(HOST, &format!("--every 10s --vm {}", names.join(" --vm ")));
}

/// The clients rest, so the next state of each copy must have all their writes. Returns the number of copies.
pub fn check(site: &Site<'_>) -> usize {
    let now = jiff::Timestamp::now();
    for guest in &site.guests {
        let state = eventually(&format!("a new state of {}", guest.name), LIMIT, || {
            let all: Vec<SnapshotView> =
                site.pool.try_json(HOST, &["snapshot-list", guest.name]).map_err(|error| error.message)?;
            let new = all.into_iter().rfind(|state| state.taken > now && !state.hosts.is_empty());
            new.ok_or_else(|| format!("{:?}", site.pool.ev(HOST, &["standby-list"])))
        });
        check_file(&copy(site, HOST, &site.vm(guest.name), &state), &(guest.checked..=guest.checked + 1));
    }
    site.guests.len()
}
