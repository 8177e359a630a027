//! A test network for a pump: a bridge with the pump's TAP and another interface. The test sends and receives frames at
//! the other interface.

use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use ev_net::{Links, NicPump, NicPumpSpec, OutputHold, QemuEnd, Tap};
use ev_types::ids::MacAddress;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};
use tokio::time::timeout;

use super::{ip, patience};

pub const GUEST: MacAddress = MacAddress([0x52, 0x54, 0, 0, 0, 1]);
pub const PEER: MacAddress = MacAddress([0x52, 0x54, 0, 0, 0, 2]);

/// A frame with a number. Its experimental type distinguishes it from the kernel's own frames.
pub fn frame(from: MacAddress, number: u32, length: usize) -> Vec<u8> {
    let mut frame = vec![0xff; 6];
    frame.extend(from.0);
    frame.extend([0x88, 0xb5]);
    frame.extend(number.to_be_bytes());
    frame.resize(length, 0x5a);
    frame
}

pub struct Place {
    _folder: tempfile::TempDir,
    pub socket: PathBuf,
    pub tap: Tap,
    network: tokio::io::unix::AsyncFd<OwnedFd>,
    pub gate: Arc<AtomicBool>,
    pub hold: Arc<OutputHold>,
}

impl Place {
    pub async fn new() -> Self {
        let links = Links::open().unwrap();
        links.ensure_bridge("br0", 1500).await.unwrap();
        ip("link add up0 type veth peer name up1");
        for up in ["up0", "up1"] {
            // Without IPv6, the kernel sends no frames of its own here.
            let _ = std::fs::write(format!("/proc/sys/net/ipv6/conf/{up}/disable_ipv6"), "1");
        }
        ip("link set up1 up");
        links.attach_uplink("br0", "up0").await.unwrap();
        let tap = Tap::create("tap0").unwrap();
        links.plug(&tap, "br0", GUEST).await.unwrap();
        for port in ["up0", "tap0"] {
            until_forwarding(port).await;
        }
        let folder = tempfile::tempdir().unwrap();
        let socket = folder.path().join("nic.sock");
        Self {
            _folder: folder,
            socket,
            tap,
            network: packet_socket("up1"),
            gate: Arc::new(AtomicBool::new(true)),
            hold: OutputHold::new(),
        }
    }

    pub fn pump(&self) -> NicPump {
        NicPump::start(self.spec()).unwrap()
    }

    pub fn spec(&self) -> NicPumpSpec {
        let gate = Arc::clone(&self.gate);
        let gate = Arc::new(move || gate.load(Ordering::SeqCst));
        let (socket, tap) = (self.socket.clone(), self.tap.clone());
        NicPumpSpec {
            name: "nic-0".to_owned(),
            socket,
            connect: |path| {
                let stream = std::os::unix::net::UnixStream::connect(path)?;
                stream.set_nonblocking(true)?;
                Ok(QemuEnd::Stream(stream))
            },
            tap,
            mac: GUEST,
            gate,
            hold: Arc::clone(&self.hold),
            filter: Box::new(|_| true),
        }
    }

    /// Waits for a frame for which `wanted` returns a value, and returns that value.
    pub async fn seen<T>(&self, wanted: impl Fn(&[u8]) -> Option<T>) -> T {
        let wait = async {
            let mut bytes = vec![0; 65_536];
            loop {
                let mut ready = self.network.readable().await.unwrap();
                match rustix::net::recv(self.network.get_ref(), &mut bytes, rustix::net::RecvFlags::empty()) {
                    Ok((length, _)) => {
                        if let Some(found) = wanted(&bytes[..length]) {
                            return found;
                        }
                    }
                    Err(rustix::io::Errno::AGAIN) => ready.clear_ready(),
                    Err(error) => panic!("{error}"),
                }
            }
        };
        timeout(patience(), wait).await.expect("the frame did not come")
    }

    pub fn send(&self, frame: &[u8]) {
        rustix::net::send(self.network.get_ref(), frame, rustix::net::SendFlags::empty()).unwrap();
    }
}

/// The number in a frame that the test has sent as the guest. `None`: it is another frame.
pub fn number(frame: &[u8]) -> Option<u32> {
    let ours = frame.get(6..14)? == [&GUEST.0[..], &[0x88, 0xb5]].concat();
    ours.then(|| u32::from_be_bytes(frame[14..18].try_into().unwrap()))
}

fn packet_socket(interface: &str) -> tokio::io::unix::AsyncFd<OwnedFd> {
    let all = i32::from(u16::try_from(libc::ETH_P_ALL).unwrap().to_be());
    let flags = libc::SOCK_RAW | libc::SOCK_NONBLOCK | libc::SOCK_CLOEXEC;
    // SAFETY: all arguments are numbers.
    let raw = unsafe { libc::socket(libc::AF_PACKET, flags, all) };
    assert!(raw >= 0);
    // SAFETY: the descriptor was just opened, and nothing else owns it.
    let fd = unsafe { OwnedFd::from_raw_fd(raw) };
    // With large buffers, the socket loses no frame of a burst. It also accepts all frames while the kernel still
    // handles the first ones.
    rustix::net::sockopt::set_socket_recv_buffer_size_force(&fd, 64 << 20).unwrap();
    rustix::net::sockopt::set_socket_send_buffer_size_force(&fd, 64 << 20).unwrap();
    let name = std::ffi::CString::new(interface).unwrap();
    // SAFETY: the string is valid during the call.
    let index = unsafe { libc::if_nametoindex(name.as_ptr()) };
    // SAFETY: an all-zero `sockaddr_ll` is valid.
    let mut address: libc::sockaddr_ll = unsafe { std::mem::zeroed() };
    address.sll_family = u16::try_from(libc::AF_PACKET).unwrap();
    address.sll_protocol = u16::try_from(libc::ETH_P_ALL).unwrap().to_be();
    address.sll_ifindex = i32::try_from(index).unwrap();
    let length = u32::try_from(size_of::<libc::sockaddr_ll>()).unwrap();
    // SAFETY: the address is valid during the call and has this length.
    let bound = unsafe { libc::bind(fd.as_raw_fd(), std::ptr::from_ref(&address).cast(), length) };
    assert_eq!(bound, 0);
    // SAFETY: nothing else has this descriptor.
    unsafe { tokio::io::unix::AsyncFd::register(fd) }.unwrap()
}

pub async fn accept(listener: &UnixListener) -> UnixStream {
    timeout(patience(), listener.accept()).await.expect("the pump connects").unwrap().0
}

pub async fn send(qemu: &mut (impl AsyncWrite + Unpin), frame: &[u8]) {
    qemu.write_all(&u32::try_from(frame.len()).unwrap().to_be_bytes()).await.unwrap();
    qemu.write_all(frame).await.unwrap();
}

/// Waits until QEMU receives a frame of the test, and returns its number.
pub async fn receive(qemu: &mut (impl AsyncRead + Unpin)) -> u32 {
    let wait = async {
        loop {
            let mut length = [0; 4];
            qemu.read_exact(&mut length).await.unwrap();
            let mut frame = vec![0; usize::try_from(u32::from_be_bytes(length)).unwrap()];
            qemu.read_exact(&mut frame).await.unwrap();
            if frame[12..14] == [0x88, 0xb5] {
                return u32::from_be_bytes(frame[14..18].try_into().unwrap());
            }
        }
    };
    timeout(patience(), wait).await.expect("QEMU got no frame")
}

pub async fn until(what: &str, condition: impl Fn() -> bool) {
    let wait = async {
        while !condition() {
            tokio::time::sleep(std::time::Duration::from_millis(2)).await;
        }
    };
    timeout(patience(), wait).await.unwrap_or_else(|_| panic!("waited too long for {what}"));
}

/// A port of a bridge forwards frames only some time after it was switched on.
pub async fn until_forwarding(port: &str) {
    until("the port", || ip(&format!("-d link show {port}")).contains(" state forwarding ")).await;
}
