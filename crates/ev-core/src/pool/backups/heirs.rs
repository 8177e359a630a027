//! Decides which schedules a restored VM inherits from the VM that it replaces.

use crate::access::Scope;
use crate::ids::VmId;
use crate::pool::command::Command;
use crate::pool::schedules::{Plan, ScheduleChange};
use crate::pool::state::PoolState;

impl PoolState {
    /// The command that gives `heir` the next schedule of a VM that is gone. `old` is the VM of the restored backup.
    ///
    /// A VM that was itself restored and deleted again is known by its name.
    #[must_use]
    pub fn schedule_to_inherit(&self, old: VmId, heir: VmId) -> Option<Command> {
        let name = &self.vms.get(&heir).filter(|_| old == heir || !self.vms.contains_key(&old))?.name;
        let had_name = |vm: VmId| match self.deleted.get(&vm) {
            Some(deleted) => deleted.vm.name == *name,
            None => self.backups.values().any(|backup| backup.vm == vm && backup.vm_name == *name),
        };
        let is_replaced = |vm: VmId| !self.vms.contains_key(&vm) && (vm == old || had_name(vm));
        let (name, schedule) = self.schedules.iter().find(|(_, one)| one.plan.named_vms().any(is_replaced))?;
        let more_vms = schedule.plan.named_vms().filter(|vm| *vm != heir && !is_replaced(*vm)).collect();
        let plan = Plan { scope: Scope::Vm(heir), more_vms, ..schedule.plan.clone() };
        Some(Command::Schedule { name: name.clone(), change: Box::new(ScheduleChange::Set { plan }) })
    }
}
