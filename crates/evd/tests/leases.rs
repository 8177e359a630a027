//! A daemon renews the leases of all VMs on its host. The test takes the place of the VMs' Availability Managers.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use ev_api::routes::CreateVm;
use ev_api::vm::{VmCreate, VmView};
use ev_core::availability::lease::{HostLease, SignOfLife};
use ev_core::ids::Generation;
use ev_core::time::Instant;
use ev_wire::lease::LeaseFiles;
use rustix::time::{ClockId, clock_gettime};

use crate::harness::{Host, eventually, small_vm, while_heard};

fn now() -> Instant {
    let time = clock_gettime(ClockId::Boottime);
    let time = Duration::new(time.tv_sec.try_into().unwrap(), time.tv_nsec.try_into().unwrap());
    Instant(time.as_nanos().try_into().unwrap())
}

/// An Availability Manager that works.
struct Am {
    files: Arc<LeaseFiles>,
    alive: tokio::task::JoinHandle<()>,
}

impl Am {
    fn start(run_dir: &std::path::Path, generation: Generation) -> Self {
        let files = Arc::new(LeaseFiles::make(run_dir).unwrap());
        let of_task = Arc::clone(&files);
        let alive = tokio::spawn(async move {
            loop {
                of_task.show_life(SignOfLife { generation, at: now() }).unwrap();
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        });
        Self { files, alive }
    }

    /// What the daemon got for a question after this moment.
    async fn next_renewal(&self) -> HostLease {
        let from = now();
        eventually("the daemon to renew", async || self.files.lease().filter(|lease| lease.asked_at > from)).await
    }
}

async fn vm_on(first: &Host, host: &Host, name: &str) -> (PathBuf, Generation) {
    let request = VmCreate { host: Some(host.name.clone()), ..small_vm(name) };
    let vm: VmView = while_heard(async || first.local().ask(CreateVm { new: request.clone() }).await).await.unwrap().vm;
    let run_dir = host.socket().with_file_name("vms").join(vm.uuid.to_string());
    eventually("the VM's run folder", async || run_dir.exists().then_some(())).await;
    (run_dir, Generation(vm.generation))
}

#[tokio::test]
async fn daemons_renew_for_all_availability_managers_that_work_and_for_no_others() {
    let (mut one, two) = (Host::start(1), Host::start(2));
    one.create_pool().await;
    two.join(&one.token().await).await.unwrap();
    for (host, name) in [(&one, "on-the-master"), (&two, "elsewhere")] {
        let (run_dir, generation) = vm_on(&one, host, name).await;
        let am = Am::start(&run_dir, generation);
        let renewed = am.next_renewal().await;
        assert_eq!((renewed.generation, renewed.lease), (generation, None), "the VM is off and needs no lease");
        assert!(renewed.report_wanted, "this one never reports");
        am.alive.abort();
        // The daemon accepts the AM's last sign of life for two more seconds. After that, the daemon may still receive
        // the answer to an earlier request for a lease, but must not send a new request.
        let (dead, too_late) = (now(), Duration::from_secs(4));
        tokio::time::sleep(too_late + Duration::from_secs(2)).await;
        let last = am.files.lease().unwrap();
        assert!(last.asked_at < dead.after(too_late), "nothing is renewed for a dead one");
    }
    // A new daemon takes over the work.
    let (run_dir, generation) = vm_on(&one, &one, "later").await;
    let am = Am::start(&run_dir, generation);
    am.next_renewal().await;
    one.restart();
    am.next_renewal().await;
}
