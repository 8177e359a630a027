//! A standby site. [`Sites`] has the two pools.

mod copies;
mod damage;
mod drill;
mod failover;
mod series;

use std::time::Duration;

use ev_tests::Sites;

const LIMIT: Duration = Duration::from_secs(120);
const VM: &str = Sites::VM;
