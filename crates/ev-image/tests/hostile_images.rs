//! Tests that import harmful images with the real `qemu-img`: the installed one, and that of QEMU 10.0.

use std::fs::{self, File};
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::process::Command;
use std::task::Poll;

use ev_image::room::Room;
use ev_image::{DISK_BYTES_MAX, ImageError, ImageInfo, ImageTool, Refusal, Source, create_target};
use ev_testkit::public_qemu_10;
use tempfile::TempDir;

/// The number of a user that has no account.
const USER: u32 = 70_000;
const CLUSTER_BYTES: u64 = 2 << 20;
const GIB: u64 = 1 << 30;
const MIB: u64 = 1 << 20;

fn tools(qemu_10: &TempDir) -> Vec<ImageTool> {
    vec![ImageTool::installed(USER), ImageTool { program: qemu_10.path().join("usr/bin/qemu-img"), user: USER }]
}

fn run(program: &str, arguments: &[&str]) {
    let output = Command::new(program).args(arguments).output().unwrap();
    assert!(output.status.success(), "{program}: {}", String::from_utf8_lossy(&output.stderr));
}

fn number(file: &File, at: u64) -> u64 {
    let mut bytes = [0; 8];
    file.read_exact_at(&mut bytes, at).unwrap();
    u64::from_be_bytes(bytes)
}

/// Creates a valid qcow2 file of about 10 MiB whose disk is full of data. All clusters of the disk refer to the same
/// compressed data. `docs/interop/qcow2.txt` in QEMU's source describes the format.
fn bomb(path: &Path, disk_bytes: u64) {
    let (name, size) = (path.to_str().unwrap(), disk_bytes.to_string());
    run("qemu-img", &["create", "-q", "-f", "qcow2", "-o", "cluster_size=2M,refcount_bits=64", name, &size]);
    run("qemu-io", &["-f", "qcow2", "-c", "write -q -c -P 7 0 2M", name]);
    let file = File::options().read(true).write(true).open(path).unwrap();
    let offset = |entry: u64| entry & 0x00ff_ffff_ffff_fe00;
    let (first_level, references) = (number(&file, 40), number(&file, 48));
    let second_level = offset(number(&file, first_level));
    let cluster = number(&file, second_level);
    let count = disk_bytes / CLUSTER_BYTES;
    assert!(count <= CLUSTER_BYTES / 8, "one table is enough");
    let entries = cluster.to_be_bytes().repeat(usize::try_from(count).unwrap());
    file.write_all_at(&entries, second_level).unwrap();
    let index = (cluster & ((1 << 49) - 1)) / CLUSTER_BYTES;
    file.write_all_at(&count.to_be_bytes(), offset(number(&file, references)) + index * 8).unwrap();
}

fn empty(path: PathBuf, bytes: u64) -> PathBuf {
    File::create(&path).unwrap().set_len(bytes).unwrap();
    path
}

/// Runs a test once more with a disk of its own: a `tmpfs` of 600 MiB in another mount namespace. In that second run,
/// this returns the disk's folder. In the first run, it returns `None` when the second run has passed.
fn disk_of_600_mib() -> Option<PathBuf> {
    if ev_testkit::is_second_run() {
        return Some(std::env::current_dir().unwrap());
    }
    let folder = tempfile::tempdir().unwrap();
    ev_testkit::run_again(folder.path(), "mount -t tmpfs -o size=600m none \"$PWD\"; cd \"$PWD\"; exec \"$@\"");
    None
}

/// `cp --sparse=always` makes the image this small, because it leaves out all zeroes.
#[tokio::test]
async fn a_disk_of_64_tib_in_a_few_kilobytes_is_refused_before_anything_is_written() {
    let Some(disk) = disk_of_600_mib() else { return };
    let (made, image, target) = (disk.join("made.qcow2"), disk.join("image.qcow2"), disk.join("copy.raw"));
    let (made, copied) = (made.to_str().unwrap(), image.to_str().unwrap());
    run("qemu-img", &["create", "-q", "-f", "qcow2", "-o", "cluster_size=2M", made, "64T"]);
    run("cp", &["--sparse=always", made, copied]);
    for tool in tools(&public_qemu_10()) {
        let info = tool.inspect(&image.as_path().into(), None).await.unwrap();
        assert_eq!(info.virtual_bytes, DISK_BYTES_MAX);
        assert!(info.allocated_bytes < 64 << 10, "{info:?}");
        let error = create_target(&target, info.virtual_bytes).unwrap_err();
        assert!(matches!(error, ImageError::LargerThanStorage { .. }), "{error}");
        assert_eq!(fs::metadata(&target).unwrap().len(), 0);
    }
}

#[tokio::test]
async fn an_image_that_unpacks_to_more_than_the_disk_has_is_refused_before_it_is_copied() {
    let Some(disk) = disk_of_600_mib() else { return };
    let image = disk.join("bomb.qcow2");
    bomb(&image, 512 * GIB);
    assert!(fs::metadata(&image).unwrap().len() < 20 * MIB);
    for tool in tools(&public_qemu_10()) {
        let info = tool.inspect(&image.as_path().into(), None).await.unwrap();
        let target = empty(disk.join("copy.raw"), info.virtual_bytes);
        let error = tool.import_to_raw(&image.as_path().into(), &info, &target, |_| {}).await.unwrap_err();
        assert!(
            matches!(error, ImageError::NoRoom { needed_bytes, .. } if needed_bytes >= 512 * GIB),
            "{tool:?}: {error}"
        );
        assert_eq!(fs::metadata(&target).unwrap().blocks(), 0);
        assert_eq!(fs::metadata(&target).unwrap().uid(), 0, "the file must belong to root again");
    }
}

#[tokio::test]
async fn a_copy_is_stopped_when_something_else_fills_the_disk() {
    let Some(disk) = disk_of_600_mib() else { return };
    let image = disk.join("image.qcow2");
    bomb(&image, 400 * MIB);
    let tool = ImageTool::installed(USER);
    let info = tool.inspect(&image.as_path().into(), None).await.unwrap();
    let target = empty(disk.join("copy.raw"), info.virtual_bytes);
    let others = File::create(disk.join("others")).unwrap();
    // Reserve the space in small parts. If the copy takes the remaining space during a call, the kernel frees the whole
    // part of that call.
    let fill = |_| loop {
        let (free, used) = (Room::around(&others).unwrap().free_bytes, others.metadata().unwrap().len());
        let bytes = free.saturating_sub(30 * MIB).min(8 * MIB);
        if bytes == 0 || rustix::fs::fallocate(&others, rustix::fs::FallocateFlags::empty(), used, bytes).is_err() {
            break;
        }
    };
    let error = tool.import_to_raw(&image.as_path().into(), &info, &target, fill).await.unwrap_err();
    assert!(matches!(error, ImageError::RoomRanOut { .. } | ImageError::NoSpace), "{error}");
}

/// Imports an image, and overwrites its beginning with `bytes` after the import has checked the header.
async fn import_changed(
    tool: &ImageTool,
    image: &Path,
    info: &ImageInfo,
    target: &Path,
    bytes: &[u8],
) -> Result<(), ImageError> {
    let source = Source::from(image);
    let mut import = pin!(tool.import_to_raw(&source, info, target, |_| {}));
    // The import waits for the first of several runs of `qemu-img`. It begins no other run until this task continues it.
    let begun = std::future::poll_fn(|context| Poll::Ready(import.as_mut().poll(context))).await;
    assert!(begun.is_pending(), "{begun:?}");
    let file = File::options().write(true).open(image).unwrap();
    assert_eq!(file.metadata().unwrap().uid(), USER, "the tool's user has the image only after the look at its header");
    file.write_all_at(bytes, 0).unwrap();
    import.await
}

#[tokio::test]
async fn an_image_that_changes_after_the_check_of_its_header_reaches_no_other_file() {
    let folder = tempfile::tempdir().unwrap();
    fs::set_permissions(folder.path(), fs::Permissions::from_mode(0o755)).unwrap();
    let path = |name: &str| folder.path().join(name);
    let text = |name: &str| path(name).to_str().unwrap().to_owned();
    let data_file = format!("data_file={},data_file_raw=on", text("secret"));
    run("qemu-img", &["create", "-q", "-f", "qcow2", "-o", &data_file, &text("split"), "4M"]);
    fs::write(path("secret"), b"secret!!".repeat(4 << 17)).unwrap();
    fs::set_permissions(path("secret"), fs::Permissions::from_mode(0o644)).unwrap();
    let split = fs::read(path("split")).unwrap();
    // Without limits, the secret is copied.
    run("qemu-img", &["convert", "-f", "qcow2", "-O", "raw", &text("split"), &text("leak")]);
    assert!(fs::read(path("leak")).unwrap().starts_with(b"secret"));
    for tool in tools(&public_qemu_10()) {
        let (image, target) = (path("image.qcow2"), empty(path("copy.raw"), 4 * MIB));
        run("qemu-img", &["create", "-q", "-f", "qcow2", image.to_str().unwrap(), "4M"]);
        let info = tool.inspect(&image.as_path().into(), None).await.unwrap();
        let result = import_changed(&tool, &image, &info, &target, &split).await;
        assert!(result.is_err(), "{tool:?}");
        assert!(fs::read(&target).unwrap().iter().all(|byte| *byte == 0), "{tool:?}");
    }
}

/// The test has two VMDKs that name another file of the host as their data. The first is a text. The second has a
/// binary header with the capacity 0, so QEMU reads the same text from its second sector.
#[tokio::test]
async fn a_vmdk_that_names_another_file_of_the_host_is_refused_and_never_reads_that_file() {
    let folder = tempfile::tempdir().unwrap();
    fs::set_permissions(folder.path(), fs::Permissions::from_mode(0o755)).unwrap();
    let path = |name: &str| folder.path().join(name);
    fs::write(path("secret"), b"secret!!".repeat(4 << 17)).unwrap();
    fs::set_permissions(path("secret"), fs::Permissions::from_mode(0o644)).unwrap();
    let text = format!(
        "# Disk DescriptorFile\nversion=1\nCID=12345678\nparentCID=ffffffff\ncreateType=\"monolithicFlat\"\n\
         RW 8192 FLAT \"{}\" 0\n",
        path("secret").display()
    );
    fs::write(path("text.vmdk"), &text).unwrap();
    let mut binary = vec![0; 2048];
    binary[..8].copy_from_slice(b"KDMV\x01\0\0\0");
    (binary[28], binary[36]) = (1, 1);
    binary[512..512 + text.len()].copy_from_slice(text.as_bytes());
    fs::write(path("binary.vmdk"), &binary).unwrap();
    for name in ["text.vmdk", "binary.vmdk"] {
        let (image, leak) = (path(name), path("leak"));
        // Without limits, the secret is copied.
        run("qemu-img", &["convert", "-f", "vmdk", "-O", "raw", image.to_str().unwrap(), leak.to_str().unwrap()]);
        assert!(fs::read(leak).unwrap().starts_with(b"secret"), "{name}");
        for tool in tools(&public_qemu_10()) {
            let error = tool.inspect(&image.as_path().into(), None).await.unwrap_err();
            assert!(matches!(error, ImageError::Refused { reason: Refusal::DataFile, .. }), "{name}: {error}");
        }
    }
    // The image changes after the check of its header.
    for tool in tools(&public_qemu_10()) {
        let (image, target) = (path("image.vmdk"), empty(path("copy.raw"), 4 * MIB));
        run("qemu-img", &["create", "-q", "-f", "vmdk", image.to_str().unwrap(), "4M"]);
        let info = tool.inspect(&image.as_path().into(), None).await.unwrap();
        let result = import_changed(&tool, &image, &info, &target, &binary).await;
        assert!(result.is_err(), "{tool:?}");
        assert!(fs::read(&target).unwrap().iter().all(|byte| *byte == 0), "{tool:?}");
    }
}
