//! `quorum-*`: quorum servers.

use ev_api::client::Client;
use ev_api::pool::{QuorumAdd, QuorumMove};
use ev_api::routes::{AddQuorumServer, MoveQuorumServer, RemoveQuorumServer};

use super::host::{JOIN_TIMEOUT, print_notes};
use crate::args::QuorumCommand;
use crate::exit::Failure;

pub async fn run(client: &Client, command: QuorumCommand) -> Result<(), Failure> {
    let client = client.within(JOIN_TIMEOUT);
    let done = match command {
        QuorumCommand::Add { name, invitation } => {
            client.ask(AddQuorumServer { server: QuorumAdd { name, invitation } }).await?
        }
        QuorumCommand::Set { name, address } => {
            client.ask(MoveQuorumServer { server: name, to: QuorumMove { address } }).await?
        }
        QuorumCommand::Remove { name } => client.ask(RemoveQuorumServer { server: name }).await?,
    };
    print_notes(&done);
    Ok(())
}
