//! Lets libFuzzer run `ev_fuzz::metadata`.
#![no_main]

use ev_fuzz::{metadata, write_seeds};

libfuzzer_sys::fuzz_target!(init: write_seeds(&metadata::seeds()), |input: &[u8]| {
    metadata::run(input);
});
