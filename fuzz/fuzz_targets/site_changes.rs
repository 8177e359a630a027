//! Lets libFuzzer run `ev_fuzz::site_changes`.
#![no_main]

use ev_fuzz::{site_changes, write_seeds};

libfuzzer_sys::fuzz_target!(init: write_seeds(&site_changes::seeds()), |input: &[u8]| {
    site_changes::run(input);
});
