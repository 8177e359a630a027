//! Hosts whose processors differ, or whose KVM fails.

use ev_api::host::HostView;
use ev_tests::{ChangedQemu, Pool, TestLab, eventually, programs};
use serde_json::Value;

use super::{KVM, LIMIT, protected};
use crate::level3::proof::is_not_protected_because;
use crate::processors::{alert, levels};

pub const WITHOUT_AVX2: &str = r#"export LD_PRELOAD="$folder/without_avx2.so $LD_PRELOAD""#;
const TRIAL_HANGS: &str = r#"case "$*" in *isa-debug-exit*) exec sleep 3600;; esac"#;
const TRIAL_FAILS: &str = "kvm-trial-fails";

pub fn qemu_with_library() -> ChangedQemu {
    let qemu = ChangedQemu::default();
    let library = programs().with_file_name("debug/examples/libwithout_avx2.so");
    qemu.put("without_avx2.so", &std::fs::read(library).expect("the tests' examples are built"));
    qemu
}

#[test]
fn a_guest_gets_x86_64_v3_and_a_lost_feature_raises_an_alert_and_new_vms_get_a_model_of_both_hosts() {
    let qemu = qemu_with_library();
    let lab = TestLab::up_with(&qemu);
    let (system, stream) = protected(&lab, Pool::create(&lab));
    let (pool, first) = (system.pool, system.pool.vm("h1", system.vm).cpu_model);
    println!("equal hosts: {first}");
    assert!(levels(&lab).contains(&"x86-64-v3".to_owned()));

    lab.kill("h2").expect("the host dies");
    qemu.change("h2", WITHOUT_AVX2);
    lab.start("h2").expect("the host starts");
    let text = alert(pool, "processor-feature-lost");
    assert!(text.contains("avx2") && text.contains(system.vm), "{text}");
    is_not_protected_because(&system, "avx2");
    let refused = pool.ev("h1", &["vm-set", system.vm, "--cpu", &first]).expect_err("h2 lacks it").message;
    assert!(refused.contains("h2 lacks avx2"), "{refused}");
    stream.stop();

    pool.ok("h1", &["vm-create", "second", "--memory", "64", "--disk", "16M"]);
    let common = pool.vm("h1", "second").cpu_model;
    println!("one host without AVX2: {common}");
    pool.ok("h1", &["vm-set", system.vm, "--cpu", "best"]);
    system.reboot_guest();
    assert_eq!(pool.vm("h1", system.vm).cpu_model, common);
    assert_eq!(levels(&lab), ["x86-64-v2"]);
    let (system, stream) = system.with_client();
    system.kill_active(&stream, "h1");
    stream.stop();
}

#[test]
fn a_standby_without_kvm_is_never_protected_and_a_slow_trial_does_not_end_kvm() {
    let qemu = ChangedQemu::default();
    let lab = TestLab::up_with(&qemu);
    let (system, stream) = protected(&lab, Pool::create(&lab));
    let pool = system.pool;
    lab.cover_file("h2", "/dev/kvm", Some(""));
    lab.kill_guest("h2", system.vm);
    is_not_protected_because(&system, "may not use /dev/kvm");
    lab.cover_file("h2", "/dev/kvm", None);
    system.protected_on("h1");
    let hosts = || pool.json::<Vec<HostView>>("h1", &["host-list"]);
    system.wait("h1", "h2 to report KVM again", |_| hosts().iter().all(|host| host.accelerator == KVM));

    lab.kill("h2").expect("the host dies");
    qemu.change("h2", TRIAL_HANGS);
    lab.start("h2").expect("the host starts");
    println!("{}", alert(pool, TRIAL_FAILS));
    assert!(hosts().iter().all(|host| host.accelerator == KVM), "{:?}", hosts());
    system.kill_active(&stream, "h1");
    system.assert_runs_with("h2", KVM);
    system.unnoticed(stream, &["h1", "h2"]);
}

#[test]
fn a_trial_of_kvm_that_has_failed_is_repeated_and_its_alert_ends() {
    let qemu = ChangedQemu::default();
    let lab = TestLab::up_with(&qemu);
    let pool = Pool::create(&lab);
    lab.kill("h2").expect("the host dies");
    qemu.change("h2", TRIAL_HANGS);
    lab.start("h2").expect("the host starts");
    alert(pool, TRIAL_FAILS);
    qemu.change("h2", "");
    eventually("the alert to end", LIMIT, || {
        let alerts: Vec<Value> = pool.json("h1", &["alert-list"]);
        alerts.iter().find(|alert| alert["kind"] == TRIAL_FAILS).map_or(Ok(()), |alert| Err(alert.to_string()))
    });
}

#[test]
fn a_guest_moves_from_qemu_7_2_to_10() {
    let qemu = ChangedQemu::default();
    crate::qemu_upgrade::moves_to_qemu_10(&qemu, &TestLab::up_with(&qemu)).assert_runs_with("h1", KVM);
}
