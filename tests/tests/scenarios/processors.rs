//! The processor model of a VM, and hosts that lack something that VMs need.

use std::time::Duration;

use ev_tests::{Pool, System, TestLab, TinyImage, eventually};
use serde_json::Value;

use crate::firmware::ask;

const LIMIT: Duration = Duration::from_secs(60);

/// The levels of x86-64 that glibc finds in the tiny guest, the highest first.
pub fn levels(lab: &TestLab) -> Vec<String> {
    ask(lab, "the processor's levels", |guest| guest.call("levels")).split_off(1)
}

/// The text of the alert of this kind, as soon as there is one.
pub fn alert(pool: Pool<'_>, kind: &str) -> String {
    eventually(kind, LIMIT, || {
        let alerts: Vec<Value> = pool.try_json("h1", &["alert-list"]).map_err(|failure| failure.to_string())?;
        let found = alerts.iter().find(|alert| alert["kind"] == kind);
        found.map(|alert| alert["message"].to_string()).ok_or_else(|| format!("{alerts:?}"))
    })
}

/// Checks that `ev` refuses these words with a message that has all of these parts.
fn refuses(pool: Pool<'_>, words: &str, parts: &[&str]) {
    let refusal = pool.ev("h1", &words.split(' ').collect::<Vec<_>>()).expect_err(words).message;
    assert!(parts.iter().all(|part| refusal.contains(part)), "{words}: {refusal}");
}

#[test]
fn a_vm_keeps_its_old_processor_until_a_person_asks_for_the_best_one_and_restarts_it() {
    let lab = TestLab::up(2, 1);
    let system = System::start(&lab, &TinyImage::find().light(), 1, &["--cpu", "nehalem"]);
    let pool = system.pool;
    assert_eq!(levels(&lab), ["x86-64-v2"]);
    assert!(pool.ok("h1", &["vm-show", "tiny"]).contains("ev vm-set tiny --cpu best"));
    refuses(pool, "vm-set tiny --memory 200 --cpu Pentium9", &["no processor model Pentium9", "best"]);
    refuses(pool, "vm-create other --disk 16M --cpu Skylake-Server", &["h1 lacks", "avx512f"]);
    let before = pool.vm("h1", "tiny");
    assert_eq!((before.cpu_model.as_str(), before.next_size), ("Nehalem", None));
    assert!(pool.try_vm("h1", "other").is_err());

    pool.ok("h1", &["vm-set", "tiny", "--cpu", "best"]);
    let waiting = pool.vm("h1", "tiny");
    assert_eq!((&waiting.next_cpu_model, waiting.better_cpu_model), (&before.better_cpu_model, None));
    // A new standby gets the model of the running guest.
    lab.kill_guest("h2", "tiny");
    let (system, stream) = system.with_client();
    let gone_on = system.kill_active(&stream, "h1");
    system.bring_back(&stream, &gone_on);
    stream.stop();
    assert_eq!(levels(&lab), ["x86-64-v2"]);
    system.reboot_guest();
    assert_eq!(Some(pool.vm("h1", "tiny").cpu_model), waiting.next_cpu_model);
    assert_eq!(levels(&lab), ["x86-64-v3", "x86-64-v2"]);
}

#[test]
fn a_host_without_io_uring_or_with_a_faulty_kernel_is_named_before_anything_changes() {
    let lab = TestLab::up(2, 1);
    let pool = Pool::create(&lab);
    pool.ok("h1", &["vm-create", "web01", "--memory", "64", "--disk", "16M", "--host", "h1"]);
    let candidacy_names = |part: &str| {
        eventually(part, LIMIT, || {
            let said = pool.ev("h1", &["vm-candidacy", "web01"]).unwrap_or_else(|failure| failure.message);
            if said.contains(part) { Ok(()) } else { Err(said) }
        });
    };
    lab.cover_file("h2", "/proc/sys/kernel/io_uring_disabled", Some("2\n"));
    candidacy_names("io_uring");
    refuses(pool, "vm-protect web01 --level 2", &["on h2", "sysctl kernel.io_uring_disabled=1"]);
    refuses(pool, "vm-create web02 --disk 16M --host h2", &["on h2", "io_uring"]);
    lab.cover_file("h2", "/proc/sys/kernel/io_uring_disabled", None);

    lab.cover_file("h2", "/proc/sys/kernel/osrelease", Some("6.8.9\n"));
    lab.kill_program("h2", "evd").expect("the host is running");
    candidacy_names("6.8.9");
    refuses(pool, "vm-protect web01 --level 3", &["h2", "install Linux 6.8.10"]);
    assert_eq!(pool.vm("h1", "web01").level, 0);
}
