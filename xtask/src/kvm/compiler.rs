//! Keeps a compiler busy beside a test, as other work on a host would.

use std::process::{Command, Stdio};
use std::sync::mpsc::{Sender, TryRecvError, channel};
use std::thread::JoinHandle;

use anyhow::{Context, Result, anyhow, ensure};

use crate::run::workspace;

/// Compiles one small crate again and again, until this is stopped or dropped.
#[derive(Debug)]
pub struct BusyCompiler {
    running: Sender<()>,
    thread: JoinHandle<Result<()>>,
}

impl BusyCompiler {
    pub fn start() -> Result<Self> {
        let folder = tempfile::tempdir().context("making a temporary folder")?;
        let (running, is_running) = channel();
        let thread = std::thread::spawn(move || {
            while is_running.try_recv() == Err(TryRecvError::Empty) {
                // This crate has no dependencies, and optimising across the standard library takes seconds.
                let mut rustc = Command::new("rustc");
                rustc.args(["--edition", "2024", "-C", "opt-level=3", "-C", "lto", "xtask/launcher/src/main.rs"]);
                rustc.arg("--out-dir").arg(folder.path()).current_dir(workspace()).stdin(Stdio::null());
                ensure!(rustc.status().context("starting rustc")?.success(), "the compiler beside the test failed");
            }
            Ok(())
        });
        Ok(Self { running, thread })
    }

    /// Fails if the compiler did not run all the time.
    pub fn stop(self) -> Result<()> {
        drop(self.running);
        self.thread.join().map_err(|_| anyhow!("the thread of the compiler panicked"))?
    }
}
