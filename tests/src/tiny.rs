//! A client of the tiny guest's program; `guests/tiny/src/main.rs` has the protocol.

use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use ev_pace::deadline;
use rustix::net::sockopt;

use crate::client::ClientError;
use crate::load::Service;

/// Where its program listens.
pub(crate) const PORT: u16 = 7000;
/// What a test may fill of a 256 MiB disk while a load writes to it, in MiB: where it begins, and how much. It is for whoever fills it
/// alone: the load's slots, one for each write, begin at the other end.
pub const BESIDE_LOAD: (u64, u64) = (192, 64);
/// As in `guests/tiny/src/record.rs`.
const SLOTS_PER_MIB: u64 = 256;
/// A guest whose host dies says nothing any more; then the client has to try again.
const ANSWER_LIMIT: Duration = Duration::from_secs(1);
/// Slots that are asked for without waiting for each answer: at Level 3 every answer waits for a checkpoint.
const ASKED_AT_ONCE: usize = 64;
/// Filling and checking take as long as the disk does.
const BULK_LIMIT: Duration = Duration::from_secs(120);

/// One connection to a tiny guest.
#[derive(Debug)]
pub struct TinyGuest {
    reader: BufReader<TcpStream>,
}

impl TinyGuest {
    /// Connects to the guest at that address. To be called in the client's network: see [`crate::in_client`].
    pub fn connect(address: &str) -> Result<Self, ClientError> {
        let address = SocketAddr::new(address.parse().expect("an address"), PORT);
        let stream = TcpStream::connect_timeout(&address, deadline(ANSWER_LIMIT))?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(deadline(ANSWER_LIMIT)))?;
        stream.set_write_timeout(Some(deadline(ANSWER_LIMIT)))?;
        Ok(Self { reader: BufReader::new(stream) })
    }

    /// The same with a connection that outlasts a takeover.
    pub fn connect_patiently(address: &str) -> Result<Self, ClientError> {
        let guest = Self::connect(address)?;
        guest.reader.get_ref().set_read_timeout(Some(deadline(BULK_LIMIT)))?;
        Ok(guest)
    }

    /// The same, for measuring how long the guest stands still. TCP then repeats a lost request at even intervals.
    /// Otherwise it doubles them, and a standstill of 1.2 s can look like one of 2.7 s.
    pub fn connect_eagerly(address: &str) -> Result<Self, ClientError> {
        let guest = Self::connect_patiently(address)?;
        let socket = guest.reader.get_ref();
        // With BBR, Linux ignores the second option.
        sockopt::set_tcp_congestion(socket, "reno").map_err(std::io::Error::from)?;
        sockopt::set_tcp_thin_linear_timeouts(socket, true).map_err(std::io::Error::from)?;
        Ok(guest)
    }

    /// Sends one command, returns the answer's words.
    pub fn call(&mut self, command: &str) -> Result<Vec<String>, ClientError> {
        // In one packet. `writeln!` would send two, and at Level 3 the guest's acknowledgement of the first one takes a checkpoint.
        self.reader.get_mut().write_all(format!("{command}\n").as_bytes())?;
        self.answer()
    }

    fn answer(&mut self) -> Result<Vec<String>, ClientError> {
        let mut line = String::new();
        if self.reader.read_line(&mut line)? == 0 {
            return Err(std::io::Error::from(std::io::ErrorKind::UnexpectedEof).into());
        }
        Ok(line.split_whitespace().map(str::to_owned).collect())
    }

    /// The same, and the answer must begin with `expected`.
    fn expect(&mut self, command: &str, expected: &str) -> Result<Vec<String>, ClientError> {
        let answer = self.call(command)?;
        if answer.first().is_some_and(|word| word == expected) {
            return Ok(answer);
        }
        Err(ClientError::Answer { command: command.to_owned(), answer: answer.join(" ") })
    }

    /// Identity of this boot: another after every restart of the guest.
    pub fn boot_id(&mut self) -> Result<String, ClientError> {
        self.expect("ping", "pong").map(|answer| answer[1].clone())
    }

    /// Has the guest restart itself. It does not answer.
    pub fn reboot(&mut self) -> Result<(), ClientError> {
        writeln!(self.reader.get_mut(), "reboot").map_err(ClientError::from)
    }

    /// Pages that the guest has verified, by its own count.
    pub fn memory_pages(&mut self) -> Result<u64, ClientError> {
        let answer = self.expect("memory", "memory")?;
        let pages = answer.get(3).and_then(|pages| pages.parse().ok());
        pages.ok_or_else(|| ClientError::Answer { command: "memory".to_owned(), answer: answer.join(" ") })
    }

    /// The value in a slot, `None` if it was never written.
    pub fn read(&mut self, slot: u64) -> Result<Option<u64>, ClientError> {
        let command = format!("read {slot}");
        let answer = self.call(&command)?;
        value_in(&answer).ok_or_else(|| ClientError::Answer { command, answer: answer.join(" ") })
    }

    /// The values in the first `count` slots, each as [`Self::read`] gives it. `None`: the slot is damaged.
    pub fn read_slots(&mut self, count: u64) -> Result<Vec<Option<Option<u64>>>, ClientError> {
        let mut values = Vec::new();
        for first in (0..count).step_by(ASKED_AT_ONCE) {
            let slots = (first..count).take(ASKED_AT_ONCE);
            let commands: String = slots.clone().map(|slot| format!("read {slot}\n")).collect();
            self.reader.get_mut().write_all(commands.as_bytes())?;
            for _ in slots {
                values.push(value_in(&self.answer()?));
            }
        }
        Ok(values)
    }

    /// Returns when the value is flushed to the slot.
    pub fn write_slot(&mut self, slot: u64, value: u64) -> Result<(), ClientError> {
        self.expect(&format!("write {slot} {value}"), "written").map(drop)
    }

    /// Fills `count` MiB from `first` MiB on with the seed's bytes; they are flushed when this returns.
    pub fn fill(&mut self, first: u64, count: u64, seed: u64) -> Result<(), ClientError> {
        self.bulk(|guest| guest.expect(&format!("fill {first} {count} {seed}"), "filled").map(|_| ()))
    }

    /// Whether they are still there.
    pub fn check(&mut self, first: u64, count: u64, seed: u64) -> Result<(), ClientError> {
        self.bulk(|guest| guest.expect(&format!("check {first} {count} {seed}"), "same").map(|_| ()))
    }

    /// Gives UEFI a boot entry with this number and description.
    pub fn write_boot_entry(&mut self, number: u16, description: &str) -> Result<(), ClientError> {
        self.expect(&format!("entry {number} {description}"), "entry").map(|_| ())
    }

    /// The description of UEFI's boot entry with this number.
    pub fn boot_entry(&mut self, number: u16) -> Result<String, ClientError> {
        self.expect(&format!("entry {number}"), "entry").map(|answer| answer[2..].join(" "))
    }

    fn bulk<T>(&mut self, work: impl FnOnce(&mut Self) -> Result<T, ClientError>) -> Result<T, ClientError> {
        self.reader.get_ref().set_read_timeout(Some(deadline(BULK_LIMIT)))?;
        let result = work(self);
        self.reader.get_ref().set_read_timeout(Some(deadline(ANSWER_LIMIT)))?;
        result
    }
}

/// What an answer says of a slot; `None`: the record is damaged, or it is another answer.
fn value_in(answer: &[String]) -> Option<Option<u64>> {
    match (answer.first().map(String::as_str), answer.get(2).and_then(|value| value.parse().ok())) {
        (Some("record"), Some(value)) => Some(Some(value)),
        (Some("empty"), None) => Some(None),
        _ => None,
    }
}

/// Number `n` is the record with value `n` in slot `n`; damage in a slot that was never acknowledged is nobody's loss.
impl Service for TinyGuest {
    fn write(&mut self, number: u64) -> Result<(), ClientError> {
        assert!(
            number < BESIDE_LOAD.0 * SLOTS_PER_MIB,
            "a load of {number} writes comes to what others fill: end it earlier"
        );
        self.write_slot(number, number)
    }

    fn missing(&mut self, acknowledged: u64) -> Result<Vec<u64>, ClientError> {
        let found = (0..).zip(self.read_slots(acknowledged)?);
        Ok(found.filter(|(number, value)| *value != Some(Some(*number))).map(|(number, _)| number).collect())
    }
}

/// The service of the tiny guest for a load that lasts for minutes. At full speed, its writes would soon fill the disk.
#[derive(Debug)]
pub struct Unhurried(pub TinyGuest);

impl Unhurried {
    /// At this pace, the writes fill a guest's disk of 256 MiB only after half an hour.
    const PAUSE: Duration = Duration::from_millis(40);
}

impl Service for Unhurried {
    fn write(&mut self, number: u64) -> Result<(), ClientError> {
        std::thread::sleep(Self::PAUSE);
        self.0.write(number)
    }

    fn missing(&mut self, acknowledged: u64) -> Result<Vec<u64>, ClientError> {
        self.0.missing(acknowledged)
    }
}
