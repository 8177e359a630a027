//! Comparisons of replicas whose storage has changed a block by itself, repairs, and what repairs replace.

use std::fs::OpenOptions;
use std::os::unix::fs::FileExt;
use std::time::{Duration, Instant};

use ev_mirror::PutBack;
use ev_types::report::{Comparison, Difference, DiskReport, ReplicaState};

use super::client::Client;
use super::pair::{A, B, Pair, Side};
use super::{MIB, SIZE_BYTES, pattern};

const BLOCK_BYTES: usize = 64 << 10;

fn has_ended(report: &DiskReport) -> bool {
    report.comparison.as_ref().is_some_and(|comparison| comparison.ended_unix_ms.is_some())
}

/// Changes a sector as storage does it that rots: nobody is told.
fn rot(side: &Side, offset: u64) {
    let file = OpenOptions::new().write(true).open(&side.spec.replica).unwrap();
    file.write_all_at(&[0xdb; 512], offset).unwrap();
}

fn block(side: &Side, offset: u64) -> Vec<u8> {
    let mut bytes = vec![0; BLOCK_BYTES];
    OpenOptions::new().read(true).open(&side.spec.replica).unwrap().read_exact_at(&mut bytes, offset).unwrap();
    bytes
}

/// Compares to the end, as fast as it goes.
fn compare(pair: &Pair, right: Option<ev_types::ids::HostId>) -> Comparison {
    let before = pair.a.disk().report().comparison;
    pair.a.disk().verify(right, None).unwrap();
    let ended = |report: &DiskReport| has_ended(report) && report.comparison != before;
    let comparison = pair.until_report("the end of the comparison", ended).comparison.unwrap();
    assert!(comparison.complete, "{comparison:?}");
    comparison
}

#[test]
fn a_block_that_rotted_on_the_active_host_does_not_replace_the_right_one() {
    let pair = Pair::in_step(SIZE_BYTES);
    let mut client = Client::connect(&pair.a.socket());
    let right = pattern(1, BLOCK_BYTES);
    client.write(20 * MIB, &right);
    client.flush();
    rot(&pair.a, 20 * MIB + 4096);
    let rotten = block(&pair.a, 20 * MIB);

    let found = compare(&pair, None);
    assert_eq!(found.differences, [Difference { offset: 20 * MIB, bytes: 65_536 }]);
    assert_eq!((found.different_bytes, found.repaired_bytes), (65_536, 0));
    assert!(block(&pair.b, 20 * MIB) == right, "the only right block is gone");
    assert!(block(&pair.a, 20 * MIB) == rotten, "it is a person who decides");

    let repaired = compare(&pair, Some(B));
    assert_eq!((repaired.repaired_bytes, repaired.right), (65_536, Some(B)));
    assert!(block(&pair.a, 20 * MIB) == right);
    assert_eq!(compare(&pair, None).different_bytes, 0);

    // The person was wrong, and wants the old block back.
    assert!(pair.until_report("the size of what is kept", |report| report.replaced_bytes > 0).replaced_bytes >= 65_536);
    let done = pair.a.disk().put_back().unwrap();
    assert_eq!(done, PutBack { restored_bytes: 65_536, left_bytes: 0 });
    assert!(block(&pair.a, 20 * MIB) == rotten);
    pair.until_report("the file to be gone", |report| report.replaced_bytes == 0);
}

#[test]
fn a_repair_from_the_active_host_keeps_what_it_replaces_on_the_other_one() {
    let pair = Pair::in_step(SIZE_BYTES);
    let mut client = Client::connect(&pair.a.socket());
    client.write(20 * MIB, &pattern(1, BLOCK_BYTES));
    client.flush();
    rot(&pair.b, 20 * MIB + 4096);
    rot(&pair.b, 200 * MIB);
    let rotten = block(&pair.b, 20 * MIB);
    // At this rate it lasts four seconds, and is seen on its way.
    let began = Instant::now();
    pair.a.disk().verify(Some(A), Some(SIZE_BYTES / 4)).unwrap();
    let seen = |report: &DiskReport| report.comparison.as_ref().is_some_and(|seen| seen.compared_bytes > 0);
    pair.until_report("the comparison", seen);
    client.write(100 * MIB, &pattern(2, BLOCK_BYTES));
    let report = pair.until_report("its end", has_ended);
    assert!(began.elapsed() >= Duration::from_millis(3_500), "it keeps to its rate: {:?}", began.elapsed());
    let compared = report.comparison.unwrap();
    assert!(compared.complete, "{compared:?}");
    assert_eq!(compared.compared_bytes, SIZE_BYTES);
    assert_eq!((compared.different_bytes, compared.repaired_bytes), (2 << 16, 2 << 16));
    assert_eq!(report.partner, Some(ReplicaState::Online));
    assert_eq!(compare(&pair, None).different_bytes, 0);
    // The guest writes to one of the two blocks. Only the other block can be restored.
    client.write(200 * MIB + 8192, &pattern(3, 4096));
    assert_eq!(pair.b.disk().put_back().unwrap(), PutBack { restored_bytes: 65_536, left_bytes: 65_536 });
    assert!(block(&pair.b, 20 * MIB) == rotten);
    assert_eq!(compare(&pair, Some(A)).repaired_bytes, 65_536);
    pair.close_and_compare();
}

#[test]
fn a_comparison_that_loses_its_link_is_not_complete() {
    let mut pair = Pair::in_step(SIZE_BYTES);
    pair.a.disk().verify(None, Some(16 << 20)).unwrap();
    pair.until_report("the comparison", |report| report.comparison.is_some());
    pair.cut();
    let report = pair.until_report("its end", has_ended);
    assert!(!report.comparison.unwrap().complete);
}

/// The largest address space that this process has had so far.
fn peak_bytes() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find(|line| line.starts_with("VmPeak:")).unwrap();
    line.split_whitespace().nth(1).unwrap().parse::<u64>().unwrap() << 10
}

/// tmpfs can't make a stretch of zeroes that stays allocated.
#[test]
fn zeroes_that_the_file_system_cannot_make_are_written_in_parts() {
    const ZEROES_BYTES: u32 = 768 << 20;
    let folder = tempfile::tempdir_in("/dev/shm").unwrap();
    let mut pair = Pair::new(1 << 30);
    pair.b.spec.replica = folder.path().join("disk-0.raw");
    pair.b.spec.metadata = folder.path().join("disk-0.meta");
    ev_mirror::Disk::create(&pair.b.spec, ev_mirror::Initial::Target).unwrap();
    let pair = pair.into_step();
    let mut client = Client::connect(&pair.a.socket());
    let data = pattern(1, 1 << 20);
    for at in [0, 300, 768] {
        client.write(at * MIB, &data);
    }
    let before = peak_bytes();
    client.write_zeroes_allocated(512, ZEROES_BYTES);
    let grown = peak_bytes() - before;
    assert!(grown < u64::from(ZEROES_BYTES) / 2, "one buffer for all of it: {grown} bytes");
    for side in [&pair.a, &pair.b] {
        let first = block(side, 0);
        assert!(first[..512] == data[..512] && first[512..].iter().all(|byte| *byte == 0));
        assert!(block(side, 300 * MIB).iter().all(|byte| *byte == 0));
        let last = block(side, 768 * MIB);
        assert!(last[..512].iter().all(|byte| *byte == 0) && last[512..] == data[512..BLOCK_BYTES]);
    }
}
