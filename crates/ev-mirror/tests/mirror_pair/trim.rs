//! A guest's TRIM makes holes in both replicas, or changes neither.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use ev_mirror::{Disk, Initial};

use super::client::Client;
use super::pair::{A, B, Pair};
use super::{MIB, SIZE_BYTES, pattern};

const WRITTEN_BYTES: u32 = 1 << 20;

fn used_bytes(pair: &Pair) -> [u64; 2] {
    [&pair.a, &pair.b].map(|side| std::fs::metadata(&side.spec.replica).unwrap().blocks() * 512)
}

fn written(pair: &Pair) -> Client {
    let mut client = Client::connect(&pair.a.socket());
    client.write(MIB, &pattern(1, 1 << 20));
    client.flush();
    client
}

#[test]
fn a_trim_frees_the_space_on_both_hosts() {
    let pair = Pair::in_step(SIZE_BYTES);
    let mut client = written(&pair);
    let before = used_bytes(&pair);
    client.trim(MIB, WRITTEN_BYTES);
    assert!(used_bytes(&pair).into_iter().zip(before).all(|(now, before)| now + MIB / 2 < before));
    assert!(pair.a.bytes() == pair.b.bytes());
}

/// The partner is away, and the record says so.
fn written_and_alone() -> (Pair, Client) {
    let mut pair = Pair::in_step_with_short_timeout(SIZE_BYTES);
    let mut client = written(&pair);
    pair.cut();
    client.start_write(10 * MIB, &pattern(2, 4096));
    pair.until_good(&[A]);
    assert_eq!(client.reply().unwrap(), 0);
    (pair, client)
}

#[test]
fn a_trim_while_the_partner_is_away_frees_the_space_here_at_once_and_there_at_its_return() {
    let (mut pair, mut client) = written_and_alone();
    let before = used_bytes(&pair);
    client.trim(MIB, WRITTEN_BYTES);
    assert!(used_bytes(&pair)[0] + MIB / 2 < before[0]);
    pair.connect();
    pair.until_good(&[A, B]);
    let after = used_bytes(&pair);
    assert!(after[1] + MIB / 2 < before[1], "from {before:?} to {after:?}");
    assert!(pair.a.bytes() == pair.b.bytes());
}

#[test]
fn a_trim_of_holes_does_not_lengthen_the_partners_return() {
    let (mut pair, mut client) = written_and_alone();
    client.write(100 * MIB, &pattern(3, 4096));
    client.trim(20 * MIB, 200 << 20);
    assert!(client.read(100 * MIB, 4096) == [0; 4096]);
    pair.connect();
    pair.until_good(&[A, B]);
    let copy = pair.until_report("the delta copy", |report| report.copy.is_some_and(|copy| !copy.full)).copy.unwrap();
    assert!(copy.total_bytes < 10 * MIB, "{copy:?}");
}

#[test]
fn zeroes_that_the_guest_writes_keep_their_space_on_both_hosts() {
    let pair = Pair::in_step(SIZE_BYTES);
    let mut client = written(&pair);
    let before = used_bytes(&pair);
    client.write(MIB, &vec![0; 1 << 20]);
    client.flush();
    assert!(used_bytes(&pair).into_iter().zip(before).all(|(now, before)| now >= before));
}

/// A `ramfs` has no holes, like a drive without a command for writing zeroes.
#[test]
fn a_trim_is_ignored_on_both_hosts_if_either_would_write_zeroes() {
    if !ev_testkit::is_second_run() {
        return ev_testkit::run_again(Path::new("/"), "mount -t ramfs none /mnt; exec \"$@\"");
    }
    for is_on_active in [true, false] {
        let mut pair = Pair::new(SIZE_BYTES);
        let folder = tempfile::tempdir_in("/mnt").unwrap();
        let spec = if is_on_active { &mut pair.a.spec } else { &mut pair.b.spec };
        (spec.replica, spec.metadata) = (folder.path().join("disk-0.raw"), folder.path().join("disk-0.meta"));
        Disk::create(spec, if spec.host == A { Initial::Source } else { Initial::Target }).unwrap();
        let pair = pair.into_step();
        let mut client = written(&pair);
        client.trim(0, u32::try_from(SIZE_BYTES).unwrap());
        assert!(client.read(MIB, WRITTEN_BYTES) == pattern(1, 1 << 20));
        assert!(pair.a.bytes() == pair.b.bytes());
    }
}
