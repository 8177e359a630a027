//! `ev`: the command line of a pool.

mod args;
mod command;
mod connect;
mod exit;
mod help;
mod output;
mod plain;
mod progress;
mod secret;
mod stream;
mod terminal;
mod wait;

fn main() -> std::process::ExitCode {
    exit::report(command::run(help::parse()))
}
