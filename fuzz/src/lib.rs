//! Gives any bytes to the parsers that we wrote. `cargo xtask fuzz` searches for bytes that make one of them panic.
//!
//! Each module is one target. Its `run` takes the bytes, and returns whether the parser accepted them. Its `seeds` are accepted
//! inputs, from which the search begins. A target repairs checksums first, because the search could never guess them.

pub mod checkpoint_stream;
pub mod image_header;
pub mod link_frames;
pub mod location;
pub mod metadata;
pub mod nbd;
pub mod ova_ovf;
pub mod site_changes;

use std::io::Write;
use std::path::PathBuf;

use tempfile::NamedTempFile;

/// Writes the first inputs into the folder that `cargo xtask fuzz` names.
pub fn write_seeds(seeds: &[Vec<u8>]) {
    let Some(folder) = std::env::var_os("EVENKEEL_FUZZ_CORPUS").map(PathBuf::from) else { return };
    for (number, seed) in seeds.iter().enumerate() {
        std::fs::write(folder.join(format!("seed-{number}")), seed).expect("the folder of the corpus exists");
    }
}

/// A file in memory with these bytes.
fn file_with(bytes: &[u8]) -> NamedTempFile {
    let mut file = NamedTempFile::new_in("/dev/shm").expect("/dev/shm can be written");
    file.write_all(bytes).expect("/dev/shm has room");
    file
}

/// Moves as much as `part_max` allows from `rest` into `space`. Returns the number of bytes.
fn receive(rest: &mut &[u8], part_max: usize, space: &mut [u8]) -> usize {
    let (part, later) = rest.split_at(rest.len().min(part_max).min(space.len()));
    assert!(!part.is_empty(), "a parser that waits for bytes has space for them");
    space[..part.len()].copy_from_slice(part);
    *rest = later;
    part.len()
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    /// Seeds that are refused would leave the search outside of the parser. `found/<target>` has inputs that once made it panic.
    fn check(name: &str, run: fn(&[u8]) -> bool, seeds: &[Vec<u8>]) {
        for (number, seed) in seeds.iter().enumerate() {
            assert!(run(seed), "{name} refuses its seed {number}");
        }
        assert!(!run(&[0xff; 7]), "{name} accepts rubbish");
        let found = std::fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("found").join(name));
        for file in found.into_iter().flatten() {
            run(&std::fs::read(file.unwrap().path()).unwrap());
        }
    }

    #[test]
    fn each_target_accepts_its_seeds_and_survives_what_was_found() {
        check("nbd", nbd::run, &nbd::seeds());
        check("link_frames", link_frames::run, &link_frames::seeds());
        check("checkpoint_stream", checkpoint_stream::run, &checkpoint_stream::seeds());
        check("metadata", metadata::run, &metadata::seeds());
        check("image_header", image_header::run, &image_header::seeds());
        check("ova_ovf", ova_ovf::run, &ova_ovf::seeds());
        check("location", location::run, &location::seeds());
        check("site_changes", site_changes::run, &site_changes::seeds());
    }
}
