//! Which levels a VM is offered on real hosts, and that it gets them.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use ev_api::ErrorCode;
use ev_api::client::Client;
use ev_api::routes::{CreateVm, ProtectVm, ShowCandidacy, ShowVm};
use ev_api::vm::{CandidacyView, Protect, VmCreate, VmView};

use crate::harness::{Host, eventually, is_code, patience, refusal, small_vm, timed, while_heard, within};

/// The tracking library beside `evd`, as a build of everything leaves it.
fn build_library() {
    if std::env::var_os("EV_TEST_LIBRARY_IS_BUILT").is_some() {
        return;
    }
    let evd = Path::new(env!("CARGO_BIN_EXE_evd"));
    let target = evd.ancestors().nth(2).unwrap();
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["build", "--quiet", "--package", "ev-ramtrack", "--target-dir"]).arg(target);
    assert!(cargo.current_dir(env!("CARGO_MANIFEST_DIR")).status().unwrap().success());
}

fn tiny(name: &str) -> VmCreate {
    VmCreate { host: Some("host1".to_owned()), ..small_vm(name) }
}

#[tokio::test]
async fn level_3_is_offered_and_given_where_memory_can_be_followed() {
    build_library();
    let (a, b) = (Host::start(1), Host::start(2));
    a.create_pool().await;
    b.join(&a.token().await).await.unwrap();
    let client = a.local();
    client.ask(CreateVm { new: tiny("db01") }).await.unwrap();

    within(trial_patience(), "all levels to be offered", async || {
        let levels: Vec<CandidacyView> = client.ask(ShowCandidacy { vm: "db01".to_owned() }).await.ok()?;
        println!("{levels:?}");
        let offered: Vec<(u8, bool)> = levels.iter().map(|level| (level.level, level.candidate)).collect();
        (offered == [(1, true), (2, true), (3, true)]).then_some(())
    })
    .await;
    let (answer, took) = timed(client.ask(ShowCandidacy { vm: "db01".to_owned() })).await;
    answer.unwrap();
    assert!(took < ev_pace::deadline(Duration::from_secs(2)), "{took:?}");

    let protect = async |level: u8| {
        let request = Protect { level, host: None, overwrite: Vec::new() };
        while_heard(async || client.ask(ProtectVm { vm: "db01".to_owned(), how: request.clone() }).await).await
    };
    for level in [2, 3, 2, 3, 0] {
        protect(level).await.unwrap();
        let vm: VmView = client.ask(ShowVm { vm: "db01".to_owned() }).await.unwrap();
        assert_eq!((vm.level, vm.memory), (level, None));
    }
    is_code(&refusal(protect(4).await), ErrorCode::Invalid, "3 (system fault tolerance)");
}

/// How long a host may take to know whether it can follow a guest's memory. On a busy host, the first trial can fail.
/// The host repeats it after a minute.
fn trial_patience() -> Duration {
    Duration::from_secs(60) + 2 * patience()
}

/// Waits until the other host is online and the answer about Level 3 is as expected. Returns this answer.
async fn at_level_3(client: &Client, said: impl Fn(&CandidacyView) -> bool) -> CandidacyView {
    within(trial_patience(), "the expected answer about Level 3", async || {
        let levels: Vec<CandidacyView> = client.ask(ShowCandidacy { vm: "db01".to_owned() }).await.ok()?;
        let online = |level: &CandidacyView| level.reasons.iter().all(|reason| !reason.contains("down or cut off"));
        levels.into_iter().find(|level| level.level == 3).filter(online).filter(&said)
    })
    .await
}

fn has_reason(view: &CandidacyView, parts: &[&str]) -> bool {
    !view.candidate && view.reasons.iter().any(|reason| parts.iter().all(|part| reason.contains(part)))
}

/// A QEMU that says that it is of another version, and does not name the machine type; or one that hides nothing.
fn install_qemu(program: &Path, version: Option<&str>, hidden: &str) {
    let real = "/usr/bin/qemu-system-x86_64";
    let text = match version {
        Some(version) => format!(
            "#!/bin/sh\ncase \"$*\" in\n-version) echo 'QEMU emulator version {version}';;\n\
             '-machine help') {real} -machine help | grep -v '^{hidden} ';;\n*) exec {real} \"$@\";;\nesac\n"
        ),
        None => format!("#!/bin/sh\nexec {real} \"$@\"\n"),
    };
    let new = program.with_extension("new");
    std::fs::write(&new, text).unwrap();
    std::fs::set_permissions(&new, PermissionsExt::from_mode(0o755)).unwrap();
    std::fs::rename(&new, program).unwrap();
}

#[tokio::test]
async fn another_qemu_is_refused_with_both_versions_until_it_is_upgraded() {
    build_library();
    let folder = tempfile::tempdir().unwrap();
    std::fs::set_permissions(folder.path(), PermissionsExt::from_mode(0o755)).unwrap();
    let qemu = folder.path().join("qemu");
    let a = Host::start(1);
    a.create_pool().await;
    let client = a.local();
    let vm: VmView = client.ask(CreateVm { new: tiny("db01") }).await.unwrap().vm;
    install_qemu(&qemu, Some("7.2.0"), &vm.machine);
    let evd = Path::new(env!("CARGO_BIN_EXE_evd"));
    let b = Host::start_as(2, evd, &format!("qemu = '{}'\n", qemu.display()));
    b.join(&a.token().await).await.unwrap();

    let view = at_level_3(&client, |view| has_reason(view, &["host2 has QEMU 7.2.0"])).await;
    assert!(has_reason(&view, &["does not have the VM's machine type", &vm.machine]), "{view:?}");
    let request = Protect { level: 3, host: None, overwrite: Vec::new() };
    let protect = async || {
        while_heard(async || client.ask(ProtectVm { vm: "db01".to_owned(), how: request.clone() }).await).await
    };
    let refused = refusal(protect().await);
    is_code(&refused, ErrorCode::Refused, "cannot be protected with host host2");

    install_qemu(&qemu, None, "");
    at_level_3(&client, |view| view.candidate).await;
    protect().await.unwrap();
}

#[tokio::test]
async fn a_host_without_the_tracking_library_and_one_with_too_little_memory_are_refused_with_the_reason() {
    assert!(!Path::new("/usr/lib/evenkeel/libev_ramtrack.so").exists(), "installed here: the library would be found");
    build_library();
    let folder = tempfile::tempdir().unwrap();
    let evd = folder.path().join("evd");
    std::fs::copy(env!("CARGO_BIN_EXE_evd"), &evd).unwrap();
    let (a, b) = (Host::start(1), Host::start_as(2, &evd, ""));
    a.create_pool().await;
    b.join(&a.token().await).await.unwrap();
    let client = a.local();
    let create = async |memory_mib| client.ask(CreateVm { new: VmCreate { memory_mib, ..tiny("db01") } }).await;
    let refused = format!("{:?}", create(2 << 20).await.unwrap_err());
    assert!(refused.contains("host1 has") && refused.contains("the VM needs 2097152 MiB"), "{refused}");
    let all_mib: u32 = refused.split("give at most ").nth(1).unwrap().split(' ').next().unwrap().parse().unwrap();
    create(all_mib).await.unwrap();

    let view = at_level_3(&client, |view| has_reason(view, &["host2", "MiB of free memory"])).await;
    assert!(has_reason(&view, &["host2 can't track", "libev_ramtrack.so", "install Evenkeel again"]), "{view:?}");
    let needed = format!("needs {} MiB", u64::from(all_mib) + ev_core::checkpoint::checkpoints_mib(all_mib.into()));
    assert!(has_reason(&view, &["host1 has", &needed]), "the guest and its checkpoints: {view:?}");
    eventually("nothing of it is asked below", async || {
        let levels: Vec<CandidacyView> = client.ask(ShowCandidacy { vm: "db01".to_owned() }).await.ok()?;
        levels.iter().all(|level| level.level == 3 || level.candidate).then_some(())
    })
    .await;

    // Installed while the daemon runs, it is found.
    let library = Path::new(env!("CARGO_BIN_EXE_evd")).with_file_name("libev_ramtrack.so");
    let new = folder.path().join("new");
    std::fs::copy(library, &new).unwrap();
    // Rename the complete file, as dpkg does. Otherwise the host could try an incomplete library, and then wait for a
    // minute.
    std::fs::rename(new, folder.path().join("libev_ramtrack.so")).unwrap();
    at_level_3(&client, |view| !has_reason(view, &["host2 can't track"])).await;
}
