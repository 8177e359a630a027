//! One cause is one alert, and the forecast follows what was tried.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::tests::{at, report, since};
use super::{Master, Path};
use crate::authority::AuthorityChange;
use crate::forecast::{After, Failure, Now};
use crate::ids::{Generation, HostId};
use crate::mirror::Trouble;
use crate::pool::fixtures::{H1, H2, QUORUM, disk_id, member, protect, protected, upgraded, vm_id};
use crate::pool::{Alert, AlertKind, Causes, Command, MemberKind, PoolState, Story};
use crate::replica_place::{GivenReplica, ReplicaPlace};
use crate::report::{AmReport, DiskReport, EndCause, GuestState, ReplicaState};
use crate::troubles::{
    Answered, BadPath, DiskFault, DoubtfulDrive, EMULATED, Firewall, HostTroubles, PARTNER_SILENT, PathFault,
};
use crate::vm::Desired;

/// Two VMs at Level 2 run on h1. h2 is pool master, and all that it proposes is committed.
struct Site {
    state: PoolState,
    master: Master,
    now_ms: u64,
    beating: Vec<HostId>,
    /// The hosts whose Availability Managers report, each with its troubles.
    reporting: BTreeMap<HostId, Vec<String>>,
    server: Answered,
    /// Of the first VM.
    addresses: Vec<std::net::IpAddr>,
    /// What h1 says of the disks of the first VM.
    disks: Vec<DiskReport>,
}

const NEAR: Answered = Answered { round_trip: Duration::from_millis(1), confirms: true, stopped: None, disk: None };

impl Site {
    fn new() -> Self {
        let mut state = upgraded(protected());
        state.tokens.clear();
        state.admin_tokens.clear();
        protect(&mut state, 2);
        for vm in [1, 2] {
            state.start(vm, H1, true);
        }
        let (mut master, reporting) = (Master::new(H2), [H1, H2].map(|host| (host, Vec::new())).into());
        master.elected(at(0));
        let mut site = Self {
            state,
            master,
            now_ms: 0,
            beating: vec![H1],
            reporting,
            server: NEAR,
            addresses: Vec::new(),
            disks: Vec::new(),
        };
        site.pass(10);
        assert_eq!(site.told(), []);
        site
    }

    fn pass(&mut self, seconds: u64) {
        for _ in 0..seconds * 10 {
            self.now_ms += 100;
            let now = at(self.now_ms);
            self.beating.iter().for_each(|host| self.master.heartbeat(now, *host, Path(0)));
            for (vm, (host, troubles)) in
                [1, 2].into_iter().flat_map(|vm| self.reporting.iter().map(move |one| (vm, one)))
            {
                let runs = self.state.record(vm).active == Some(*host);
                let guest =
                    if runs { GuestState::Running { since: since(&self.state, vm) } } else { GuestState::Absent };
                let addresses = if vm == 1 { self.addresses.clone() } else { Vec::new() };
                let disks = if (vm, *host) == (1, H1) { self.disks.clone() } else { Vec::new() };
                let report =
                    AmReport { troubles: troubles.clone(), addresses, disks, ..report(&self.state, vm, *host, guest) };
                self.master.report(now, report, &self.state);
            }
            if self.now_ms.is_multiple_of(1_000) {
                self.master.members_answered(now, [(H2, NEAR), (QUORUM, self.server.clone())].into());
            }
            let mut out = Vec::new();
            self.master.tick(now, self.now_ms, &self.state, &mut out);
            out.into_iter().for_each(|command| drop(self.state.run(command)));
        }
    }

    /// The alerts that are no consequence of another one.
    fn told(&self) -> Vec<Story> {
        let causes = Causes::of(&self.state, &self.state.alerts);
        let stories = self.state.alerts.iter().map(|(key, alert)| causes.story(key, alert));
        stories.filter(|story| story.consequence_of.is_none()).collect()
    }

    fn titles(&self) -> Vec<String> {
        self.told().into_iter().map(|story| story.title).collect()
    }

    fn lose_replicas_on(&mut self, host: HostId) {
        for vm in [1, 2] {
            self.state.must(self.state.change(vm, AuthorityChange::ReplicaLost { disk: disk_id(vm, 0), host }));
        }
    }

    fn report(&mut self, host: HostId, trouble: &(impl ToString + ?Sized)) {
        self.reporting.insert(host, vec![trouble.to_string()]);
    }

    fn survives(&self, failure: Failure) -> bool {
        let all = BTreeSet::from([H1, H2, QUORUM]);
        After::new(Now { state: &self.state, voters: &all, online: &all }, failure).can_decide()
    }

    fn name(&self, vm: u8) -> &str {
        &self.state.vms[&vm_id(vm)].name
    }
}

#[test]
fn a_dead_host_with_two_vms_is_one_alert_that_says_where_they_run() {
    let mut site = Site::new();
    site.beating.clear();
    site.reporting.remove(&H1);
    site.report(H2, PARTNER_SILENT);
    site.pass(30);
    let [story] = &site.told()[..] else { panic!("{:?}", site.told()) };
    let expected = format!("h1 is down. {} and {} run on h2, without redundancy", site.name(1), site.name(2));
    assert_eq!((story.title.as_str(), &story.message), ("h1 is down", &expected));
    assert_eq!(story.action, "check h1's power and cables");
    assert_eq!(site.state.alerts.len(), 5, "programs still get the consequences");
}

#[test]
fn a_host_whose_vms_still_report_is_not_called_down() {
    let mut site = Site::new();
    site.beating.clear();
    site.pass(3);
    assert_eq!(site.titles(), ["the daemon of h1 does not answer"]);
    assert!(site.told()[0].action.starts_with("do not switch h1 off"));
}

#[test]
fn a_drive_that_hangs_under_two_vms_is_one_alert() {
    let mut site = Site::new();
    site.report(H2, &Trouble::LocalHangs { seconds: 3 });
    site.report(H1, &Trouble::PartnerHangs { seconds: 3 });
    site.lose_replicas_on(H2);
    for _ in 0..20 {
        site.pass(1);
        assert_eq!(site.titles(), ["a drive of h2 fails"]);
    }
}

#[test]
fn a_link_that_drops_large_packets_is_the_first_alert_although_it_is_found_last() {
    let mut site = Site::new();
    site.report(H1, &Trouble::PartnerHangs { seconds: 3 });
    site.lose_replicas_on(H2);
    site.pass(8);
    assert_eq!(site.told(), []);
    for (from, to) in [(H1, H2), (H2, H1)] {
        let paths = vec![BadPath { to, path: 0, fault: PathFault::LargePackets }];
        site.master.host_troubles(from, HostTroubles { paths, ..HostTroubles::default() });
    }
    site.pass(20);
    assert_eq!(site.titles(), ["the management network drops large packets"]);
    assert!(!site.survives(Failure::QuorumServer(QUORUM)), "the hosts have no other path");
}

#[test]
fn a_lack_that_nothing_explains_becomes_an_alert_of_its_own() {
    let mut site = Site::new();
    site.lose_replicas_on(H2);
    site.pass(13);
    assert_eq!(site.titles(), [1, 2].map(|vm| format!("{} has no redundancy", site.name(vm))));
}

#[test]
fn managers_that_report_and_do_not_reach_each_other_name_the_port() {
    let mut site = Site::new();
    [H1, H2].into_iter().for_each(|host| site.report(host, PARTNER_SILENT));
    site.lose_replicas_on(H2);
    site.pass(20);
    let port = site.state.members[&H2].link_port_base + site.state.vm(1).number;
    assert_eq!(site.titles(), [format!("port {port} of h2 is blocked")]);
}

#[test]
fn a_host_without_kvm_is_one_warning() {
    let mut site = Site::new();
    site.report(H1, EMULATED);
    site.pass(1);
    assert_eq!(site.titles(), ["h1 has no KVM"]);
    assert_eq!(site.state.alerts.values().filter(|alert| alert.severity > crate::pool::Severity::Info).count(), 1);
}

#[test]
fn the_death_of_a_host_gives_no_all_clear_for_its_faults() {
    let mut site = Site::new();
    let accelerate = |site: &mut Site, by: &str| site.state.members.get_mut(&H1).unwrap().cpu.accelerator = by.into();
    let firewall = Some(Firewall { why: "a rule drops them".to_owned(), repair: "remove it".to_owned() });
    accelerate(&mut site, "tcg");
    site.report(H1, EMULATED);
    site.master.host_troubles(H1, HostTroubles { firewall, ..HostTroubles::default() });
    site.pass(1);
    let faults = site.titles();
    site.beating.clear();
    site.reporting.remove(&H1);
    site.pass(30);
    assert!(faults.len() == 2 && faults.iter().all(|title| site.titles().contains(title)), "{:?}", site.titles());
    accelerate(&mut site, "kvm");
    site.beating.push(H1);
    site.master.host_troubles(H1, HostTroubles::default());
    site.pass(5);
    assert!(!faults.iter().any(|title| site.titles().contains(title)), "{:?}", site.titles());
}

#[test]
fn the_alert_of_a_guest_that_ends_again_and_again_stays_during_its_next_start() {
    let mut site = Site::new();
    site.reporting.clear();
    let mut fails_after = |guest: fn(Generation) -> GuestState| {
        let host = site.state.record(1).active.unwrap();
        let told = report(&site.state, 1, host, guest(since(&site.state, 1)));
        site.master.report(at(site.now_ms), told, &site.state);
        site.pass(1);
        site.titles().iter().any(|title| title.ends_with("ends again and again"))
    };
    let crash = |since| GuestState::Ended { since, cause: EndCause::Crashed("no".to_owned()), clean: true };
    assert!((0..60).any(|_| fails_after(crash)));
    assert!(fails_after(|since| GuestState::Starting { since }));
    assert!(!fails_after(|since| GuestState::Running { since }));
}

#[test]
fn one_missed_answer_does_not_end_the_alert_of_a_vote() {
    let mut site = Site::new();
    site.server = Answered { confirms: false, ..NEAR };
    site.pass(8);
    let (events, now, mut out) = (site.state.next_event, at(site.now_ms), Vec::new());
    site.master.members_answered(now, [(H2, NEAR)].into());
    site.master.tick(now, site.now_ms, &site.state, &mut out);
    out.into_iter().for_each(|command| drop(site.state.run(command)));
    assert!(!site.survives(Failure::Host(H1)), "{:?}", site.titles());
    site.pass(8);
    assert_eq!(site.state.next_event, events);
}

#[test]
fn a_quorum_server_that_answers_and_confirms_nothing_does_not_count() {
    let far = |ms, confirms| Answered { round_trip: Duration::from_millis(ms), confirms, ..NEAR };
    let full = Answered { confirms: false, stopped: Some("no space".to_owned()), disk: Some(DiskFault::Full), ..NEAR };
    for (server, words, survives) in [
        (far(60, true), "after 60 ms", true),
        (far(250, false), "after 250 ms", false),
        (far(1, false), "does not confirm", false),
        (full, "is full, so it does not vote", false),
    ] {
        let mut site = Site::new();
        site.server = server;
        site.pass(8);
        let [story] = &site.told()[..] else { panic!("{:?}", site.told()) };
        assert!(story.message.contains(words), "{story:?}");
        assert_eq!(site.survives(Failure::Host(H1)), survives, "{story:?}");
        let events = site.state.next_event;
        site.server.round_trip += Duration::from_millis(3);
        site.master.elected(at(site.now_ms));
        site.pass(20);
        assert_eq!(site.state.next_event, events, "neither another figure nor another pool master is news: {story:?}");
        site.server = NEAR;
        site.pass(2);
        assert!(site.told().is_empty() && site.survives(Failure::Host(H1)));
    }
}

#[test]
fn a_quorum_server_in_a_vm_of_the_pool_fails_with_the_host_of_that_vm() {
    let mut site = Site::new();
    site.addresses = vec![site.state.members[&QUORUM].peer.ip()];
    site.pass(1);
    assert!(matches!(&site.titles()[..], [title] if title.ends_with("runs in a VM of its own pool")));
    assert!(!site.survives(Failure::Host(H1)) && site.survives(Failure::Host(H2)));
}

#[test]
fn a_snapshot_that_lacks_a_copy_is_an_alert_until_the_host_has_fetched_it() {
    use crate::pool::{SnapshotChange, SnapshotPurpose};
    for is_single in [false, true] {
        let mut site = Site::new();
        let id = crate::ids::SnapshotId(uuid::Uuid::from_u128(7));
        let (name, purpose) = ("monday".to_owned(), SnapshotPurpose::Person);
        let mut changes = vec![
            SnapshotChange::Begin { vm: vm_id(1), name, hosts: [H1].into(), purpose },
            SnapshotChange::Taken { unix_ms: 5, not_quiesced: None, off_at: None },
            SnapshotChange::Complete { host: H1 },
        ];
        changes.extend(is_single.then_some(SnapshotChange::KeepSingle));
        changes.into_iter().for_each(|change| site.state.must(Command::Snapshot { id, change }));
        site.master.host_troubles(H2, HostTroubles::default());
        site.pass(1);
        assert_eq!(site.titles(), ["h2 lacks copies of snapshots"][..usize::from(!is_single)]);
        site.state.run(Command::Snapshot { id, change: SnapshotChange::Fetched { host: H2 } });
        assert_eq!(site.state.snapshots[&id].may_be_on(H2), !is_single);
        site.pass(1);
        assert_eq!(site.told(), []);
    }
}

#[test]
fn a_replica_that_the_active_host_can_not_open_is_an_alert_with_the_reason() {
    let (mut site, disk) = (Site::new(), disk_id(1, 0));
    site.state.must(site.state.change(1, AuthorityChange::ReplicaLost { disk, host: H1 }));
    let trouble = Some("/dev/sdb has data that nobody has agreed to overwrite".to_owned());
    site.disks = vec![DiskReport { trouble, ..DiskReport::new(disk, ReplicaState::Failed) }];
    site.pass(15);
    let [alert] = &site.told()[..] else { panic!("{:?}", site.told()) };
    assert!(alert.message.contains("/dev/sdb has data"), "{alert:?}");
}

#[test]
fn a_drive_that_is_gone_is_the_one_alert_of_its_vm_and_is_named() {
    let (mut site, disk) = (Site::new(), disk_id(1, 0));
    let given = GivenReplica { path: "/dev/sdb".to_owned(), device: None, overwrites: None };
    site.state.vms.get_mut(&vm_id(1)).unwrap().config.disks[0].storages.insert(H1, ReplicaPlace::Given(given));
    site.state.start(1, H2, true);
    site.state.must(site.state.change(1, AuthorityChange::ReplicaLost { disk, host: H1 }));
    let trouble = Some("/dev/sdb is not there".to_owned());
    site.disks = vec![DiskReport { trouble, ..DiskReport::new(disk, ReplicaState::Failed) }];
    site.pass(15);
    let [alert] = &site.told()[..] else { panic!("{:?}", site.told()) };
    assert_eq!(alert.message, "disk 0 can't use its drive on h1: /dev/sdb is not there");
}

#[test]
fn an_ignored_shutdown_is_an_alert_after_five_minutes_until_the_request_is_taken_back() {
    let mut site = Site::new();
    site.state.wish(1, Desired::Shutdown);
    site.pass(299);
    assert_eq!(site.told(), []);
    site.pass(2);
    let expected = [format!("{} has not shut down", site.name(1))];
    assert_eq!(site.titles(), expected);
    site.master.elected(at(site.now_ms));
    site.pass(10);
    assert_eq!(site.titles(), expected, "a new pool master keeps it");
    site.state.wish(1, Desired::Running);
    site.pass(1);
    assert_eq!(site.told(), []);
}

#[test]
fn the_right_side_of_a_repair_is_known_only_for_a_disk_with_unreadable_blocks_on_the_standby_alone() {
    let state = Site::new().state;
    let (blocks, failed) = ("disk 1: 4 KiB of this host's replica could not be read", Trouble::LocalFailed.to_string());
    for (of_h1, of_h2, right) in [
        ("", "", None),
        (blocks, "", None),
        ("", blocks, Some((1, H1))),
        (blocks, blocks, None),
        (&failed, blocks, None),
    ] {
        let reports = [(H1, of_h1), (H2, of_h2)].map(|(host, trouble)| {
            (host, AmReport { troubles: vec![trouble.to_owned()], ..report(&state, 1, host, GuestState::Absent) })
        });
        assert_eq!(crate::scrub::right_side(&state.vms[&vm_id(1)], &reports.into()), right, "{of_h1}, {of_h2}");
    }
}

#[test]
fn a_host_that_runs_on_two_machines_is_an_alert() {
    let mut site = Site::new();
    site.master.host_troubles(H2, HostTroubles { doubled: [H1].into(), ..HostTroubles::default() });
    site.pass(1);
    assert_eq!(site.titles(), ["h1 runs on two machines"]);
}

#[test]
fn clocks_that_differ_or_are_in_the_past_are_one_alert_until_they_agree() {
    const NOW_MS: i64 = 1_800_000_000_000;
    let mut site = Site::new();
    // The master's own clock is at the beginning of 1970.
    let mut alerts = |clocks: [Option<i64>; 2]| {
        for (host, clock_ahead_ms) in [H1, H2].into_iter().zip(clocks) {
            site.master.host_troubles(host, HostTroubles { clock_ahead_ms, ..HostTroubles::default() });
        }
        site.pass(1);
        site.state.alerts.get("clock-wrong").map(|alert| alert.text.split('.').next().unwrap().to_owned())
    };
    let h2_ahead = |ms: i64| [Some(NOW_MS), Some(NOW_MS + ms)];
    assert_eq!(alerts(h2_ahead(50_000)), None);
    let days = alerts(h2_ahead(200_000_000));
    assert_eq!(days.as_deref(), Some("the clock of h1 is more than a day behind the clock of h2"));
    assert_eq!(alerts([Some(NOW_MS), None]), days, "a clock that is unknown is not right");
    assert!(alerts(h2_ahead(50_000)).is_some() && alerts(h2_ahead(2_000)).is_none());
    let past = alerts([Some(0), Some(1)]);
    assert_eq!(past.as_deref(), Some("the clock of h1 shows a date before this release of Evenkeel"));
}

#[test]
fn a_lack_that_takes_the_place_of_another_trouble_waits_for_its_cause_too() {
    let mut site = Site::new();
    site.report(H2, EMULATED);
    site.pass(2);
    site.report(H2, PARTNER_SILENT);
    site.pass(2);
    assert_eq!(site.told(), []);
}

#[test]
fn the_alert_of_a_drive_stays_until_the_drive_is_good_or_replaced() {
    let mut site = Site::new();
    let mut alerts = |drives: Option<Vec<DoubtfulDrive>>| {
        site.master.host_troubles(H1, HostTroubles { drives, ..HostTroubles::default() });
        site.pass(1);
        site.titles()
    };
    let asleep = DoubtfulDrive { device: "/dev/sda".to_owned(), serial: None, fault: None, urgent: false };
    let worn = DoubtfulDrive { serial: Some("K1".to_owned()), fault: Some("worn".to_owned()), ..asleep.clone() };
    let other = DoubtfulDrive { serial: Some("K2".to_owned()), ..asleep.clone() };
    for cured in [Vec::new(), vec![other]] {
        assert!(alerts(Some(vec![asleep.clone()])).is_empty());
        for drives in [Some(vec![worn.clone()]), None, Some(vec![asleep.clone()])] {
            assert_eq!(alerts(drives), ["the drive /dev/sda of h1 reports a fault"]);
        }
        assert!(alerts(Some(cured)).is_empty());
    }
}

#[test]
fn the_end_of_a_trouble_is_told_although_a_mere_notice_takes_its_number() {
    let mut site = Site::new();
    site.reporting.insert(H1, vec!["a trouble".to_owned(), EMULATED.to_owned()]);
    site.pass(30);
    site.reporting.insert(H1, vec![EMULATED.to_owned()]);
    site.pass(30);
    assert!(site.state.events.iter().any(|event| event.text == "over: h1: a trouble"), "{:?}", site.state.events);
    assert_eq!(site.state.alerts.values().filter(|alert| alert.text.contains(EMULATED)).count(), 2);
}

#[test]
fn a_guest_that_linux_has_killed_for_memory_starts_on_the_other_host_and_its_host_has_an_alert_for_an_hour() {
    let mut site = Site::new();
    let killed = GuestState::Ended { since: since(&site.state, 1), cause: EndCause::OutOfMemory, clean: true };
    site.master.report(at(site.now_ms), report(&site.state, 1, H1, killed), &site.state);
    let mut out = Vec::new();
    site.master.decide(at(site.now_ms), &site.state, &mut out);
    out.into_iter().for_each(|command| site.state.must(command));
    assert_eq!(site.state.record(1).active, Some(H2));
    site.pass(20);
    assert_eq!(site.titles(), ["h1 has run out of memory"]);
    site.master.elected(at(site.now_ms));
    site.pass(20);
    assert_eq!(site.titles(), ["h1 has run out of memory"], "a new pool master keeps it");
    site.now_ms += 3_600_000;
    site.pass(20);
    assert_eq!(site.told(), []);
}

#[test]
fn a_full_storage_names_the_guests_that_wait() {
    let mut state = Site::new().state;
    let room = |vm, waits| {
        let (vm, host_name) = (state.vm(vm).id, "h1".to_owned());
        AlertKind::RoomMissing { vm, host: H1, host_name, storage: None, mib: 1, waits }
    };
    let low = AlertKind::StorageLow { host: H1, storage: None, percent: 0, urgent: true, snapshots: Vec::new() };
    for kind in [room(1, true), room(2, false), low.clone()] {
        state.must(Command::AlertRaise { key: kind.key(), alert: Alert::new(1, "h1", kind) });
    }
    let story = Causes::of(&state, &state.alerts).story(&low.key(), &state.alerts[&low.key()]);
    assert_eq!(story.title, "a storage of h1 is full");
    assert_eq!(story.message, format!("a storage of h1 is full. {} waits until there is room", state.vm(1).name));
}

#[test]
fn the_alert_of_a_dead_host_offers_a_third_one_that_works() {
    let mut site = Site::new();
    site.lose_replicas_on(H2);
    let third = member(4, MemberKind::Host);
    let offer = format!("ev vm-protect {} --level 2 --host {}", site.name(1), third.name);
    let mut action = |command| {
        site.state.run(command);
        let key = AlertKind::HostDown { host: H2 }.key();
        Causes::of(&site.state, &site.state.alerts).story(&key, &site.state.alerts[&key]).action
    };
    let down = |host| {
        let kind = AlertKind::HostDown { host };
        Command::AlertRaise { key: kind.key(), alert: Alert::new(1, "host", kind) }
    };
    assert!(!action(down(H2)).contains("vm-protect"));
    assert!(action(Command::MemberAdd { member: Box::new(third.clone()) }).contains(&offer));
    assert!(!action(down(third.id)).contains("vm-protect"));
}

#[test]
fn the_cure_for_a_missing_interface_is_its_new_name() {
    let (name, uplink, why) = ("vm".to_owned(), "eno2".to_owned(), format!("{} eno2", crate::troubles::NO_INTERFACE));
    let network = crate::pool::fixtures::NETWORK;
    let action = AlertKind::UplinkDown { host: H1, network, name, uplink, through: None, why }.action("h1");
    assert!(action.ends_with("those of the other hosts too: ev network-set vm --uplink h1:NAME"), "{action}");
}
