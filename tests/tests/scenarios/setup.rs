//! Fresh machines become a pool by `ev setup`, as `docs/user/first-pool.md` says. The tests print a transcript.

use std::process::Command;
use std::time::Duration;

use ev_api::host::HostView;
use ev_api::vm::{Health, VmView};
use ev_tests::{Debian, Machine, TestLab, TinyGuest, TinyImage, eventually, in_client};

const LIMIT: Duration = Duration::from_secs(240);
/// Prints everything that a second run must leave as it is.
const STATE: &str =
    "cat /etc/evenkeel/evd.toml; systemctl show --property=InvocationID evd; ev user-list --output json";

/// Runs `$command` on a terminal. It answers each question when it appears: with `$secret`, or with the proposal.
const PERSON: &str = r#"
: > /tmp/screen
while [ ! -e /tmp/ended ]; do
    sleep 0.1
    size=$(wc -c < /tmp/screen)
    [ "$size" = "$answered" ] && continue
    case "$(head -c "$size" /tmp/screen | tail -n 1)" in
        'Name of the pool'*': ') echo office ;;
        Invitation*': ' | Token*': ') echo "$secret" ;;
        *']: ' | *'[Y/n] ') echo ;;
        *) continue ;;
    esac
    answered=$size
done | { timeout "$limit" script -qefc "$command" /tmp/screen; code=$?; touch /tmp/ended; exit $code; }
"#;

/// A lab whose private networks are like cables between `h1` and `h2`: neither the switch nor `h3` answers there.
fn cabled_lab() -> TestLab {
    let lab = TestLab::bare(3);
    let script = "echo 1 > /proc/sys/net/ipv6/conf/all/disable_ipv6";
    let switch = lab.plan().switch_namespace();
    assert!(
        Command::new("ip").args(["netns", "exec", &switch, "sh", "-c", script]).status().expect("ip starts").success()
    );
    switch_off(&lab, "h3", "priv1 priv2");
    lab
}

/// Leaves interfaces as a boot does if the system does not configure them.
fn switch_off(lab: &TestLab, name: &str, interfaces: &str) {
    let script = format!("for one in {interfaces}; do ip address flush dev $one; ip link set dev $one down; done");
    assert!(lab.command(name, "sh").expect("it is on").args(["-ec", &script]).status().expect("sh starts").success());
}

fn install(lab: &TestLab, name: &str, debian: Debian) -> Machine {
    let machine = Machine::boot_on(lab, name, debian);
    machine.install_from_repository(if name == "h3" { "evenkeel-quorum" } else { "evenkeel" });
    machine
}

/// Runs a command that must succeed, and prints all its output.
#[track_caller]
fn typed(machine: &Machine, command: &str) -> String {
    let said = machine.ok(&format!("{command} 2>&1"));
    println!("{said}");
    said
}

pub fn on_terminal(machine: &Machine, command: &str, secret: &str) -> String {
    let limit = ev_pace::deadline(LIMIT).as_secs();
    let said = machine.run(&format!("command='{command}' secret='{secret}' limit={limit}{PERSON}"));
    let said = said.unwrap_or_else(|failure| panic!("{failure}")).replace('\r', "");
    println!("$ {command}\n{said}");
    said
}

#[track_caller]
fn assert_says(said: &str, parts: &[&str]) {
    for part in parts {
        assert!(said.contains(part), "{part:?} is not in: {said}");
    }
}

#[track_caller]
fn assert_refused(machine: &Machine, command: &str, parts: &[&str]) {
    assert_says(&typed(machine, &format!("! {command}")), parts);
}

fn token_in(said: &str) -> String {
    said.split_whitespace().find(|word| word.starts_with("EKT1-")).expect("a token is printed").to_owned()
}

fn wait_for_private_links(host: &Machine, links: usize) {
    eventually("heartbeats on each link", LIMIT, || {
        let hosts = host.run("ev host-list --output json")?;
        let hosts: Vec<HostView> = serde_json::from_str(&hosts).map_err(|error| error.to_string())?;
        let hears = |host: &HostView| host.paths.iter().filter(|path| path.heard).count() == 1 + links;
        if hosts.len() == 2 && hosts.iter().all(hears) { Ok(()) } else { Err(format!("{hosts:?}")) }
    });
}

fn wait_for_protected_guest(lab: &TestLab, host: &Machine) {
    eventually("the VM to be protected", LIMIT, || {
        let view = host.run("ev vm-show tiny --output json")?;
        let view: VmView = serde_json::from_str(&view).map_err(|error| error.to_string())?;
        let is_protected = view.level == 2 && view.health == Health::Good && view.disks.iter().all(|disk| disk.in_sync);
        if is_protected { Ok(()) } else { Err(format!("{view:?}")) }
    });
    in_client(lab, || eventually("the guest", LIMIT, || TinyGuest::connect(TinyImage::ADDRESS)?.boot_id()));
}

/// The third command of each host.
fn protect_a_vm(lab: &TestLab, first: &Machine, second: &Machine) {
    let arguments = TinyImage::find().create_arguments("tiny", "64M", TinyImage::ADDRESS);
    typed(first, &format!("ev '{}' --start", arguments.join("' '")));
    typed(second, "ev vm-protect tiny --level 2 --wait");
    wait_for_protected_guest(lab, first);
}

fn assert_changes_nothing(host: &Machine, command: &str) {
    let before = host.ok(STATE);
    let said = typed(host, command);
    assert_says(&said, &["Nothing was changed", "Console: https://", "ev notify-add"]);
    assert_eq!(said.matches("\n  - ").count(), 1, "only a receiver of alerts is missing: {said}");
    assert_eq!(host.ok(STATE), before);
}

#[test]
fn a_person_gets_a_protected_vm_on_debian_13_and_the_private_links_survive_a_reboot() {
    let lab = cabled_lab();
    for name in ["h1", "h2"] {
        switch_off(&lab, name, "priv1 priv2 vmnet");
    }
    let [first, mut second, third] = ["h1", "h2", "h3"].map(|name| install(&lab, name, Debian::Thirteen));
    let invitation = typed(&third, "ev-quorumd invite");
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| on_terminal(&first, "ev setup", &invitation));
        let screen = eventually("the token", LIMIT, || first.run("grep -q Waiting /tmp/screen && cat /tmp/screen"));
        assert_says(&on_terminal(&second, "ev setup --join", &token_in(&screen)), &["only h1 answers"]);
        assert_says(&waiting.join().expect("the setup succeeds"), &["only h2 answers", "admin sets a password"]);
    });
    wait_for_private_links(&first, 2);
    protect_a_vm(&lab, &first, &second);
    assert_changes_nothing(&first, "ev setup");
    assert_changes_nothing(&second, "ev setup --join");

    second.end_by("reboot");
    // The interfaces of a lab outlive the system.
    switch_off(&lab, "h2", "priv1 priv2");
    second.switch_on(&lab);
    wait_for_private_links(&first, 2);
    wait_for_protected_guest(&lab, &second);
    // A network manager removes addresses that it does not know.
    second.ok("ip -4 address flush dev priv1");
    eventually("evd to restore the address", LIMIT, || second.run("ip address show priv1 | grep 169.254.87."));
}

#[test]
fn a_script_gets_a_protected_vm_on_debian_12_with_links_that_have_addresses() {
    let lab = cabled_lab();
    let [first, second, third] = ["h1", "h2", "h3"].map(|name| install(&lab, name, Debian::Twelve));
    let invitation = typed(&third, "ev-quorumd invite");
    let make = format!("ev setup --yes --pool-name office --quorum {invitation} --private priv2 --private priv1");
    let join = format!("EV_TOKEN={} ev setup --yes --join", token_in(&typed(&first, &make)));
    assert!(!typed(&second, &join).contains("private_interfaces"), "the system has set the addresses");
    wait_for_private_links(&first, 2);
    protect_a_vm(&lab, &first, &second);
    assert_changes_nothing(&first, &make);
    assert_changes_nothing(&second, &join);
}

#[test]
fn one_adapter_and_a_wrong_clock_are_named_and_the_connection_and_a_hand_written_file_stay() {
    let lab = TestLab::bare(1);
    let host = install(&lab, "h1", Debian::Twelve);
    host.ok("ip address add fe80::77/64 dev vmnet nodad && busybox httpd -p 81");
    let connected = "{ sleep 600 | busybox nc fe80::77%vmnet 81; } >/dev/null 2>&1 & ! ev setup --yes --uplink vmnet --management 10.10.0.11";
    assert_says(&typed(&host, connected), &["cut off your connection"]);
    // ev setup ignores wireless adapters. Deleted interfaces would take the ports of the switch with them.
    host.ok("for one in priv1 priv2 vmnet; do ip link set dev $one down name wl$one; done");
    let connection = || host.ok("ip -4 address show mgmt; ip route");
    let before = connection();
    assert_refused(&host, "ev setup", &["write /etc/evenkeel/evd.toml", "add --yes"]);
    assert_refused(&host, "ev setup --yes --join", &["--token-file"]);
    assert_refused(&host, "ev setup --yes --uplink mgmt", &["cut off your connection"]);
    // The machines of a lab share one clock, so the program gets a later date instead.
    host.ok("touch --date='next year' /usr/bin/ev");
    assert_refused(&host, "ev setup --yes", &["the clock is wrong", "apt install chrony"]);
    host.ok("touch /usr/bin/ev && test ! -e /etc/evenkeel/evd.toml");

    let said = typed(&host, "ev setup --yes");
    assert_says(
        &said,
        &["no free network adapter", "ev network-add lan --bridge br0 --uplink mgmt", "ev-quorumd invite"],
    );
    assert_eq!(connection(), before);

    let edited = host.ok(&format!("echo '# mine' >> /etc/evenkeel/evd.toml; {STATE}"));
    assert_refused(&host, "ev setup --yes --private none", &["by hand"]);
    assert_says(&typed(&host, "ev setup --yes"), &["Nothing was changed", "ev host-token"]);
    assert_eq!(host.ok(STATE), edited);
}

#[test]
fn a_name_that_exists_and_a_shared_switch_are_named_and_the_printed_commands_help() {
    let lab = cabled_lab();
    for name in ["h1", "h2"] {
        switch_off(&lab, name, "priv1 priv2");
    }
    let [first, second, third] = ["h1", "h2", "h3"].map(|name| install(&lab, name, Debian::Twelve));
    third.ok("ip link set priv1 up && ip link set priv2 up");
    let token = token_in(&typed(&first, "ev setup --yes --uplink vmnet"));
    typed(&first, &format!("ev setup --yes --quorum {}", typed(&third, "ev-quorumd invite")));

    let join = format!("EV_TOKEN={token} ev setup --yes --join --uplink vmnet --name");
    // Only the pool knows the second name, so that run ends after it has started evd.
    for name in ["h1", "third"] {
        assert_refused(&second, &format!("{join} {name}"), &["ev setup --join --name NAME"]);
    }
    let said = typed(&second, &format!("{join} h2"));
    assert_says(&said, &["h1 answers through a shared network", "A direct link to h1", "run on both: ev setup"]);
    wait_for_private_links(&first, 0);

    switch_off(&lab, "h3", "priv2");
    for host in [&first, &second] {
        typed(host, "ev setup --yes");
    }
    wait_for_private_links(&first, 1);
}
