//! Tests with real network devices. All files are one program, because each further program makes the build longer.

mod hold;
mod hold_race;
mod kept;
mod links;
mod offloads;
mod ping;
mod ports;
mod pump;
mod support;
