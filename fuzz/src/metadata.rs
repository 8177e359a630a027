//! The metadata file of a replica. A superblock that is read must be written as the same one.
//!
//! The input has the first bytes of each page of the file. The target fills the pages up, and seals them.

use ev_engines::mirror::{History, ReplicaInfo};
use ev_mirror::metadata::{Health, MetadataFile, PAGE_BYTES, Page, REGION_BYTES_DEFAULT, Superblock};
use ev_types::ids::{DiskId, Generation, MemberId, PoolId, VmId};
use uuid::Uuid;

/// Bytes of each page that the input gives. A superblock uses 128.
const GIVEN_BYTES: usize = 160;
/// Most pages of a file. That keeps each run short.
const PAGES_MAX: usize = 8;

pub fn run(input: &[u8]) -> bool {
    let pages: Vec<Page> = input.chunks(GIVEN_BYTES).take(PAGES_MAX).map(sealed).collect();
    let Some(first) = pages.iter().find_map(|page| Superblock::decode(page).ok()) else { return false };
    let mut again = Page::ZERO;
    first.encode(&mut again);
    assert_eq!(Superblock::decode(&again), Ok(first));
    let file = crate::file_with(&pages.iter().flat_map(|page| page.0).collect::<Vec<u8>>());
    let owner = (first.pool, first.vm, first.disk, first.host);
    MetadataFile::open(file.path(), owner, first.size_bytes).is_ok_and(|(file, _)| file.load_maps().damaged_pages == 0)
}

fn sealed(beginning: &[u8]) -> Page {
    let mut page = Page::ZERO;
    page.0[..beginning.len()].copy_from_slice(beginning);
    let checksum = crc32c::crc32c(&page.0[..PAGE_BYTES - 4]);
    page.0[PAGE_BYTES - 4..].copy_from_slice(&checksum.to_le_bytes());
    page
}

/// The file of a new replica.
pub fn seeds() -> Vec<Vec<u8>> {
    let history = History { current: Generation(5), bitmap_base: Generation(6) };
    let superblock = Superblock {
        sequence: 0,
        pool: PoolId(Uuid::from_u128(1)),
        vm: VmId(Uuid::from_u128(2)),
        disk: DiskId(Uuid::from_u128(3)),
        host: MemberId(4),
        size_bytes: 1 << 30,
        region_bytes: REGION_BYTES_DEFAULT,
        info: ReplicaInfo { health: Health::Good, history },
        kept: None,
    };
    let folder = tempfile::tempdir().expect("there is a temporary folder");
    let path = folder.path().join("disk-0.meta");
    MetadataFile::create(&path, superblock).expect("the folder can be written");
    let file = std::fs::read(path).expect("it was just written");
    vec![file.chunks(PAGE_BYTES).flat_map(|page| &page[..GIVEN_BYTES]).copied().collect()]
}
