//! A guest, or the QEMU that it has taken over, reaches only what is its own. A second machine can't be a host that runs already.

use std::process::Command;
use std::time::Duration;

use ev_lab::Network;
use ev_tests::{Protected, TestLab, TinyGuest, TinyImage, eventually, in_client};

const LIMIT: Duration = Duration::from_secs(120);

#[test]
fn a_process_with_the_identity_and_confinement_of_qemu_reaches_no_server_and_no_file_of_the_host() {
    let lab = TestLab::up(2, 1);
    let _running = Protected::tiny(&lab);
    let qemu = lab.qemu_of("h1", "tiny");
    let user = std::os::unix::fs::MetadataExt::uid(&std::fs::metadata(format!("/proc/{qemu}")).expect("it runs"));
    let processes = lab.processes("h1").expect("it is on");
    let daemon = processes.iter().find(|process| process.program == "evd").expect("it runs").pid;
    let is_possible = |like: u32, command: &str| {
        let [like, user] = [like, user].map(|number| number.to_string());
        let mut nsenter = Command::new("nsenter");
        nsenter.args(["--mount", "--net", "--ipc", "--target", &like, "--setuid", &user, "--setgid", &user]);
        nsenter.args(["bash", "-c", command]).output().expect("util-linux is installed").status.success()
    };
    for command in [": </dev/tcp/10.10.0.12/7411", ": </dev/tcp/10.10.0.101/7412", "cat /etc/passwd"] {
        assert!(is_possible(daemon, command) && !is_possible(qemu, command), "{command}");
    }
    assert!(is_possible(qemu, "true"));
}

#[test]
fn a_filter_silences_a_running_guest_that_uses_another_address_than_its_own() {
    let lab = TestLab::up(2, 1);
    let (protected, load) = Protected::tiny(&lab);
    let allow = |address: &str| {
        protected.pool.ok("h1", &["network-filter", "vm", "on", "--address", &format!("tiny={address}")])
    };
    let answers = || in_client(&lab, || TinyGuest::connect(TinyImage::ADDRESS).is_ok());
    protected
        .pool
        .ev("h1", &["network-filter", "vm", "on", "--address", "tiny=0.0.0.0"])
        .expect_err("it is no address");
    let shown = allow("10.10.3.99/24");
    assert!(shown.contains("tiny: 10.10.3.99"), "{shown}");
    eventually("the guest to be silent", LIMIT, || if answers() { Err("it answers") } else { Ok(()) });
    lab.kill("h1").expect("dies");
    protected.pool.wait_vm("h2", "tiny", "the guest on h2", LIMIT, |vm| vm.active.as_deref() == Some("h2"));
    eventually("the other host to drop its frames", LIMIT, || {
        let is_dropped = |(path, log): (&String, &String)| path.contains("/h2/") && log.contains("filter drops frames");
        if !answers() && lab.manager_logs().iter().any(is_dropped) { Ok(()) } else { Err("no frame was dropped") }
    });
    protected.pool.ok("h2", &["network-filter", "vm", "on", "--address", &format!("tiny={}", TinyImage::ADDRESS)]);
    load.wait_for_more(20, LIMIT);
    protected.assert_nothing_lost(load);
}

#[test]
fn a_copy_of_a_host_that_is_switched_on_later_raises_an_alert_and_starts_no_vm_while_that_host_runs() {
    let lab = TestLab::up(3, 1);
    let (protected, load) = Protected::tiny(&lab);
    let (pool, plan) = (&protected.pool, lab.plan());
    let real = protected.other_than("h1");
    let copy = if real == "h2" { "h3" } else { "h2" };
    let [from, to] = [real.as_str(), copy].map(|name| plan.node(name).expect("a host"));
    let [state, run] =
        [lab.further(copy, "copy"), plan.run_dir(to).join("copy")].map(|path| path.display().to_string());
    lab.freeze(&real).expect("it runs");
    lab.shell(copy, &format!("mkdir -p {state} && cp -a {}/. {state}", plan.state_dir(from).display()));
    lab.thaw(&real).expect("it is frozen");
    protected.in_sync("h1");
    let config = std::fs::read_to_string(plan.config_path(from)).expect("the lab has written it");
    let [old_state, old_run] = [plan.state_dir(from), plan.run_dir(from)].map(|path| path.display().to_string());
    std::fs::write(plan.config_path(to), config.replace(&old_state, &state).replace(&old_run, &run))
        .expect("it is ours");
    for network in [Network::Management, Network::Private1, Network::Private2] {
        let (interface, address) = (network.interface(), from.address(network).expect("a host has one"));
        lab.shell(copy, &format!("ip address flush dev {interface} && ip address add {address}/24 dev {interface}"));
    }
    lab.kill_program(copy, "evd").expect("it is on");

    let title = format!("{real} runs on two machines");
    eventually("the alert", LIMIT, || {
        let programs: Vec<_> =
            lab.processes(copy).expect("it is on").into_iter().map(|process| process.program).collect();
        assert!(!programs.iter().any(|program| program == "ev-am"), "the copy runs {programs:?}");
        let alerts = pool.ev("h1", &["alert-list"]).map_err(|failure| failure.to_string())?;
        if alerts.contains(&title) { Ok(()) } else { Err(alerts) }
    });
    assert!(
        !std::path::Path::new(&run).join("vms").join(pool.vm("h1", "tiny").uuid.to_string()).join("qemu.pid").exists()
    );
    // The person takes the wrong machine for the old one.
    lab.kill(&real).expect("dies");
    lab.shell("h1", "ip neighbour flush all");
    eventually("the copy to take the host's place", LIMIT, || {
        let processes = lab.processes(copy).expect("it is on");
        processes.iter().find(|process| process.program == "ev-am").map(drop).ok_or("it runs no VM")
    });
    load.wait_for_more(20, LIMIT);
    protected.assert_nothing_lost(load);
    protected.one_guest_process();
}
