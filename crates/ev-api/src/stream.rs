//! The stream: everything about the pool first, then each change as it happens. One line of JSON for each.

use jiff::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize};
use uuid::Uuid;

use crate::event::{AlertView, EventView};
use crate::host::HostView;
use crate::job::JobView;
use crate::pool::PoolView;
use crate::vm::{Level3View, VmView};

/// Where a stream begins.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StreamFrom {
    /// The `at` of the last line that arrived: only what has changed since then is told, if that is still known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<String>,
    /// Begin with the events after this number. Absent: with the last 200, or with those that `since` does not contain.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub events_since: Option<u64>,
    /// Only if this host itself knows: hosts ask the pool master so.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub direct: bool,
}

/// One line. A reader that is too slow misses the states in between, never the newest; of events it misses none.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "line", rename_all = "kebab-case")]
pub enum Line {
    /// Everything. It comes first, and again whenever the changes are not known: forget all that came before.
    Whole {
        at: String,
        #[schemars(with = "crate::schemas::Timestamp")]
        time: Timestamp,
        #[serde(deserialize_with = "known")]
        objects: Vec<Object>,
        events: Vec<EventView>,
    },
    /// An object is new or has changed: the whole object.
    Change {
        at: String,
        #[serde(flatten)]
        object: Object,
    },
    /// An object is no more.
    Gone { at: String, id: ObjectId },
    /// Something has happened.
    Event { at: String, event: EventView },
    /// What the VMs do and cost, once a second. Their objects don't change by it.
    Figures {
        #[schemars(with = "crate::schemas::Timestamp")]
        time: Timestamp,
        vms: Vec<VmFigures>,
    },
    /// Nothing else was to be told for a second.
    Beat {
        #[schemars(with = "crate::schemas::Timestamp")]
        time: Timestamp,
    },
    /// Of a newer version.
    #[serde(other)]
    Other,
}

/// Leaves out objects of kinds that this program does not know.
fn known<'de, D: Deserializer<'de>>(source: D) -> Result<Vec<Object>, D::Error> {
    let all = Vec::<serde_json::Value>::deserialize(source)?;
    Ok(all.into_iter().filter_map(|object| serde_json::from_value(object).ok()).collect())
}

/// An object of the pool.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "kind", content = "object", rename_all = "kebab-case")]
pub enum Object {
    /// Its alerts are objects of their own.
    Pool(Box<PoolView>),
    Host(Box<HostView>),
    Vm(Box<VmView>),
    Alert(Box<AlertView>),
    Job(Box<JobView>),
}

/// Tells an object from all others.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "kind", content = "id", rename_all = "kebab-case")]
pub enum ObjectId {
    Pool(Uuid),
    Host(u64),
    Vm(Uuid),
    Alert(String),
    Job(u64),
}

impl Object {
    #[must_use]
    pub fn id(&self) -> ObjectId {
        match self {
            Self::Pool(pool) => ObjectId::Pool(pool.uuid),
            Self::Host(host) => ObjectId::Host(host.id),
            Self::Vm(vm) => ObjectId::Vm(vm.uuid),
            Self::Alert(alert) => ObjectId::Alert(alert.id.clone()),
            Self::Job(job) => ObjectId::Job(job.number),
        }
    }
}

/// What a VM does and costs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct VmFigures {
    pub vm: Uuid,
    /// What its QEMU takes on its active host, in thousandths of one processor.
    #[serde(default)]
    pub processor_permille: u64,
    /// Read from all disks since its Availability Manager was started; as of its last report.
    pub read_bytes: u64,
    pub write_bytes: u64,
    /// Of a guest that runs at Level 3.
    #[serde(default)]
    pub level3: Option<Level3View>,
}
