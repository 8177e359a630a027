//! The guest's serial line and screen. The active host has them.

use std::net::SocketAddr;
use std::path::Path;

use ev_api::{ApiError, ErrorCode};
use ev_core::authority::Power;
use ev_core::ids::VmId;
use tokio::net::UnixStream;

use crate::app::App;
use crate::errors::refuse;
use crate::ops::{Call, resolve};
use crate::remote;
use crate::stores::files;

/// The VM, and the API of the host that runs it.
///
/// # Errors
/// The VM is off, or has no active host.
pub fn host_of(call: &Call, vm: &str) -> Result<(VmId, SocketAddr), ApiError> {
    let state = call.state();
    let vm = resolve::vm(&state, vm)?;
    if vm.authority.power == Power::Off {
        return refuse(ErrorCode::Refused, format!("{} is off", vm.name), "start it: ev vm-start");
    }
    Ok((vm.id, remote::api_of(resolve::active_host(&state, vm)?)?))
}

/// The serial line of a VM that runs here.
///
/// # Errors
/// QEMU does not run, or has not opened it yet.
pub fn serial_here(app: &App, vm: VmId) -> Result<UnixStream, ApiError> {
    open(&files::serial_socket(&app.vm_run(vm)), "serial line")
}

/// The screen of a VM that runs here.
///
/// # Errors
/// As [`serial_here`].
pub fn screen_here(app: &App, vm: VmId) -> Result<UnixStream, ApiError> {
    open(&files::screen_socket(&app.vm_run(vm)), "screen")
}

fn open(socket: &Path, what: &str) -> Result<UnixStream, ApiError> {
    ev_vm::connect_to_qemu(socket).and_then(UnixStream::from_std).map_err(|error| {
        ApiError::new(ErrorCode::Refused, format!("the guest's {what} is not open: {error}"))
            .hint("is the guest running (ev vm-show)? Try again in a few seconds")
    })
}
