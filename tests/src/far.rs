//! Puts a server far away. Many kernels can't delay packets, so a relay in its namespace delays the data of each connection.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use ev_lab::{Lab, Network};

use crate::client::enter;

const QUORUM_PORT: u16 = 7412;
const RELAY_PORT: u16 = 17412;

/// While this exists, each round trip to the server takes longer.
#[derive(Debug)]
pub struct Far {
    namespace: String,
    is_over: Arc<AtomicBool>,
}

impl Far {
    pub(crate) const ALL: &str = "0.0.0.0/0";

    /// # Panics
    /// If the machine is off, or its kernel can't redirect connections.
    pub fn by(lab: &Lab, server: &str, delay: Duration) -> Self {
        let far = Self::at_port(lab, server, QUORUM_PORT, delay);
        // Its connections must be made again.
        lab.kill_program(server, "ev-quorumd").expect("the machine is on");
        far
    }

    /// Delays the new connections to one port of a machine.
    ///
    /// # Panics
    /// As [`Self::by`].
    pub fn at_port(lab: &Lab, server: &str, port: u16, delay: Duration) -> Self {
        Self::for_clients(lab, Self::ALL, (server, port), delay)
    }

    /// The same for the clients with one address, or in one network.
    pub(crate) fn for_clients(lab: &Lab, clients: &str, (server, port): (&str, u16), delay: Duration) -> Self {
        let node = lab.plan().node(server).expect("a machine of the lab");
        let address = node.address(Network::Management).expect("it has an address");
        let far = Self { namespace: lab.plan().namespace(node), is_over: Arc::default() };
        let (namespace, is_over) = (far.namespace.clone(), Arc::clone(&far.is_over));
        std::thread::spawn(move || {
            enter(&namespace);
            relay(address, port, delay, &is_over);
        });
        let rules = format!(
            "add table ip far; add chain ip far in {{ type nat hook prerouting priority 0; }}; \
             add rule ip far in ip saddr {clients} tcp dport {port} redirect to {RELAY_PORT}"
        );
        assert!(far.nft(&rules), "the connections are redirected");
        far
    }

    fn nft(&self, rules: &str) -> bool {
        let mut command = std::process::Command::new("ip");
        command.args(["netns", "exec", &self.namespace, "nft", rules]).status().is_ok_and(|status| status.success())
    }
}

impl Drop for Far {
    fn drop(&mut self) {
        self.nft("delete table ip far");
        self.is_over.store(true, Ordering::Release);
    }
}

fn relay(address: Ipv4Addr, port: u16, delay: Duration, is_over: &Arc<AtomicBool>) {
    let listener = TcpListener::bind((address, RELAY_PORT)).expect("the port is free");
    listener.set_nonblocking(true).expect("it is a socket");
    while !is_over.load(Ordering::Acquire) {
        let Ok((near, _)) = listener.accept() else {
            std::thread::sleep(Duration::from_millis(2));
            continue;
        };
        let Ok(far) = TcpStream::connect((address, port)) else { continue };
        let other = |stream: &TcpStream| stream.set_nodelay(true).and_then(|()| stream.try_clone()).expect("a socket");
        pass_on(other(&near), other(&far), delay / 2, Arc::clone(is_over));
        pass_on(far, near, delay / 2, Arc::clone(is_over));
    }
}

fn pass_on(mut from: TcpStream, mut to: TcpStream, delay: Duration, is_over: Arc<AtomicBool>) {
    let (queue, waiting) = mpsc::channel::<(Instant, Vec<u8>)>();
    std::thread::spawn(move || {
        let mut bytes = [0; 16 << 10];
        while let Ok(count @ 1..) = from.read(&mut bytes)
            && !is_over.load(Ordering::Acquire)
            && queue.send((Instant::now() + delay, bytes[..count].to_vec())).is_ok()
        {}
    });
    std::thread::spawn(move || {
        // It ends when either side has.
        let _ = waiting.into_iter().try_for_each(|(due, bytes)| {
            std::thread::sleep(due.saturating_duration_since(Instant::now()));
            to.write_all(&bytes)
        });
        let _ = to.shutdown(Shutdown::Both);
    });
}
