//! Servers on which our packages are installed: daemons are restarted and upgraded, servers are rebooted, and no VM ends.

use std::time::Duration;

use ev_api::pool::{JoinToken, PoolView};
use ev_api::vm::{Health, VmView};
use ev_lab::Network;
use ev_tests::{
    DebianGuest, Load, Machine, Postgres, Service, Stream, SystemView, TestLab, TinyGuest, TinyImage, Unhurried,
    eventually, in_client,
};

const LIMIT: Duration = Duration::from_secs(240);
/// How often evd is restarted on each host.
const RESTARTS: u32 = 10;
/// Makes logind switch the system off, as if somebody had pressed the power button. These machines have no button.
/// `database_rounds.rs` presses the button of a guest with Debian.
const LIKE_POWER_BUTTON: &str = "busctl call org.freedesktop.login1 /org/freedesktop/login1 \
                                 org.freedesktop.login1.Manager PowerOff b false";

/// Installs one of our packages: [`Machine::install`] or [`Machine::install_older`].
type Install = fn(&Machine, &str);

/// Installs a host, as `docs/user/install.md` says.
pub fn install_host(lab: &TestLab, name: &str, install: Install) -> Machine {
    let machine = Machine::boot(lab, name);
    install(&machine, "evenkeel");
    let address = |network| lab.plan().node(name).expect("there").address(network).expect("it has one");
    let (own, private) = (address(Network::Management), address(Network::Private1));
    let text =
        format!("management_address = '{own}'\nprivate_addresses = ['{private}']\n[networks.vm]\nuplink = 'vmnet'\n");
    machine.ok(&format!("cat > /etc/evenkeel/evd.toml <<'END'\n{text}END"));
    println!("{}", machine.ok("ev check"));
    machine.ok("systemctl start evd");
    machine
}

/// A pool of two hosts and a quorum server.
pub fn install_pool(lab: &TestLab, install: Install) -> ([Machine; 2], Machine) {
    let hosts = ["h1", "h2"].map(|name| install_host(lab, name, install));
    let third = Machine::boot(lab, "h3");
    install(&third, "evenkeel-quorum");
    let address = lab.plan().node("h3").expect("there").address(Network::Management).expect("it has one");
    third.ok(&format!("echo \"address = '{address}'\" > /etc/evenkeel/quorumd.toml && systemctl restart ev-quorumd"));

    hosts[0].ok("ev pool-create office");
    hosts[0].ok("ev pool-set --storage-timeout 30000");
    let token: JoinToken = serde_json::from_str(&hosts[0].ok("ev host-token --output json")).expect("a token");
    hosts[1].ok(&format!("EV_TOKEN={} ev host-join", token.token));
    let invitation = third.ok("ev-quorumd invite");
    hosts[0].ok(&format!("ev quorum-add third {invitation}"));
    eventually("both hosts and the quorum server to vote", LIMIT, || {
        let view = hosts[0].run("ev pool-show --output json")?;
        let view: PoolView = serde_json::from_str(&view).map_err(|error| error.to_string())?;
        let voters = view.members.iter().filter(|member| member.votes && member.reachable).count();
        if voters == 3 { Ok(()) } else { Err(format!("{:?}", view.members)) }
    });
    (hosts, third)
}

/// Makes a VM with these arguments of `ev` at that level, and starts it on `h1`.
pub fn start_vm(host: &Machine, name: &str, level: u8, arguments: &[String]) {
    host.ok(&format!("ev '{}' --host h1", arguments.join("' '")));
    if level > 0 {
        host.ok(&format!("ev vm-protect {name} --level {level} --wait"));
    }
    host.ok(&format!("ev vm-start {name}"));
}

#[test]
fn a_vm_survives_restarts_upgrades_and_crashes_of_the_installed_daemons() {
    let lab = TestLab::bare(3);
    let (hosts, third) = install_pool(&lab, Machine::install_older);
    start_vm(&hosts[0], "tiny", 2, &TinyImage::find().create_arguments("tiny", "256M", TinyImage::ADDRESS));

    let boot_id =
        || in_client(&lab, || eventually("the guest", LIMIT, || TinyGuest::connect(TinyImage::ADDRESS)?.boot_id()));
    let first = boot_id();
    let load = Load::start(&lab, 0, || TinyGuest::connect(TinyImage::ADDRESS).map(Unhurried));
    for _ in 0..RESTARTS {
        for host in &hosts {
            host.ok("systemctl restart evd");
            load.wait_for_more(20, LIMIT);
        }
    }
    for host in &hosts {
        assert_eq!(host.version("evenkeel"), Machine::OLDER_VERSION);
        host.install("evenkeel");
        assert_ne!(host.version("evenkeel"), Machine::OLDER_VERSION);
        // dpkg succeeds even if the daemon did not start again.
        host.ok("systemctl is-active evd");
        load.wait_for_more(20, LIMIT);
        host.ok("systemctl kill --kill-who=main --signal=KILL evd");
        load.wait_for_more(20, LIMIT);
    }
    third.install("evenkeel-quorum");
    load.wait_for_more(20, LIMIT);
    assert_eq!(boot_id(), first, "the guest was ended");
    let acknowledged = load.stop().acknowledged;
    let missing = in_client(&lab, || {
        eventually("the guest", LIMIT, || TinyGuest::connect(TinyImage::ADDRESS)?.missing(acknowledged))
    });
    assert_eq!(missing, Vec::<u64>::new());

    let refusal = hosts[0].run("dpkg --remove evenkeel").expect_err("a VM runs there");
    assert!(refusal.contains("VMs are running on this host"), "{refusal}");
    hosts[0].ok("systemctl is-active evd");
}

/// Changes the network of `h1`, or shows it.
fn ip(lab: &TestLab, arguments: &str) -> String {
    let output = lab.command("h1", "ip").expect("h1 is on").args(arguments.split(' ')).output().expect("ip starts");
    assert!(output.status.success(), "ip {arguments}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
fn the_removal_of_the_package_during_a_detour_puts_the_uplink_back_into_its_bridge() {
    let lab = TestLab::bare(1);
    let host = install_host(&lab, "h1", Machine::install);
    // Make the interfaces and the file that evd leaves behind if it ends during a detour.
    ip(&lab, "link add office type bridge");
    ip(&lab, "link add evout-00004d master office type vxlan id 77 remote 127.0.0.2 dstport 7414");
    ip(&lab, "link add evkeep-1 link vmnet type macvlan");
    host.ok("mkdir -p /run/evenkeel/uplinks && printf office > /run/evenkeel/uplinks/vmnet");
    host.ok("dpkg --remove evenkeel");
    let links = ip(&lab, "link show");
    assert!(!links.contains("evout-") && !links.contains("evkeep-"), "{links}");
    assert!(ip(&lab, "link show vmnet").contains("master office"), "{links}");
}

#[test]
fn clients_do_not_notice_that_each_host_is_rebooted_in_turn() {
    let lab = TestLab::bare(3);
    let (mut hosts, _third) = install_pool(&lab, Machine::install);
    let arguments = TinyImage::find().create_verifying_arguments("tiny", "64M", TinyImage::ADDRESS);
    start_vm(&hosts[0], "tiny", 3, &arguments);
    start_vm(&hosts[0], "db01", 2, &DebianGuest::find().import_arguments("db01"));
    let stream = Stream::start(&lab, TinyImage::ADDRESS);
    let load = Load::start(&lab, 0, Postgres::connect_patiently);
    let both_work = || {
        stream.wait_for_more(100, LIMIT);
        load.wait_for_more(50, LIMIT);
    };
    both_work();
    eventually("the guest to be protected", LIMIT, || {
        let view = hosts[0].run("ev vm-show tiny --output json")?;
        let view: SystemView = serde_json::from_str(&view).map_err(|error| error.to_string())?;
        if view.is_protected() { Ok(()) } else { Err(format!("{view:?}")) }
    });
    for host in &mut hosts {
        // The second one waits until the first is back and in sync.
        host.reboot(&lab);
        both_work();
    }
    println!("{:?} was the longest silence", stream.stop().longest_gap);
    let report = load.stop();
    assert_eq!(report.reconnects, 0, "the database was restarted: {report:?}");
    let missing = in_client(&lab, || {
        eventually("the database", LIMIT, || Postgres::connect_patiently()?.missing(report.acknowledged))
    });
    assert_eq!(missing, Vec::<u64>::new());
}

/// A Level 2 guest restarts if its host ends too early. Then the client would lose its connection.
#[test]
fn a_vm_leaves_its_host_before_shutdown_or_logind_switches_the_host_off() {
    let lab = TestLab::bare(3);
    let (mut hosts, _third) = install_pool(&lab, Machine::install);
    let arguments = TinyImage::find().create_verifying_arguments("tiny", "64M", TinyImage::ADDRESS);
    start_vm(&hosts[0], "tiny", 2, &arguments);
    let stream = Stream::start(&lab, TinyImage::ADDRESS);
    for (host, command) in hosts.iter_mut().zip(["shutdown now", LIKE_POWER_BUTTON]) {
        stream.wait_for_more(100, LIMIT);
        // The host that was switched off before is in service again.
        eventually("the VM to be in sync", LIMIT, || {
            let view = host.run("ev vm-show tiny --output json")?;
            let view: VmView = serde_json::from_str(&view).map_err(|error| error.to_string())?;
            let in_sync = view.health == Health::Good && view.disks.iter().all(|disk| disk.in_sync);
            if in_sync { Ok(()) } else { Err(format!("{view:?}")) }
        });
        host.end_by(command);
        stream.wait_for_more(100, LIMIT);
        host.switch_on(&lab);
    }
    println!("{:?} was the longest silence", stream.stop().longest_gap);
    lab.owners_seen("a move to h2 and back", |seen| seen == ["h1", "h2", "h1"]);
}
