//! Reads and writes a part of the firmware disk over NBD. Like QEMU, the TPM waits for a server that is away.

use std::io::{self, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::time::Duration;

use ev_types::vm::TPM_AREA_BYTES;

const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// How long the start of a guest waits for each answer about its variables.
const VARIABLES_TIMEOUT: Duration = Duration::from_secs(30);

/// From the NBD protocol: the fixed handshake without padding, then the default export by `NBD_OPT_EXPORT_NAME`.
const CLIENT_HELLO: &[u8] = b"\0\0\0\x03IHAVEOPT\0\0\0\x01\0\0\0\0";
const REQUEST_MAGIC: u32 = 0x2560_9513;
/// The flags and the type of a request. The server answers a write when it is durable.
const READ: u32 = 0;
const WRITE_WITH_FUA: u32 = 0x0001_0001;

pub struct Area {
    socket: PathBuf,
    /// Where the area begins on the disk.
    offset: u64,
    bytes: u64,
    timeout: Option<Duration>,
    stream: Option<UnixStream>,
}

impl Area {
    pub fn new(socket: PathBuf, offset: u64) -> Self {
        Self { socket, offset, bytes: TPM_AREA_BYTES, timeout: None, stream: None }
    }

    pub fn of_variables(socket: PathBuf, bytes: u64) -> Self {
        Self { socket, offset: 0, bytes, timeout: Some(VARIABLES_TIMEOUT), stream: None }
    }

    pub fn try_read(&mut self) -> io::Result<Vec<u8>> {
        let mut area = vec![0; usize::try_from(self.bytes).map_err(io::Error::other)?];
        self.request(READ, 0, &mut area).map(|()| area)
    }

    pub fn try_write(&mut self, at: u64, bytes: &mut [u8]) -> io::Result<()> {
        self.request(WRITE_WITH_FUA, at, bytes)
    }

    pub fn read(&mut self) -> Vec<u8> {
        let mut area = vec![0; usize::try_from(TPM_AREA_BYTES).unwrap_or_default()];
        self.insist(READ, 0, &mut area);
        area
    }

    /// Returns when the bytes are durable on each good replica.
    pub fn write(&mut self, at: u64, bytes: &mut [u8]) {
        self.insist(WRITE_WITH_FUA, at, bytes);
    }

    fn insist(&mut self, kind: u32, at: u64, bytes: &mut [u8]) {
        let mut failures = 0_u64;
        while let Err(error) = self.request(kind, at, bytes) {
            failures += 1;
            // The first failure only shows that the server was replaced.
            if failures == 2 {
                eprintln!("the TPM waits for its disk: {error}");
            }
            if failures > 1 {
                std::thread::sleep(RETRY_PAUSE);
            }
        }
    }

    fn connect(&self) -> io::Result<UnixStream> {
        let mut stream = UnixStream::connect(&self.socket)?;
        stream.set_read_timeout(self.timeout)?;
        stream.set_write_timeout(self.timeout)?;
        let (mut greeting, mut export) = ([0; 18], [0; 10]);
        stream.read_exact(&mut greeting)?;
        stream.write_all(CLIENT_HELLO)?;
        stream.read_exact(&mut export)?;
        let [size @ .., _, _] = export;
        if u64::from_be_bytes(size) < self.offset + self.bytes {
            return Err(io::Error::other("it has not grown yet"));
        }
        Ok(stream)
    }

    /// After an error there is no connection.
    fn request(&mut self, kind: u32, at: u64, bytes: &mut [u8]) -> io::Result<()> {
        let mut stream = self.stream.take().map_or_else(|| self.connect(), Ok)?;
        let length = u32::try_from(bytes.len()).map_err(io::Error::other)?.to_be_bytes();
        let (cookie, offset) = ([0; 8], (self.offset + at).to_be_bytes());
        let data: &[u8] = if kind == READ { &[] } else { bytes };
        stream.write_all(
            &[&REQUEST_MAGIC.to_be_bytes()[..], &kind.to_be_bytes(), &cookie, &offset, &length, data].concat(),
        )?;
        let mut reply = [0; 16];
        stream.read_exact(&mut reply)?;
        if reply[4..8] != [0; 4] {
            return Err(io::Error::other("it answers with an error"));
        }
        if kind == READ {
            stream.read_exact(bytes)?;
        }
        self.stream = Some(stream);
        Ok(())
    }
}
