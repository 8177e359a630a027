//! Labels of VMs. A role can be for all VMs with a label.

use std::collections::BTreeSet;

use crate::access::{Object, Scope};
use crate::ids::VmId;
use crate::pool::command::Outcome;
use crate::pool::names::check_name;
use crate::pool::refusal::Refusal;
use crate::pool::state::PoolState;
use crate::pool::vms::too_many;

/// Most labels of one VM.
pub const LABELS_MAX: usize = 20;

static NO_LABELS: BTreeSet<String> = BTreeSet::new();

/// Checks whether a VM can have these labels.
///
/// # Errors
/// A label is no valid name, or there are too many labels.
pub fn check_labels(labels: &BTreeSet<String>) -> Result<(), Refusal> {
    labels.iter().try_for_each(|label| check_name(label))?;
    if labels.len() > LABELS_MAX { Err(too_many("labels", LABELS_MAX, labels.len())) } else { Ok(()) }
}

impl PoolState {
    /// The object for which a role with this scope is valid now. A deleted VM keeps its labels until its disks are
    /// removed.
    #[must_use]
    pub fn object<'a>(&'a self, scope: &'a Scope) -> Object<'a> {
        match scope {
            Scope::Pool => Object::Pool,
            Scope::Label(label) => Object::Label(label),
            Scope::Vm(id) => {
                let vm = self.vms.get(id).or_else(|| self.deleted.get(id).map(|deleted| &deleted.vm));
                Object::Vm(*id, vm.map_or(&NO_LABELS, |vm| &vm.labels))
            }
        }
    }

    pub(in crate::pool) fn set_labels(&mut self, id: VmId, labels: BTreeSet<String>) -> Result<Outcome, Refusal> {
        check_labels(&labels)?;
        self.vms.get_mut(&id).ok_or(Refusal::NoSuchVm)?.labels = labels;
        Ok(Outcome::Done)
    }
}
