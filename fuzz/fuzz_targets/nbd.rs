//! Lets libFuzzer run `ev_fuzz::nbd`.
#![no_main]

use ev_fuzz::{nbd, write_seeds};

libfuzzer_sys::fuzz_target!(init: write_seeds(&nbd::seeds()), |input: &[u8]| {
    nbd::run(input);
});
