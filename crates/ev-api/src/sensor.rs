//! The power and the sensors of a host.

use ev_core::troubles::Supply;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Where the power of a host comes from.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum SupplyView {
    /// The host watches no UPS.
    Unwatched,
    /// Its UPS has mains power.
    Mains,
    /// Its UPS runs on battery.
    Battery,
    /// That battery is nearly empty.
    LowBattery,
    /// The host or its UPS does not answer.
    #[default]
    #[serde(other)]
    Unknown,
}

impl From<Supply> for SupplyView {
    fn from(supply: Supply) -> Self {
        match supply {
            Supply::Unwatched => Self::Unwatched,
            Supply::Mains => Self::Mains,
            Supply::Battery => Self::Battery,
            Supply::LowBattery => Self::LowBattery,
            Supply::Unknown => Self::Unknown,
        }
    }
}

/// The last reading of a sensor.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SensorView {
    /// `ups`, `ipmi`, `raid`, `memory` or `multipath`.
    pub source: String,
    pub name: String,
    pub health: SensorHealth,
    /// For people, such as `5400 RPM`.
    pub reading: String,
    /// The fault, or why the health is unknown.
    pub why: Option<String>,
    /// The charge of a UPS.
    pub charge_percent: Option<u32>,
    /// How long a UPS expects its battery to last.
    pub runtime_s: Option<u32>,
}

/// The health of the part that a sensor watches.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum SensorHealth {
    /// The sensor reports no fault.
    Good,
    /// The part shows an early sign of failure, or has lost its redundancy.
    Warning,
    /// The part has failed, or has passed a critical limit.
    Failing,
    /// The sensor could not be read, or its reading says nothing about health.
    #[default]
    #[serde(other)]
    Unknown,
}
