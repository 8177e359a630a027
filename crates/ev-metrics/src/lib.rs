//! Writes the state of a pool as metrics for Prometheus. `prometheus/` and `grafana/` have alert rules and a board for them.
//!
//! Every host answers for the whole pool, so most series come from each host. Queries therefore take the maximum over all hosts. Only the figures of
//! `running` come from one host alone.

mod pool;
mod running;
mod sensors;
mod sites;
mod vms;
mod write;

use std::fmt;

use ev_api::event::AlertView;
use ev_api::host::HostView;
use ev_api::job::JobView;
use ev_api::pool::PoolView;
use ev_api::stream::{Object, VmFigures};
use ev_api::vm::VmView;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, prometheus_text};
use prometheus_client::registry::Registry;

use write::Writer;

/// Media type of the text.
pub use prometheus_text::CONTENT_TYPE;

/// A pool as the stream of the API describes it.
#[derive(Debug, Clone, Default)]
pub struct Seen {
    /// Name of the host that answers.
    pub host: String,
    pub pools: Vec<PoolView>,
    pub hosts: Vec<HostView>,
    pub vms: Vec<VmView>,
    pub alerts: Vec<AlertView>,
    pub jobs: Vec<JobView>,
    pub figures: Vec<VmFigures>,
}

impl Seen {
    #[must_use]
    pub fn new(host: String, objects: Vec<Object>, figures: Vec<VmFigures>) -> Self {
        let mut seen = Self { host, figures, ..Self::default() };
        for object in objects {
            match object {
                Object::Pool(pool) => seen.pools.push(*pool),
                Object::Host(host) => seen.hosts.push(*host),
                Object::Vm(vm) => seen.vms.push(*vm),
                Object::Alert(alert) => seen.alerts.push(*alert),
                Object::Job(job) => seen.jobs.push(*job),
            }
        }
        seen
    }

    /// The metrics in the text format of Prometheus.
    #[must_use]
    pub fn into_text(self) -> String {
        let pool = self.pools.first().map_or_else(String::new, |pool| pool.name.clone());
        let mut registry = Registry::with_prefix_and_labels("evenkeel", [("pool".into(), pool.into())].into_iter());
        registry.register_collector(Box::new(self));
        let mut text = String::new();
        prometheus_text::encode(&mut text, &registry).expect("a text takes everything");
        text
    }
}

impl Collector for Seen {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let mut out = Writer(encoder);
        pool::write(&mut out, self)?;
        vms::write(&mut out, self)?;
        sites::write(&mut out, self)?;
        running::write(&mut out, self)
    }
}
