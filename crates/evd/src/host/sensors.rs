//! Reads this machine's UPS, management board, software RAID, multipath devices and counters of memory errors.

pub mod ipmi;
pub mod kernel;
pub mod multipath;
pub mod ups;

use std::path::PathBuf;

use ev_api::sensor::{SensorHealth, SensorView};
use ev_core::troubles::SensorSource;

/// Further sensors of one source are not shown.
const SENSORS_MAX: usize = 512;

/// The folder with `etc`, `dev`, `run` and `sys`. Tests name another one, so that the sensors of their machine raise no alert.
#[must_use]
pub fn root() -> PathBuf {
    std::env::var_os("EVENKEEL_SENSORS_ROOT").map_or_else(|| "/".into(), PathBuf::from)
}

/// The sensors of one source.
#[derive(Debug, Default)]
pub struct Readings {
    pub sensors: Vec<SensorView>,
    /// The names of sensors without a reading. Most are empty slots, so they are not shown.
    pub unread: Vec<String>,
    /// Why sensors may be missing in these lists.
    pub trouble: Option<String>,
}

impl Readings {
    #[must_use]
    pub fn failed(why: String) -> Self {
        Self { trouble: Some(why), ..Self::default() }
    }
}

/// A health other than good, with its reason. The reason has no figure that keeps changing, because each new text of an alert is an event.
type Verdict = Option<(SensorHealth, String)>;

#[must_use]
pub fn sensor(source: SensorSource, name: &str, reading: &str, verdict: Verdict) -> SensorView {
    let (health, why) = verdict.map_or((SensorHealth::Good, None), |(health, why)| (health, Some(why)));
    let (source, name, reading) = (source.to_string(), name.to_owned(), reading.to_owned());
    SensorView { source, name, health, reading, why, charge_percent: None, runtime_s: None }
}
