//! Installed hosts lose their mains. NUT's dummy driver plays each UPS, and `ev setup` has connected it.

use std::time::{Duration, Instant};

use ev_api::host::HostView;
use ev_api::sensor::{SensorHealth, SupplyView};
use ev_api::vm::{Health, VmView};
use ev_tests::{
    Debian, DebianGuest, Load, Machine, Postgres, Service, Stream, TestLab, TinyImage, eventually, in_client,
};

use crate::packages::{install_pool, start_vm};
use crate::setup::on_terminal;

const LIMIT: Duration = Duration::from_secs(400);
/// The driver reads its file again after each pause. A boot empties `/run`, so the mains are then back.
const UPS: &str = r"printf '[rack]\ndriver = dummy-ups\nport = /run/rack.seq\npollinterval = 1\n' >>/etc/nut/ups.conf
    printf '%s\n' 'f /run/rack.seq 644 - - - ups.status: OL\n' >/etc/tmpfiles.d/rack.conf; systemd-tmpfiles --create rack.conf";

fn report(host: &Machine, status: &str) {
    host.run(&format!("echo 'ups.status: {status}' >/run/new && mv /run/new /run/rack.seq")).unwrap();
}

fn wait<T: serde::de::DeserializeOwned>(host: &Machine, command: &str, fits: impl Fn(&T) -> bool) {
    eventually(command, LIMIT, || {
        let text = host.run(&format!("sleep 0.3; ev {command} --output json"))?;
        if serde_json::from_str::<Vec<T>>(&text).unwrap().iter().all(&fits) { Ok(()) } else { Err(text) }
    });
}

fn all_have_mains(host: &Machine) {
    wait(host, "host-list", |one: &HostView| {
        let good = one.sensors.iter().filter(|sensor| sensor.source == "ups" && sensor.health == SensorHealth::Good);
        one.supply == SupplyView::Mains && good.count() == 2
    });
}

fn all_run_on(host: &Machine, name: &str) {
    wait(host, "vm-list", |vm: &VmView| {
        vm.active.as_deref() == Some(name) && vm.moving_to.is_none() && (vm.level == 0 || vm.health == Health::Good)
    });
}

fn switches_off(host: &mut Machine) {
    eventually("the host to switch off", Duration::from_secs(120), || host.is_off().then_some(()).ok_or("it is on"));
}

fn pool_with_ups(lab: &TestLab) -> ([Machine; 2], Machine) {
    let (hosts, third) = install_pool(lab, Machine::install);
    for host in &hosts {
        host.ok(UPS);
        println!("{}", host.ok("ev setup --yes --ups rack 2>&1"));
    }
    all_have_mains(&hosts[0]);
    (hosts, third)
}

#[test]
fn one_ups_flickers_and_then_runs_empty_and_no_guest_restarts() {
    let lab = TestLab::bare(3);
    let ([mut first, second], _third) = pool_with_ups(&lab);
    let streams = [0, 2, 3].map(|level| {
        let (name, address) = (format!("level{level}"), format!("10.10.3.3{level}"));
        start_vm(
            &first,
            &name,
            level,
            &TinyImage::find().light().create_verifying_arguments_with(&name, "16M", &address, 1),
        );
        Stream::start(&lab, &address)
    });
    all_run_on(&second, "h1");
    let jobs = second.ok("ev job-list | wc -l");
    for status in ["OB", "OL"].repeat(10) {
        report(&first, status);
        wait(&second, "host-list", |host: &HostView| {
            host.name == "h2" || (host.supply == SupplyView::Mains) == (status == "OL")
        });
    }
    assert_eq!(second.ok("ev job-list | wc -l"), jobs, "a flicker has moved a VM");

    report(&first, "OB");
    let failed = Instant::now();
    all_run_on(&second, "h2");
    println!(
        "all VMs had left after {:?}\n{}",
        failed.elapsed(),
        second.ok("ev host-list; ev alert-list; ev job-list")
    );
    report(&first, "OB LB");
    switches_off(&mut first);
    streams.iter().for_each(|stream| stream.wait_for_more(20, LIMIT));
    first.switch_on(&lab);
    all_have_mains(&second);
    all_run_on(&second, "h1");
    for stream in streams {
        stream.wait_for_more(20, LIMIT);
        stream.stop();
    }
}

#[test]
fn both_ups_run_empty_and_the_guest_shuts_down_and_returns_with_every_row() {
    let lab = TestLab::bare(3);
    let (hosts, _third) = pool_with_ups(&lab);
    lose_all_power(&lab, hosts, 2);
}

#[test]
fn with_the_manuals_lines_one_ups_shuts_down_both_hosts_and_their_guest() {
    let lab = TestLab::bare(3);
    let (hosts, _third) = install_pool(&lab, Machine::install);
    hosts[0].ok(&format!("{UPS}; ev setup --yes --ups rack"));
    let page = include_str!("../../../docs/user/power.md").replace("usb@192.0.2.11", "rack@10.10.0.11");
    for (host, name) in hosts.iter().zip(["| alpha |", "| beta |"]) {
        // The dummy driver has no delays.
        for row in page.lines().filter(|row| row.starts_with(name) && !row.contains("offdelay")) {
            let words: Vec<&str> = row.split('`').skip(1).step_by(2).collect();
            host.ok(&format!("echo '{}' >>/etc/nut/{}", words[1..].join("\n"), words[0]));
        }
    }
    hosts[0].ok("systemctl restart nut-server");
    hosts[1].ok("ev setup --yes --ups existing");
    all_have_mains(&hosts[0]);
    lose_all_power(&lab, hosts, 1);
}

/// The first `cables` hosts have the data cable of a UPS.
fn lose_all_power(lab: &TestLab, mut hosts: [Machine; 2], cables: usize) {
    start_vm(&hosts[0], "db01", 2, &DebianGuest::find().import_arguments("db01"));
    let load = Load::start(lab, 0, Postgres::connect);
    load.wait_for_more(50, LIMIT);
    all_run_on(&hosts[0], "h1");
    // The database answers before the boot is complete. The agent starts last.
    wait(&hosts[0], "vm-list", |vm: &VmView| vm.inside.system.is_some());
    let vm: VmView = serde_json::from_str(&hosts[0].ok("ev vm-show db01 --output json")).unwrap();
    hosts[..cables].iter().for_each(|host| report(host, "OB LB"));
    let told = Instant::now();
    hosts.iter_mut().for_each(switches_off);
    println!("both hosts were off after {:?}", told.elapsed());
    for name in ["h1", "h2"] {
        let replica = lab.plan().state_dir(lab.plan().node(name).unwrap()).join(format!("vms/{}/disk-0.raw", vm.uuid));
        assert!(ev_tests::was_at_rest(&replica), "the replica on {name} has a file system that was not shut down");
    }
    hosts.iter_mut().for_each(|host| host.switch_on(lab));
    load.wait_for_more(50, LIMIT);
    let written = load.stop().acknowledged;
    assert!(
        in_client(lab, || eventually("the database", LIMIT, || Postgres::connect_patiently()?.missing(written)))
            .is_empty()
    );
}

#[test]
fn setup_on_debian_13_names_a_ups_and_arms_it_only_when_it_reports_mains() {
    let lab = TestLab::bare(1);
    let mut host = Machine::boot_on(&lab, "h1", Debian::Thirteen);
    host.install("evenkeel");
    host.ok(UPS);
    let said = host.ok("ev setup --yes --management 10.10.0.11 --uplink none");
    assert!(said.contains("If it feeds this host, run: ev setup --ups rack"), "{said}");
    assert!(host.run("ev setup --yes --ups rak").unwrap_err().contains("name no UPS"));
    report(&host, "OB LB");
    let refusal = host.run("ev setup --yes --ups rack").unwrap_err();
    assert!(refusal.contains("reports no mains power: OB LB"), "{refusal}");
    report(&host, "OL");
    let unplugged = host.run("ev setup --yes --ups usb").unwrap_err();
    assert!(unplugged.contains("check its cables"), "{unplugged}");
    let said = on_terminal(&host, "! ev setup --wait 1", "");
    assert!(said.split_once("Waiting for the second host").unwrap().0.contains("Found the UPS rack"));
    all_have_mains(&host);
    let files = host.ok("cat /etc/nut/*");
    host.ok("mv /etc/nut/upsmon.conf /tmp");
    wait(&host, "host-list", |one: &HostView| one.supply == SupplyView::Unknown);
    host.ok("mv /tmp/upsmon.conf /etc/nut; systemctl stop nut-monitor");
    report(&host, "OB LB");
    eventually("an alert", LIMIT, || host.run("sleep 1; ev alert-list | grep 'start evenkeel-power-off'"));
    report(&host, "OL");
    eventually("an alert", LIMIT, || host.run("sleep 1; ev alert-list | grep 'ev setup --ups existing'"));
    host.ok("ev setup --yes --ups existing && ev setup --yes --ups Rack@localhost");
    assert!(host.ok("cat /etc/nut/*") == files);
    all_have_mains(&host);
    report(&host, "OB LB");
    switches_off(&mut host);
}
