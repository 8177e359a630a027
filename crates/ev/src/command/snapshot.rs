//! `vm-snapshot` and `snapshot-*`.

use ev_api::client::Client;
use ev_api::note::NoteSet;
use ev_api::routes::{
    CloneSnapshot, DeleteSnapshot, ListSnapshots, RevertToSnapshot, SetSnapshotNote, ShowVm, TakeSnapshot,
};
use ev_api::snapshot::{SnapshotClone, SnapshotTake, SnapshotView, SnapshotsAsked};

use super::confirm::confirm;
use super::host::print_notes;
use super::job::follow;
use crate::args::{Format, SnapshotCommand};
use crate::exit::{Failure, NOT_FOUND};
use crate::output::{self, bytes, or_dash, table};

pub async fn run(client: &Client, format: Format, command: SnapshotCommand) -> Result<(), Failure> {
    match command {
        SnapshotCommand::Take { vm, name, host, host1, host2, force, no_freeze, wait } => {
            let host = match (host, host1, host2) {
                (None, true, _) => Some(host_of(client, &vm, 0).await?),
                (None, false, true) => Some(host_of(client, &vm, 1).await?),
                (host, ..) => host,
            };
            let how = SnapshotTake { name, host, force, no_freeze };
            follow(client, format, &client.ask(TakeSnapshot { vm, how }).await?, wait).await
        }
        SnapshotCommand::List { vm, all } => list(client, format, vm, all).await,
        SnapshotCommand::Revert { vm, snapshot, wait } => {
            let id = find(client, vm, &snapshot).await?.uuid.to_string();
            follow(client, format, &client.ask(RevertToSnapshot { id }).await?, wait).await
        }
        SnapshotCommand::Clone { vm, snapshot, name, host, wait } => {
            let id = find(client, vm, &snapshot).await?.uuid.to_string();
            let how = SnapshotClone { name, host };
            follow(client, format, &client.ask(CloneSnapshot { id, how }).await?, wait).await
        }
        SnapshotCommand::Set { vm, snapshot, note: text } => {
            let id = find(client, vm, &snapshot).await?.uuid.to_string();
            Ok(client.ask(SetSnapshotNote { id, note: NoteSet { text } }).await.map(drop)?)
        }
        SnapshotCommand::Export(arguments) => super::export::export(client, format, arguments).await,
        SnapshotCommand::Delete { vm, snapshot, yes } => {
            let found = find(client, vm, &snapshot).await?;
            confirm(yes, &found.name, &format!("Delete the snapshot {} of {}?", found.name, found.vm))?;
            print_notes(&client.ask(DeleteSnapshot { id: found.uuid.to_string() }).await?);
            Ok(())
        }
    }
}

/// everRun numbers the hosts of a VM.
async fn host_of(client: &Client, vm: &str, place: usize) -> Result<String, Failure> {
    let vm = client.ask(ShowVm { vm: vm.to_owned() }).await?;
    vm.hosts.get(place).cloned().ok_or_else(|| {
        Failure::local(format!("{} has no host {}", vm.name, place + 1)).hint(format!(
            "it is only on {}: leave out --host{}",
            vm.hosts.join(" and "),
            place + 1
        ))
    })
}

/// By its name, which is unique among those of the VM.
pub async fn find(client: &Client, vm: String, name: &str) -> Result<SnapshotView, Failure> {
    let all = client.ask(ListSnapshots { vm: vm.clone(), which: SnapshotsAsked { all: true } }).await?;
    all.into_iter().find(|snapshot| snapshot.name == name).ok_or_else(|| Failure::Local {
        code: NOT_FOUND,
        message: format!("{vm} has no snapshot {name}"),
        hint: Some(format!("ev snapshot-list {vm} shows them")),
    })
}

async fn list(client: &Client, format: Format, vm: String, all: bool) -> Result<(), Failure> {
    let snapshots = client.ask(ListSnapshots { vm: vm.clone(), which: SnapshotsAsked { all } }).await?;
    output::show(format, &snapshots, |snapshots| {
        if snapshots.is_empty() {
            return format!("{vm} has no snapshots. Take one with ev vm-snapshot {vm}");
        }
        table(
            ["SNAPSHOT", "TAKEN", "GUEST AT REST", "COPIES ON", "SIZE OF DISKS", "DELETION FREES", "NOTE"],
            snapshots.iter().map(|snapshot| {
                [
                    snapshot.name.clone(),
                    output::time(snapshot.taken),
                    snapshot.not_quiesced.as_ref().map_or_else(|| "yes".to_owned(), |why| format!("no: {why}")),
                    copies(snapshot),
                    bytes(snapshot.size_bytes),
                    or_dash(snapshot.own_bytes.map(bytes).as_deref()),
                    output::one_line(&snapshot.note),
                ]
            }),
        )
    })
}

fn copies(snapshot: &SnapshotView) -> String {
    let complete = snapshot.hosts.iter().cloned();
    complete
        .chain(snapshot.unfinished.iter().map(|host| format!("{host} (not complete)")))
        .collect::<Vec<_>>()
        .join("\n")
}
