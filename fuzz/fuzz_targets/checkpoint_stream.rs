//! Lets libFuzzer run `ev_fuzz::checkpoint_stream`.
#![no_main]

use ev_fuzz::{checkpoint_stream, write_seeds};

libfuzzer_sys::fuzz_target!(init: write_seeds(&checkpoint_stream::seeds()), |input: &[u8]| {
    checkpoint_stream::run(input);
});
