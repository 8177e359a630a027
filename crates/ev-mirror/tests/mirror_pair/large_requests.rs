//! Large reads go through pipes, and large writes find room in the client's socket.

use super::client::Client;
use super::pair::Pair;
use super::{MIB, SIZE_BYTES, pattern};

const WRITTEN_BYTES: usize = 12 << 20;

fn written(pair: &Pair) -> (Client, Vec<u8>) {
    let (mut client, mut disk) = (Client::connect(&pair.a.socket()), pattern(3, WRITTEN_BYTES));
    client.write(0, &disk);
    disk.resize(2 * WRITTEN_BYTES, 0);
    (client, disk)
}

#[test]
fn reads_of_any_length_and_place_bring_the_right_bytes_from_cache_storage_and_holes() {
    let pair = Pair::in_step(SIZE_BYTES);
    let (mut client, disk) = written(&pair);
    client.flush();
    let replica = std::fs::File::open(&pair.a.spec.replica).unwrap();
    for is_cached in [true, false] {
        for offset in [0, 512, WRITTEN_BYTES - 300 * 512] {
            for length in [256 << 10, (1 << 20) - 512, 1 << 20, 4 << 20, 9 << 20] {
                if !is_cached {
                    rustix::fs::fadvise(&replica, 0, None, rustix::fs::Advice::DontNeed).unwrap();
                }
                let read = client.read(u64::try_from(offset).unwrap(), u32::try_from(length).unwrap());
                assert!(read == disk[offset..offset + length], "{length} bytes at {offset}");
            }
        }
    }
}

#[test]
fn more_reads_than_there_are_pipes_are_all_answered() {
    let pair = Pair::in_step(SIZE_BYTES);
    let (mut client, disk) = written(&pair);
    (0..60).for_each(|_| client.start_read(0, 1 << 20));
    (0..60).for_each(|_| assert!(client.finish_read(1 << 20) == disk[..1 << 20]));
}

#[test]
fn a_client_that_takes_no_replies_leaves_nothing_to_the_next_one_and_does_not_hold_up_the_end() {
    let pair = Pair::in_step(SIZE_BYTES);
    let (mut gone, disk) = written(&pair);
    (0..30).for_each(|_| gone.start_read(MIB, 1 << 20));
    gone.finish_read(1 << 20);
    drop(gone);
    let mut next = Client::connect(&pair.a.socket());
    (0..30).for_each(|_| assert!(next.read(0, 1 << 20) == disk[..1 << 20]));
    next.flush();
    (0..30).for_each(|_| next.start_read(MIB, 1 << 20));
    next.finish_read(1 << 20);
    pair.close_and_compare();
}

#[test]
fn a_write_of_a_mib_fits_the_clients_socket() {
    let pair = Pair::in_step(SIZE_BYTES);
    let bytes = Client::connect(&pair.a.socket()).send_buffer_bytes();
    assert!(bytes >= 2 << 20, "{bytes}");
}
