//! `ev-machine`: installs a machine from the installer image, unlocks its drives, and shows its state on its own screen (ADR 99).

mod encryption;
mod first_boot;
mod install;
mod program;
mod screen;
mod terminal;
mod unlock;

use std::process::ExitCode;

use clap::{Parser, Subcommand};

/// Looks after a machine that is a host or a quorum server of Evenkeel.
#[derive(Debug, Parser)]
#[command(version)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Unlock the encrypted drives with the recovery key, and let this machine's TPM unlock them from now on
    Unlock,
    /// Show the machine's addresses and the state of its pool
    Screen {
        /// Keep this text above the sign-in prompt of the machine's own screen. systemd does this
        #[arg(long)]
        watch: bool,
    },
    /// Install this machine. It works only after a boot from the installer image, which runs it
    Install,
    /// Finish an installation. systemd does this
    FirstBoot,
}

fn main() -> ExitCode {
    let command = Arguments::parse().command;
    let done = match command {
        _ if !rustix::process::geteuid().is_root() => Err(anyhow::anyhow!("only root can run ev-machine")),
        Command::Unlock => unlock::all(),
        Command::Screen { watch: true } => screen::watch(),
        Command::Screen { watch: false } => screen::show(),
        Command::Install => install::run(),
        Command::FirstBoot => first_boot::run(),
    };
    done.map_or_else(
        |error| {
            terminal::say(&format!("Error: {error:#}"));
            ExitCode::FAILURE
        },
        |()| ExitCode::SUCCESS,
    )
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    #[test]
    fn the_man_page_has_each_command() {
        let page = include_str!("../../../packaging/man/ev-machine.8");
        for command in super::Arguments::command().get_subcommands() {
            assert!(page.contains(&format!(".It Ic {}", command.get_name())), "{}", command.get_name());
        }
    }
}
