//! Which command does what.

mod audit;
mod backup;
mod backup_settings;
mod backup_target;
mod browse;
mod certificate;
mod check;
mod cloud_init;
mod confirm;
mod device;
mod diagnose;
mod drill;
mod event;
mod export;
mod forecast;
mod host;
mod import;
mod import_plan;
mod job;
mod keys;
mod licence;
mod maintenance;
mod measure;
mod network;
mod notify;
mod other_pool;
mod own_evd;
mod pool;
mod quorum;
mod running;
mod schedule;
mod second_factor;
mod setup;
mod site;
mod site_list;
mod snapshot;
mod snmp;
mod stats;
mod storage;
mod target;
mod top;
mod upgrade;
mod upload;
mod user;
mod vm;

use std::path::Path;

use clap::CommandFactory;
use ev_api::client::Client;

use crate::args::{Arguments, Command, Format, Global, SupportCommand};
use crate::connect;
use crate::exit::Failure;

/// Runs the command on a small runtime.
pub fn run(arguments: Arguments) -> Result<(), Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| Failure::local(format!("cannot start: {error}")))?;
    let result = runtime.block_on(dispatch(&arguments.global, arguments.command));
    // A read of standard input that still waits must not keep the program.
    runtime.shutdown_background();
    result
}

/// `ev.1`, and `ev-vm-protect.1` and so on for each command.
fn man_pages(folder: &Path) -> Result<(), Failure> {
    clap_mangen::generate_to(Arguments::command(), folder).map_err(|error| {
        Failure::local(format!("cannot write man pages into {}: {error}", folder.display()))
            .hint("name a folder that exists and that you may write to")
    })
}

async fn dispatch(global: &Global, command: Command) -> Result<(), Failure> {
    let format = global.output;
    match command {
        Command::Completion { shell } => {
            clap_complete::generate(shell, &mut Arguments::command(), "ev", &mut std::io::stdout());
            Ok(())
        }
        Command::ManPages { folder } => man_pages(&folder),
        Command::Setup(options) => Box::pin(setup::run(global, &options)).await,
        Command::Check => check::run(format),
        Command::Support(SupportCommand::Diagnose { since, file }) => diagnose::run(global, since, file).await,
        Command::SnmpMib => snmp::mib(),
        Command::PoolCreate { name } => pool::create(global, name).await,
        Command::Login { address, user, invitation } => user::login(global, address.as_deref(), user, invitation).await,
        Command::Logout => user::logout().await,
        Command::SecondFactorOn => second_factor::turn_on(&connect::person(global)?, format).await,
        Command::SecondFactorCodes => second_factor::renew_codes(&connect::person(global)?, format).await,
        Command::SecondFactorOff => second_factor::turn_off(&connect::person(global)?).await,
        Command::HostJoin { argument } => host::join(global, argument.as_deref()).await,
        Command::HostLeave { end_pool } => host::leave(global, end_pool).await,
        Command::Maintenance(command) => maintenance::run(global, command).await,
        Command::PoolContinueAlone { other_host_is_off } => pool::continue_alone(global, other_host_is_off).await,
        Command::PoolLocate { member, address, port } => pool::locate(global, member, address, port).await,
        other => {
            let client = connect::client(global)?;
            match other {
                Command::PoolShow => pool::show(&client, format).await,
                Command::PoolSet(change) => pool::set(&client, format, change).await,
                Command::Top => top::top(&client, format).await,
                Command::JobList => job::list(&client, format).await,
                Command::JobCancel { job, wait } => job::cancel(&client, format, job, wait).await,
                Command::JobShow { job, wait } => job::show(&client, format, job, wait).await,
                Command::NotifyAdd { way } => notify::add(&client, way).await,
                Command::NotifyList => notify::list(&client, format).await,
                Command::NotifyTest { name } => notify::test(&client, format, name).await,
                Command::NotifyRemove { name } => notify::remove(&client, name).await,
                Command::SnmpAdd { name, secret } => snmp::add(&client, name, &secret).await,
                Command::SnmpList => snmp::list(&client, format).await,
                Command::SnmpRemove { name } => snmp::remove(&client, name).await,
                Command::HostToken { valid } => host::token(&client, format, valid).await,
                Command::PoolRenewKeys => pool::renew_keys(&client).await,
                Command::HostRemove { host, force } => host::remove(&client, &host, force).await,
                Command::HostList => host::list(&client, format).await,
                Command::Quorum(command) => quorum::run(&client, command).await,
                Command::Storage(command) => storage::run(&client, format, command).await,
                Command::Network(command) => network::run(&client, format, command).await,
                Command::Support(SupportCommand::LicenceShow) => licence::show(&client, format).await,
                Command::Support(SupportCommand::LicenceSet { file }) => licence::set(&client, &file).await,
                Command::LibraryList => pool::library_list(&client, format).await,
                Command::VmCreate(arguments) => vm::create(&client, format, *arguments).await,
                Command::VmImport(arguments) => import::import(&client, format, arguments).await,
                Command::VmList { deleted: false } => vm::list(&client, format).await,
                Command::VmList { deleted: true } => vm::list_deleted(&client, format).await,
                Command::VmSet(arguments) => vm::set(&client, format, arguments).await,
                Command::Device(command) => device::run(&client, format, command).await,
                Command::VmDelete { vm, force, yes } => vm::delete(&client, &vm, force, yes).await,
                Command::VmRestore { vm, name } => vm::restore(&client, format, &vm, name).await,
                Command::VmPurge { vm, yes } => vm::purge(&client, &vm, yes).await,
                Command::Schedule(command) => schedule::run(&client, format, command).await,
                Command::Snapshot(command) => snapshot::run(&client, format, command).await,
                Command::Backup(command) => Box::pin(backup::run(&client, format, command)).await,
                other => dispatch_access(&client, format, other).await,
            }
        }
    }
}

/// Who may use the pool, and who has.
async fn dispatch_access(client: &Client, format: Format, command: Command) -> Result<(), Failure> {
    match command {
        Command::Certificate(command) => certificate::run(client, format, command).await,
        Command::UserAdd { name, roles } => user::add(client, format, name, roles.roles).await,
        Command::UserSet { name, roles } => user::set(client, name, roles.roles).await,
        Command::UserInvite { name } => user::invite(client, format, name).await,
        Command::UserRemove { name } => user::remove(client, name).await,
        Command::UserList => user::list(client, format).await,
        Command::UserFactorRemove { name } => second_factor::remove(client, name).await,
        Command::AuditList { newest } => audit::list(client, format, newest).await,
        Command::Drill(command) => drill::run(client, format, command).await,
        Command::AuditVerify => audit::verify(client, format).await,
        Command::Site(command) => site::run(client, format, command).await,
        Command::OtherPool(command) => other_pool::run(client, format, command).await,
        Command::TokenCreate(arguments) => pool::token_create(client, format, arguments).await,
        Command::TokenList => pool::token_list(client, format).await,
        Command::TokenRevoke { id } => pool::token_revoke(client, &id).await,
        other => running::dispatch(client, format, other).await,
    }
}
