//! Servers in the lab that receive the pool's alerts and backups.

use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::time::Duration;

use ev_lab::{Lab, Network};
use tempfile::TempDir;

use crate::guests::{net_snmp, programs};
use crate::wait::eventually;

const PROGRAMS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../crates/ev-notify/tests");
const LIMIT: Duration = Duration::from_secs(60);

/// A program that takes messages and keeps them in files. Its functions panic if the lab does not work.
#[derive(Debug)]
pub struct Server {
    program: Child,
    folder: TempDir,
}

impl Server {
    /// The machine on which the servers run. All hosts reach it.
    pub const MACHINE: &str = "q1";

    /// `program` is one of the test servers of `ev-notify`.
    pub fn start(lab: &Lab, program: &str, kind: &str, port: u16, more: &[&str]) -> Self {
        Self::start_in(
            tempfile::tempdir().expect("a folder"),
            lab,
            program,
            &[&[kind, &Self::at(lab, port)], more].concat(),
        )
    }

    /// Plays a chat or a pager. `answer` is the status and the text of each answer.
    pub fn chat(lab: &Lab, port: u16, answer: &str) -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        std::fs::write(folder.path().join("answer"), answer).expect("the folder can be written");
        Self::start_in(folder, lab, "hook_server.py", &["http", &Self::at(lab, port), "", "0"])
    }

    fn start_in(folder: TempDir, lab: &Lab, program: &str, arguments: &[&str]) -> Self {
        let mut command = lab.command(Self::MACHINE, "/usr/bin/python3").expect("the machine runs");
        command.arg(Path::new(PROGRAMS).join(program)).arg(folder.path()).args(arguments);
        let program = command.stdin(Stdio::null()).spawn().expect("the server starts");
        eventually("the server", LIMIT, || if folder.path().join("up").exists() { Ok(()) } else { Err("not up") });
        Self { program, folder }
    }

    /// Net-snmp's receiver, which prints each trap.
    pub fn traps(lab: &Lab) -> Self {
        let net_snmp = net_snmp();
        let folder = tempfile::tempdir().expect("a folder");
        let config = folder.path().join("snmptrapd.conf");
        std::fs::write(&config, "authCommunity log house\n").expect("the folder can be written");
        let log = std::fs::File::create(folder.path().join("traps.log")).expect("the folder can be written");
        let root = net_snmp.join("root/usr");
        let mut command =
            lab.command(Self::MACHINE, root.join("sbin/snmptrapd").to_str().expect("text")).expect("the machine runs");
        command
            .env("LD_LIBRARY_PATH", root.join("lib/x86_64-linux-gnu"))
            .env("MIBDIRS", net_snmp.join("mibs"))
            .env("SNMP_PERSISTENT_DIR", folder.path())
            .args(["-f", "-Lo", "-C", "-n", "-c"])
            .arg(config)
            .arg(format!("udp:{}", Self::at(lab, 1162)))
            .stdin(Stdio::null())
            .stderr(log.try_clone().expect("it can be shared"))
            .stdout(log);
        let server = Self { program: command.spawn().expect("it starts"), folder };
        let is_up = || server.messages().iter().any(|text| text.contains("NET-SNMP version"));
        eventually("snmptrapd", LIMIT, || if is_up() { Ok(()) } else { Err(server.messages().concat()) });
        server
    }

    /// Serves a repository of restic by its REST protocol.
    pub fn restic(lab: &Lab, repository: &Path, port: u16) -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let rclone = programs().with_file_name("backup-servers/usr/bin/rclone");
        let mut command = lab.command(Self::MACHINE, rclone.to_str().expect("text")).expect("the machine runs");
        command.args(["serve", "restic", "--addr", &Self::at(lab, port), "--log-file"]);
        command.arg(folder.path().join("rclone.log")).arg(repository).stdin(Stdio::null());
        let server = Self { program: command.spawn().expect("it starts"), folder };
        let is_up = || server.messages().iter().any(|text| text.contains("Serving restic"));
        eventually("rclone", LIMIT, || if is_up() { Ok(()) } else { Err(server.messages().concat()) });
        server
    }

    /// `ADDRESS:PORT` of a server.
    pub fn at(lab: &Lab, port: u16) -> String {
        let node = lab.plan().node(Self::MACHINE).expect("it is in the lab");
        format!("{}:{port}", node.address(Network::Management).expect("it has one"))
    }

    /// The text of each message, the newest last.
    pub fn messages(&self) -> Vec<String> {
        let files = std::fs::read_dir(self.folder.path()).expect("the folder is there");
        let kept =
            |path: &PathBuf| path.extension().is_some_and(|kind| kind == "json" || kind == "mail" || kind == "log");
        let mut files: Vec<PathBuf> = files.map(|entry| entry.expect("it is there").path()).filter(kept).collect();
        files.sort_by_key(|path| path.file_stem().and_then(|stem| stem.to_str()?.parse::<u64>().ok()));
        files.iter().map(|path| std::fs::read_to_string(path).expect("it is text")).collect()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.program.kill();
        let _ = self.program.wait();
    }
}
