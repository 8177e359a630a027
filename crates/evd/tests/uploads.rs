//! Uploads that break off continue where they stopped, and those that can't succeed are refused early.

use std::path::PathBuf;
use std::time::Duration;

use ev_api::ErrorCode;
use ev_api::client::ClientError;
use ev_api::library::{ImageState, ImageUpload, LibraryUpload, LibraryView, OnHost, UploadView};
use ev_api::route::Route;
use ev_api::routes::{
    CreateVm, ListTokens, RevokeToken, ShowImage, ShowImageUpload, ShowLibraryFile, ShowLibraryUpload, UploadImage,
    UploadLibraryFile,
};
use ev_api::upload::{body, file_body};
use ev_api::vm::{BootSpec, DiskSpec, VmCreate};
use ev_core::vm::{DiskFormat, Firmware, GuestSystem, NicModel};
use ev_image::Packed;
use ev_image::ovf::{self, ExportedFile, Machine, MachineDisk, OwnSettings};
use http_body_util::BodyExt;
use http_body_util::channel::Channel;
use hyper::body::Bytes;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use uuid::Uuid;

use crate::harness::{Host, eventually, is_code, refusal, small_vm, timed};

/// The length of the files here, in bytes.
const LENGTH: usize = 3 << 20;

fn content() -> Vec<u8> {
    (0..LENGTH).map(|place| u8::try_from(place * 7 % 251).unwrap()).collect()
}

/// A place within the file. `EVENKEEL_SEED=n` chooses the same one again.
fn cut() -> usize {
    let seed = std::env::var("EVENKEEL_SEED").map_or_else(|_| Uuid::new_v4().as_u128(), |seed| seed.parse().unwrap());
    println!("EVENKEEL_SEED={seed}");
    1 + usize::try_from(seed % u128::try_from(LENGTH - 1).unwrap()).unwrap()
}

/// Sends the beginning of a file, as `curl` would.
async fn begin(host: &Host, path: &str, length_bytes: u64, beginning: &[u8]) -> UnixStream {
    let mut stream = UnixStream::connect(host.socket()).await.unwrap();
    let head = format!(
        "PUT {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Length: {length_bytes}\r\n\r\n"
    );
    stream.write_all(head.as_bytes()).await.unwrap();
    stream.write_all(beginning).await.unwrap();
    stream
}

async fn answer(mut stream: UnixStream) -> String {
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    answer
}

/// The folder for the uploads of this host.
fn staging(host: &Host) -> PathBuf {
    let mut folders = std::fs::read_dir(host.state().join("vms/.staging")).unwrap();
    folders.next().unwrap().unwrap().path()
}

/// Sends `content` from `offset` on.
async fn send<R: Route>(host: &Host, request: R, content: &[u8], offset: usize) -> Result<R::Answer, ClientError> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, content).unwrap();
    let [offset, length] = [offset, content.len()].map(|bytes| u64::try_from(bytes).unwrap());
    host.local().upload(request, length - offset, || file_body(file.path(), offset, |_| ())).await
}

async fn arrived<R: Route<Answer = UploadView>>(host: &Host, question: impl Fn() -> R, bytes: usize) {
    let expected = UploadView::Incomplete { received_bytes: bytes.try_into().unwrap() };
    let is_here = async || (host.local().ask(question()).await.unwrap() == expected).then_some(());
    eventually("the beginning of the file", is_here).await;
}

fn library_file(hash: &str, offset: Option<usize>) -> UploadLibraryFile {
    let offset = offset.map(|offset| offset.try_into().unwrap());
    UploadLibraryFile { hash: hash.to_owned(), file: LibraryUpload { name: "a.iso".to_owned(), offset } }
}

fn image(host: &Host, id: Uuid, offset: Option<usize>) -> UploadImage {
    let offset = offset.map(|offset| offset.try_into().unwrap());
    UploadImage {
        id: id.to_string(),
        to: ImageUpload { configuration: None, host: host.name.clone(), name: String::new(), offset },
    }
}

fn image_upload(host: &Host, id: Uuid) -> ShowImageUpload {
    ShowImageUpload { id: id.to_string(), on: OnHost { host: host.name.clone() } }
}

#[tokio::test]
async fn a_library_file_that_was_cut_off_anywhere_continues_there() {
    let host = Host::start(1);
    host.create_pool().await;
    let (content, cut) = (content(), cut());
    let hash = blake3::hash(&content).to_hex().to_string();
    let question = || ShowLibraryUpload { hash: hash.clone() };
    let path = format!("/v1/library/{hash}?name=a.iso");

    let broken = begin(&host, &path, LENGTH.try_into().unwrap(), &content[..cut]).await;
    arrived(&host, question, cut).await;
    drop(broken);
    let wrong = refusal(send(&host, library_file(&hash, Some(cut + 1)), &content, cut + 1).await);
    is_code(&wrong, ErrorCode::Conflict, &format!("{cut} bytes of it have arrived"));
    let file = send(&host, library_file(&hash, Some(cut)), &content, cut).await.unwrap();
    assert_eq!((file.name.as_str(), file.size_bytes), ("a.iso", LENGTH.try_into().unwrap()));
    assert!(std::fs::read(host.state().join("library").join(&hash)).unwrap() == content, "the content is the same");
    assert_eq!(host.local().ask(question()).await.unwrap(), UploadView::Complete);
}

#[tokio::test]
async fn a_vm_gets_the_true_size_of_a_cd_although_the_client_names_a_wrong_one() {
    let host = Host::start(1);
    host.create_pool().await;
    let content = content();
    let hash = blake3::hash(&content).to_hex().to_string();
    let whole = send(&host, library_file(&hash, None), &content, 0).await.unwrap();
    let boot = BootSpec::Iso { iso: LibraryView { size_bytes: 0, ..whole.clone() } };
    host.local().ask(CreateVm { new: VmCreate { boot, ..small_vm("till") } }).await.unwrap();
    assert_eq!(host.local().ask(ShowLibraryFile { hash }).await.unwrap(), whole);
}

#[tokio::test]
async fn a_newer_request_takes_over_from_one_that_hangs() {
    let host = Host::start(1);
    host.create_pool().await;
    let (content, cut) = (content(), cut());
    let hash = blake3::hash(&content).to_hex().to_string();
    let hanging = begin(&host, &format!("/v1/library/{hash}"), LENGTH.try_into().unwrap(), &content[..cut]).await;
    arrived(&host, || ShowLibraryUpload { hash: hash.clone() }, cut).await;
    send(&host, library_file(&hash, Some(cut)), &content, cut).await.unwrap();
    host.local().ask(ShowLibraryFile { hash }).await.unwrap();
    let answer = answer(hanging).await;
    assert!(answer.starts_with("HTTP/1.1 409") && answer.contains("a newer request continues"), "{answer}");
}

#[tokio::test]
async fn an_upload_ends_within_five_seconds_when_its_token_is_revoked() {
    const BEGINNING: &[u8] = b"the beginning";
    let host = Host::start(1);
    let client = host.remote(&host.create_pool().await.token);
    let hash = "a".repeat(64);
    let (mut sender, body) = Channel::<Bytes, std::io::Error>::new(1);
    let mut body = Some(body.boxed_unsync());
    let whole = || Ok(body.take().expect("only one host is asked"));
    let upload = client.upload(library_file(&hash, None), LENGTH.try_into().unwrap(), whole);
    let first_bytes = async {
        sender.send_data(Bytes::from_static(BEGINNING)).await.unwrap();
        arrived(&host, || ShowLibraryUpload { hash: hash.clone() }, BEGINNING.len()).await;
        host.local().ask(ListTokens {}).await.unwrap().remove(0).id
    };
    let mut upload = std::pin::pin!(upload);
    let id = tokio::select! {
        id = first_bytes => id,
        result = &mut upload => panic!("it ended before its token was revoked: {result:?}"),
    };
    let client = host.local();
    let ((result, revoked), took) = timed(async { tokio::join!(upload, client.ask(RevokeToken { id })) }).await;
    revoked.unwrap();
    assert!(took < ev_pace::deadline(Duration::from_secs(5)), "{took:?}");
    is_code(&refusal(result), ErrorCode::Forbidden, "the upload was stopped");
}

async fn converted(host: &Host, id: Uuid) {
    let is_ready = async || {
        let asked = ShowImage { id: id.to_string(), on: OnHost { host: host.name.clone() } };
        matches!(host.local().ask(asked).await.unwrap().state, ImageState::Ready { .. }).then_some(())
    };
    eventually("the converted image", is_ready).await;
}

#[tokio::test]
async fn a_restart_deletes_the_uploads_of_this_host_and_not_those_of_a_storage_that_was_mounted_by_mistake() {
    let mut host = Host::start(1);
    host.create_pool().await;
    let id = Uuid::new_v4();
    send(&host, image(&host, id, None), &content(), 0).await.unwrap();
    converted(&host, id).await;
    let own = staging(&host);
    let others = [".staging", ".exports"].map(|folder| host.state().join("vms").join(folder).join("other.part"));
    for file in &others {
        std::fs::create_dir_all(file.parent().unwrap()).unwrap();
        std::fs::write(file, b"a file of another host").unwrap();
    }
    host.restart();
    assert!(!own.exists());
    assert!(others.iter().all(|file| file.exists()), "a file of another host was deleted");
}

#[tokio::test]
async fn an_image_that_was_cut_off_anywhere_continues_there() {
    let host = Host::start(1);
    host.create_pool().await;
    let content = content();
    // The first bytes say what kind of image it is. They can be cut off, too.
    for cut in [100, cut()] {
        let id = Uuid::new_v4();
        let path = format!("/v1/images/{id}?host={}", host.name);
        let broken = begin(&host, &path, LENGTH.try_into().unwrap(), &content[..cut]).await;
        arrived(&host, || image_upload(&host, id), cut).await;
        drop(broken);
        send(&host, image(&host, id, Some(cut)), &content, cut).await.unwrap();
        converted(&host, id).await;
        let disk = staging(&host).join(format!("{id}.raw"));
        assert!(std::fs::read(disk).unwrap() == content, "the content is the same");
        assert_eq!(host.local().ask(image_upload(&host, id)).await.unwrap(), UploadView::Complete);
    }
}

#[tokio::test]
async fn a_file_without_room_is_refused_before_it_is_sent() {
    let host = Host::start(1);
    host.create_pool().await;
    let (hash, id) = ("a".repeat(64), Uuid::new_v4());
    for path in [format!("/v1/library/{hash}"), format!("/v1/images/{id}?host={}", host.name)] {
        let answer = answer(begin(&host, &path, 1 << 60, &[]).await).await;
        assert!(answer.starts_with("HTTP/1.1 507") && answer.contains("host host1 has no room"), "{answer}");
    }
    // A browser that was still sending may have missed the answer.
    let file = host.local().ask(ShowLibraryUpload { hash }).await.unwrap();
    let image = host.local().ask(image_upload(&host, id)).await.unwrap();
    for upload in [file, image] {
        let is_told = matches!(&upload, UploadView::Refused { error } if error.error == ErrorCode::NoSpace);
        assert!(is_told, "{upload:?}");
    }
}

#[tokio::test]
async fn a_file_that_is_no_disk_image_is_refused_by_its_first_bytes() {
    let host = Host::start(1);
    host.create_pool().await;
    let id = Uuid::new_v4();
    let vmdk = [&b"KDMV"[..], &[0; 1 << 20]].concat();
    for (content, reason) in [(vmdk.as_slice(), "its data is in another file"), (&[1; 1000][..], "no multiple of 512")]
    {
        is_code(&refusal(send(&host, image(&host, id, None), content, 0).await), ErrorCode::Invalid, reason);
        let upload = host.local().ask(image_upload(&host, id)).await.unwrap();
        assert!(matches!(upload, UploadView::Refused { error } if error.message.contains(reason)));
        assert!(std::fs::read_dir(staging(&host)).unwrap().next().is_none(), "nothing is left");
    }
    send(&host, image(&host, id, None), &content(), 0).await.unwrap();
}

#[tokio::test]
async fn an_exported_vm_becomes_an_image_for_each_disk_and_a_description() {
    let host = Host::start(1);
    host.create_pool().await;
    let folder = tempfile::tempdir().unwrap();
    let sizes = [("web01-disk0.qcow2", 1 << 20), ("web01-disk1.qcow2", 2 << 20)];
    let (mut disks, mut files) = (Vec::new(), Vec::new());
    for (name, size_bytes) in sizes {
        std::fs::write(folder.path().join(name), vec![7; size_bytes]).unwrap();
        let (name, size_bytes) = (name.to_owned(), u64::try_from(size_bytes).unwrap());
        files.push(ExportedFile { name: name.clone(), size_bytes });
        disks.push(MachineDisk { size_bytes, file: Some(name) });
    }
    let machine = Machine {
        vcpus: 2,
        memory_mib: 64,
        firmware: Firmware::Bios,
        system: GuestSystem::Windows,
        disks,
        networks: vec!["vm".to_owned()],
        own: Some(OwnSettings {
            level: 2,
            start_order: 5,
            nic_model: NicModel::Virtio,
            extras: ev_core::vm::Extras::default(),
            macs: Vec::new(),
            variables: None,
        }),
    };
    let ovf = folder.path().join("web01.ovf");
    std::fs::write(&ovf, ovf::write("web01", &machine, &files, DiskFormat::Qcow2)).unwrap();
    let (packed, id) = (Packed::new(&ovf).unwrap(), Uuid::new_v4());
    let whole = || Ok(body(packed.reader(0)?, |_| ()));
    host.local().upload(image(&host, id, None), packed.length_bytes, whole).await.unwrap();
    let described = async || {
        let asked = ShowImage { id: id.to_string(), on: OnHost { host: host.name.clone() } };
        match host.local().ask(asked).await.unwrap().state {
            ImageState::Ready { vm, .. } => vm,
            ImageState::Failed { error } => panic!("{error}"),
            ImageState::Uploading | ImageState::Converting { .. } => None,
        }
    };
    let vm = eventually("the converted disks", described).await;
    assert_eq!((vm.vcpus, vm.memory_mib, vm.uefi, vm.windows), (2, 64, false, true));
    assert_eq!((vm.level, vm.start_order, vm.networks.as_slice()), (Some(2), Some(5), &["vm".to_owned()][..]));
    assert_eq!(vm.disks[0], DiskSpec::new(1 << 20, Some(id)));
    let new = VmCreate { disks: vm.disks, windows: true, nic_model: vm.nic_model, ..small_vm("web01") };
    let made = host.local().ask(CreateVm { new }).await.unwrap().vm;
    assert_eq!(made.devices.nic_model, ev_api::devices::NicModel::Virtio);
    for (place, (_, size_bytes)) in sizes.into_iter().enumerate() {
        let replica = host.state().join(format!("vms/{}/disk-{place}.raw", made.uuid));
        assert!(std::fs::read(replica).unwrap() == vec![7; size_bytes], "disk {place}");
    }
}
