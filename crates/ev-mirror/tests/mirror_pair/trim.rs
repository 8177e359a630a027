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

#[test]
fn a_trim_while_a_host_is_away_leaves_both_with_the_same_space() {
    let mut pair = Pair::in_step_with_short_timeout(SIZE_BYTES);
    let mut client = written(&pair);
    pair.cut();
    client.start_write(10 * MIB, &pattern(2, 4096));
    pair.until_good(&[A]);
    assert_eq!(client.reply().unwrap(), 0);
    client.trim(MIB, WRITTEN_BYTES);
    pair.connect();
    pair.until_good(&[A, B]);
    let [one, other] = used_bytes(&pair);
    assert!(one.abs_diff(other) < MIB / 2, "{one} and {other}");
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
