//! `disk-add` and its like: disks and network adapters of an existing VM.

use ev_api::client::Client;
use ev_api::hardware::{DeviceChoice, DiskAdd, DiskGrow, NicAdd};
use ev_api::routes::{
    AddDisk, AddNic, ForceRemoveDisk, GrowDisk, PurgeDisk, RemoveDisk, RemoveNic, RestoreDisk, ShowVm,
};

use super::confirm::confirm;
use super::job::follow;
use super::running::TO_THE_END;
use crate::args::{DeviceCommand, Format, NewSize, When};
use crate::exit::Failure;

pub async fn run(client: &Client, format: Format, command: DeviceCommand) -> Result<(), Failure> {
    let choice = |number, When { at_next_start }| DeviceChoice { number, at_next_start };
    let done = match command {
        DeviceCommand::VmKeys(arguments) => return super::keys::send(client, arguments).await,
        DeviceCommand::DiskAdd { vm, size, existing, places, when: When { at_next_start } } => {
            let (size_bytes, places) = (size.unwrap_or(0), places.places(existing));
            client.ask(AddDisk { vm, disk: DiskAdd { size_bytes, places, at_next_start } }).await?
        }
        DeviceCommand::DiskGrow { vm, disk, size } => {
            let size_bytes = match size {
                NewSize::Whole(bytes) => bytes,
                NewSize::More(bytes) => {
                    let disks = client.ask(ShowVm { vm: vm.clone() }).await?.disks;
                    // The pool names a disk that does not exist.
                    disks.iter().find(|one| one.index == disk).map_or(0, |one| one.size_bytes).saturating_add(bytes)
                }
            };
            client.ask(GrowDisk { vm, growth: DiskGrow { number: disk, size_bytes } }).await?
        }
        DeviceCommand::DiskRemove { vm, disk, when, force: true, yes } => {
            confirm(yes, &vm, &format!("Remove disk {disk} from {vm}?{}", super::vm::OWN_DISKS_MAY_LACK))?;
            client.ask(ForceRemoveDisk { vm, which: choice(disk, when) }).await?
        }
        DeviceCommand::DiskRemove { vm, disk, when, force: false, yes } => {
            confirm(yes, &vm, &format!("Remove disk {disk} from {vm}?"))?;
            client.ask(RemoveDisk { vm, which: choice(disk, when) }).await?
        }
        DeviceCommand::DiskRestore { vm, disk, when } => {
            client.ask(RestoreDisk { vm, which: choice(disk, when) }).await?
        }
        DeviceCommand::DiskPurge { vm, disk, yes } => {
            confirm(yes, &vm, &format!("Delete the removed disk {disk} of {vm} on all hosts? It can't be restored."))?;
            client.ask(PurgeDisk { vm, which: DeviceChoice { number: disk, at_next_start: false } }).await?
        }
        DeviceCommand::NicAdd { vm, network, when: When { at_next_start } } => {
            client.ask(AddNic { vm, nic: NicAdd { network, at_next_start } }).await?
        }
        DeviceCommand::NicRemove { vm, nic, when } => client.ask(RemoveNic { vm, which: choice(nic, when) }).await?,
    };
    follow(client, format, &done, TO_THE_END).await
}
