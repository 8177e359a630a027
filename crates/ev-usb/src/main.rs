//! Shares the USB devices of a third machine with guests, by USB/IP (ADR 103).

mod devices;
mod server;
mod shares;

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, Result, bail, ensure};
use clap::{Parser, Subcommand};

use crate::devices::Device;
use crate::shares::{Name, Share, Shares};

#[derive(Parser)]
#[command(version, about = "Shares dongles and other USB devices of this machine with guests")]
struct Arguments {
    /// The folder with `etc` and `sys`, for tests
    #[arg(long, default_value = "/", hide = true)]
    root: PathBuf,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Show the USB devices of this machine, and the guests that may use them
    List,
    /// Let one guest use a device. This machine then can't use it
    Share {
        /// The name by which the guest asks for the device
        name: Name,
        /// The device's port, as `ev-usb list` shows it
        port: String,
        /// The guest's address
        #[arg(long, value_name = "ADDRESS")]
        to: IpAddr,
    },
    /// Unplug a device from its guest, and stop sharing it
    Unshare { name: Name },
    /// Answer the guests. evenkeel-usb.service runs this
    Serve,
}

fn main() -> ExitCode {
    let Arguments { root, command } = Arguments::parse();
    let shares = Shares::below(&root);
    let outcome = match command {
        Command::List => devices::all(&root).and_then(|all| list(&root, &shares, &all)),
        Command::Share { name, port, to } => devices::all(&root)
            .and_then(|all| share(&shares, &all, &name, port.trim(), to.to_canonical()))
            // The service opens no port until a device is shared.
            .and_then(|()| service(&root, "start")),
        Command::Unshare { name } => devices::all(&root).and_then(|all| unshare(&shares, &all, &name)),
        Command::Serve => server::run(&root),
    };
    outcome.inspect_err(|error| eprintln!("ev-usb: {error:#}")).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

fn list(root: &Path, shares: &Shares, all: &[Device]) -> Result<()> {
    let row = |[port, id, name, guest, state, title]: [&str; 6]| {
        println!("{port:<8} {id:<10} {name:<12} {guest:<16} {state:<11} {title}")
    };
    row(["PORT", "ID", "NAME", "GUEST", "STATE", "DEVICE"]);
    let (known, damaged) = shares.all()?;
    for device in all.iter().filter(|device| !known.values().any(|share| share.is_of(device))) {
        row([
            &device.port,
            &device.id,
            "-",
            "-",
            if device.is_attached() { "attached" } else { "not shared" },
            &device.title,
        ]);
    }
    for (name, share) in &known {
        let (port, state, title) =
            all.iter().find(|device| share.is_of(device)).map_or(("-", "missing", "-"), |device| {
                (&device.port, if device.is_attached() { "attached" } else { "waiting" }, &device.title)
            });
        row([port, &share.id, name.as_str(), &share.guest.to_string(), state, title]);
    }
    ensure!(damaged.is_empty(), "{}", damaged.join("\n"));
    ensure!(
        known.is_empty() || service(root, "is-active").is_ok(),
        "no guest can attach a device, because the service is not running. Run: systemctl start evenkeel-usb"
    );
    Ok(())
}

fn share(shares: &Shares, all: &[Device], name: &Name, port: &str, guest: IpAddr) -> Result<()> {
    let device = all.iter().find(|device| device.port == port);
    let device = device.with_context(|| format!("no device is at the port {port:?}. ev-usb list shows the ports"))?;
    ensure!(!guest.is_unspecified() && !guest.is_multicast(), "{guest} is not the address of one guest");
    device.check_unused()?;
    let new = Share { socket: device.socket.clone(), id: device.id.clone(), guest };
    let known = shares.all()?.0;
    for (other, old) in &known {
        if (other == name || old.is_of(device)) && (other, old) != (name, &new) {
            bail!("{} is shared as {other} with {}. First run: ev-usb unshare {other}", old.id, old.guest);
        }
    }
    if !known.contains_key(name) {
        // An earlier guest can still have it.
        device.release()?;
    }
    shares.save(name, &new)?;
    println!(
        "{guest} may now use {}. Run in that guest: usbip attach --remote THIS-MACHINE --busid {name}",
        device.title
    );
    Ok(())
}

/// Runs a command of `systemctl`, if this machine has systemd.
fn service(root: &Path, command: &str) -> Result<()> {
    if root.join("run/systemd/system").exists() {
        ev_setup::interfaces::run("systemctl", &[command, "evenkeel-usb"])?;
    }
    Ok(())
}

fn unshare(shares: &Shares, all: &[Device], name: &Name) -> Result<()> {
    let old = shares.all()?.0.remove(name);
    // The guest must not attach the device again.
    shares.remove(name)?;
    let old = old.context("the damaged file is removed. If a guest still uses the device, unplug the device once")?;
    all.iter().filter(|device| old.is_of(device)).try_for_each(Device::release).or_else(|error| {
        shares.save(name, &old)?;
        Err(error.context("the device is still shared. Unplug it, and repeat this command"))
    })
}
