//! Simulations of the decisions. All files are one program, because each further program makes the build longer.

mod alone;
mod availability;
mod backups;
mod checkpoint;
mod drill;
mod isolation;
mod joint;
mod mirror;
mod sites;
