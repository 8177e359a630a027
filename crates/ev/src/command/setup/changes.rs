//! Shows and makes the changes of `ev setup` to the machine and the pool.

use std::fs::{self, File};
use std::io::{self, Write};
use std::net::IpAddr;
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::Path;

use ev_api::ErrorCode;
use ev_api::client::ClientError;
use ev_api::pool::{PoolCreate, PoolJoin, QuorumAdd, Role};
use ev_api::routes::{AddQuorumServer, CreatePool, InviteUser, JoinPool, SetUser};
use ev_api::user::{RoleOn, UserSet};
use ev_setup::bridge::Manager;
use ev_setup::interfaces::{self, Interface};

use super::dialog::say;
use super::settings::{PATH, Settings};
use super::{POOL_TIMEOUT, Setup, are_together, until};
use crate::command::host::{JOIN_TIMEOUT, print_notes};
use crate::exit::Failure;
use crate::output;

pub enum Change {
    SwitchOn(String),
    Write { path: String, text: String },
    ReloadNetworkManager,
    Ups(super::ups::Step),
    StartDaemon,
    CreatePool(String),
    Join { token: String, address: IpAddr },
    AddAdministrator(String),
    Invite(String),
    AddQuorum { name: String, invitation: String, address: IpAddr },
}

impl Change {
    fn describe(&self) -> String {
        match self {
            Self::SwitchOn(name) => format!("switch on the unused interface {name}, to see where it leads"),
            Self::Write { path, text } => {
                let lines: Vec<&str> = text.lines().filter(|line| !line.is_empty()).collect();
                format!("write {path}:\n      {}", lines.join("\n      "))
            }
            Self::ReloadNetworkManager => "run: systemctl reload NetworkManager".to_owned(),
            Self::Ups(step) => step.describe(),
            Self::StartDaemon => "run: systemctl restart evd".to_owned(),
            Self::CreatePool(name) => format!("make the pool {name}"),
            Self::Join { address, .. } => format!("join the pool of the host {address}"),
            Self::AddAdministrator(name) => format!("add and invite the administrator {name}"),
            Self::Invite(name) => format!("invite {name}, who has no password and no valid invitation"),
            Self::AddQuorum { name, address, .. } => format!("add the quorum server {address} with the name {name}"),
        }
    }
}

/// The changes that put new settings into effect.
pub fn for_settings(settings: &Settings, all: &[Interface]) -> Result<Vec<Change>, Failure> {
    let is_taken = |name: &str| settings.uplink() == Some(name) || settings.private_interfaces.contains_key(name);
    // NetworkManager would try DHCP on these interfaces again and again, and reset them each time.
    let mut managed = Vec::new();
    for one in all.iter().filter(|one| is_taken(&one.name) && one.is_unused()) {
        let manager = Manager::of(std::path::Path::new("/"), one.index);
        if manager.map_err(|error| Failure::local(error.to_string()))? == Manager::NetworkManager {
            managed.push(one);
        }
    }
    let release = |one: &Interface| Change::Write {
        path: format!("/etc/NetworkManager/conf.d/evenkeel-{}.conf", one.name),
        text: format!("[keyfile]\nunmanaged-devices+=interface-name:{}\n", one.name),
    };
    let mut changes: Vec<Change> = managed.into_iter().map(release).collect();
    if !changes.is_empty() {
        changes.push(Change::ReloadNetworkManager);
    }
    changes.extend([Change::Write { path: PATH.to_owned(), text: settings.text() }, Change::StartDaemon]);
    Ok(changes)
}

/// Replaces a file durably and in one step. It keeps its owner and its rights.
pub fn write(path: &Path, text: &str) -> io::Result<()> {
    let folder = path.parent().expect("the path is absolute");
    fs::create_dir_all(folder)?;
    let mut file = tempfile::NamedTempFile::new_in(folder)?;
    if let Ok(old) = path.metadata() {
        fchown(&file, Some(old.uid()), Some(old.gid()))?;
        file.as_file().set_permissions(old.permissions())?;
    }
    file.write_all(text.as_bytes())?;
    file.as_file().sync_all()?;
    file.persist(path)?;
    File::open(folder)?.sync_all()
}

pub fn systemctl(verb: &str, unit: &str) -> Result<(), Failure> {
    let hint =
        format!("journalctl --unit {unit} shows why. Without systemd, start {unit} yourself. Then run ev setup again");
    interfaces::run("systemctl", &[verb, unit]).map(drop).map_err(|error| Failure::local(error.to_string()).hint(hint))
}

/// Adds a hint to the pool's refusal of a name that exists.
fn with_name_hint(error: ClientError, command: &str) -> Failure {
    match error {
        ClientError::Api(error) if error.error == ErrorCode::Conflict && error.message.contains(" name") => {
            error.hint(format!("choose another name: {command}")).into()
        }
        other => other.into(),
    }
}

impl Setup<'_> {
    /// Shows the changes, asks for consent, and makes them in their order.
    pub(super) async fn apply(&mut self, changes: Vec<Change>) -> Result<(), Failure> {
        if changes.is_empty() {
            return Ok(());
        }
        say("\nev setup will:");
        for change in &changes {
            say(&format!("  - {}", change.describe()));
        }
        self.dialog.confirm()?;
        self.summary.changed = true;
        for change in changes {
            Box::pin(self.make(change)).await?;
        }
        Ok(())
    }

    async fn make(&mut self, change: Change) -> Result<(), Failure> {
        let client = self.client.within(JOIN_TIMEOUT);
        match change {
            Change::SwitchOn(name) => {
                // An adapter that is broken and unused must not prevent the setup.
                if let Err(error) = interfaces::switch_on(&name) {
                    say(&format!("Note: {error}"));
                }
            }
            Change::Write { path, text } => {
                write(Path::new(&path), &text)
                    .map_err(|error| Failure::local(format!("cannot write {path}: {error}")))?;
            }
            Change::ReloadNetworkManager => systemctl("reload", "NetworkManager")?,
            Change::Ups(step) => step.take().await?,
            Change::StartDaemon => systemctl("restart", "evd")?,
            Change::CreatePool(name) => {
                // Nobody needs the token in the answer: root uses the local socket, and people get invitations.
                client.ask(CreatePool { pool: PoolCreate { name } }).await?;
            }
            Change::Join { token, .. } => {
                let joined = client.ask(JoinPool { how: PoolJoin { token } }).await;
                for warning in joined.map_err(|error| with_name_hint(error, "ev setup --join --name NAME"))?.warnings {
                    say(&format!("Note: {warning}"));
                }
                self.summary.has_joined = true;
                if !until(&client, POOL_TIMEOUT, are_together).await? {
                    say(
                        "Note: the pool master receives no heartbeats from a host. ev host-list shows the silent paths.",
                    );
                }
            }
            Change::AddAdministrator(name) => {
                let roles = vec![RoleOn { role: Role::Administrator, vm: None }];
                print_notes(&client.ask(SetUser { name: name.clone(), how: UserSet { roles } }).await?);
                self.invite(&name).await?;
            }
            Change::Invite(name) => self.invite(&name).await?,
            Change::AddQuorum { name, invitation, .. } => {
                let added = client.ask(AddQuorumServer { server: QuorumAdd { name, invitation } }).await;
                print_notes(
                    &added.map_err(|error| with_name_hint(error, "ev setup --quorum INVITATION --quorum-name NAME"))?,
                );
            }
        }
        Ok(())
    }

    /// Prints the invitation at once, because a later step can fail and the pool shows it only once.
    async fn invite(&mut self, name: &str) -> Result<(), Failure> {
        let invited = self.client.ask(InviteUser { name: name.to_owned() }).await?;
        say(&format!(
            "\n{name} sets a password with this invitation. It works once, until {}:",
            output::time(invited.expires)
        ));
        say(&format!("  {}", invited.link.as_ref().unwrap_or(&invited.invitation)));
        self.summary.invitation = Some(invited);
        Ok(())
    }
}
