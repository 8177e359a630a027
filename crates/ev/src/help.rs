//! Lists the commands in groups for `ev --help`, the everyday ones first.

#[cfg(test)]
mod reference;

use clap::error::ErrorKind;
use clap::{Command, CommandFactory, FromArgMatches};

use crate::args::Arguments;

/// The heading of each group, and its commands in their order.
const GROUPS: [(&str, &str); 16] = [
    (
        "Everyday",
        "pool-show top alert-list vm-list vm-show vm-create vm-import vm-protect vm-start vm-shutdown vm-console vm-keys \
         vm-snapshot",
    ),
    (
        "VMs",
        "vm-set vm-reboot vm-force-off vm-move vm-switch vm-candidacy vm-unprotect vm-stats vm-delete vm-restore \
         vm-purge nic-add nic-remove library-list",
    ),
    (
        "Disks and storages",
        "disk-show disk-add disk-grow disk-remove disk-restore disk-purge vm-sync disk-verify disk-put-back \
         storage-list storage-add storage-remove",
    ),
    ("Snapshots", "snapshot-list snapshot-set snapshot-revert snapshot-clone snapshot-export snapshot-delete"),
    (
        "Backups",
        "vm-backup backup-list backup-restore backup-browse backup-files \
         backup-restore-all backup-restore-settings backup-verify backup-delete \
         backup-undelete backup-set backup-target-list backup-target-add backup-key-confirm backup-key-replace backup-target-set \
         backup-target-confirm backup-target-undo backup-target-remove",
    ),
    (
        "Standby sites",
        "standby-list standby-token standby-add standby-set standby-hand-over standby-start standby-yield standby-remove \
         standby-revoke",
    ),
    ("Schedules", "schedule-list schedule-add schedule-set schedule-run schedule-remove"),
    ("Drills", "drill drill-list drill-show"),
    ("Networks", "network-list network-show network-add network-set network-filter network-remove"),
    (
        "Hosts and maintenance",
        "host-list pool-upgrade host-maintenance host-reboot host-shutdown host-stop host-token host-join \
         host-remove host-leave",
    ),
    (
        "The pool",
        "setup check pool-create pool-set quorum-add quorum-set quorum-remove other-pool-list other-pool-add \
         other-pool-remove licence-show licence-set",
    ),
    (
        "Events, jobs and alerts",
        "event-list job-list job-show job-cancel notify-list notify-add notify-test notify-remove snmp-list snmp-add snmp-mib \
         snmp-remove",
    ),
    (
        "People and programs",
        "login logout user-list user-add user-set user-invite user-remove user-factor-remove second-factor-on \
         second-factor-codes second-factor-off token-list token-create token-revoke audit-list audit-verify",
    ),
    (
        "Certificates and keys",
        "certificate-show certificate-set certificate-remove certificate-authority pool-renew-keys",
    ),
    ("After a disaster", "diagnose pool-continue-alone pool-locate vm-revert"),
    ("This program", "help completion man-pages"),
];

/// Reads the command line, or prints the help or an error and ends the program.
pub fn parse() -> Arguments {
    let matches = in_any_case(Arguments::command()).try_get_matches();
    matches.and_then(|matches| Arguments::from_arg_matches(&matches)).unwrap_or_else(|error| {
        if matches!(error.kind(), ErrorKind::DisplayHelp | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand) {
            // Only the help pays for the groups. This call prints it, and ends the program.
            grouped(Arguments::command()).get_matches();
        }
        error.exit()
    })
}

/// Lets each choice among words ignore the letter case.
fn in_any_case(command: Command) -> Command {
    let fold = |arg: clap::Arg| if arg.get_action().takes_values() { arg.ignore_case(true) } else { arg };
    command.mut_args(fold).mut_subcommands(in_any_case)
}

/// The commands of one group. `ev` must be built.
fn members<'a>(ev: &'a Command, names: &'a str) -> impl Iterator<Item = &'a Command> {
    names.split(' ').filter_map(|name| ev.find_subcommand(name))
}

/// clap has one heading for all commands. So it writes each group as the help of a program of its own.
fn grouped(mut ev: Command) -> Command {
    ev.build();
    let list = |(heading, names): (&'static str, &str)| {
        let commands = members(&ev, names).zip(0..).map(|(command, place)| command.clone().display_order(place));
        let group = Command::new("ev").subcommands(commands).subcommand_help_heading(heading);
        let mut group = group.disable_help_flag(true).disable_help_subcommand(true).help_template("{all-args}");
        group.render_help().ansi().to_string()
    };
    let lists = GROUPS.map(list).join("\n");
    ev.mut_subcommands(|command| command.hide(true))
        .override_usage("ev [OPTIONS] <COMMAND>")
        .before_help(lists.trim_end().to_owned())
        .help_template("{about-with-newline}\n{usage-heading} {usage}\n\n{before-help}{all-args}{after-help}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_command_is_in_exactly_one_group() {
        let mut ev = Arguments::command();
        ev.build();
        let shown = ev.get_subcommands().filter(|command| !command.is_hide_set());
        let mut commands: Vec<&str> = shown.map(Command::get_name).collect();
        let mut listed: Vec<&str> = GROUPS.iter().flat_map(|(_, names)| names.split(' ')).collect();
        commands.sort_unstable();
        listed.sort_unstable();
        assert_eq!(listed, commands);
    }

    #[test]
    fn choices_are_read_in_any_letter_case() {
        for line in ["ev user-add anna --role Administrator", "ev schedule-add x Backup", "ev vm-list --output JSON"] {
            Arguments::from_arg_matches(&in_any_case(Arguments::command()).get_matches_from(line.split(' '))).unwrap();
        }
    }
}
