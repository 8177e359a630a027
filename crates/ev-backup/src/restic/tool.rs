//! Finds and runs the small programs that prepare restic's work.

use std::io::Read;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use super::listen;
use crate::failure::{Context, Result};
use crate::watchdog;

pub struct Ended {
    pub is_success: bool,
    pub output: Vec<u8>,
    pub messages: String,
}

pub fn find(program: &str) -> Option<PathBuf> {
    let folders = format!("{}:/usr/sbin:/sbin", watchdog::search_path());
    std::env::split_paths(&folders).map(|folder| folder.join(program)).find(|path| path.is_file())
}

pub fn run(command: &mut Command) -> Result<Ended> {
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = watchdog::spawn(command).context("start a program")?;
    let (mut pipe, errors) = child.stdout.take().zip(child.stderr.take()).expect("both are pipes");
    let (listener, mut output) = (std::thread::spawn(|| listen(errors, |_| false).0), Vec::new());
    pipe.read_to_end(&mut output).context("read the answer of a program")?;
    let messages = listener.join().expect("the listener does not panic");
    Ok(Ended { is_success: watchdog::wait(&mut child).context("wait for a program")?.success(), output, messages })
}
