//! Embeds the console again after `cargo xtask console` has built it.

fn main() {
    // Without optimisation, the program reads the folder while it runs. It only has to exist.
    let is_embedded = std::env::var_os("CARGO_CFG_DEBUG_ASSERTIONS").is_none();
    let is_needed = is_embedded || !std::path::Path::new("../../console/dist/site").exists();
    println!("cargo::rerun-if-changed={}", if is_needed { "../../console/dist" } else { "build.rs" });
}
