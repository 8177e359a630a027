//! Disks, network adapters, processors and memory of an existing VM: which changes are possible, and which are refused before anything is
//! changed.

use ev_api::ErrorCode;
use ev_api::hardware::{DeviceChoice, DiskAdd, NicAdd, Presence, SizeView, VmChange};
use ev_api::job::{JobState, JobView};
use ev_api::routes::{
    AddDisk, AddNic, ChangePower, ChangeVm, CreateVm, ListHosts, RemoveDisk, RemoveNic, RestoreDisk, ShowJob, ShowVm,
};
use ev_api::storage::DiskPlaces;
use ev_api::vm::{DesiredChange, DesiredState, Done, PowerState, VmCreate, VmView};

use crate::harness::{Host, eventually, is_code, refusal, small_vm};

const VM: &str = "db01";

/// With a VM that has no disk: the Availability Managers of these tests make none.
async fn host_with_vm(start: bool) -> Host {
    let host = Host::start(1);
    host.create_pool().await;
    let new = VmCreate { disks: Vec::new(), start, ..small_vm(VM) };
    host.local().ask(CreateVm { new }).await.unwrap();
    // The host's own figures come a moment later.
    eventually("the memory of the host", async || {
        let hosts = host.local().ask(ListHosts {}).await.ok()?;
        hosts.iter().all(|host| host.memory_mib > 0).then_some(())
    })
    .await;
    host
}

async fn show(host: &Host, name: &str) -> VmView {
    host.local().ask(ShowVm { vm: name.to_owned() }).await.unwrap()
}

async fn ended(host: &Host, done: Done) -> JobView {
    let number = done.job.expect("a job").to_string();
    eventually("the job's end", async || {
        let job = host.local().ask(ShowJob { job: number.clone() }).await.ok()?;
        job.ended.is_some().then_some(job)
    })
    .await
}

async fn succeeds(host: &Host, done: Done) {
    let job = ended(host, done).await;
    assert_eq!(job.state, JobState::Done, "{}", job.message);
}

fn nic(network: &str, at_next_start: bool) -> AddNic {
    AddNic { vm: VM.to_owned(), nic: NicAdd { network: network.to_owned(), at_next_start } }
}

fn change(change: VmChange) -> ChangeVm {
    ChangeVm { vm: VM.to_owned(), change }
}

#[tokio::test]
async fn a_vm_that_is_off_gets_network_adapters_at_once_up_to_the_maximum() {
    let host = host_with_vm(false).await;
    let client = host.local();
    is_code(&refusal(client.ask(nic("cellar", false)).await), ErrorCode::NotFound, "no network cellar");
    for _ in 0..ev_core::vm::NICS_MAX {
        succeeds(&host, client.ask(nic("vm", false)).await.unwrap()).await;
    }
    is_code(&refusal(client.ask(nic("vm", false)).await), ErrorCode::Refused, "has 8 network adapters");
    let which = DeviceChoice { number: 3, at_next_start: false };
    succeeds(&host, client.ask(RemoveNic { vm: VM.to_owned(), which }).await.unwrap()).await;
    let left: Vec<usize> = show(&host, VM).await.nics.iter().map(|nic| nic.index).collect();
    assert_eq!(left, [0, 1, 2, 4, 5, 6, 7], "the others keep their numbers");
}

#[tokio::test]
async fn a_running_vm_gets_a_device_at_its_next_start_if_that_is_asked_for() {
    let host = host_with_vm(true).await;
    eventually("the start", async || (show(&host, VM).await.generation > 1).then_some(())).await;
    succeeds(&host, host.local().ask(nic("vm", true)).await.unwrap()).await;
    assert_eq!(show(&host, VM).await.nics[0].presence, Presence::FromNextStart);
    let size = VmChange { memory_mib: Some(128), ..VmChange::default() };
    let done = host.local().ask(change(size)).await.unwrap();
    assert!(done.notes[0].contains("at its next start"), "{done:?}");
    let vm = show(&host, VM).await;
    assert_eq!((vm.memory_mib, vm.next_size), (64, Some(SizeView { vcpus: 1, memory_mib: 128 })));
}

#[tokio::test]
async fn a_device_of_the_next_start_stays_if_the_running_guest_cannot_be_asked_to_release_it() {
    let host = host_with_vm(false).await;
    // With this adapter, the VM also gets the PCI bridge that devices are added to while it runs.
    succeeds(&host, host.local().ask(nic("vm", false)).await.unwrap()).await;
    let change = DesiredChange { desired: DesiredState::Running };
    host.local().ask(ChangePower { vm: VM.to_owned(), change }).await.unwrap();
    eventually("the start", async || (show(&host, VM).await.power == PowerState::Unknown).then_some(())).await;
    succeeds(&host, host.local().ask(nic("vm", true)).await.unwrap()).await;
    // A failed job may have given the guest the device. Only an Availability Manager could tell, and none runs here.
    let which = DeviceChoice { number: 1, at_next_start: false };
    let job = ended(&host, host.local().ask(RemoveNic { vm: VM.to_owned(), which }).await.unwrap()).await;
    assert_eq!(job.state, JobState::Failed, "{}", job.message);
    assert!(job.message.contains("db01 keeps network adapter 1"), "{}", job.message);
    assert_eq!(show(&host, VM).await.nics.len(), 2);
}

#[tokio::test]
async fn what_the_host_does_not_have_is_refused_with_what_is_possible() {
    let host = host_with_vm(false).await;
    let client = host.local();
    let has = &client.ask(ListHosts {}).await.unwrap()[0];
    let too_much = VmChange { memory_mib: Some(u32::try_from(has.memory_mib + 1).unwrap()), ..VmChange::default() };
    let possible = format!("give at most {} MiB", has.memory_mib);
    is_code(&refusal(client.ask(change(too_much)).await), ErrorCode::Refused, &possible);
    let too_many = VmChange { vcpus: Some(u16::try_from(has.cpus + 1).unwrap()), ..VmChange::default() };
    is_code(&refusal(client.ask(change(too_many)).await), ErrorCode::Refused, &format!("give at most {}", has.cpus));
    is_code(&refusal(client.ask(change(VmChange::default())).await), ErrorCode::Invalid, "changes nothing");

    let disk = |size_bytes| AddDisk {
        vm: VM.to_owned(),
        disk: DiskAdd { size_bytes, places: DiskPlaces::default(), at_next_start: false },
    };
    is_code(&refusal(client.ask(disk(1 << 60)).await), ErrorCode::Refused, "1152921504606846976 bytes on host1");
    is_code(&refusal(client.ask(disk(1_000)).await), ErrorCode::Invalid, "multiple of 512");
    let which = DeviceChoice { number: 1, at_next_start: false };
    for missing in [
        refusal(client.ask(RemoveDisk { vm: VM.to_owned(), which }).await),
        refusal(client.ask(RestoreDisk { vm: VM.to_owned(), which }).await),
    ] {
        is_code(&missing, ErrorCode::NotFound, "disk 1");
    }

    let all =
        VmChange { name: Some("db02".to_owned()), memory_mib: Some(96), start_order: Some(7), ..VmChange::default() };
    client.ask(change(all)).await.unwrap();
    let vm = show(&host, "db02").await;
    assert_eq!((vm.memory_mib, vm.next_size, vm.start_order), (96, None, 7), "it is off");
}

#[tokio::test]
async fn a_new_pool_master_refuses_too_much_memory_at_the_first_command() {
    let mut host = host_with_vm(false).await;
    let has_mib = host.local().ask(ListHosts {}).await.unwrap()[0].memory_mib;
    host.restart();
    host.finds_pool_master().await;
    let too_much = VmChange { memory_mib: Some(u32::try_from(has_mib + 1).unwrap()), ..VmChange::default() };
    let possible = format!("give at most {has_mib} MiB");
    is_code(&refusal(host.local().ask(change(too_much)).await), ErrorCode::Refused, &possible);
}
