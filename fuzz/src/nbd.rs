//! The bytes of an NBD client. No request may reach beyond the disk, and the size of the parts must not matter.

use ev_mirror::buffer::{BufferPool, SendQueue};
use ev_mirror::nbd::{Connection, Export, ProtocolError, Request};

const SIZE_BYTES: u64 = 1 << 20;

pub fn run(input: &[u8]) -> bool {
    let whole = requests(input, usize::MAX);
    assert_eq!(whole, requests(input, 7));
    whole.is_ok_and(|count| count > 0)
}

/// The number of requests in a stream that arrives in parts of this size.
fn requests(mut rest: &[u8], part_max: usize) -> Result<usize, ProtocolError> {
    let (mut out, mut pool, mut count) = (SendQueue::default(), BufferPool::default(), 0);
    let mut connection = Connection::new(Export { name: "disk-0".to_owned(), size_bytes: SIZE_BYTES }, &mut out);
    loop {
        while let Some(request) = connection.next(&mut out, &mut pool)? {
            count += 1;
            match request {
                Request::Read { extent, .. }
                | Request::Write { extent, .. }
                | Request::WriteZeroes { extent, .. }
                | Request::Trim { extent, .. }
                | Request::BlockStatus { extent, .. } => assert!(extent.end() <= SIZE_BYTES, "{extent:?}"),
                Request::Flush { .. } => {}
                Request::Disconnect => return Ok(count),
            }
        }
        if rest.is_empty() {
            return Ok(count);
        }
        let received = crate::receive(&mut rest, part_max, connection.space());
        connection.received(received);
    }
}

/// A client that asks for structured replies and for the allocation map, and then sends each kind of request.
pub fn seeds() -> Vec<Vec<u8>> {
    let length = |data: &[u8]| u32::try_from(data.len()).expect("it is short").to_be_bytes();
    let option = |number: u32, data: &[u8]| [b"IHAVEOPT", &number.to_be_bytes()[..], &length(data), data].concat();
    let query = b"base:allocation";
    let context = [&[0, 0, 0, 0, 0, 0, 0, 1], &length(query)[..], query].concat();
    let mut stream = [vec![0, 0, 0, 3], option(8, &[]), option(10, &context), option(7, &[0; 6])].concat();
    for (command, bytes) in [(0_u8, 512_u32), (3, 0), (4, 512), (6, 512), (7, 512), (1, 512)] {
        stream.extend([0x25, 0x60, 0x95, 0x13, 0, 0, 0, command]);
        stream.extend([0; 16].into_iter().chain(bytes.to_be_bytes()));
    }
    stream.extend([0xab; 512]);
    vec![stream]
}
