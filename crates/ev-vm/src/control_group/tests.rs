//! Tests of the control groups. The limits are tried on a Linux of their own, in a guest: a test machine may have no control groups of version 2.

use std::ffi::CStr;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;
use std::time::{Duration, Instant};

use super::*;
use crate::child::{ChildSpec, spawn};
use crate::user::{QemuUser, User};

const GIB: u64 = 1 << 30;

#[test]
fn the_units_group_is_beside_that_of_the_daemon() {
    let mounts = "25 1 0:21 / /sys/fs/cgroup rw shared:4 - cgroup2 cgroup2 rw,nsdelegate\n";
    let beside = |own| beside(mounts, own).unwrap().1;
    assert_eq!(
        beside("0::/system.slice/evd.service\n"),
        Path::new("/sys/fs/cgroup/system.slice/evenkeel-guests.service")
    );
    assert_eq!(beside("5:cpu:/\n0::/\n"), Path::new("/sys/fs/cgroup/evenkeel-guests.service"));
    assert_eq!(super::beside("25 1 0:21 / /sys/fs/cgroup rw - cgroup cgroup rw,cpu\n", "0::/\n"), None);
}

#[test]
fn limits_leave_room_above_the_guests_memory() {
    let of =
        |memory, processors, name| limits(memory, processors).into_iter().find(|(file, _)| *file == name).unwrap().1;
    assert!(of(GIB, 1, "memory.high") >= 3 * GIB && of(1024 * GIB, 1, "memory.high") >= 1024 * GIB + 8 * GIB);
    assert!(of(GIB, 1, "memory.max") > of(GIB, 1, "memory.high"));
    assert_eq!((of(GIB, 0, "cpu.weight"), of(GIB, 4, "cpu.weight"), of(GIB, 500, "cpu.weight")), (100, 400, 10_000));
}

#[test]
fn a_group_that_does_not_exist_is_an_error_that_says_what_to_start() {
    let error = prepare(Path::new("/nonexistent")).unwrap_err().to_string();
    assert!(error.contains("evenkeel-guests.service") && error.contains("evd.toml"), "{error}");
}

/// What this test's program does when it is started once more: `guest` as the first program of a guest, the others below it.
const PART: &str = "EVENKEEL_TEST_PART";
const NAME: &str = "control_group::tests::limits_stop_a_hostile_qemu_while_another_one_keeps_running";

#[test]
fn limits_stop_a_hostile_qemu_while_another_one_keeps_running() {
    match std::env::var(PART).as_deref() {
        Ok("guest") => in_the_guest(),
        Ok("memory") => take_memory(),
        Ok("processes") => take_processes(),
        Ok("wait") => std::thread::sleep(Duration::from_secs(3600)),
        _ => start_guest(),
    }
}

fn start_guest() {
    let own = std::env::current_exe().unwrap();
    let target = own.ancestors().find(|folder| folder.join("guests").exists());
    let kernel = target.expect("the guests are missing: run `cargo xtask guests`").join("guests/tiny/vmlinuz");
    let folder = tempfile::tempdir().unwrap();
    let (root, archive) = (folder.path().join("root"), folder.path().join("initrd"));
    fs::create_dir_all(root.join("proc")).unwrap();
    fs::create_dir_all(root.join("sys")).unwrap();
    fs::create_dir_all(root.join("tmp")).unwrap();
    fs::set_permissions(&root, fs::Permissions::from_mode(0o755)).unwrap();
    let libraries = Command::new("ldd").arg(&own).output().unwrap();
    let libraries = String::from_utf8(libraries.stdout).unwrap();
    for library in libraries.split_whitespace().filter(|word| word.starts_with('/')) {
        let to = root.join(&library[1..]);
        fs::create_dir_all(to.parent().unwrap()).unwrap();
        fs::copy(library, to).unwrap();
    }
    assert!(Command::new("strip").arg("-o").arg(root.join("init")).arg(&own).status().unwrap().success());
    let pack = format!("find . | cpio --quiet -o -H newc > {}", archive.display());
    assert!(Command::new("sh").args(["-c", &pack]).current_dir(&root).status().unwrap().success());
    let slowness = std::env::var(ev_pace::SLOWNESS_VARIABLE).unwrap_or_else(|_| "1".to_owned());
    let environment = format!("{PART}=guest {}={slowness}", ev_pace::SLOWNESS_VARIABLE);
    let line = format!("console=ttyS0 quiet panic=-1 {environment} -- --exact {NAME} --nocapture");
    let mut qemu = Command::new("timeout");
    qemu.arg(ev_pace::deadline(Duration::from_secs(120)).as_secs().to_string());
    qemu.args("qemu-system-x86_64 -nodefaults -no-reboot -display none -m 512 -smp 1 -serial stdio -kernel".split(' '));
    let output = qemu.arg(kernel).arg("-initrd").arg(&archive).args(["-append", &line]).output().unwrap();
    let said = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    assert!(said.contains("all limits hold"), "{said}");
}

/// Starts this program as the QEMU of a VM would be started, in a group with these limits.
fn start(parent: &Path, number: u32, part: &str, limits: &[(&str, u64)]) -> (PathBuf, u32) {
    let group = parent.join(part);
    make(&group).unwrap();
    limits.iter().for_each(|(name, limit)| write(&group, name, &limit.to_string()).unwrap());
    let procs = OpenOptions::new().write(true).open(group.join("cgroup.procs")).unwrap();
    let user = User { threads_max: None, ..User::find(&QemuUser::Own(number)).unwrap() };
    let child = ChildSpec {
        program: "/init".into(),
        arguments: ["--exact", NAME, "--nocapture"].map(Into::into).into(),
        environment: vec![(PART, part.into())],
        user: Some(user),
        jail: None,
        directory: None,
        inherited: Vec::new(),
        pid_file: None,
        control_group: Some(procs.into()),
        ends_with_parent: false,
        input: None,
        output: OpenOptions::new().write(true).open("/dev/console").unwrap(),
    };
    (group, spawn(child).unwrap())
}

fn count(group: &Path, file: &str, name: &str) -> u64 {
    let text = fs::read_to_string(group.join(file)).unwrap();
    text.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok()).unwrap()
}

fn until(what: &str, condition: impl Fn() -> bool) {
    let deadline = Instant::now() + ev_pace::deadline(Duration::from_secs(60));
    while !condition() {
        assert!(Instant::now() < deadline, "waited in vain for {what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

fn mount(kind: &CStr, place: &CStr) {
    // SAFETY: the texts end with a zero byte and outlive the call, and the options may be absent.
    let result = unsafe { libc::mount(kind.as_ptr(), place.as_ptr(), kind.as_ptr(), 0, std::ptr::null()) };
    assert_eq!(result, 0, "{}", io::Error::last_os_error());
}

fn in_the_guest() {
    mount(c"devtmpfs", c"/dev");
    mount(c"proc", c"/proc");
    mount(c"cgroup2", c"/sys");
    let parent = Path::new("/sys/evenkeel-guests.service");
    fs::create_dir(parent).unwrap();
    assert!(matches!(prepare(parent), Err(ControlGroupError::Lacks { .. })), "nothing is delegated yet");
    write(Path::new("/sys"), "cgroup.subtree_control", "+cpu +memory +pids").unwrap();
    prepare(parent).unwrap();
    prepare(parent).unwrap();
    // The limits of a small guest; then smaller ones, for this machine has less memory than their reserve.
    for (name, limit) in limits(GIB, 1) {
        make(&parent.join("vm")).unwrap();
        write(&parent.join("vm"), name, &limit.to_string()).unwrap();
    }
    let (group, other) = start(parent, 70_003, "wait", &[]);
    assert!(may_be_swapped(other));
    forbid_swap(&group).unwrap();
    assert!(!may_be_swapped(other));
    let (group, _) = start(parent, 70_004, "processes", &[("pids.max", 40)]);
    until("the limit of processes", || count(&group, "pids.events", "max") > 0);
    assert!(count(&group, "pids.current", "") <= 40);
    let (group, _) = start(parent, 70_005, "memory", &[("memory.max", 64 << 20), ("memory.oom.group", 1)]);
    until("the limit of memory", || count(&group, "memory.events", "oom_kill ") > 0);
    // The process `other` sleeps when it has started. This can take a while, because the processes above keep the
    // processor busy.
    let is_asleep = || fs::read_to_string(format!("/proc/{other}/stat")).unwrap().contains(") S ");
    until("the other QEMU to keep running", is_asleep);
    put_behind_guests(parent, other).unwrap();
    assert!(fs::read_to_string(format!("/proc/{other}/cgroup")).unwrap().ends_with("/backups\n"));
    assert!(weight(&parent.join(BACKUPS)).unwrap() < weight(&parent.join("vm")).unwrap());
    assert_eq!(count(&parent.join(BACKUPS), "memory.max", ""), BACKUP_MEMORY_MIN_BYTES);
    assert_eq!(backup_memory_max_bytes("MemTotal:       67108864 kB\nMemFree: 1 kB\n"), 16 * GIB);
    println!("all limits hold");
}

fn take_memory() {
    let mut taken = Vec::new();
    loop {
        taken.push(vec![1_u8; 1 << 20]);
    }
}

fn take_processes() {
    loop {
        let mut child = Command::new("/init");
        let _ = child.args(["--exact", NAME]).env(PART, "wait").spawn();
    }
}
