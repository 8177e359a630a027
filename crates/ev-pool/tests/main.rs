//! Tests with real members of a consensus group. All files are one program, because each further program makes the build longer.

mod alone;
mod group;
mod set_back;
mod stolen_quorum_server;
mod support;
