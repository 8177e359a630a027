//! Lets libFuzzer run `ev_fuzz::ova_ovf`.
#![no_main]

use ev_fuzz::{ova_ovf, write_seeds};

libfuzzer_sys::fuzz_target!(init: write_seeds(&ova_ovf::seeds()), |input: &[u8]| {
    ova_ovf::run(input);
});
