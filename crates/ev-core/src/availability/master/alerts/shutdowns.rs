//! Alerts about guests that were asked to shut down, and still run.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Wanted;
use crate::authority::Power;
use crate::availability::master::view::View;
use crate::features::FeatureLevel;
use crate::ids::VmId;
use crate::pool::AlertKind;
use crate::time::Instant;
use crate::vm::{Desired, Vm};

/// A guest may take this long to shut down. The alert's text names it.
const SHUTDOWN_MAX: Duration = Duration::from_secs(300);

#[derive(Debug, Default)]
pub(super) struct Shutdowns {
    /// When this master first saw each request.
    asked_since: BTreeMap<VmId, Instant>,
}

impl Shutdowns {
    pub(super) fn add(&mut self, view: View<'_>, wanted: &mut Wanted) {
        let View { now, state, .. } = view;
        let before = std::mem::take(&mut self.asked_since);
        let is_asked = |vm: &&Vm| vm.desired == Desired::Shutdown && vm.authority.power != Power::Off;
        for vm in state.vms.values().filter(is_asked).filter(|_| state.features >= FeatureLevel::PROTECTED_SHUTDOWNS) {
            let since = *self.asked_since.entry(vm.id).or_insert(before.get(&vm.id).copied().unwrap_or(now));
            let kind = AlertKind::ShutdownIgnored { vm: vm.id };
            if now.since(since) >= SHUTDOWN_MAX || state.alerts.contains_key(&kind.key()) {
                wanted.add(&vm.name, kind);
            }
        }
    }
}
