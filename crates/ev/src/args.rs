//! The command line as clap reads it.

mod backup_targets;
mod backups;
mod certificates;
mod devices;
mod drill;
mod export;
mod extras;
mod maintenance;
mod networks;
mod other_pools;
mod quorum;
mod roles;
mod schedules;
mod settings;
mod setup;
mod sites;
mod snapshots;
mod storages;
mod support;
mod values;
mod vms;
mod wait;

use std::path::PathBuf;

pub use backup_targets::{BackupAccessArgs, BackupTargetCommand};
pub use backups::BackupCommand;
pub use certificates::CertificateCommand;
use clap::{Args, Parser, Subcommand, ValueEnum};
pub use devices::{DeviceCommand, KeysArgs, When};
pub use drill::{DrillArgs, DrillCommand};
use ev_api::storage::HostPath;
use ev_receivers::{PoolNotifyWay, SnmpSecretArgs};
pub use export::SnapshotExportArgs;
pub use extras::{CloudArgs, DiskBusArg};
pub use maintenance::{LeaveArgs, MaintenanceCommand, UpgradeArgs};
pub use networks::NetworkCommand;
pub use other_pools::OtherPoolCommand;
pub use quorum::QuorumCommand;
pub use roles::{RoleArgs, TokenArgs};
pub use schedules::{ScheduleArgs, ScheduleCommand};
pub use settings::{SettingsArgs, Toggle};
pub use setup::SetupArgs;
pub use sites::{ChoiceArgs, SiteCommand, SourceArgs, StartArgs};
pub use snapshots::SnapshotCommand;
pub use storages::StorageCommand;
pub use support::SupportCommand;
pub use values::{NewSize, api_address};
pub use vms::{BootArgs, Hardware, PowerArgs, VmCreateArgs, VmImportArgs, VmMoveArgs, VmSetArgs};
pub use wait::Wait;

/// Keeps virtual machines running when a disk, a network path or a whole host fails.
#[derive(Debug, Parser)]
#[command(name = "ev", version, after_help = crate::exit::HELP, arg_required_else_help = true)]
pub struct Arguments {
    #[command(flatten)]
    pub global: Global,
    #[command(subcommand)]
    pub command: Command,
}

/// Under which heading `--help` shows the options of every command.
const EVERYWHERE: &str = "Options of every command";

/// Options of every command.
#[derive(Debug, Args)]
pub struct Global {
    /// Print tables for people or JSON for programs
    #[arg(long, global = true, help_heading = EVERYWHERE, value_enum, default_value_t = Format::Table)]
    pub output: Format,
    /// API address of any host of the pool, instead of the local evd
    #[arg(long, global = true, help_heading = EVERYWHERE, value_name = "ADDRESS[:PORT]", env = "EV_POOL")]
    pub pool: Option<String>,
    /// File with the token for --pool, `ev login` or `ev host-join`; `-` reads standard input. EV_TOKEN works too
    #[arg(long, global = true, help_heading = EVERYWHERE, value_name = "FILE")]
    pub token_file: Option<PathBuf>,
    /// Works with a warning, because every user of a machine can read command lines.
    #[arg(long, global = true, hide = true, conflicts_with = "token_file")]
    pub token: Option<String>,
    /// Socket of the local evd
    #[arg(long, global = true, help_heading = EVERYWHERE, value_name = "PATH", env = "EV_SOCKET", default_value = "/run/evenkeel/evd.sock")]
    pub socket: PathBuf,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Format {
    Table,
    Json,
}

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Set up this machine as a host, and make or join a pool
    Setup(Box<SetupArgs>),
    /// Make a pool with this host as its first member
    #[command(
        after_help = "Example:\n  ev pool-create office\n\nPrints the administrator's token once. Run on the first host."
    )]
    PoolCreate {
        /// Name of the pool
        name: String,
    },
    /// Show the pool: members, master, what it survives, alerts
    PoolShow,
    /// Show the pool's settings, or change those that are given
    #[command(after_help = "Example:\n  ev pool-set --copy-rate 100M --scrub-interval 14d")]
    PoolSet(SettingsArgs),
    /// Let this host continue without all other members, after they are lost for good
    #[command(after_help = "Example, after a fire has destroyed the other host and the quorum server:\n  \
                            ev pool-continue-alone --other-host-is-off\n\n\
                            A member that was left behind is refused when it comes back. Its disks are kept, and it can join again.")]
    PoolContinueAlone {
        /// Confirm that the other hosts are switched off. If one of them still ran VMs, these would run twice
        #[arg(long)]
        other_host_is_off: bool,
    },
    /// Tell this host where another host or a quorum server is now, after all have got new addresses
    #[command(
        after_help = "Example, on alpha:\n  ev pool-locate beta 198.51.100.2\n  ev pool-locate third 198.51.100.3\n\n\
                            First correct the configuration file of each machine, and restart its daemon. Then run the \
                            command on each host, for each other member, until ev pool-show names a master."
    )]
    PoolLocate {
        /// As `ev pool-show` shows it
        member: String,
        /// Its address on the management network
        address: std::net::IpAddr,
        /// Its port for other members, if that has changed too
        #[arg(long)]
        port: Option<u16>,
    },
    /// Replace the keys that all hosts share, when somebody may have copied them
    #[command(
        after_help = "Removing a host does this, too. VMs keep running. All tokens end, and everybody is signed out."
    )]
    PoolRenewKeys,
    #[command(flatten)]
    OtherPool(OtherPoolCommand),
    #[command(flatten)]
    Site(SiteCommand),
    /// Sign in to a pool from this machine, for use without a local evd
    #[command(after_help = "Examples:
  ev login --invitation            (asks for the invitation and a new password)
  ev login --user anna             (asks for the password)
  ev login 10.0.0.1                (asks for a token)")]
    Login {
        /// API address of any host of the pool. Not needed for a pool that this machine knows
        #[arg(value_name = "ADDRESS[:PORT]")]
        address: Option<String>,
        /// Your name. Without it, ev asks for a token
        #[arg(long, value_name = "NAME", conflicts_with = "invitation")]
        user: Option<String>,
        /// Set your password with an invitation
        #[arg(long, conflicts_with = "address")]
        invitation: bool,
    },
    /// Sign out of the pool that this machine has signed in to
    Logout,
    /// Protect your sign-in with codes from your phone
    #[command(
        after_help = "Any app for one-time passwords (TOTP) works, such as Aegis, FreeOTP or Google Authenticator. From then on, \
                            `ev login` asks for a code after your password. Run it again to change to another phone."
    )]
    SecondFactorOn,
    /// Print new recovery codes for your second factor. The old ones no longer work
    SecondFactorCodes,
    /// Remove your second factor, so that your password is enough
    SecondFactorOff,
    /// Let a person use the pool, and print an invitation to set a password
    #[command(after_help = "Examples:
  ev user-add anna --role administrator
  ev user-add ben --role viewer --role operator:shop01
  ev user-add eva --role operator:label=shop")]
    UserAdd {
        name: String,
        #[command(flatten)]
        roles: RoleArgs,
    },
    /// Change what a user may do
    UserSet {
        name: String,
        #[command(flatten)]
        roles: RoleArgs,
    },
    /// Print an invitation with which a user can set a new password
    UserInvite { name: String },
    /// Remove the second factor of a user who has lost the phone and the recovery codes
    UserFactorRemove { name: String },
    /// List who asked for what, on all hosts
    AuditList {
        /// Number of records to show, from the newest one back
        #[arg(long, value_name = "NUMBER", default_value_t = 100)]
        newest: usize,
    },
    /// Check whether anybody has changed the audit trail
    AuditVerify,
    /// Remove a user, who is signed out everywhere
    UserRemove { name: String },
    /// List the users, what they may do, and where they are signed in
    UserList,
    /// Make a token with which a program, or a person on another machine, can use the pool
    #[command(after_help = "Examples:
  ev token-create --name \"Anna's laptop\"
  ev token-create --name \"monitoring\" --role viewer --valid 365d
  ev token-create --name \"shop team\" --role operator --vm shop01
  ev token-create --name \"shop team\" --role operator --label shop
  ev token-create --name \"backup\" --from 192.0.2.0/24 --from 2001:db8::5

A viewer looks. An operator does what can be undone: starts, shuts down, protects and switches VMs. An administrator does the rest.")]
    TokenCreate(TokenArgs),
    /// List the tokens that are valid
    TokenList,
    /// Revoke a token, so that the pool no longer accepts it
    #[command(after_help = "Example:\n  ev token-list\n  ev token-revoke 5f0c2ab91d3e\n\n\
                            Root on any host of the pool needs no token and can make another one.")]
    TokenRevoke {
        /// As `ev token-list` shows it
        id: String,
    },

    /// Watch the whole pool: hosts, VMs, work and alerts, once a second. Leave with Ctrl+C
    Top,
    /// List the jobs of the last seven days: work that continues after its command has ended
    JobList,
    /// Show a job
    JobShow {
        /// As `ev job-list` shows it
        job: u64,
        #[command(flatten)]
        wait: Wait,
    },
    /// Cancel a backup, a check, a restore or a drill
    JobCancel {
        /// As `ev job-list` shows it
        job: u64,
        #[command(flatten)]
        wait: Wait,
    },

    #[command(flatten)]
    Certificate(CertificateCommand),

    /// Add or change a receiver of alerts
    #[command(
        subcommand_required = true,
        arg_required_else_help = true,
        after_help = "Examples:
  ev notify-add mail ops@example.org --smtp mail.example.org --user pool --password-file secret
  ev notify-add snmp 192.0.2.5 --user monitor --password-file secret      (SNMP 3: SHA-256, AES-128)
  ev notify-add snmp 192.0.2.5 --community-file secret                    (SNMP 2c)
  ev notify-add webhook https://example.org/hook --secret-file secret
  ev notify-add webhook --format slack --secret-file url
  ev notify-add watch-url https://example.org/ping/office                 (if all hosts are silent)

To make a secret for a webhook: echo whsec_$(head -c 32 /dev/urandom | base64) > secret
Then send a test: ev notify-test"
    )]
    NotifyAdd {
        #[command(subcommand)]
        way: PoolNotifyWay,
    },
    /// List the receivers of alerts
    NotifyList,
    /// Send a test to each receiver of alerts, or to one, and show the answer
    NotifyTest {
        /// As `ev notify-list` shows it
        name: Option<String>,
    },
    /// Remove a receiver of alerts
    NotifyRemove {
        /// As `ev notify-list` shows it
        name: String,
    },

    /// Allow a monitoring system to query the hosts by SNMP
    #[command(after_help = "Examples:
  ev snmp-add monitor --password-file secret        (SNMP 3: user monitor, SHA-256, AES-128)
  ev snmp-add nagios --community-file secret        (SNMP 2c)

Every host answers for the whole pool, on UDP port 161, as EVENKEEL-MIB describes it.")]
    SnmpAdd {
        /// Name of the SNMP 3 user. For SNMP 2c, any name: the community is in the file
        name: String,
        #[command(flatten)]
        secret: SnmpSecretArgs,
    },
    /// List who may query the hosts by SNMP
    SnmpList,
    /// Print EVENKEEL-MIB, which describes the values and notifications of the hosts to monitoring systems
    #[command(after_help = "Example:\n  ev snmp-mib > /usr/share/snmp/mibs/EVENKEEL-MIB.txt")]
    SnmpMib,
    /// Forbid a monitoring system to query the hosts by SNMP
    SnmpRemove {
        /// As `ev snmp-list` shows it
        name: String,
    },

    /// Find what this machine lacks to be a host, and how to repair it
    #[command(
        after_help = "Run it as root on the machine, before or after it has joined a pool. Exit code 1: VMs can't run on it yet."
    )]
    Check,
    #[command(flatten)]
    Support(SupportCommand),
    /// Make a one-time token with which a host can join
    #[command(
        after_help = "Example:\n  ev host-token             (on a host of the pool)\n  ev host-join              (on the new host: it asks for the token)"
    )]
    HostToken {
        /// Minutes until the token expires
        #[arg(long, default_value_t = 60, value_name = "MINUTES")]
        valid: u32,
    },
    /// Make this host a member of the pool that issued the token
    #[command(after_help = "It asks for the token that `ev host-token` has printed on a host of the pool.")]
    HostJoin {
        /// A token. It works with a warning, because every user of a machine can read command lines.
        #[arg(hide = true)]
        argument: Option<String>,
    },
    /// Let the only host of a pool leave it; the pool ends, and the disks of its VMs stay
    HostLeave {
        /// Confirm that the pool ends
        #[arg(long)]
        end_pool: bool,
    },
    /// Remove a host that holds no VMs from the pool
    #[command(
        after_help = "The other hosts get new keys, so that nobody can use those of the removed host. All tokens end, and everybody \
                            is signed out."
    )]
    HostRemove {
        host: String,
        /// Remove a host that is lost for good. The data on that host is not deleted
        #[arg(long)]
        force: bool,
    },
    /// List the hosts with their state and paths
    HostList,
    #[command(flatten)]
    Maintenance(MaintenanceCommand),

    #[command(flatten)]
    Quorum(QuorumCommand),

    #[command(flatten)]
    Storage(StorageCommand),
    #[command(flatten)]
    Network(NetworkCommand),
    /// List the library: ISO images, kernels, initial RAM disks
    LibraryList,

    /// Make a VM
    VmCreate(Box<VmCreateArgs>),
    /// Make a VM from disk images, or from an exported VM
    VmImport(VmImportArgs),
    /// List all VMs
    VmList {
        /// List the deleted VMs whose disks are still kept
        #[arg(long)]
        deleted: bool,
    },
    /// Change the name, labels, processors, memory, start order, CD-ROMs or network adapters of a VM
    VmSet(VmSetArgs),
    /// Delete a VM that is off; its disks are kept for a day
    #[command(after_help = "Example:
  ev vm-delete web01

`ev vm-restore` restores a deleted VM while its disks are kept. `ev vm-purge` frees their space
earlier. `ev pool-set --keep-deleted` changes how long they are kept.")]
    VmDelete {
        vm: String,
        /// Also if a file or device of your own lacks the newest data
        #[arg(long)]
        force: bool,
        /// Do not ask for confirmation
        #[arg(long)]
        yes: bool,
    },
    /// Restore a deleted VM with its disks
    #[command(after_help = "Example:\n  ev vm-list --deleted\n  ev vm-restore web01 --name web01-old")]
    VmRestore {
        /// Name of the deleted VM, or uuid=…
        vm: String,
        /// Give it another name
        #[arg(long)]
        name: Option<String>,
    },
    /// Remove the disks of a deleted VM for good, to free their space
    VmPurge {
        /// Name of the deleted VM, or uuid=…
        vm: String,
        /// Do not ask for confirmation
        #[arg(long)]
        yes: bool,
    },

    /// Protect a VM at a level, or change its level, while it runs
    #[command(after_help = "Example:\n  ev vm-protect web01 --level 2 --wait")]
    #[command(alias = "pvm-protect")]
    VmProtect {
        vm: String,
        /// 1: restarted when its host dies. 2: disks and network exist on two hosts. 3: memory and processors too, so that
        /// the guest continues when its host dies
        #[arg(long, value_parser = clap::value_parser!(u8).range(1..=3))]
        level: u8,
        /// The second host; chosen by the pool if not given
        #[arg(long)]
        host: Option<String>,
        /// Let the copy overwrite this file or device of the VM, or the one that replaces it, repeatable. Its old content is kept until the copy has ended
        #[arg(long, value_name = "HOST:PATH", value_parser = storages::host_path)]
        overwrite: Vec<HostPath>,
        #[command(flatten)]
        wait: Wait,
    },
    /// Remove the protection from a VM, while it runs
    #[command(alias = "pvm-unprotect")]
    VmUnprotect {
        vm: String,
        #[command(flatten)]
        wait: Wait,
    },
    /// Show at which levels a VM can be protected, and what prevents the others
    #[command(alias = "pvm-candidacy")]
    VmCandidacy {
        vm: String,
        /// Measure what Level 3 would cost the running VM, for a time from 5s to 10m. The guest is slower meanwhile
        #[arg(long, value_name = "TIME", value_parser = values::interval)]
        measure: Option<u64>,
        /// Only this level
        #[arg(long, value_parser = clap::value_parser!(u8).range(1..=3))]
        level: Option<u8>,
    },
    /// Start VMs
    #[command(alias = "pvm-start")]
    VmStart(PowerArgs),
    /// Ask guests to power down
    #[command(alias = "pvm-shutdown")]
    VmShutdown(PowerArgs),
    /// End guests at once, as if the power were cut
    #[command(alias = "pvm-force-off")]
    VmForceOff(PowerArgs),
    /// Restart guests
    #[command(alias = "pvm-reboot")]
    VmReboot {
        #[command(flatten)]
        power: PowerArgs,
        /// End the guest at once instead of asking it to power down
        #[arg(long)]
        force: bool,
    },
    /// Restore an older state of a VM's disks, after the host with the newest state is lost for good
    #[command(after_help = "Example:
  ev vm-revert db01 --host beta --give-up-newer-writes

While a disk is copied to a host, that host keeps the blocks that the copy overwrites.
If the other host is lost before the copy is complete, this command restores the older
state from them. The VM must be off (ev vm-force-off). Switch the other host off first:
if it is only cut off, it still runs the VM. If it returns later, Evenkeel copies the
older state to it.

The command also ends the return of a VM to a snapshot (ev snapshot-revert), if all hosts
with a copy of the snapshot are lost for good. The VM then has the disks of HOST as they are.")]
    #[command(alias = "pvm-revert")]
    VmRevert {
        vm: String,
        /// The host that has the older state
        #[arg(long)]
        host: String,
        /// Confirm that everything is lost that the guest has written since that state
        #[arg(long)]
        give_up_newer_writes: bool,
    },
    /// Move a running VM to another host. It keeps its level
    #[command(alias = "pvm-move")]
    VmMove(VmMoveArgs),
    /// Move a running Level 3 VM to its standby host
    #[command(after_help = "Example:
  ev vm-switch db01 --wait

The guest continues from its last checkpoint, as after a failure of its host. Its clients
keep their connections. The host that it leaves becomes its standby automatically.")]
    #[command(alias = "pvm-switch")]
    VmSwitch {
        vm: String,
        /// Do nothing if it is on this host already
        #[arg(long, value_name = "HOST")]
        to: Option<String>,
        #[command(flatten)]
        wait: Wait,
    },
    /// Show one VM
    #[command(alias = "pvm-show")]
    VmShow { vm: String },
    /// Show what Level 3 costs a guest: checkpoints, pauses, added latency, network traffic
    #[command(alias = "pvm-stats")]
    VmStats {
        vm: String,
        /// Print a line at each interval, until interrupted
        #[arg(long)]
        follow: bool,
        /// Seconds between two lines
        #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..=3600), requires = "follow")]
        interval: u64,
    },
    /// Show or wait for the synchronisation of a VM's disks
    #[command(alias = "pvm-sync")]
    VmSync {
        vm: String,
        #[command(flatten)]
        wait: Wait,
    },
    /// Connect this terminal to the guest's serial line; leave with Ctrl-]
    #[command(alias = "pvm-console")]
    VmConsole { vm: String },

    #[command(flatten)]
    Snapshot(SnapshotCommand),
    #[command(flatten)]
    Drill(DrillCommand),
    #[command(flatten)]
    Schedule(ScheduleCommand),
    #[command(flatten)]
    Backup(BackupCommand),

    #[command(flatten)]
    Device(DeviceCommand),
    /// Show disks and their replicas
    DiskShow {
        /// Only the disks of this VM
        vm: Option<String>,
    },
    /// Compare both replicas of a VM's disks block by block
    #[command(after_help = "Examples:
  ev disk-verify db01 --wait
  ev disk-verify db01 --disk 0 --repair-from beta --wait

A comparison alone changes nothing. When the replicas differ, Evenkeel can't know which one
is right: look for storage errors on both hosts first (kernel log, smartctl). The host whose
blocks are replaced keeps the old ones, and ev disk-put-back restores them. A running guest
may still hold old blocks in its memory, so shut it down before you repair its active host.")]
    DiskVerify {
        vm: String,
        /// Replace blocks that differ with those of this host, which has the right ones
        #[arg(long, value_name = "HOST")]
        repair_from: Option<String>,
        /// Repair if the right host is known: the other one has unreadable blocks. Otherwise only compare
        #[arg(long, conflicts_with = "repair_from")]
        repair: bool,
        /// Repair only this disk
        #[arg(long, value_name = "NUMBER", requires = "repair_from")]
        disk: Option<usize>,
        #[command(flatten)]
        wait: Wait,
    },
    /// Put back the blocks that a repair has replaced on a host
    #[command(after_help = "Example:
  ev disk-put-back db01 --host beta
  ev disk-verify db01 --repair-from beta --wait

The first command restores the old blocks on that host only. Blocks that the guest has written
since the repair stay as they are. The second command copies the old blocks to the other host.")]
    DiskPutBack {
        vm: String,
        /// The host on which the repair has replaced blocks
        #[arg(long)]
        host: String,
    },

    /// List what happened
    EventList {
        /// Only events after this number
        #[arg(long, value_name = "NUMBER")]
        since: Option<u64>,
        /// Keep running, and print events as they happen
        #[arg(long)]
        follow: bool,
    },
    /// List what is wrong now: one alert for each cause
    AlertList {
        /// Also list the consequences. JSON always has them
        #[arg(long)]
        all: bool,
    },
    /// Print a completion script for a shell
    #[command(after_help = "Example:\n  ev completion bash > /etc/bash_completion.d/ev")]
    Completion { shell: clap_complete::Shell },
    /// Write the man pages of all commands into a folder
    #[command(after_help = "Example:\n  ev man-pages /usr/local/share/man/man1 && man ev-vm-protect")]
    ManPages { folder: PathBuf },
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        use clap::CommandFactory;
        Arguments::command().debug_assert();
    }

    #[test]
    fn the_names_of_everrun_work() {
        for name in ["pvm-start", "pvm-force-off", "pvm-show", "pvm-console"] {
            assert!(Arguments::try_parse_from(["ev", name, "db01"]).is_ok(), "{name}");
        }
        let forced = ["ev", "pvm-snapshot", "uuid=5f0c2ab9-91d3-4e00-8000-000000000001", "--host2", "--force"];
        assert!(Arguments::try_parse_from(forced).is_ok());
        for line in ["ev pvm-start --all", "ev host-evacuate alpha", "ev host-reboot alpha"] {
            assert!(Arguments::try_parse_from(line.split(' ')).is_ok(), "{line}");
        }
    }
}
