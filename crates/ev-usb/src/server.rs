//! Answers the first message of each USB/IP connection. All later ones go to the kernel.
//!
//! | message | after version (2 bytes), code (2) and status (4), all big-endian |
//! |---|---|
//! | list | nothing. The answer has a count (4), and each device (312) |
//! | import | a name (32). If the answer's status is 0, it has the device (312) |

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, TcpListener, TcpStream};
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use rustix::net::sockopt;

use crate::devices::{self, Device};
use crate::shares::{NAME_BYTES, Name, Shares};

const PORT: u16 = 3240;
const VERSION: [u8; 2] = [0x01, 0x11];
const REQUEST: u8 = 0x80;
const IMPORT: u8 = 3;
const LIST: u8 = 5;
/// The statuses of an answer.
const OK: u8 = 0;
const BUSY: u8 = 2;
const FAILED: u8 = 3;
const NO_DEVICE: u8 = 4;
const PATH_BYTES: usize = 256;

/// A guest that has not sent its request within this time is dropped. Other guests wait meanwhile.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Time between two probes of an idle connection. A restarted guest refuses the next probe, which frees its device.
const PROBE_INTERVAL: Duration = Duration::from_secs(2);
/// A guest that is silent for this time loses its device.
const SILENCE_MS_MAX: u32 = 30_000;
/// Guests keep asking, and a memory card wears out. So the log gets each refusal once in this time, and at most this many.
const LOG_PAUSE: Duration = Duration::from_secs(600);
const LOGGED_MAX: usize = 32;

pub fn run(root: &Path) -> Result<()> {
    let listener =
        TcpListener::bind((Ipv6Addr::UNSPECIFIED, PORT)).or_else(|_| TcpListener::bind((Ipv4Addr::UNSPECIFIED, PORT)));
    let listener =
        listener.with_context(|| format!("cannot listen on TCP port {PORT}. If usbipd is running, stop it"))?;
    let mut logged: BTreeMap<String, Instant> = BTreeMap::new();
    loop {
        let (connection, from) = listener.accept().context("cannot accept a connection")?;
        let guest = from.ip().to_canonical();
        let Err(error) = answer(root, &connection, guest) else { continue };
        let line = format!("refused {guest}: {error:#}");
        logged.retain(|_, at| at.elapsed() < LOG_PAUSE);
        if logged.len() < LOGGED_MAX && !logged.contains_key(&line) {
            eprintln!("{line}");
            logged.insert(line, Instant::now());
        }
    }
}

fn answer(root: &Path, mut connection: &TcpStream, guest: IpAddr) -> Result<()> {
    let (mut shares, damaged) = Shares::below(root).all()?;
    shares.retain(|_, share| share.guest.to_canonical() == guest);
    ensure!(!shares.is_empty(), "{}", damaged.first().map_or("no device is shared with this address", String::as_str));
    watch(connection)?;
    let (all, deadline) = (devices::all(root)?, Instant::now() + REQUEST_TIMEOUT);
    let find = |name: &Name| all.iter().find(|device| shares.get(name).is_some_and(|share| share.is_of(device)));
    let [major, minor, kind, code, ..]: [u8; 8] = receive(connection, deadline)?;
    ensure!(
        [major, minor] == VERSION && kind == REQUEST && [IMPORT, LIST].contains(&code),
        "this is no request of USB/IP 1.1.1"
    );
    let reader = connection;
    let mut reply =
        |status: u8, body: &[u8]| connection.write_all(&[&VERSION[..], &[0, code, 0, 0, 0, status], body].concat());
    if code == LIST {
        let found: Vec<Vec<u8>> =
            shares.keys().filter_map(|name| Some(describe(name.as_str().as_bytes(), find(name)?))).collect();
        return Ok(reply(OK, &[u32::try_from(found.len())?.to_be_bytes().to_vec(), found.concat()].concat())?);
    }
    let asked: [u8; NAME_BYTES] = receive(reader, deadline)?;
    let name = String::from_utf8_lossy(asked.split(|byte| *byte == 0).next().unwrap_or_default());
    let Some(device) = name.parse().ok().as_ref().and_then(find) else {
        reply(NO_DEVICE, &[])?;
        bail!("{name:?} is not shared with this address, or is not in its socket. See: ev-usb list");
    };
    if device.is_attached() {
        return Ok(reply(BUSY, &[])?);
    }
    // The kernel would take a quiet device for a lost guest.
    reader.set_read_timeout(None)?;
    device.attach(reader).inspect_err(|_| drop(reply(FAILED, &[])))?;
    eprintln!("{guest} has attached {name}");
    Ok(reply(OK, &describe(&asked, device))?)
}

fn receive<const COUNT: usize>(mut connection: &TcpStream, deadline: Instant) -> Result<[u8; COUNT]> {
    let mut bytes = [0; COUNT];
    for byte in bytes.chunks_mut(1) {
        connection
            .set_read_timeout(Some(deadline.saturating_duration_since(Instant::now()).max(Duration::from_millis(1))))?;
        connection.read_exact(byte).context("its request is incomplete")?;
    }
    Ok(bytes)
}

fn watch(connection: &TcpStream) -> io::Result<()> {
    sockopt::set_socket_keepalive(connection, true)?;
    sockopt::set_tcp_keepidle(connection, PROBE_INTERVAL)?;
    sockopt::set_tcp_keepintvl(connection, PROBE_INTERVAL)?;
    sockopt::set_tcp_user_timeout(connection, SILENCE_MS_MAX)?;
    connection.set_nodelay(true)
}

fn describe(name: &[u8], device: &Device) -> Vec<u8> {
    let number = |attribute: &str, radix: u32| {
        u32::from_str_radix(&device.attribute(attribute), radix).unwrap_or(0).to_be_bytes()
    };
    // The values of Linux's `usb_device_speed`. Older guests know nothing above 5 Gbit/s.
    let speed: u32 = ["1.5", "12", "480"]
        .into_iter()
        .zip(1..)
        .find(|(mbit, _)| *mbit == device.attribute("speed"))
        .map_or(5, |(_, speed)| speed);
    let mut bytes = device.port.clone().into_bytes();
    bytes.resize(PATH_BYTES, 0);
    bytes.extend(name);
    bytes.resize(PATH_BYTES + NAME_BYTES, 0);
    bytes.extend([number("busnum", 10), number("devnum", 10), speed.to_be_bytes()].concat());
    ["idVendor", "idProduct", "bcdDevice"].iter().for_each(|word| bytes.extend(&number(word, 16)[2..]));
    bytes.extend(["bDeviceClass", "bDeviceSubClass", "bDeviceProtocol"].map(|byte| number(byte, 16)[3]));
    // No interfaces follow: the guest reads them from the device.
    bytes.extend([number("bConfigurationValue", 10)[3], number("bNumConfigurations", 10)[3], 0]);
    bytes
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn plug(root: &Path, bus: u8, socket: u8, model: &str) {
        let (port, links) = (format!("{bus}-{socket}"), root.join("sys/bus/usb/devices"));
        let folder = root.join(format!("sys/devices/controller/usb{bus}/{port}"));
        let _ = fs::remove_dir_all(root.join("sys"));
        [&folder, &links].iter().for_each(|one| fs::create_dir_all(one).unwrap());
        let facts =
            format!("bDeviceClass=00 busnum={bus} devpath={socket} idVendor=0529 idProduct={model} usbip_status=1");
        for (name, value) in facts.split(' ').filter_map(|fact| fact.split_once('=')) {
            fs::write(folder.join(name), value).unwrap();
        }
        std::os::unix::fs::symlink(folder, links.join(port)).unwrap();
    }

    /// The status of the answer. `None`: there is no answer.
    fn import(root: &Path, name: &str, guest: u8) -> Option<u8> {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        client.write_all(&[b"\x01\x11\x80\x03\0\0\0\0", format!("{name:\0<32}").as_bytes()].concat()).unwrap();
        let _ = answer(root, &listener.accept().unwrap().0, [192, 0, 2, guest].into());
        let mut head = [0; 8];
        client.read_exact(&mut head).ok().map(|()| head[7])
    }

    #[test]
    fn a_device_that_a_program_drives_is_not_taken_from_it() {
        let folder = tempfile::tempdir().unwrap();
        let root = folder.path();
        plug(root, 1, 2, "0001");
        let device = devices::all(root).unwrap().remove(0);
        device.check_unused().unwrap();
        let [interface, driver] =
            ["devices/1-2/1-2:1.0", "drivers/usbfs"].map(|one| root.join("sys/bus/usb").join(one));
        [&interface, &driver].iter().for_each(|one| fs::create_dir_all(one).unwrap());
        std::os::unix::fs::symlink(interface, driver.join("1-2:1.0")).unwrap();
        assert!(device.check_unused().unwrap_err().to_string().contains("a program of this machine"));
    }

    #[test]
    fn a_guest_gets_only_its_own_model_in_its_own_socket() {
        let folder = tempfile::tempdir().unwrap();
        let root = folder.path();
        for (name, number) in [("scale", 2), ("dongle", 1)] {
            plug(root, 1, number, "0001");
            let (all, guest) = (devices::all(root).unwrap(), [192, 0, 2, number].into());
            let share = crate::shares::Share { socket: all[0].socket.clone(), id: all[0].id.clone(), guest };
            Shares::below(root).save(&name.parse().unwrap(), &share).unwrap();
        }
        fs::write(root.join("etc/evenkeel/usb/damaged.toml"), "").unwrap();
        assert_eq!([1, 2, 3].map(|guest| import(root, "Dongle", guest)), [Some(OK), Some(NO_DEVICE), None]);
        assert_eq!(import(root, "../usb/dongle", 1), Some(NO_DEVICE));
        for (bus, socket, model, status) in [(3, 1, "0001", OK), (1, 2, "0001", NO_DEVICE), (1, 1, "0002", NO_DEVICE)] {
            plug(root, bus, socket, model);
            assert_eq!(import(root, "dongle", 1), Some(status), "{bus}-{socket} {model}");
        }
    }
}
