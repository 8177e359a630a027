//! The guests that `cargo xtask guests` made.

use std::path::{Path, PathBuf};

/// Memory of the guests, unless something else is asked for.
const MEMORY_MIB: u32 = 256;
const DEBIAN_MEMORY_MIB: u32 = 512;
/// Of guests of which there are many.
const BUSY_MEMORY_MIB: u32 = 128;
/// Number of processors of a guest that verifies its memory, unless a test needs another number.
pub(crate) const VERIFYING_PROCESSORS: u16 = 2;

/// Names the folder of optimised programs. The tests that use them need not be optimised, too, which would take a second build of most crates.
const PROGRAMS_VARIABLE: &str = "EV_TEST_PROGRAMS";
/// Lists the guests that this tier makes. A fresh checkout lacks the others, so a test must not use them.
const GUESTS_VARIABLE: &str = "EV_TEST_GUESTS";

/// The folder of the programs under test. By default those of this build.
#[must_use]
pub fn programs() -> PathBuf {
    std::env::var_os(PROGRAMS_VARIABLE).map_or_else(ev_testkit::build_folder, PathBuf::from)
}

fn guests() -> PathBuf {
    programs().parent().expect("target/debug lies in target").join("guests")
}

/// A folder with an installed Debian, and one with our packages for it.
///
/// # Panics
/// If `cargo xtask guests` or `cargo xtask package` has not made them.
pub(crate) fn installation(system: &str) -> (PathBuf, PathBuf) {
    let (root, packages) = system_and_packages(system);
    assert!(packages.exists(), "{} is missing: run `cargo xtask package`", packages.display());
    (root, packages)
}

/// The same, but the packages need not exist.
pub(crate) fn system_and_packages(system: &str) -> (PathBuf, PathBuf) {
    let packages = programs().parent().expect("target/debug lies in target").join("packages");
    (made(guests().join(system).join("root")), packages)
}

/// A file that `cargo xtask package` makes.
///
/// # Panics
/// It is not there.
pub(crate) fn packaged(name: &str) -> PathBuf {
    let file = programs().parent().expect("target/debug lies in target").join("packages").join(name);
    assert!(file.exists(), "{} is missing: run `cargo xtask package`", file.display());
    file
}

/// The programs of net-snmp, which `cargo xtask setup` unpacks.
///
/// # Panics
/// They are not there.
#[must_use]
pub fn net_snmp() -> PathBuf {
    let folder = programs().parent().expect("target/debug lies in target").join("net-snmp");
    assert!(folder.exists(), "{} is missing: run cargo xtask setup", folder.display());
    folder
}

/// The kernel of Memtest86+, which `cargo xtask setup` unpacks.
///
/// # Panics
/// It is not there.
#[must_use]
pub fn memtest() -> PathBuf {
    let file = programs().parent().expect("target/debug lies in target").join("boot-loaders/boot/memtest86+x64.bin");
    assert!(file.exists(), "{} is missing: run cargo xtask setup", file.display());
    file
}

/// Options of `ev` for so many disks on which a guest only counts.
fn counted_disks(count: u64) -> impl Iterator<Item = String> {
    (0..count).flat_map(|_| ["--disk", "16M"].map(str::to_owned))
}

fn made(path: PathBuf) -> PathBuf {
    if let Ok(names) = std::env::var(GUESTS_VARIABLE) {
        let is_of_tier = names.split(',').any(|name| path.starts_with(guests().join(name)));
        assert!(is_of_tier, "this tier does not make {}: move the test to a slower tier", path.display());
    }
    assert!(path.exists(), "{} is missing: run `cargo xtask guests`", path.display());
    path
}

fn plain(path: &Path) -> &str {
    path.to_str().expect("paths of a checkout are text")
}

/// Kernel and initial RAM disk of the tiny guest; its program is `guests/tiny`.
#[derive(Debug, Clone)]
pub struct TinyImage {
    kernel: PathBuf,
    initrd: PathBuf,
    /// The guest's parameters that say what it does all the time.
    work: &'static str,
    memory_mib: u32,
}

impl TinyImage {
    /// The address that scenarios with one guest give it.
    pub const ADDRESS: &'static str = "10.10.3.30";
    /// The number of disks of a guest that counts.
    pub const COUNTED_DISKS: u64 = 4;

    /// # Panics
    /// If `cargo xtask guests` has not made it.
    pub fn find() -> Self {
        Self::of("tiny")
    }

    /// The same guest with drivers for the devices that Windows gets.
    ///
    /// # Panics
    /// If `cargo xtask guests` has not made it.
    pub fn find_for_pc() -> Self {
        Self::of("tiny-pc")
    }

    fn of(name: &str) -> Self {
        let folder = guests().join(name);
        Self {
            kernel: made(folder.join("vmlinuz")),
            initrd: made(folder.join("initrd")),
            work: "ev.memory=32/50",
            memory_mib: MEMORY_MIB,
        }
    }

    /// The same guest, which verifies only 4 MiB. The emulated machine of `--kvm` is too slow for more.
    #[must_use]
    pub fn checking_little(self) -> Self {
        Self { work: "ev.memory=4/200", ..self }
    }

    /// The same with half of the memory, which is too little for UEFI.
    #[must_use]
    pub fn light(self) -> Self {
        Self { memory_mib: BUSY_MEMORY_MIB, ..self.checking_little() }
    }

    /// The same guest, in which `devmem` can read the firmware's memory.
    #[must_use]
    pub fn showing_firmware(self) -> Self {
        Self { work: "ev.memory=4/200 nopat", ..self }
    }

    /// The same guest, which writes [`crate::BESIDE_LOAD`] on its disk all the time instead of verifying memory.
    #[must_use]
    pub fn writing(self) -> Self {
        Self { work: "ev.writer=192/64", ..self }
    }

    /// The arguments of `ev vm-create` for a guest of that name with one disk and that address on the VM network.
    pub fn create_arguments(&self, name: &str, disk: &str, address: &str) -> Vec<String> {
        self.arguments_with(name, disk, &format!("ev.address={address}/24"))
    }

    /// The same with two processors, both of which write and verify memory without end: 16 MiB each, then a rest, so that the
    /// machine of the tests, which has few processors itself, is not all taken.
    pub fn create_verifying_arguments(&self, name: &str, disk: &str, address: &str) -> Vec<String> {
        self.create_verifying_arguments_with(name, disk, address, VERIFYING_PROCESSORS)
    }

    /// The same with this number of processors, which share the memory.
    pub fn create_verifying_arguments_with(&self, name: &str, disk: &str, address: &str, vcpus: u16) -> Vec<String> {
        let mut words = self.arguments_with(name, disk, &format!("ev.address={address}/24 {}", self.work));
        words.extend(["--vcpus".to_owned(), vcpus.to_string()]);
        words
    }

    /// The arguments for a guest of that name that writes one rising number to [`Self::COUNTED_DISKS`] disks in turn.
    pub fn create_counting_arguments(&self, name: &str) -> Vec<String> {
        let parameters = format!("ev.address={}/24 ev.counter={}", Self::ADDRESS, Self::COUNTED_DISKS);
        let mut words = self.arguments_of(name, BUSY_MEMORY_MIB, "16M", &parameters);
        words.extend(counted_disks(Self::COUNTED_DISKS - 1));
        words
    }

    /// The same with one processor that is never idle.
    pub fn create_busy_arguments(&self, name: &str, address: &str) -> Vec<String> {
        self.arguments_of(name, BUSY_MEMORY_MIB, "16M", &format!("ev.address={address}/24 ev.memory=16"))
    }

    /// For measuring: two processors, so much memory, and further parameters of the guest's program (`guests/tiny`).
    pub fn create_measured_arguments(&self, name: &str, memory_mib: u32, parameters: &str) -> Vec<String> {
        let parameters = format!("ev.address={}/24 {parameters}", Self::ADDRESS);
        let mut words = self.arguments_of(name, memory_mib, "256M", &parameters);
        words.extend(["--vcpus", "2"].map(str::to_owned));
        words
    }

    /// The same with one processor and the usual memory.
    pub fn create_small_measured_arguments(&self, name: &str, parameters: &str) -> Vec<String> {
        self.arguments_with(name, "256M", &format!("ev.address={}/24 {parameters}", Self::ADDRESS))
    }

    fn arguments_with(&self, name: &str, disk: &str, parameters: &str) -> Vec<String> {
        self.arguments_of(name, self.memory_mib, disk, parameters)
    }

    fn arguments_of(&self, name: &str, memory_mib: u32, disk: &str, parameters: &str) -> Vec<String> {
        // The kernel's check of its timer fails if this machine stands still for a moment right then.
        let append = format!("console=ttyS0 quiet mitigations=off nokaslr no_timer_check {parameters}");
        let memory = memory_mib.to_string();
        let words = ["vm-create", name, "--memory", &memory, "--disk", disk, "--nic", "vm"];
        let boot = ["--kernel", plain(&self.kernel), "--initrd", plain(&self.initrd), "--append", &append];
        words.iter().chain(&boot).map(|word| (*word).to_owned()).collect()
    }
}

/// A CD-ROM image that installs the tiny guest on the first disk and restarts the machine.
#[derive(Debug, Clone)]
pub struct Installer {
    iso: PathBuf,
}

impl Installer {
    /// # Panics
    /// If `cargo xtask guests` has not made it.
    pub fn find() -> Self {
        Self { iso: made(guests().join("installer/installer.iso")) }
    }

    pub fn iso(&self) -> &Path {
        &self.iso
    }

    /// The arguments of `ev vm-create` for a VM of that name with an empty disk. The installed guest has [`TinyImage::ADDRESS`].
    pub fn create_arguments(&self, name: &str) -> Vec<String> {
        let memory = MEMORY_MIB.to_string();
        let words =
            ["vm-create", name, "--memory", &memory, "--disk", "256M", "--nic", "vm", "--iso", plain(&self.iso)];
        words.iter().map(|word| (*word).to_owned()).collect()
    }
}

/// A disk with only a boot sector, which writes a line to the serial port.
#[derive(Debug, Clone)]
pub struct BootSector {
    image: PathBuf,
}

impl BootSector {
    /// # Panics
    /// If `cargo xtask guests` has not made it.
    pub fn find() -> Self {
        Self { image: made(guests().join("boot-sector/disk.raw")) }
    }

    /// The arguments of `ev vm-import` for a guest of that name.
    pub fn import_arguments(&self, name: &str) -> Vec<String> {
        ["vm-import", name, plain(&self.image), "--memory", "64"].iter().map(|word| (*word).to_owned()).collect()
    }
}

/// Debian 12 with PostgreSQL, in an image that boots by itself.
#[derive(Debug, Clone)]
pub struct DebianGuest {
    image: PathBuf,
}

impl DebianGuest {
    /// Its address on the VM network.
    pub const ADDRESS: &'static str = "10.10.3.20";
    /// Where the root file system begins on its disk: see `xtask/src/guests/disk.rs`.
    pub(crate) const ROOT_OFFSET: u64 = 65 << 20;

    /// # Panics
    /// If `cargo xtask guests` has not made it.
    pub fn find() -> Self {
        let newest = std::fs::read_dir(guests()).ok().and_then(|entries| {
            let names = entries.filter_map(|entry| Some(entry.ok()?.path()));
            names.filter(|path| path.extension().is_some_and(|extension| extension == "qcow2")).max()
        });
        Self { image: made(newest.unwrap_or_else(|| guests().join("debian.qcow2"))) }
    }

    pub fn image(&self) -> &Path {
        &self.image
    }

    /// A VMDK with another Debian, which has all drivers, and waits for the settings of cloud-init.
    ///
    /// # Panics
    /// If `cargo xtask guests` has not made it.
    #[must_use]
    pub fn of_another_product() -> PathBuf {
        made(guests().join("cloud/disk.vmdk"))
    }

    /// The arguments of `ev vm-import` for a guest of that name.
    pub fn import_arguments(&self, name: &str) -> Vec<String> {
        self.import_arguments_with(name, DEBIAN_MEMORY_MIB)
    }

    /// The same for a guest that also writes one rising number to [`TinyImage::COUNTED_DISKS`] further disks in turn.
    pub fn import_counting_arguments(&self, name: &str) -> Vec<String> {
        self.import_arguments(name).into_iter().chain(counted_disks(TinyImage::COUNTED_DISKS)).collect()
    }

    /// The same with so much memory.
    pub fn import_arguments_with(&self, name: &str, memory_mib: u32) -> Vec<String> {
        let memory = memory_mib.to_string();
        let words = ["vm-import", name, plain(&self.image), "--memory", &memory, "--nic", "vm"];
        words.iter().map(|word| (*word).to_owned()).collect()
    }
}
