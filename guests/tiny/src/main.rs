//! Process 1 of the tiny test guest: says that it lives, sets up its devices, and answers a test client over TCP.
//!
//! Line protocol on port [`PORT`], one answer line a command, in order, so that a client may send ahead:
//!
//! | command | answer |
//! |---|---|
//! | `ping` | `pong BOOT-ID COUNT`: COUNT rises with each ping since this boot |
//! | `echo NUMBER SUM TEXT` | `echo NUMBER COUNT SUM TEXT`: COUNT is how many echoes this connection has had; SUM is [`record::checksum`] of NUMBER and TEXT, and was seen to be right |
//! | `memory` | `memory THREADS LOWEST-ROUND PAGES BAD-PAGES` of the verification by `ev.memory` |
//! | `clock` | `clock MICROSECONDS` since 1970 |
//! | `levels` | `levels NAME…`: the levels of x86-64 that glibc's `ld.so --help` calls supported |
//! | `size` | `size BYTES` of the disk |
//! | `write SLOT VALUE` | `written SLOT VALUE` once it is flushed to the disk |
//! | `read SLOT` | `record SLOT VALUE`, `empty SLOT`, or `damaged SLOT` |
//! | `fill MIB COUNT SEED` | `filled MIB COUNT` once COUNT MiB from MIB on hold SEED's bytes and are flushed |
//! | `check MIB COUNT SEED` | `same MIB COUNT`, or `differs OFFSET` at the first block that does not |
//! | `entry NUMBER TEXT` | `entry NUMBER TEXT` once UEFI has a boot entry with that number and description |
//! | `entry NUMBER` | `entry NUMBER TEXT`, or `none NUMBER` |
//! | `devices` | `devices DISKS NICS`: their names, with commas between them, or `-` |
//! | `on DISK write SLOT VALUE`, `on DISK read SLOT` | the same as without `on DISK`, on the disk of that name, which is open only meanwhile |
//! | `eject DISK` | `ejected DISK` once its slot is switched off, as an administrator of the guest can do it |
//! | `address NIC ADDRESS/N` | `address NIC ADDRESS/N` once that NIC has the address, and answers for it alone |
//! | `speed read KIB THREADS MS`, `speed write KIB THREADS MS`, `speed memory MS` | `speed COUNT`: what it did in that time (`speed.rs`) |
//! | `tpm HEX` | `tpm HEX`: what the TPM answers to these bytes |
//! | `watchdog SECONDS` | `watchdog SECONDS` once the guest feeds a watchdog with this time; `watchdog starve` ends the feeding |
//! | `shell COMMAND` | `shell TEXT`: what the shell of busybox has printed, in one line |
//! | `reboot`, `poweroff` | the line goes away |
//!
//! Anything else is answered with `error …`.

mod chips;
mod code;
mod counter;
mod disk;
mod firmware;
mod memory;
mod record;
mod service;
mod setup;
mod speed;
mod writer;

use std::net::TcpListener;
use std::sync::Arc;

/// Where the guest listens.
const PORT: u16 = 7000;

fn main() {
    // In a guest with a system of its own, this program only counts.
    if std::process::id() != 1 {
        let disks: Vec<String> = std::env::args().skip(1).collect();
        return counter::run(&disks);
    }
    setup::mount_kernel_file_systems();
    let boot_id = setup::boot_id();
    println!("EVENKEEL-GUEST first instruction boot={boot_id}");
    let command_line = setup::command_line();
    let verified = memory::start(&command_line);
    code::start(&command_line);
    setup::load_modules();
    counter::start(&command_line);
    writer::start(&command_line);
    setup::configure_network(&command_line);
    speed::start(&command_line);
    let service = Arc::new(service::Service::new(boot_id, disk::find(), verified));
    match TcpListener::bind(("0.0.0.0", PORT)) {
        Ok(listener) => {
            println!("EVENKEEL-GUEST ready on port {PORT}");
            service::serve(&listener, &service);
        }
        Err(error) => println!("EVENKEEL-GUEST could not listen on port {PORT}: {error}"),
    }
    // Process 1 must not end: the kernel would panic.
    loop {
        std::thread::park();
    }
}
