//! Lets libFuzzer run `ev_fuzz::link_frames`.
#![no_main]

use ev_fuzz::{link_frames, write_seeds};

libfuzzer_sys::fuzz_target!(init: write_seeds(&link_frames::seeds()), |input: &[u8]| {
    link_frames::run(input);
});
