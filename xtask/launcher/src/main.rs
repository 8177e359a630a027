//! Builds and starts `xtask`. `cargo xtask` runs this program, which has no dependencies, so that it is there within seconds.
//!
//! With `cargo run --quiet`, the first build of `xtask` would show nothing for minutes. Without `--quiet`, Cargo would print two
//! extra lines before every command.

use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};
use std::time::Duration;

/// A build that takes longer is announced.
const QUIET_MAX: Duration = Duration::from_secs(2);

fn main() -> ExitCode {
    let program = std::env::current_exe().expect("a running program has a path").with_file_name("xtask");
    let mut build = without_package(Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into())));
    build.args(["build", "--workspace", "--bin", "xtask", "--example", "test-features"]);
    if program.exists() {
        build.arg("--quiet");
        std::thread::spawn(|| {
            std::thread::sleep(QUIET_MAX);
            eprintln!("==> building xtask again, or waiting for another cargo to finish");
        });
    } else {
        eprintln!("==> building xtask, which runs everything else (usually 30 s)");
    }
    match build.status() {
        Ok(status) if status.success() => {}
        Ok(_) => return ExitCode::FAILURE,
        Err(error) => {
            eprintln!("error: could not start cargo: {error}");
            return ExitCode::FAILURE;
        }
    }
    let error = without_package(Command::new(&program)).args(std::env::args_os().skip(1)).exec();
    eprintln!("error: could not start {}: {error}", program.display());
    ExitCode::FAILURE
}

/// Removes what `cargo run` says about this package from the environment. Crates such as ring are built again when it changes, so
/// `cargo build` and `cargo xtask` would undo each other's work.
fn without_package(mut command: Command) -> Command {
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            command.env_remove(&name);
        }
    }
    command
}
