//! Lets libFuzzer run `ev_fuzz::location`.
#![no_main]

use ev_fuzz::{location, write_seeds};

libfuzzer_sys::fuzz_target!(init: write_seeds(&location::seeds()), |input: &[u8]| {
    location::run(input);
});
