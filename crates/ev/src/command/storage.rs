//! `storage-*`: folders in which hosts keep the disks of VMs.

use ev_api::client::Client;
use ev_api::routes::{ListStorages, RemoveStorage, SetStorage};
use ev_api::storage::{StorageRemove, StorageSet};

use super::host::print_notes;
use crate::args::{Format, StorageCommand};
use crate::exit::Failure;
use crate::output::{self, bytes, or_dash, table};

pub async fn run(client: &Client, format: Format, command: StorageCommand) -> Result<(), Failure> {
    match command {
        StorageCommand::Add { name, path, host, disks_are_lost } => {
            let how = StorageSet { path, host, disks_are_lost };
            print_notes(&client.ask(SetStorage { storage: name, how }).await?);
            Ok(())
        }
        StorageCommand::List => list(client, format).await,
        StorageCommand::Remove { name, host } => {
            let from = StorageRemove { host: host.unwrap_or_default() };
            print_notes(&client.ask(RemoveStorage { storage: name, from }).await?);
            Ok(())
        }
    }
}

async fn list(client: &Client, format: Format) -> Result<(), Failure> {
    let storages = client.ask(ListStorages {}).await?;
    output::show(format, &storages, |storages| {
        let folders = storages.iter().flat_map(|storage| storage.folders.iter().map(|folder| (&storage.name, folder)));
        table(
            ["STORAGE", "HOST", "FOLDER", "FREE", "SIZE", "TROUBLE"],
            folders.map(|(name, folder)| {
                [
                    name.clone(),
                    folder.host.clone(),
                    or_dash(folder.path.as_deref()),
                    or_dash(folder.free_bytes.map(bytes).as_deref()),
                    or_dash(folder.total_bytes.map(bytes).as_deref()),
                    or_dash(folder.away.as_deref()),
                ]
            }),
        )
    })
}
