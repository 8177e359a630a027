//! Tests with real Availability Managers. All files are one program, because each further program makes the build longer.

mod devices;
mod life;
mod mirrored;
mod network;
mod reboots;
mod support;
