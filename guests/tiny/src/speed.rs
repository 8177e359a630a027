//! Loads that measure the guest's speed. The client measures the time.

use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::time::{Duration, Instant};

use crate::disk::Disk;
use crate::setup::parameter;

/// A client that sends `s` first gets bytes until it leaves. All that other clients send is read and dropped.
const STREAM_PORT: u16 = 7001;
const STREAM_BYTES: usize = 64 << 10;
const MEMORY_WORDS: usize = (256 << 20) / size_of::<u64>();

/// With the kernel parameter `ev.datagrams=ADDRESS:PORT`, the guest also sends numbered datagrams there without end.
pub fn start(command_line: &str) {
    if let Some(to) = parameter(command_line, "ev.datagrams").map(str::to_owned) {
        std::thread::spawn(move || send_datagrams(&to));
    }
    let Ok(listener) = TcpListener::bind(("0.0.0.0", STREAM_PORT)) else { return };
    std::thread::spawn(move || listener.incoming().flatten().for_each(|client| drop(stream(client))));
}

fn send_datagrams(to: &str) -> io::Result<()> {
    let socket = UdpSocket::bind("0.0.0.0:0")?;
    socket.set_broadcast(true)?;
    for number in 0_u64.. {
        socket.send_to([number.to_be_bytes(); 175].as_flattened(), to)?;
        if number.is_multiple_of(10) {
            std::thread::sleep(Duration::from_millis(5));
        }
    }
    Ok(())
}

fn stream(mut client: TcpStream) -> io::Result<()> {
    let mut bytes = vec![0; STREAM_BYTES];
    client.read_exact(&mut bytes[..1])?;
    if bytes[0] == b's' {
        loop {
            client.write_all(&bytes)?;
        }
    }
    while client.read(&mut bytes)? > 0 {}
    Ok(())
}

fn random(state: &mut u64) -> u64 {
    *state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
    *state >> 33
}

/// Reads or writes blocks at random places on several threads, and returns how many.
pub fn disk(disk: &Disk, writes: bool, block_kib: usize, threads: u64, time: Duration) -> io::Result<u64> {
    let (end, blocks) = (Instant::now() + time, (disk.size()? >> 10) / u64::try_from(block_kib.max(1)).unwrap_or(1));
    let work = |mut state: u64| {
        let places = std::iter::from_fn(move || (Instant::now() < end).then(|| random(&mut state) % blocks.max(1)));
        disk.move_blocks(writes, block_kib << 10, places)
    };
    std::thread::scope(|scope| {
        let threads: Vec<_> = (0..threads).map(|seed| scope.spawn(move || work(seed))).collect();
        threads.into_iter().map(|thread| thread.join().unwrap_or_else(|_| Err(io::ErrorKind::Other.into()))).sum()
    })
}

/// Changes words at random places of 256 MiB, and returns how many thousands. It takes the memory before the time begins.
pub fn memory(time: Duration) -> u64 {
    let (mut words, mut state, mut thousands) = (vec![1_u64; MEMORY_WORDS], 0, 0);
    let end = Instant::now() + time;
    while Instant::now() < end {
        for _ in 0..10_000 {
            words[usize::try_from(random(&mut state)).unwrap_or(0) % MEMORY_WORDS] += 1;
        }
        thousands += 10;
    }
    std::hint::black_box(words);
    thousands
}
