//! Installed pools are upgraded while clients keep their connections: from the last release, and by `ev pool-upgrade`.

use std::time::Duration;

use ev_api::forecast::{FailureKind, Fate};
use ev_api::job::{JobState, JobView};
use ev_api::pool::{JoinToken, PoolView};
use ev_api::vm::VmView;
use ev_lab::Network;
use ev_tests::{Load, Machine, Service, Stream, TestLab, TinyGuest, TinyImage, Unhurried, eventually, in_client};
use serde_json::Value;

use crate::packages::{install_host, install_pool, start_vm};

const LIMIT: Duration = Duration::from_secs(600);
const LEASE_OVER: Duration = Duration::from_secs(5);
const ADDRESSES: [&str; 4] = ["10.10.3.40", "10.10.3.41", "10.10.3.42", "10.10.3.43"];
const PASSWORD: &str = "quiet harbour lantern 47";
/// Installs a package, and offers its next version. That asks for a reboot, and hangs or fails if a file says so.
const OFFER_SYSTEM_UPDATE: &str = r#"set -e
mkdir -p /srv/more/package/DEBIAN && cd /srv/more
build() { printf 'Package: system-update\nVersion: %s\nArchitecture: all\nMaintainer: tests\nDescription: test\n' $1 >package/DEBIAN/control
  dpkg-deb --build package update.deb; }
build 1 && dpkg --install update.deb
printf '#!/bin/sh\nwhile [ -e /run/hang ]; do touch /run/hangs; sleep 1; done\n[ ! -e /run/fail ] && touch /run/reboot-required\n' >package/DEBIAN/postinst
chmod +x package/DEBIAN/postinst && build 2
{ dpkg-deb --field update.deb; echo Filename: ./update.deb; stat -c 'Size: %s' update.deb; echo SHA256: $(sha256sum <update.deb | cut -c-64); } >Packages
echo deb [trusted=yes] copy:/srv/more ./ >/etc/apt/sources.list.d/more.list"#;

/// A VM on `h1` for each level, with a client that counts on one connection, and one that counts on its disk.
struct Guests(Vec<(u8, Stream, Load)>);

impl Guests {
    fn start(lab: &TestLab, host: &Machine, levels: &[u8], options: &[&str]) -> Self {
        let start = |level: &u8| {
            let (name, address) = (format!("level{level}"), ADDRESSES[usize::from(*level)]);
            let mut arguments = TinyImage::find().light().create_verifying_arguments_with(&name, "256M", address, 1);
            arguments.extend(options.iter().filter(|_| *level == 2).map(ToString::to_string));
            start_vm(host, &name, *level, &arguments);
            let stream = Stream::start(lab, address);
            stream.wait_for_more(20, LIMIT);
            (*level, stream, Load::start(lab, 0, move || TinyGuest::connect_patiently(address).map(Unhurried)))
        };
        Self(levels.iter().map(start).collect())
    }

    fn work(&self) {
        for (_, stream, load) in &self.0 {
            stream.wait_for_more(50, LIMIT);
            load.wait_for_more(5, LIMIT);
        }
    }

    /// A connection does not outlast the boot of its guest.
    fn have_missed_nothing(self, lab: &TestLab) {
        self.work();
        for (level, stream, load) in self.0 {
            let (gap, written) = (stream.stop().longest_gap, load.stop().acknowledged);
            println!("level {level}: {written} numbers, and {gap:?} was the longest silence");
            let missing =
                in_client(lab, || TinyGuest::connect_patiently(ADDRESSES[usize::from(level)])?.missing(written));
            assert_eq!(missing.unwrap(), Vec::<u64>::new());
        }
    }
}

fn json(host: &Machine, command: &str) -> Result<Value, String> {
    serde_json::from_str(&host.run(&format!("{command} --output json"))?).map_err(|error| error.to_string())
}

fn wait_for_pool(host: &Machine, what: &str, fits: impl Fn(&PoolView) -> bool) {
    eventually(what, LIMIT, || {
        let pool: PoolView = serde_json::from_value(json(host, "ev pool-show")?).unwrap();
        let is_whole = pool.master.is_some() && pool.members.iter().all(|member| member.reachable);
        (is_whole && fits(&pool)).then_some(()).ok_or(format!("{:?} {:?}", pool.members, pool.versions))
    });
}

fn runs_only_new_code(pool: &PoolView) -> bool {
    let is_new = |release: &Option<String>| release.as_deref() == Some(env!("CARGO_PKG_VERSION"));
    pool.versions.len() == pool.members.len()
        && pool.versions.iter().all(|one| one.old_code.is_empty() && is_new(&one.evenkeel))
}

fn begin(host: &Machine) {
    eventually("a plan without obstacles", LIMIT, || host.run("ev pool-upgrade --plan"));
    println!("{}", host.ok("ev pool-upgrade --yes --no-wait 2>&1"));
}

/// Waits for the end of the newest upgrade. Hosts that reboot are switched on again. Returns the job, and the number of reboots.
fn end(lab: &TestLab, hosts: &mut [Machine]) -> (JobView, usize) {
    let (mut reboots, mut told) = (0, String::new());
    let job = eventually("the end of the upgrade", LIMIT, || {
        for host in hosts.iter_mut() {
            if host.is_off() {
                reboots += 1;
                host.switch_on(lab);
            }
        }
        let jobs: Vec<JobView> = serde_json::from_value(json(&hosts[0], "ev job-list")?).unwrap();
        let job = jobs.into_iter().rfind(|job| job.kind == "upgrade-pool").expect("a job");
        if told != job.message {
            println!("    {}", job.message);
            told.clone_from(&job.message);
        }
        if job.state == JobState::UnderWay { Err(job.message) } else { Ok(job) }
    });
    (job, reboots)
}

#[test]
fn a_pool_reaches_qemu_10_although_one_host_dies_and_the_other_one_fails_halfway() {
    let lab = TestLab::bare(3);
    let (mut hosts, _third) = install_pool(&lab, Machine::install_older);
    for host in &hosts {
        host.add_repository();
        host.run(OFFER_SYSTEM_UPDATE).unwrap();
    }
    let guests = Guests::start(&lab, &hosts[0], &[2, 3], &[]);
    hosts[0].offer_qemu_10();
    let refusal = hosts[0].run("ev pool-upgrade --yes").unwrap_err();
    assert!(refusal.contains("different versions of QEMU"), "{refusal}");
    hosts[1].offer_qemu_10();
    hosts[0].ok("touch /run/hang");
    hosts[1].ok("touch /run/fail");

    begin(&hosts[0]);
    eventually("dpkg to work on h1", LIMIT, || hosts[0].run("test -e /run/hangs"));
    lab.kill("h1").unwrap();
    let said = hosts[1].run("ev pool-upgrade").unwrap_err();
    assert!(said.contains("h1 does not answer") && said.contains("To continue"), "{said}");
    guests.work();
    lab.start("h1").unwrap();
    hosts[0].switch_on(&lab);

    begin(&hosts[0]);
    let (job, reboots) = end(&lab, &mut hosts);
    assert!(job.message.starts_with("h2 could not install") && job.message.contains("system-update"), "{job:?}");
    assert_eq!(reboots, 1);
    guests.work();
    println!("{}", hosts[1].ok("rm /run/fail; ev pool-show"));

    begin(&hosts[1]);
    let (job, reboots) = end(&lab, &mut hosts);
    assert_eq!((job.state, reboots), (JobState::Done, 1), "{job:?}");
    for vm in serde_json::from_value::<Vec<VmView>>(json(&hosts[0], "ev vm-list").unwrap()).unwrap() {
        assert!(vm.qemu_version.as_ref().unwrap().starts_with("10.0") && vm.active.as_deref() == Some("h1"), "{vm:?}");
        assert_eq!(vm.memory.is_some(), vm.level == 3);
    }
    wait_for_pool(&hosts[0], "only new code", runs_only_new_code);
    assert!(hosts[0].ok("ev pool-upgrade 2>&1").contains("All hosts are up to date."));
    guests.have_missed_nothing(&lab);
}

#[test]
fn two_hosts_without_a_third_vote_are_upgraded_and_the_command_follows_each_step() {
    let lab = TestLab::bare(2);
    let hosts = ["h1", "h2"].map(|name| install_host(&lab, name, Machine::install_older));
    hosts[0].ok("ev pool-create office && ev pool-set --storage-timeout 30000");
    let token: JoinToken = serde_json::from_value(json(&hosts[0], "ev host-token").unwrap()).unwrap();
    hosts[1].ok(&format!("EV_TOKEN={} ev host-join", token.token));
    hosts.iter().for_each(Machine::add_repository);
    let guests = Guests::start(&lab, &hosts[0], &[2], &[]);
    let said = hosts[0].run("ev pool-upgrade --yes 2>&1").unwrap();
    println!("{said}");
    assert!(said.contains("h2 installs its packages") && said.ends_with("the hosts are upgraded"));
    assert!(hosts.iter().all(|host| host.version("evenkeel") == env!("CARGO_PKG_VERSION")));
    guests.have_missed_nothing(&lab);
}

#[test]
fn the_console_shows_a_waiting_update_and_why_its_installation_has_failed() {
    let lab = TestLab::bare(3);
    let (hosts, _third) = install_pool(&lab, Machine::install);
    for host in &hosts {
        host.run(OFFER_SYSTEM_UPDATE).unwrap();
        host.ok("touch /run/fail");
        // The programs of `package --test-build` read the console from the checkout.
        let copy = r#"cd "$0/.."; mkdir -p "$1$PWD/crates/ev-console"; cp -r --parents console/dist/site "$1$PWD""#;
        let mut command = std::process::Command::new("sh");
        assert!(command.args(["-ec", copy, env!("CARGO_MANIFEST_DIR")]).arg(host.root()).status().unwrap().success());
    }
    let invited = serde_json::from_value(json(&hosts[0], "ev user-add anna --role administrator").unwrap()).unwrap();
    ev_tests::use_console_as(&lab, "h3", invited, "upgrade.js", "");
}

#[test]
fn a_changed_repository_and_a_package_that_is_two_releases_ahead_are_refused() {
    let lab = TestLab::bare(1);
    let host = install_host(&lab, "h1", |host, package| host.install_as(package, "0.0.1"));
    host.add_repository();
    let refusal = host.run("apt-get update && apt-get install --yes evenkeel").unwrap_err();
    assert!(refusal.contains("apt install 'evenkeel=0.1.*'"), "{refusal}");
    assert_eq!(host.version("evenkeel"), "0.0.1");
    host.ok("systemctl is-active evd");
    let refusal = host.run("sed -i s/^Label:/Other:/ /srv/apt/InRelease; apt-get --error-on=any update").unwrap_err();
    assert!(refusal.contains("BADSIG"), "{refusal}");
}

/// What the pool has stored, as the `ev` of the release lists it.
fn stored(host: &Machine, more: &[(&str, &[&str])]) -> Vec<Value> {
    let lists: [(&str, &[&str]); 6] = [
        ("user-list", &["name", "roles"]),
        ("token-list", &["id", "name", "role"]),
        ("notify-list", &["name", "least"]),
        ("snapshot-list level2", &["uuid", "name", "hosts"]),
        ("storage-list", &["name"]),
        ("vm-list", &["uuid", "name", "level", "hosts", "active", "labels"]),
    ];
    let mut all = Vec::new();
    for (command, fields) in lists.iter().chain(more) {
        let list = json(host, &format!("/srv/old-ev {command}")).unwrap();
        assert!(fields.iter().all(|field| list[0].get(field).is_some()), "{command}: {list}");
        all.extend(list.as_array().unwrap().iter().flat_map(|item| fields.iter().map(|field| item[field].clone())));
    }
    all.push(
        host.ok("sha256sum $(find /srv/fast /var/lib/evenkeel -path '*/snapshots/*.raw' | grep . || echo none)").into(),
    );
    all
}

/// New functions wait for an hour after an upgrade. The daemons get a clock that is this far ahead, and then their own again.
fn let_an_hour_pass(hosts: &[Machine; 2]) {
    let ahead = "Environment=LD_PRELOAD=/usr/lib/x86_64-linux-gnu/faketime/libfaketimeMT.so.1 FAKETIME=+61m DONT_FAKE_MONOTONIC=1";
    for setting in [ahead, ""] {
        for host in hosts {
            let folder = "/run/systemd/system/evd.service.d";
            host.ok(&format!("mkdir -p {folder}; echo '[Service]\n{setting}' >{folder}/clock.conf; systemctl daemon-reload; systemctl restart evd"));
            wait_for_pool(host, "all members", |_| true);
        }
        wait_for_pool(&hosts[0], "all releases", |pool| pool.versions.iter().all(|one| one.evenkeel.is_some()));
    }
}

/// Gives a pool all that [`stored`] lists. Returns a program's token too.
fn fill(lab: &TestLab, hosts: &[Machine; 2]) -> (Guests, Value) {
    for host in hosts {
        host.ok("mkdir /srv/fast; cp /usr/bin/ev /srv/old-ev");
    }
    hosts[0].ok("ev storage-add fast --path /srv/fast");
    hosts[0].ok("echo whsec_$(head -c 32 /dev/urandom | base64) >/srv/secret; ev notify-add webhook http://127.0.0.1:9/hook --secret-file /srv/secret");
    let token = json(&hosts[0], "ev token-create --name monitoring --role viewer").unwrap()["token"].clone();
    let invitation = json(&hosts[0], "ev user-add anna --role administrator").unwrap()["invitation"].clone();
    hosts[0].ok(&format!("echo {PASSWORD} | HOME=/anna EV_TOKEN={invitation} ev login --invitation"));
    let guests = Guests::start(lab, &hosts[0], &[0, 1, 2, 3], &["--storage", "fast", "--label", "shop"]);
    hosts[0].ok("ev vm-snapshot level2 --name before --wait");
    (guests, token)
}

fn use_old_ev(lab: &TestLab, host: &Machine, token: &Value) {
    let address = lab.plan().node("h2").unwrap().address(Network::Management).unwrap();
    host.ok(&format!("EV_TOKEN={token} /srv/old-ev --pool {address} vm-show level3"));
    host.ok(&format!("echo {PASSWORD} | HOME=/anna /srv/old-ev login --user anna"));
    for command in ["pool-show", "host-list", "job-list", "event-list", "alert-list", "audit-verify", "vm-move level1"]
    {
        host.ok(&format!("/srv/old-ev {command}"));
    }
}

#[test]
fn a_pool_of_commit_68627d6_is_upgraded_with_all_that_it_has_stored() {
    let lab = TestLab::bare(3);
    let (mut hosts, third) = install_pool(&lab, |machine, package| machine.install_released("68627d6", package));
    let (guests, token) = fill(&lab, &hosts);
    let before = stored(&hosts[0], &[]);

    for (machine, package) in [(&hosts[1], "evenkeel"), (&hosts[0], "evenkeel"), (&third, "evenkeel-quorum")] {
        machine.install_from_repository(package);
        assert_eq!(machine.version(package), env!("CARGO_PKG_VERSION"));
        hosts.iter().for_each(|host| wait_for_pool(host, "all members", |_| true));
        guests.work();
    }
    wait_for_pool(&hosts[0], "old code to be shown", |pool| {
        pool.versions[..2].iter().all(|one| !one.old_code.is_empty())
    });
    let refusal = hosts[0].run("ev pool-show; ev pool-upgrade --yes").unwrap_err();
    println!("{refusal}");
    assert!(refusal.contains("hour"));
    let_an_hour_pass(&hosts);
    begin(&hosts[0]);
    let (job, reboots) = end(&lab, &mut hosts);
    assert_eq!((job.state, reboots), (JobState::Done, 0), "{job:?}");
    wait_for_pool(&hosts[0], "only new code", runs_only_new_code);

    assert_eq!(stored(&hosts[0], &[]), before);
    use_old_ev(&lab, &hosts[0], &token);
    guests.have_missed_nothing(&lab);
}

#[test]
fn a_pool_of_release_0_2_keeps_its_guests_users_schedules_and_backups_in_an_upgrade() {
    let lab = TestLab::bare(3);
    let (mut hosts, third) = install_pool(&lab, |machine, package| machine.install_released("cae0c16", package));
    let (guests, token) = fill(&lab, &hosts);
    // These machines have no udev.
    for host in &hosts {
        host.ok("mknod -m 666 /dev/fuse c 10 229");
    }
    let server = format!("{}:8000", lab.plan().node("h3").unwrap().address(Network::Management).unwrap());
    let rclone = ev_tests::programs().with_file_name("backup-servers/usr/bin/rclone");
    third.ok(&format!("systemd-run {} serve restic /srv/backups --addr {server}", rclone.display()));
    eventually("the server", LIMIT, || third.run(&format!("ss -ltn | grep {server}")));
    for command in [
        &format!("ev backup-target-add nas rest:http://{server}/ >/srv/key"),
        "ev backup-key-confirm nas --key-file /srv/key",
        "head -c 8M /dev/urandom >/srv/data.raw && ev vm-import data /srv/data.raw --memory 64",
        "ev vm-backup data --wait && ev vm-backup level3 --wait",
        // Neither is due during the test.
        "ev schedule-add nightly backup --label shop --to nas --at $(date -ud '12 hours' +%R) --time-zone UTC",
        "ev schedule-add daily snapshot --vm level1 --keep-daily 3 --at $(date -ud '12 hours' +%R) --time-zone UTC",
    ] {
        hosts[0].run(command).unwrap();
    }
    let more: [(&str, &[&str]); 3] = [
        ("schedule-list", &["name", "what", "when", "keeps", "next"]),
        ("backup-target-list", &["name", "location", "is_key_stored"]),
        ("backup-list", &["id", "vm", "vm_uuid", "taken", "target"]),
    ];
    let before = stored(&hosts[0], &more);

    hosts.iter().for_each(Machine::add_repository);
    begin(&hosts[0]);
    let (job, reboots) = end(&lab, &mut hosts);
    assert_eq!((job.state, reboots), (JobState::Done, 0), "{job:?}");
    third.install_from_repository("evenkeel-quorum");
    wait_for_pool(&hosts[0], "only new code", runs_only_new_code);
    let_an_hour_pass(&hosts);

    assert_eq!(stored(&hosts[0], &more), before);
    let id = &json(&hosts[0], "/srv/old-ev backup-list data").unwrap()[0]["id"];
    hosts[0].run(&format!("/srv/old-ev backup-restore {id} --name again --host h1 --wait")).unwrap();
    let restored = &json(&hosts[0], "ev vm-show again").unwrap()["uuid"];
    hosts[0].ok(&format!("cmp /srv/data.raw /var/lib/evenkeel/vms/{restored}/disk-0.raw"));
    hosts[0].run("/srv/old-ev vm-backup level3 --wait && /srv/old-ev backup-verify nas --wait").unwrap();
    use_old_ev(&lab, &hosts[0], &token);
    guests.have_missed_nothing(&lab);
}

/// `h2` dies, and then the quorum server stops. Returns what the pool has forecast for the protected VMs, and whether their guests answered.
fn lose_majority(lab: &TestLab, hosts: &mut [Machine; 2], third: &Machine, guests: &Guests) -> (Vec<Fate>, Vec<bool>) {
    lab.kill("h2").unwrap();
    eventually("records without h2", LIMIT, || {
        let vms: Vec<VmView> = serde_json::from_value(json(&hosts[0], "ev vm-list")?).unwrap();
        vms.iter().all(|vm| vm.standby.is_none()).then_some(()).ok_or(format!("{vms:?}"))
    });
    guests.work();
    let fates = eventually("a forecast without h2", LIMIT, || {
        let pool: PoolView = serde_json::from_value(json(&hosts[0], "ev pool-show")?).unwrap();
        let is_alone = pool.members.iter().any(|member| !member.reachable);
        let line = pool.forecast.into_iter().find(|line| is_alone && line.failure == FailureKind::QuorumServer);
        let protected = line.ok_or("there is none")?.vms.into_iter().filter(|vm| vm.name != "level0");
        Ok::<_, String>(protected.map(|vm| vm.fate).collect())
    });
    third.ok("systemctl stop ev-quorumd");
    let answered = || {
        std::thread::sleep(LEASE_OVER);
        guests.0.iter().filter(|(level, ..)| *level > 0).map(|(_, stream, _)| stream.answered()).collect::<Vec<_>>()
    };
    let answers = answered().into_iter().zip(answered()).map(|(before, after)| after > before).collect();
    third.ok("systemctl start ev-quorumd");
    lab.start("h2").unwrap();
    hosts[1].switch_on(lab);
    wait_for_pool(&hosts[0], "all members", |_| true);
    guests.work();
    (fates, answers)
}

#[test]
fn a_pool_of_release_0_2_is_upgraded_and_its_last_host_needs_a_lease_until_all_members_know_the_rule() {
    let lab = TestLab::bare(3);
    let (mut hosts, third) = install_pool(&lab, |machine, package| machine.install_released("cae0c16", package));
    hosts.iter().for_each(Machine::add_repository);
    let guests = Guests::start(&lab, &hosts[0], &[0, 1, 2, 3], &[]);
    begin(&hosts[0]);
    let (job, reboots) = end(&lab, &mut hosts);
    assert_eq!((job.state, reboots), (JobState::Done, 0), "{job:?}");
    assert!(hosts.iter().all(|host| host.version("evenkeel") == env!("CARGO_PKG_VERSION")));
    guests.work();

    let_an_hour_pass(&hosts);
    assert_eq!(lose_majority(&lab, &mut hosts, &third, &guests), (vec![Fate::Stops; 3], vec![false; 3]));
    third.install_from_repository("evenkeel-quorum");
    wait_for_pool(&hosts[0], "only new code", runs_only_new_code);
    let_an_hour_pass(&hosts);
    assert_eq!(lose_majority(&lab, &mut hosts, &third, &guests), (vec![Fate::Continues; 3], vec![true; 3]));
    guests.have_missed_nothing(&lab);
}

/// The active host dies as soon as the other one has the guest's memory. It comes back with the programs that are installed on it.
fn take_over(lab: &TestLab, hosts: &mut [Machine; 2], dying: usize, guests: &Guests) {
    let (name, other) = (["h1", "h2"][dying], &hosts[1 - dying]);
    eventually("a standby with the guest's memory", LIMIT, || {
        let vm = json(other, "ev vm-show level3")?;
        let is_ready = vm["active"] == name && !vm["memory"].is_null() && vm["level3"]["state"] == "protected";
        is_ready.then_some(()).ok_or(vm.to_string())
    });
    restart(lab, hosts, dying, guests);
}

fn restart(lab: &TestLab, hosts: &mut [Machine; 2], dying: usize, guests: &Guests) {
    let name = ["h1", "h2"][dying];
    lab.kill(name).unwrap();
    eventually("records without the dead host", LIMIT, || {
        let vm = json(&hosts[1 - dying], "ev vm-show level3")?;
        (vm["active"] != name && vm["memory"].is_null()).then_some(()).ok_or(vm.to_string())
    });
    guests.work();
    lab.start(name).unwrap();
    hosts[dying].switch_on(lab);
    hosts.iter().for_each(|host| wait_for_pool(host, "all members", |_| true));
}

#[test]
fn a_guest_of_release_0_2_is_taken_over_between_both_releases() {
    let lab = TestLab::bare(3);
    let (mut hosts, third) = install_pool(&lab, |machine, package| machine.install_released("cae0c16", package));
    let guests = Guests::start(&lab, &hosts[0], &[3], &[]);
    hosts[1].install_from_repository("evenkeel");
    // Until then, the standby's Availability Manager and QEMU's library are the old ones.
    restart(&lab, &mut hosts, 1, &guests);
    take_over(&lab, &mut hosts, 0, &guests);
    take_over(&lab, &mut hosts, 1, &guests);
    // The guest's QEMU and Availability Manager stay the old ones, below a new `evd`.
    hosts[0].install_from_repository("evenkeel");
    third.install_from_repository("evenkeel-quorum");
    take_over(&lab, &mut hosts, 0, &guests);
    take_over(&lab, &mut hosts, 1, &guests);
    guests.have_missed_nothing(&lab);
}

#[test]
fn a_pool_of_release_0_2_is_refused_as_the_source_of_a_standby_site() {
    let lab = TestLab::bare(2);
    let office = install_host(&lab, "h1", |machine, package| machine.install_released("cae0c16", package));
    let depot = install_host(&lab, "h2", Machine::install);
    office.ok("ev pool-create office");
    depot.ok("ev pool-create depot");
    let token = json(&office, "ev token-create").unwrap()["token"].to_string();
    let address = lab.plan().node("h1").unwrap().address(Network::Management).unwrap();
    let refusal = depot
        .run(&format!("echo {token} >/run/token; ev standby-add office {address} --secret-file /run/token"))
        .unwrap_err();
    assert!(refusal.contains("too old") && refusal.contains("ev pool-upgrade"), "{refusal}");
}

#[test]
fn a_host_that_has_missed_more_than_the_log_keeps_gets_the_pool_state_from_the_other_release() {
    let lab = TestLab::bare(3);
    let (hosts, third) = install_pool(&lab, |machine, package| machine.install_released("cae0c16", package));
    hosts[1].install_from_repository("evenkeel");
    assert_ne!(hosts[0].version("evenkeel"), hosts[1].version("evenkeel"));
    wait_for_pool(&hosts[0], "all members", |_| true);
    let change = |host: &Machine| eventually("a change", LIMIT, || host.run("ev pool-set --keep-deleted 1h"));

    hosts[1].ok("systemctl stop evd");
    for (ahead, behind, name) in [(&hosts[0], &hosts[1], "from-old"), (&hosts[1], &hosts[0], "from-new")] {
        change(ahead);
        ahead.ok(&format!("ev token-create --name {name} --role viewer"));
        // Each 500th entry makes a snapshot, and the log keeps 100 entries before it.
        ahead.ok("for minutes in $(seq 61 700); do ev pool-set --keep-deleted ${minutes}m || exit; done");
        behind.ok("systemctl start evd");
        third.ok("systemctl stop ev-quorumd");
        change(ahead);
        third.ok("systemctl start ev-quorumd");
        wait_for_pool(ahead, "all members", |_| true);
        ahead.ok("systemctl stop evd");
        change(behind);
        assert!(behind.ok("ev token-list").contains(name));
    }
}
