//! Commands of the test client, each answered with one line.

use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use rustix::system::{RebootCommand, reboot};

use crate::disk::Disk;
use crate::firmware;
use crate::memory::Verified;
use crate::record::{self, Content};
use crate::{chips, setup, speed};

/// What all connections share.
#[derive(Debug)]
pub struct Service {
    boot_id: String,
    disk: Option<Disk>,
    pings: AtomicU64,
    verified: Arc<Verified>,
}

/// Why a command got no proper answer.
#[derive(Debug, thiserror::Error)]
enum CommandError {
    #[error("unknown command; see the table in guests/tiny/src/main.rs")]
    Unknown,
    #[error("not a number: {0}")]
    Number(#[from] std::num::ParseIntError),
    #[error("the guest has no disk; give it one")]
    NoDisk,
    #[error("the check sum of this message is {0}; it was altered on its way")]
    Altered(u64),
    #[error("disk or firmware: {0}")]
    File(#[from] std::io::Error),
    #[error("could not: {0}")]
    System(#[from] rustix::io::Errno),
}

/// Takes connections for ever, each with a thread of its own.
pub fn serve(listener: &TcpListener, service: &Arc<Service>) {
    for stream in listener.incoming() {
        match stream {
            Ok(stream) => {
                let service = Arc::clone(service);
                std::thread::spawn(move || service.converse(stream));
            }
            Err(error) => println!("EVENKEEL-GUEST could not take a connection: {error}"),
        }
    }
}

impl Service {
    pub fn new(boot_id: String, disk: Option<Disk>, verified: Arc<Verified>) -> Self {
        Self { boot_id, disk, pings: AtomicU64::new(0), verified }
    }

    /// Answers one client until it goes.
    fn converse(&self, stream: TcpStream) {
        let _ = stream.set_nodelay(true);
        let Ok(mut writer) = stream.try_clone() else { return };
        let mut echoes = 0;
        for line in BufReader::new(stream).lines() {
            let Ok(line) = line else { return };
            let answer = self.answer(&line, &mut echoes).unwrap_or_else(|error| format!("error {error}"));
            // In one piece: each write is a frame of its own.
            if writer.write_all(format!("{answer}\n").as_bytes()).is_err() {
                return;
            }
        }
    }

    fn answer(&self, line: &str, echoes: &mut u64) -> Result<String, CommandError> {
        let words: Vec<&str> = line.split_whitespace().collect();
        Ok(match words[..] {
            ["echo", number, sum, text] => {
                let found = record::checksum(&[number.as_bytes(), text.as_bytes()]);
                if found != sum.parse()? {
                    return Err(CommandError::Altered(found));
                }
                *echoes += 1;
                format!("echo {number} {echoes} {sum} {text}")
            }
            ["memory"] => format!("memory {}", self.verified.words()),
            ["ping"] => format!("pong {} {}", self.boot_id, self.pings.fetch_add(1, Ordering::Relaxed) + 1),
            ["clock"] => format!("clock {}", UNIX_EPOCH.elapsed().unwrap_or_default().as_micros()),
            ["levels"] => format!("levels {}", setup::processor_levels()?.join(" ")),
            ["size"] => format!("size {}", self.disk()?.size()?),
            ["write", slot, value] => {
                self.disk()?.write_record(slot.parse()?, value.parse()?)?;
                format!("written {slot} {value}")
            }
            ["read", slot] => found(slot, &self.disk()?.read_record(slot.parse()?)?),
            ["on", disk, "write", slot, value] => {
                Disk::named(disk)?.write_record(slot.parse()?, value.parse()?)?;
                format!("written {slot} {value}")
            }
            ["on", disk, "read", slot] => found(slot, &Disk::named(disk)?.read_record(slot.parse()?)?),
            ["devices"] => {
                let disks = setup::devices("/sys/block", &["vd", "sd"])?;
                format!("devices {disks} {}", setup::devices("/sys/class/net", &["eth"])?)
            }
            ["eject", disk] => {
                setup::eject(disk)?;
                format!("ejected {disk}")
            }
            ["address", nic, address] => {
                setup::add_address(nic, address)?;
                format!("address {nic} {address}")
            }
            ["fill", first, count, seed] => {
                self.disk()?.fill(first.parse()?, count.parse()?, seed.parse()?)?;
                format!("filled {first} {count}")
            }
            ["check", first, count, seed] => {
                match self.disk()?.check(first.parse()?, count.parse()?, seed.parse()?)? {
                    None => format!("same {first} {count}"),
                    Some(offset) => format!("differs {offset}"),
                }
            }
            ["entry", number, text] => {
                firmware::write_entry(number.parse()?, text)?;
                format!("entry {number} {text}")
            }
            ["entry", number] => match firmware::read_entry(number.parse()?)? {
                Some(text) => format!("entry {number} {text}"),
                None => format!("none {number}"),
            },
            ["speed", "memory", ms] => format!("speed {}", speed::memory(Duration::from_millis(ms.parse()?))),
            ["speed", kind @ ("read" | "write"), kib, threads, ms] => {
                let time = Duration::from_millis(ms.parse()?);
                format!("speed {}", speed::disk(self.disk()?, kind == "write", kib.parse()?, threads.parse()?, time)?)
            }
            ["tpm", command] => format!("tpm {}", chips::ask_tpm(command)?),
            ["watchdog", "starve"] => chips::starve_watchdog(),
            ["watchdog", seconds] => chips::feed_watchdog(seconds.parse()?).map(|()| format!("watchdog {seconds}"))?,
            ["shell", ref command @ ..] => format!("shell {}", shell(&command.join(" "))?),
            ["reboot"] => end(RebootCommand::Restart)?,
            ["poweroff"] => end(RebootCommand::PowerOff)?,
            _ => return Err(CommandError::Unknown),
        })
    }

    fn disk(&self) -> Result<&Disk, CommandError> {
        self.disk.as_ref().ok_or(CommandError::NoDisk)
    }
}

/// What a command prints, in one line.
fn shell(command: &str) -> std::io::Result<String> {
    let printed = Command::new("/bin/busybox").args(["sh", "-c", command]).output()?;
    Ok(String::from_utf8_lossy(&[printed.stdout, printed.stderr].concat()).replace('\n', " "))
}

/// What is in a slot.
fn found(slot: &str, content: &Content) -> String {
    match content {
        Content::Record { value, .. } => format!("record {slot} {value}"),
        Content::Empty => format!("empty {slot}"),
        Content::Damaged => format!("damaged {slot}"),
    }
}

fn end(command: RebootCommand) -> Result<String, CommandError> {
    rustix::fs::sync();
    reboot(command)?;
    Ok("ending".to_owned())
}
