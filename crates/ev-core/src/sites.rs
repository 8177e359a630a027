//! Decides how a standby site keeps copies of another pool's VMs, and which site may run a VM (ADR 104).
//!
//! The standby asks, and the source only answers. Each decision follows from the pool state of one site, so any host can
//! continue the work of another. `crate::pool` has the rules by which that state changes.

mod alerts;
mod hardware;
mod messages;
mod offer;
mod round;
mod start;
#[cfg(test)]
mod tests;

pub(crate) use alerts::alerts;
pub use alerts::{conflicts_with, is_late};
pub use hardware::{Misfit, fit};
pub use messages::{Catalog, Described, Entry, Holding, Offer, OfferWanted, Report, Stance};
pub use offer::{OfferPlan, catalog, host_for, may_read, plan_offer, report_is_news};
pub use round::{Beginning, Round, Staged, due_round, expired, receiving_host, report, unplaced};
pub use start::{Step, next_step};

pub use crate::pool::sites::custody::{Custody, CustodyChange, Received, Role, RoundFigures, SiteNews};
pub use crate::pool::sites::refusal::SiteRefusal;
pub use crate::pool::sites::{Choice, Held, Pulling, SITES_MAX, Seen, SeenVm, Sites, SitesChange, Source, Standby};
