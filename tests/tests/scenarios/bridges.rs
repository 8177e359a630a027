//! A machine follows the commands for a bridge that `ev setup` prints, boots again, and has its address.

use std::time::Duration;

use ev_setup::bridge::Manager;
use ev_tests::{Debian, Machine, TestLab, eventually};

const LIMIT: Duration = Duration::from_secs(90);
const ADDRESS: &str = "10.10.0.11";
const SERVICES: &str = "networking NetworkManager NetworkManager-wait-online systemd-networkd systemd-networkd.socket";

/// The lab's machine h2 gives the address only to the MAC address of h1's interface.
fn serve_dhcp(lab: &TestLab, mac: &str) {
    let folder = lab.plan().node_dir(lab.plan().node("h2").expect("it exists"));
    let (file, leases) = (folder.join("udhcpd.conf"), folder.join("leases"));
    let text = format!(
        "interface mgmt\nstart 10.10.0.50\nend 10.10.0.59\nlease_file {}\nopt subnet 255.255.255.0\nopt router 10.10.0.12\n\
         static_lease {mac} {ADDRESS}\n",
        leases.display()
    );
    std::fs::write(&file, text).and_then(|()| std::fs::write(leases, "")).expect("the lab's folder can be written");
    lab.shell("h2", &format!("busybox udhcpd {} >/dev/null 2>&1", file.display()));
}

/// A real boot forgets what the last system has set up. The lab's network namespace does not.
fn boot_again(lab: &TestLab, machine: &mut Machine) {
    machine.end_by("reboot");
    lab.shell("h1", "ip link del br0; ip address flush dev mgmt; ip link set mgmt down");
    machine.switch_on(lab);
}

fn wait_for_address(machine: &Machine, interface: &str) {
    let look = format!(
        "ip address; ip route; ip -4 address show dev {interface} | grep -q {ADDRESS}/24 && ip route | grep -q 'default via 10.10.0.12 dev {interface}'"
    );
    eventually("the address and the route", LIMIT, || machine.run(&look));
}

/// `configure` has the shell commands for a fixed address, and those for DHCP.
fn keeps_its_address(service: &str, configure: [&str; 2]) {
    for configure in configure {
        let lab = TestLab::bare(2);
        let mut machine = Machine::boot_on(&lab, "h1", Debian::WithNetworkManagers);
        let mac = machine.ok("cat /sys/class/net/mgmt/address");
        serve_dhcp(&lab, &mac);
        machine.ok(&format!("systemctl disable {SERVICES} && systemctl enable {service} && {configure}"));
        boot_again(&lab, &mut machine);
        wait_for_address(&machine, "mgmt");

        let index = machine.ok("cat /sys/class/net/mgmt/ifindex").parse().expect("a number");
        machine.ok(&format!("set -e\n{}", Manager::of(&machine.root(), index).unwrap().commands("mgmt")));
        boot_again(&lab, &mut machine);
        wait_for_address(&machine, "br0");
        assert_eq!(machine.ok("cat /sys/class/net/br0/address"), mac);
        assert_eq!(machine.ok("ip -4 -brief address show dev mgmt"), "", "the port has no address");
        eventually("an answer", LIMIT, || {
            let ping = lab.command("h2", "busybox").expect("it is on").args(["ping", "-c1", "-W1", ADDRESS]).output();
            if ping.as_ref().is_ok_and(|ping| ping.status.success()) { Ok(()) } else { Err(format!("{ping:?}")) }
        });
    }
}

#[test]
fn with_ifupdown() {
    let file = |how: &str| {
        format!("printf 'auto lo mgmt\\niface lo inet loopback\\niface mgmt inet {how}\\n' >/etc/network/interfaces")
    };
    keeps_its_address("networking", [&file("static\\n  address 10.10.0.11/24\\n  gateway 10.10.0.12"), &file("dhcp")]);
}

#[test]
fn with_networkd() {
    let file = |how: &str| {
        format!("printf '[Match]\\nName=mg*\\n[Network]\\n{how}\\n' >/etc/systemd/network/20-wired.network")
    };
    keeps_its_address("systemd-networkd", [&file("Address=10.10.0.11/24\\nGateway=10.10.0.12"), &file("DHCP=ipv4")]);
}

#[test]
fn with_netplan() {
    let file = |how: &str| {
        format!(
            "umask 077; echo 'network: {{version: 2, ethernets: {{mgmt: {{{how}}}}}}}' >/etc/netplan/50-installer.yaml"
        )
    };
    let fixed = "addresses: [10.10.0.11/24], routes: [{to: default, via: 10.10.0.12}]";
    keeps_its_address("systemd-networkd", [&file(fixed), &file("dhcp4: true")]);
}

#[test]
fn with_network_manager() {
    let profile = |how: &str| {
        format!(
            "umask 077; printf '[main]\\nno-auto-default=*\\n[device]\\nmatch-device=interface-name:mgmt\\nmanaged=1\\n' \
             >/etc/NetworkManager/conf.d/lab.conf; nmcli --offline connection add type ethernet ifname mgmt {how} \
             >/etc/NetworkManager/system-connections/wired.nmconnection"
        )
    };
    keeps_its_address("NetworkManager", [&profile("ip4 10.10.0.11/24 gw4 10.10.0.12"), &profile("")]);
}
