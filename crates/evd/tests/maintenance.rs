//! Hosts leave service and return to it. No guest runs in these tests.

use ev_api::ErrorCode;
use ev_api::job::JobState;
use ev_api::maintenance::{MaintenanceBegin, MaintenanceEnd, MaintenancePurpose, MaintenanceStage};
use ev_api::routes::{
    BeginMaintenance, BeginUpgrade, CreateVm, EndMaintenance, ListHosts, PlanMaintenance, ShowJob, ShowPool,
};
use ev_api::upgrade::UpgradeBegin;

use crate::harness::{Host, eventually, is_code, refusal, small_vm};

async fn stage(host: &Host) -> Option<MaintenanceStage> {
    let hosts = host.local().ask(ListHosts {}).await.ok()?;
    Some(hosts.first()?.maintenance.as_ref()?.stage)
}

/// Takes the only host of a pool out of service. The number of the job.
async fn take_out(host: &Host, purpose: MaintenancePurpose) -> u64 {
    let how = MaintenanceBegin { purpose, ..MaintenanceBegin::default() };
    let job = host.local().ask(BeginMaintenance { host: host.name.clone(), how }).await.unwrap().job.unwrap();
    eventually("the host to be empty", async || stage(host).await.filter(|stage| *stage == MaintenanceStage::Out))
        .await;
    job
}

async fn is_back(host: &Host) {
    let back = async || {
        let hosts = host.local().ask(ListHosts {}).await.ok()?;
        hosts.first()?.maintenance.is_none().then_some(())
    };
    eventually("the host to be in service again", back).await;
}

#[tokio::test]
async fn a_host_that_is_out_of_service_gets_no_vms_until_it_is_back() {
    let host = Host::start(1);
    host.create_pool().await;
    let request = PlanMaintenance { host: host.name.clone(), how: MaintenanceBegin::default() };
    let plan = host.local().ask(request).await.unwrap();
    assert!(plan.possible && plan.vms.is_empty() && plan.obstacles.is_empty(), "{plan:?}");
    let job = take_out(&host, MaintenancePurpose::Maintenance).await;
    let job = host.local().ask(ShowJob { job: job.to_string() }).await.unwrap();
    assert_eq!((job.state, job.object), (JobState::Done, host.name.clone()));
    let create = || CreateVm { new: small_vm("db01") };
    is_code(&refusal(host.local().ask(create()).await), ErrorCode::Refused, "in service");
    let end = || EndMaintenance { host: host.name.clone(), how: MaintenanceEnd::default() };
    host.local().ask(end()).await.unwrap();
    is_back(&host).await;
    host.local().ask(create()).await.unwrap();
    is_code(&refusal(host.local().ask(end()).await), ErrorCode::Refused, "in service already");
}

#[tokio::test]
async fn a_new_pool_master_takes_a_host_out_of_service_at_the_first_command() {
    let mut host = Host::start(1);
    host.create_pool().await;
    host.restart();
    host.finds_pool_master().await;
    take_out(&host, MaintenancePurpose::Maintenance).await;
}

#[tokio::test]
async fn a_host_returns_to_service_after_the_reboot_that_it_left_for() {
    let mut host = Host::start(1);
    host.create_pool().await;
    take_out(&host, MaintenancePurpose::Reboot).await;
    host.restart();
    let still = eventually("the daemon", async || stage(&host).await).await;
    assert_eq!(still, MaintenanceStage::Out, "only the daemon was restarted");
    host.reboot();
    is_back(&host).await;
}

#[tokio::test]
async fn a_single_host_shows_its_versions_and_refuses_an_upgrade_with_the_command_that_helps() {
    let host = Host::start(1);
    host.create_pool().await;
    let reported = async || host.local().ask(ShowPool {}).await.ok()?.versions.pop().filter(|own| own.linux.is_some());
    let versions = eventually("the host's versions", reported).await;
    assert_eq!((versions.evenkeel.as_deref(), versions.old_code), (Some(env!("CARGO_PKG_VERSION")), vec![]));
    let refused = host.local().ask(BeginUpgrade { how: UpgradeBegin::default() }).await.unwrap_err();
    assert!(refused.to_string().contains("apt full-upgrade"), "{refused}");
}
