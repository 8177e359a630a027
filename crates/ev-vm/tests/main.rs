//! Tests with a real QEMU. All files are one program, because each further program makes the build longer.

mod benchmark;
mod boot_order;
mod checkpoint;
mod clock;
mod direct;
mod ends;
mod frames;
mod guest;
mod ide;
mod isolation;
mod kvm;
mod kvm_log;
mod qmp;
mod queues;
mod ram;
mod secure_boot;
mod support;
