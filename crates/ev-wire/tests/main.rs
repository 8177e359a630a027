//! Tests of frames, identities and connections. All files are one program, because each further program makes the build longer.

mod compat;
mod frame;
mod heartbeat;
mod identity;
mod transport;
mod web;
