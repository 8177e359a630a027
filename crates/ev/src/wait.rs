//! Waiting until the pool shows what was asked for.

use std::time::{Duration, Instant};

use ev_api::client::{Client, ClientError};
use ev_api::routes::ShowVm;
use ev_api::vm::{DiskView, PowerState, VmView};
use ev_api::{ApiError, ErrorCode};

use crate::args::{Format, Wait};
use crate::exit::Failure;
use crate::progress;

/// Between two looks.
const INTERVAL: Duration = Duration::from_millis(100);

/// Looks at the VM until `done` says so. A pool without a master is waited out too.
pub async fn until(
    client: &Client,
    vm: &str,
    wait: Wait,
    what: &str,
    mut done: impl FnMut(&VmView) -> Result<bool, Failure>,
) -> Result<(), Failure> {
    let start = Instant::now();
    loop {
        match client.ask(ShowVm { vm: vm.to_owned() }).await {
            Ok(view) => {
                if done(&view)? {
                    return Ok(());
                }
            }
            Err(ClientError::Api(ApiError { error: ErrorCode::NoMaster | ErrorCode::NotMaster, .. }))
            | Err(ClientError::Unreachable(_) | ClientError::Broken(_) | ClientError::RedirectedInCircles) => {}
            Err(error) => return Err(error.into()),
        }
        if start.elapsed() >= Duration::from_secs(wait.timeout) {
            let hint = "it may still be done later: look at it with ev vm-show".to_owned();
            return Err(Failure::TimedOut { what: what.to_owned(), seconds: wait.timeout, hint });
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

/// Until as many replicas of every disk are good as the level asks for, with a bar; at level 3 also until the memory of
/// a guest that runs is held.
pub async fn in_sync(client: &Client, vm: &str, wait: Wait, format: Format) -> Result<(), Failure> {
    let bar = progress::bytes(format, 0, vm);
    let result = until(client, vm, wait, &format!("synchronisation of {vm}"), |view| {
        let (done_bytes, total_bytes) = view.disks.iter().fold((0, 0), |sum, disk| {
            let (done, total) = copied(disk);
            (sum.0 + done, sum.1 + total)
        });
        bar.set_length(total_bytes);
        bar.set_position(done_bytes);
        let held = view.level < 3 || view.memory.is_some() || view.power == PowerState::Off;
        Ok(held && view.disks.iter().all(|disk| disk.in_sync))
    })
    .await;
    bar.finish_and_clear();
    result
}

fn copied(disk: &DiskView) -> (u64, u64) {
    match &disk.copy {
        Some(copy) if copy.running => (copy.done_bytes, copy.total_bytes),
        Some(_) | None => (0, 0),
    }
}
