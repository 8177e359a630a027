//! What the tests with a real QEMU share: folders, a disk server, a guest of one sector that obeys its serial port.

pub mod checkpoints;
pub mod firmware;
pub mod tracked;

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use ev_types::ids::MacAddress;
use ev_types::vm::{Bus, FIRMWARE_DISK_PLACE, Firmware, GuestSystem, NicModel};
use ev_vm::accelerator::WhyNotKvm;
use ev_vm::spec::{DiskSource, FirmwareDisk, NicSource};
use ev_vm::{Accelerator, BootSource, Guest, GuestPaths, GuestSpec, Qemu, StartState};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::time::{Instant, sleep, timeout};

/// The user that guests run as in tests.
pub const USER: &str = "nobody";
/// Nothing that a test waits for takes longer.
pub fn patience() -> Duration {
    ev_pace::deadline(Duration::from_secs(40))
}
pub const DISK_BYTES: u64 = 1 << 20;

/// The QEMUs to test with: the installed one, and QEMU 10.0.
pub fn qemus() -> Vec<Qemu> {
    vec![Qemu::at(Path::new("/usr/bin/qemu-system-x86_64"), None), Qemu::unpacked(&ev_testkit::qemu_10())]
}

/// Runs `test` with a `/dev/kvm` that QEMU's user may open. The machine's own device keeps its permissions.
pub fn with_kvm(test: impl Future<Output = ()>) {
    assert!(Path::new("/dev/kvm").exists(), "this machine has no /dev/kvm: run `cargo xtask test --kvm`");
    if ev_testkit::is_second_run() {
        return tokio::runtime::Runtime::new().unwrap().block_on(test);
    }
    let open = "mount -t tmpfs none /mnt; cp -a /dev/kvm /mnt/kvm; chmod 0666 /mnt/kvm; mount --bind /mnt/kvm /dev/kvm";
    ev_testkit::run_again(Path::new("/"), &format!("{open}; exec \"$@\""));
}

pub fn tcg() -> Accelerator {
    Accelerator::Tcg { reason: WhyNotKvm::NoDevice }
}

/// Folders of one VM. The outermost one can't be walked by QEMU's user, as on a careful host.
pub struct Folders {
    _root: tempfile::TempDir,
    pub paths: GuestPaths,
}

impl Folders {
    pub fn new() -> Self {
        let root = tempfile::tempdir().unwrap();
        let below = |name: &str| {
            let path = root.path().join(name);
            std::fs::create_dir(&path).unwrap();
            path
        };
        let paths = GuestPaths { run_dir: below("run"), state_dir: below("state"), library_dir: below("library") };
        std::fs::set_permissions(root.path(), std::fs::Permissions::from_mode(0o700)).unwrap();
        Self { _root: root, paths }
    }

    /// A disk image with the boot sector, and 'a' at the beginning of sector 1.
    pub fn boot_disk(&self) -> PathBuf {
        let path = self.paths.state_dir.join("disk.raw");
        let mut bytes = boot_sector(&self.paths.state_dir);
        assert_eq!(bytes.len(), 512);
        bytes.push(b'a');
        bytes.resize(usize::try_from(DISK_BYTES).unwrap(), 0);
        std::fs::write(&path, bytes).unwrap();
        path
    }

    /// A kernel that says its command line on the serial port; its module (initrd) too.
    pub fn kernel(&self) -> PathBuf {
        let path = self.paths.library("kernel");
        std::fs::write(&path, assemble(&self.paths.state_dir, "kernel.s", "0x100000")).unwrap();
        path
    }

    /// Disk 0 has random bytes, and boots a program that reads them again and again.
    pub async fn serve_disk_reader(&self) -> DiskServer {
        let disk = self.boot_disk();
        let mut bytes = assemble(&self.paths.state_dir, "disk_reader.s", "0x7c00");
        let mut state = 1_u64;
        bytes.resize_with(usize::try_from(DISK_BYTES).unwrap(), || {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            state.to_be_bytes()[0]
        });
        std::fs::write(&disk, bytes).unwrap();
        DiskServer::start(&disk, &self.paths.nbd(0)).await
    }

    /// Gives the guest so many further empty disks.
    pub async fn add_disks(&self, spec: &mut GuestSpec, count: usize) -> Vec<DiskServer> {
        let mut servers = Vec::new();
        for place in spec.disks.len()..spec.disks.len() + count {
            let file = self.paths.state_dir.join(format!("empty-{place}"));
            std::fs::File::create(&file).unwrap().set_len(DISK_BYTES).unwrap();
            servers.push(DiskServer::start(&file, &self.paths.nbd(place)).await);
            spec.disks.push(self.disk(place, Bus::Root));
        }
        servers
    }

    pub fn spec(&self, machine: &str) -> GuestSpec {
        GuestSpec {
            name: "test, with a comma".to_owned(),
            uuid: "6d2d1b5c-2f7e-4a38-9a4f-0d6a52b0a001".parse().unwrap(),
            machine: machine.to_owned(),
            cpu_model: "qemu64".to_owned(),
            vcpus: 1,
            memory_mib: 64,
            memory: ev_vm::Memory::Own,
            firmware: Firmware::Bios,
            firmware_disk: None,
            boot: BootSource::Disk,
            has_bridge: true,
            disks: vec![self.disk(0, Bus::Root)],
            system: GuestSystem::Linux,
            nics: vec![nic(0, Bus::Root)],
            nic_model: NicModel::Virtio,
            has_offloads: false,
            has_timers: false,
            generation_id: None,
            certificates_2023: false,
            trays: Vec::new(),
            extras: ev_types::vm::Extras::default(),
            is_paused_often: false,
            driver_cd: None,
            agent_port: false,
            start: StartState::Running,
            paths: self.paths.clone(),
            user: USER.into(),
            control_group: None,
        }
    }

    /// The disk with this number, whose server listens where the guest looks for it.
    pub fn disk(&self, place: usize, bus: Bus) -> DiskSource {
        DiskSource { nbd_socket: self.paths.nbd(place), serial: format!("test-disk-{place}"), place, bus }
    }

    /// A guest with UEFI, and the file with its variables, which is to be served.
    pub fn uefi_spec(&self, machine: &str) -> (GuestSpec, PathBuf) {
        let variables = self.paths.state_dir.join("variables");
        let size_bytes = ev_vm::firmware::variables_bytes().expect("OVMF is installed");
        std::fs::write(&variables, ev_vm::firmware::new_variables(size_bytes).unwrap()).unwrap();
        let nbd_socket = self.paths.nbd(FIRMWARE_DISK_PLACE);
        let firmware_disk = Some(FirmwareDisk { nbd_socket, size_bytes });
        let spec = GuestSpec { firmware: Firmware::Uefi, firmware_disk, memory_mib: 256, ..self.spec(machine) };
        (spec, variables)
    }
}

/// The NIC with this number.
pub fn nic(place: usize, bus: Bus) -> NicSource {
    let last = u8::try_from(place + 1).unwrap();
    NicSource { mac: MacAddress([0x52, 0x54, 0, 0, 0, last]), place, bus }
}

pub fn boot_sector(folder: &Path) -> Vec<u8> {
    assemble(folder, "boot_sector.s", "0x7c00")
}

/// A program in this folder, as it lies in memory from `address` on.
pub fn assemble(folder: &Path, name: &str, address: &str) -> Vec<u8> {
    assemble_for("32", "elf_i386", folder, name, address)
}

/// The same for a processor in another mode.
pub fn assemble_for(bits: &str, format: &str, folder: &Path, name: &str, address: &str) -> Vec<u8> {
    let (object, binary) = (folder.join("boot.o"), folder.join("boot.bin"));
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/support").join(name);
    assert!(Command::new("as").arg(format!("--{bits}")).arg("-o").arg(&object).arg(source).status().unwrap().success());
    let mut linker = Command::new("ld");
    linker.args(["-m", format, "--oformat", "binary", "-Ttext", address, "-e", "start", "-o"]);
    assert!(linker.arg(&binary).arg(&object).status().unwrap().success());
    std::fs::read(binary).unwrap()
}

/// A `qemu-nbd` that serves one file; ended when dropped.
pub struct DiskServer(Child);

impl DiskServer {
    pub async fn start(file: &Path, socket: &Path) -> Self {
        let _ = std::fs::remove_file(socket);
        let mut command = Command::new("qemu-nbd");
        command.args(["--format", "raw", "--persistent", "--shared", "32", "--discard", "unmap", "--socket"]);
        let child = command.arg(socket).arg(file).stdin(Stdio::null()).spawn().unwrap();
        let server = Self(child);
        until("the disk server's socket", || std::os::unix::net::UnixStream::connect(socket).is_ok()).await;
        ev_vm::guest::allow_connect(socket, &USER.into()).unwrap();
        server
    }

    /// It answers nothing until it is thawed.
    pub fn freeze(&self) {
        self.signal("-STOP");
    }

    pub fn thaw(&self) {
        self.signal("-CONT");
    }

    fn signal(&self, signal: &str) {
        let status = Command::new("kill").args([signal, &self.0.id().to_string()]).status().unwrap();
        assert!(status.success());
    }

    pub fn kill(mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

impl Drop for DiskServer {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Polls: the condition belongs to another process that has no way to tell us.
pub async fn until(what: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + patience();
    while !condition() {
        assert!(Instant::now() < deadline, "waited in vain for {what}");
        sleep(Duration::from_millis(5)).await;
    }
}

/// Ends the guest when a test fails, so that no QEMU is left behind.
pub struct Ending(pub Guest);

impl Drop for Ending {
    fn drop(&mut self) {
        let _ = self.0.kill();
    }
}

impl std::ops::Deref for Ending {
    type Target = Guest;

    fn deref(&self) -> &Guest {
        &self.0
    }
}

/// A guest after it has said `sign` on its serial port. It runs only once the port has a client: QEMU drops what is said before.
pub async fn heard(qemu: &Qemu, mut spec: GuestSpec, sign: &str) -> (Ending, Serial) {
    spec.start = StartState::Stopped;
    let guest = Ending(Guest::start(qemu, &tcg(), &spec).await.unwrap());
    let mut serial = Serial::connect(&spec.paths).await;
    guest.qmp().await.unwrap().cont().await.unwrap();
    serial.expect(sign).await;
    (guest, serial)
}

/// The guest's serial port.
pub struct Serial {
    stream: UnixStream,
    seen: String,
}

impl Serial {
    pub async fn connect(paths: &GuestPaths) -> Self {
        Self { stream: UnixStream::connect(paths.serial()).await.unwrap(), seen: String::new() }
    }

    pub async fn send(&mut self, text: &str) {
        self.stream.write_all(text.as_bytes()).await.unwrap();
    }

    /// Reads on until `text` was said, and forgets what was said up to it.
    pub async fn expect(&mut self, text: &str) {
        let read = async {
            loop {
                if let Some(at) = self.seen.find(text) {
                    self.seen.drain(..at + text.len());
                    return;
                }
                let mut bytes = [0; 256];
                let count = self.stream.read(&mut bytes).await.unwrap();
                assert!(count > 0, "the serial port was closed before it said {text:?}");
                self.seen.push_str(&String::from_utf8_lossy(&bytes[..count]));
            }
        };
        if timeout(patience(), read).await.is_err() {
            panic!("the guest did not say {text:?}, but {:?}", self.seen);
        }
    }

    /// Whether the guest says nothing for this long.
    pub async fn is_silent(&mut self, time: Duration) -> bool {
        let mut byte = [0; 1];
        timeout(time, self.stream.read(&mut byte)).await.is_err()
    }
}
