//! Work that takes a while is a job: it has an end that can be waited for, it outlives the pool master, and a repeated request does nothing twice.

use std::path::Path;

use ev_api::ErrorCode;
use ev_api::event::EventsSince;
use ev_api::hardware::VmChange;
use ev_api::job::{JobState, JobView};
use ev_api::library::{ImageState, ImageUpload, ImageView, OnHost};
use ev_api::pool::{Role, SettingsView, TokenCreate};
use ev_api::routes::{
    ChangePower, CreateToken, CreateVm, DeleteVm, ListEvents, ListJobs, ShowImage, ShowJob, ShowSettings, UploadImage,
};
use ev_api::upload::{body, file_body};
use ev_api::vm::{DesiredChange, DesiredState, DiskSpec, VmCreate};
use ev_core::vm::{DISKS_MAX, DiskFormat, Firmware, GuestSystem};
use ev_image::Packed;
use ev_image::ovf::{self, ExportedFile, Machine, MachineDisk};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use uuid::Uuid;

use crate::harness::{Host, eventually, is_code, refusal, small_vm, while_heard};

async fn show(host: &Host, number: u64) -> JobView {
    host.local().ask(ShowJob { job: number.to_string() }).await.unwrap()
}

async fn over(host: &Host, number: u64) -> JobView {
    eventually("the job's end", async || Some(show(host, number).await).filter(|job| job.ended.is_some())).await
}

#[tokio::test]
async fn a_job_says_who_began_it_and_how_it_ended() {
    let host = Host::start(1);
    host.create_pool().await;
    let new = VmCreate { disks: Vec::new(), start: true, ..small_vm("db01") };
    let made = host.local().ask(CreateVm { new }).await.unwrap();
    let job = show(&host, made.job.unwrap()).await;
    assert_eq!((job.object.as_str(), job.what.as_str(), job.by.as_deref()), ("db01", "start", Some("root on host1")));
    assert_eq!(job.state, JobState::UnderWay, "the AM of these tests starts nothing");

    let off = ChangePower { vm: "db01".to_owned(), change: DesiredChange { desired: DesiredState::ForceOff } };
    let done = host.local().ask(off).await.unwrap();
    let replaced = over(&host, job.number).await;
    assert_eq!((replaced.state, replaced.replaced_by), (JobState::Failed, done.job));
    assert!(replaced.message.contains("replaced by job 2 (force off)"), "{replaced:?}");
    let is_off = over(&host, done.job.unwrap()).await;
    assert_eq!((is_off.state, is_off.message.as_str()), (JobState::Done, "it is off"));
    assert_eq!(host.local().ask(ListJobs {}).await.unwrap().len(), 2);
    is_code(&refusal(host.local().ask(ShowJob { job: "77".to_owned() }).await), ErrorCode::NotFound, "ev job-list");
}

#[tokio::test]
async fn a_job_fails_with_its_reason_and_outlives_its_daemon() {
    let mut host = Host::start(1);
    host.create_pool().await;
    let made = host.local().ask(CreateVm { new: VmCreate { start: true, ..small_vm("db01") } }).await.unwrap();
    host.restart();
    host.finds_pool_master().await;
    let job = show(&host, 1).await;
    assert_eq!((Some(job.number), job.state), (made.job, JobState::UnderWay));
    host.local().ask(DeleteVm { vm: "db01".to_owned() }).await.unwrap();
    let job = over(&host, 1).await;
    assert_eq!((job.state, job.message.as_str()), (JobState::Failed, "the VM was deleted"));
}

/// Sends a request as `curl` would, and returns the answer. `what` is its method and its path.
async fn send(host: &Host, what: &str, key: &str, body: &str) -> String {
    let mut stream = tokio::net::UnixStream::connect(host.socket()).await.unwrap();
    let request = format!(
        "{what} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nIdempotency-Key: {key}\r\n\
         Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    answer
}

/// Asks for a small VM.
async fn make(host: &Host, key: &str) -> String {
    send(host, "POST /v1/vms", key, &serde_json::to_string(&small_vm("db01")).unwrap()).await
}

#[tokio::test]
async fn a_repeated_request_is_carried_out_once() {
    let mut host = Host::start(1);
    host.create_pool().await;
    let first = make(&host, "a").await;
    assert!(first.starts_with("HTTP/1.1 200") && first.contains("\"db01\""), "{first}");
    let body = |answer: &str| answer.split_once("\r\n\r\n").unwrap().1.to_owned();
    assert_eq!(body(&make(&host, "a").await), body(&first), "the first answer is given again");
    let other = make(&host, "b").await;
    assert!(other.starts_with("HTTP/1.1 409") && other.contains("there is a VM db01 already"), "{other}");

    host.restart();
    // Only the pool state still knows it.
    let again = async || Some(make(&host, "a").await).filter(|answer| answer.contains("done-before"));
    eventually("a refusal", again).await;
    let made = host.local().ask(ListEvents { since: EventsSince { since: None, wait_s: 0 } }).await.unwrap();
    assert_eq!(made.iter().filter(|event| event.kind.as_deref() == Some("vm-created")).count(), 1);
}

#[tokio::test]
async fn a_repeated_request_for_a_new_vm_finds_the_job_that_starts_the_vm() {
    let mut host = Host::start(1);
    host.create_pool().await;
    let new = VmCreate { labels: vec!["shop".to_owned()], start: true, ..small_vm("db01") };
    let new = serde_json::to_string(&new).unwrap();
    let first = send(&host, "POST /v1/vms", "a", &new).await;
    assert!(first.starts_with("HTTP/1.1 200"), "{first}");
    host.restart();
    let again =
        async || Some(send(&host, "POST /v1/vms", "a", &new).await).filter(|answer| answer.contains("done-before"));
    let again = eventually("a refusal", again).await;
    // The pool state knows the job only if the step that created the VM also began the job.
    assert!(again.contains("\"job\":1"), "{again}");
}

#[tokio::test]
async fn a_repeated_request_is_known_although_its_vm_was_renamed_or_deleted() {
    let mut host = Host::start(1);
    host.create_pool().await;
    make(&host, "a").await;
    let new_name = VmChange { name: Some("db02".to_owned()), ..VmChange::default() };
    let new_name = serde_json::to_string(&new_name).unwrap();
    let requests = [("PUT /v1/vms/db01", "b", new_name.as_str()), ("DELETE /v1/vms/db02", "c", "{}")];
    for (what, key, body) in requests {
        let answer = send(&host, what, key, body).await;
        assert!(answer.starts_with("HTTP/1.1 200"), "{what}: {answer}");
    }
    host.restart();
    for (what, key, body) in requests {
        let again = async || Some(send(&host, what, key, body).await).filter(|answer| answer.contains("done-before"));
        eventually(what, again).await;
    }
}

#[tokio::test]
async fn a_request_that_failed_after_its_first_step_is_not_taken_for_done() {
    let host = Host::start(1);
    host.create_pool().await;
    let names = vec!["pool.example.org".to_owned()];
    // The name of this console is empty. No pool can have that name, so the second step fails.
    let consoles = Some(vec![String::new()]);
    let change = SettingsView { api_names: Some(names.clone()), trusted_consoles: consoles, ..SettingsView::default() };
    let change = serde_json::to_string(&change).unwrap();
    for attempt in 1..=2 {
        let answer = send(&host, "PUT /v1/settings", "a", &change).await;
        assert!(answer.contains("\"invalid\""), "attempt {attempt}: {answer}");
        let known = host.local().ask(ShowSettings {}).await.unwrap();
        assert_eq!(known.api_names.as_ref(), Some(&names), "the first step was carried out");
    }
}

fn upload_to(host: &Host, name: &str) -> UploadImage {
    let to = ImageUpload { configuration: None, host: host.name.clone(), name: name.to_owned(), offset: None };
    UploadImage { id: Uuid::new_v4().to_string(), to }
}

/// Uploads an image to `host`.
async fn upload(host: &Host, name: &str, content: &[u8]) -> ImageView {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join(name);
    std::fs::write(&path, content).unwrap();
    let (path, length_bytes): (&Path, _) = (&path, content.len().try_into().unwrap());
    host.local().upload(upload_to(host, name), length_bytes, || file_body(path, 0, |_| ())).await.unwrap()
}

/// A VM with as many disks as possible. The host first checks all disks, and then converts them one by one. So the
/// conversion takes much longer than the next steps of a test, even on a busy machine.
fn exported_vm(folder: &Path) -> Packed {
    const DISK_BYTES: u64 = 1 << 20;
    let (mut disks, mut files) = (Vec::new(), Vec::new());
    for place in 0..DISKS_MAX {
        let name = format!("db01-disk{place}.qcow2");
        std::fs::write(folder.join(&name), vec![1; usize::try_from(DISK_BYTES).unwrap()]).unwrap();
        files.push(ExportedFile { name: name.clone(), size_bytes: DISK_BYTES });
        disks.push(MachineDisk { size_bytes: DISK_BYTES, file: Some(name) });
    }
    let machine = Machine {
        vcpus: 1,
        memory_mib: 64,
        firmware: Firmware::Bios,
        system: GuestSystem::Linux,
        disks,
        networks: Vec::new(),
        own: None,
    };
    let path = folder.join("db01.ovf");
    std::fs::write(&path, ovf::write("db01", &machine, &files, DiskFormat::Qcow2)).unwrap();
    Packed::new(&path).unwrap()
}

#[tokio::test]
async fn the_conversion_of_an_image_is_a_job_that_only_those_see_who_see_the_whole_pool() {
    let host = Host::start(1);
    host.create_pool().await;
    let image = upload(&host, "web01", &[1; 1 << 20]).await;
    let done = over(&host, image.job.unwrap()).await;
    assert_eq!((done.state, done.message.as_str()), (JobState::Done, "host1 has converted it to a disk of 1 MiB"));
    assert_eq!((done.object.as_str(), done.kind.as_str()), ("image web01", "convert-image"));
    assert_eq!((done.image, done.vm, done.by.as_deref()), (Some(image.id), Uuid::nil(), Some("root on host1")));

    let asked = ShowImage { id: image.id.to_string(), on: OnHost { host: host.name.clone() } };
    let shown = host.local().ask(asked).await.unwrap();
    assert!(
        matches!(shown.state, ImageState::Ready { size_bytes: 0x10_0000, .. }),
        "for clients that do not know jobs"
    );
    assert_eq!(shown.job, image.job);
    let disks = vec![DiskSpec::new(1 << 20, Some(image.id))];
    host.local().ask(CreateVm { new: VmCreate { disks, ..small_vm("web01") } }).await.unwrap();

    let bad = upload(&host, "bad.qcow2", &[&b"QFI\xfb\0\0\0\x03"[..], &[0; 4096]].concat()).await;
    let failed = over(&host, bad.job.unwrap()).await;
    assert_eq!(failed.state, JobState::Failed);
    assert!(failed.message.contains("cannot be imported"), "{failed:?}");

    let token = |vm: Option<&str>| {
        let name = format!("{vm:?}");
        TokenCreate { name, role: Some(Role::Viewer), vm: vm.map(str::to_owned), ..TokenCreate::default() }
    };
    for (vm, seen) in [(None, 2), (Some("web01"), 0)] {
        let made = host.local().ask(CreateToken { token: token(vm) }).await.unwrap();
        assert_eq!(host.remote(&made.token).ask(ListJobs {}).await.unwrap().len(), seen, "{vm:?}");
    }
}

#[tokio::test]
async fn the_job_of_an_image_fails_when_the_daemon_that_converts_it_restarts() {
    let (a, mut b) = (Host::start(1), Host::start(2));
    a.create_pool().await;
    b.join(&a.token().await).await.unwrap();
    let folder = tempfile::tempdir().unwrap();
    let packed = exported_vm(folder.path());
    let whole = || Ok(body(packed.reader(0)?, |_| ()));
    let image = a.local().upload(upload_to(&b, "db01.ova"), packed.length_bytes, whole).await.unwrap();
    b.restart();
    // Without an answer of the other host there may be no pool master for a moment.
    let job = while_heard(async || a.local().ask(ShowJob { job: image.job.unwrap().to_string() }).await).await.unwrap();
    assert_eq!(job.object, "image db01.ova");
    let failed = over(&a, job.number).await;
    assert_eq!(failed.state, JobState::Failed);
    assert!(failed.message.contains("evd on host2 was restarted"), "{failed:?}");
}
