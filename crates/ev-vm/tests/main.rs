//! Tests with a real QEMU. All files are one program, because each further program makes the build longer.

mod boot_order;
mod checkpoint;
mod clock;
mod ends;
mod guest;
mod isolation;
mod kvm;
mod qmp;
mod ram;
mod support;
