//! Lets libFuzzer run `ev_fuzz::image_header`.
#![no_main]

use ev_fuzz::{image_header, write_seeds};

libfuzzer_sys::fuzz_target!(init: write_seeds(&image_header::seeds()), |input: &[u8]| {
    image_header::run(input);
});
