//! Plans, and whole upgrades of a small pool in which moves, installations and members fail.

use std::collections::BTreeMap;
use std::time::Duration;

use proptest::prelude::*;
use uuid::Uuid;

use super::*;
use crate::ids::{HostId, MemberId};
use crate::maintenance::tests::World;
use crate::maintenance::{OwnStep, own_step};
use crate::pool::fixtures::{H1, H2, QUORUM, vm_id};
use crate::pool::{
    Alert, AlertKind, Author, Command, Exit, MemoryTracking, Outcome, Stage, Stamped, UpgradeChange, UpgradeStep,
};

const HOMES: [Option<HostId>; 4] = [Some(H1), Some(H1), Some(H1), Some(H2)];

#[derive(Debug, Clone, Copy, PartialEq)]
enum Luck {
    Good,
    MoveFails,
    AptFails,
    NewMaster,
    Cancel,
    Continue,
    Silent(MemberId),
    /// An earlier step arrives again.
    Late,
}

struct Site {
    world: World,
    hosts: BTreeMap<HostId, (Software, Offer)>,
    steps: Steps,
    last_step: Option<Command>,
    reboots: u128,
    brings_kernel: bool,
}

fn package(name: &str, to: Option<&str>) -> Package {
    Package { name: name.to_owned(), from: Some("0".to_owned()), to: to.map(str::to_owned) }
}

impl Site {
    fn new() -> Self {
        let software = Software { release: "0.2.0".to_owned(), qemu: "7.2.0".to_owned(), ..Software::default() };
        let offer = Offer { packages: vec![package("evenkeel", Some("0.3.0"))], ..Offer::default() };
        let hosts = [H1, H2].map(|host| (host, (software.clone(), offer.clone()))).into();
        let mut world = World::new();
        for id in [H1, H2, QUORUM] {
            world.state.must(Command::MemberRelease { id, release: "0.2.0".to_owned() });
        }
        Self { world, hosts, steps: Steps::default(), last_step: None, reboots: 0, brings_kernel: true }
    }

    fn pair() -> Self {
        let mut site = Self::new();
        site.world.state.must(Command::MemberRemove { id: QUORUM });
        site.world.voters = [H1].into();
        site
    }

    fn host(&mut self, host: HostId) -> &mut (Software, Offer) {
        self.hosts.get_mut(&host).unwrap()
    }

    fn plan(&self) -> Plan {
        plan(self.world.situation(), &self.hosts, false)
    }

    fn run(&mut self, command: Command) -> Outcome {
        self.world.state.apply(Stamped { unix_ms: 1_000, by: Some(Author::Pool), command })
    }

    fn begin(&mut self) {
        let Plan { turns, obstacles, .. } = self.plan();
        if obstacles.is_empty() {
            let hosts = turns.iter().map(|turn| turn.host).collect();
            self.run(Command::Upgrade { change: UpgradeChange::Begin { hosts, interrupts: BTreeMap::new() } });
        }
    }

    fn pass(&mut self, luck: Luck) {
        self.world.online = [H1, H2, QUORUM].into_iter().filter(|member| luck != Luck::Silent(*member)).collect();
        match (luck, self.world.state.running_upgrade(), self.last_step.clone()) {
            (Luck::NewMaster, ..) => self.steps = Steps::default(),
            (Luck::Continue, ..) => self.begin(),
            (Luck::Cancel, Some(upgrade), _) => drop(self.run(stop(&self.world.state, upgrade, "cancelled"))),
            (Luck::Late, _, Some(late)) => assert!(matches!(self.run(late), Outcome::Refused(_))),
            _ => {}
        }
        let software = self.hosts.iter().map(|(host, (software, _))| (*host, software.clone())).collect();
        if let Some(command) = self.steps.next(self.world.now, self.world.situation(), &software) {
            if let Command::Upgrade { change: UpgradeChange::Step { to, .. } } = &command {
                assert!(!matches!((to, luck), (UpgradeStep::Install { .. }, Luck::Silent(H1 | H2))));
                self.last_step = Some(command.clone());
            }
            let outcome = self.run(command);
            assert!(!matches!(outcome, Outcome::Refused(_)), "{outcome:?}");
        }
        for host in [H1, H2] {
            self.work(host, luck);
        }
        self.world.pass(25, luck != Luck::MoveFails);
        assert!(self.world.hosts_of().iter().all(Option::is_some), "a VM is off");
        assert!(self.world.state.takes_vms(H1) || self.world.state.takes_vms(H2));
    }

    /// The part of a host's daemon, and of its package manager.
    fn work(&mut self, host: HostId, luck: Luck) {
        let (software, offer) = self.hosts.get_mut(&host).unwrap();
        let due = task_of(&self.world.state, host, software.boot);
        if let Some((job, task)) =
            due.filter(|due| software.ended.as_ref().map(|end| (end.job, end.task)) != Some(*due))
        {
            let failure = (luck == Luck::AptFails).then(|| "no space".to_owned());
            if task == Task::Install {
                assert!(!self.world.hosts_of().contains(&Some(host)), "a guest runs on the host that installs");
                assert_ne!(self.world.voters, [host].into(), "the only voter restarts");
                offer.is_unfinished = failure.is_some();
                if !std::mem::take(&mut offer.packages).is_empty() {
                    (software.old_managers, software.needs_reboot) = ([vm_id(1)].into(), self.brings_kernel);
                }
            }
            software.ended = Some(TaskEnd { job, task, failure });
        }
        let Some(known) = self.world.state.maintenance.get(&host).filter(|known| known.stage == Stage::Out) else {
            return;
        };
        software.old_managers.clear();
        if self.world.state.is_pair() {
            self.world.voters = [if host == H1 { H2 } else { H1 }].into();
        }
        match own_step(known, software.boot, true) {
            OwnStep::EndSystem => {
                self.reboots += 1;
                (software.boot, software.needs_reboot, software.ended) = (Uuid::from_u128(self.reboots), false, None);
            }
            OwnStep::Propose(change) => self.world.state.must(Command::Maintenance { host, change }),
            OwnStep::Wait => {}
        }
    }

    /// Returns the last words of the job.
    fn until_the_end(&mut self, luck: impl Fn(UpgradeStep) -> Luck) -> String {
        self.begin();
        let job = self.world.state.running_upgrade().unwrap_or_else(|| panic!("{:?}", self.plan())).job;
        for _ in 0..200 {
            if let Some(end) = &self.world.state.jobs[&job].end {
                return end.text.clone();
            }
            self.pass(luck(self.world.state.upgrade.as_ref().unwrap().step));
        }
        panic!("{:?}", self.world.state.upgrade);
    }

    fn finish(&mut self) {
        (0..100).for_each(|_| self.pass(Luck::Good));
        assert_eq!(self.until_the_end(|_| Luck::Good), "the hosts are upgraded");
        assert_eq!((self.plan().turns, self.world.hosts_of()), (vec![], HOMES));
        assert!(self.world.state.upgrade.is_none() && self.world.state.maintenance.is_empty());
    }
}

#[test]
fn each_host_reboots_once_if_it_needs_that_and_the_vms_return() {
    for (mut site, brings_kernel, reboots) in [(Site::new(), true, 2), (Site::new(), false, 0), (Site::pair(), true, 2)]
    {
        site.brings_kernel = brings_kernel;
        site.finish();
        assert_eq!(site.reboots, reboots);
    }
}

#[test]
fn no_upgrade_begins_while_a_host_is_on_battery() {
    for low in [false, true] {
        let (mut site, kind) = (Site::new(), AlertKind::OnBattery { host: H2, low });
        site.world.state.must(Command::AlertRaise { key: kind.key(), alert: Alert::new(0, "h2", kind) });
        assert_eq!(site.plan().obstacles, ["h2 runs on battery. Wait until its mains power is back"]);
    }
}

#[test]
fn the_first_fault_stops_the_upgrade_with_all_disks_mirrored_and_it_can_be_continued() {
    for (at, luck, words) in [
        (UpgradeStep::Download, Luck::AptFails, "h1 could not download its packages: no space"),
        (UpgradeStep::Empty, Luck::AptFails, "h1 could not install its packages: no space"),
        (UpgradeStep::Empty, Luck::MoveFails, "vm3 did not move: the link broke"),
        (UpgradeStep::Leave, Luck::Silent(QUORUM), "q3 does not answer"),
    ] {
        let mut site = Site::new();
        let text = site.until_the_end(|step| if step == at { luck } else { Luck::Good });
        assert!(text.starts_with(words) && text.ends_with("ev pool-upgrade"), "{text}");
        assert!(site.world.state.is_in_sync(H1) && !site.host(H2).1.packages.is_empty());
        site.finish();
    }
}

#[test]
fn bad_packages_and_guests_that_would_restart_are_refused_with_a_command() {
    let obstacle = |change: fn(&mut Site)| {
        let mut site = Site::new();
        assert_eq!(site.plan().obstacles, [""; 0]);
        change(&mut site);
        site.plan().obstacles.join("\n")
    };
    assert_eq!(obstacle(|site| site.host(H2).1.oldest_release = Some("0.2".to_owned())), "");
    assert!(
        obstacle(|site| site.host(H2).1.oldest_release = Some("0.10".to_owned()))
            .ends_with("apt install 'evenkeel=0.10.*'")
    );
    assert!(obstacle(|site| site.host(H1).1.packages = vec![package("evenkeel", None)]).contains("would remove"));
    assert_eq!(obstacle(|site| site.host(H1).1.packages.push(package("qemu-system-x86", Some("1:7.2+dfsg-7")))), "");
    let newer = obstacle(|site| site.host(H1).1.packages.push(package("qemu-system-x86", Some("1:10.0.2+ds-2"))));
    assert!(newer.contains("1:10.0.2+ds-2 on h1, 7.2.0 on h2"), "{newer}");
    let held_back = obstacle(|site| {
        site.host(H1).1.packages.push(package("qemu-system-x86", Some("1:7.2+dfsg-7+deb12u19")));
        site.host(H2).1.qemu = Some("1:7.2+dfsg-7+deb12u18".to_owned());
    });
    assert!(held_back.contains("different versions of QEMU"), "{held_back}");
    assert!(
        obstacle(|site| site.world.hosts.get_mut(&H1).unwrap().free_bytes = Some(1)).contains("unprotected VMs back")
    );
    let untracked = obstacle(|site| {
        site.world.state.members.get_mut(&H1).unwrap().memory_tracking = MemoryTracking::Fails("old".to_owned());
    });
    assert!(untracked.contains("vm2 can't leave h1") && untracked.ends_with("--allow-restarts"), "{untracked}");
}

#[test]
fn the_host_with_the_older_qemu_is_first_and_an_older_quorum_server_is_named() {
    let mut site = Site::new();
    site.host(H1).0.qemu = "7.2.10".to_owned();
    site.host(H2).0.qemu = "7.2.9".to_owned();
    let Plan { turns, notes, .. } = site.plan();
    assert_eq!(turns.iter().map(|turn| turn.host).collect::<Vec<_>>(), [H2, H1]);
    assert!(notes[0].contains("quorum server q3"), "{notes:?}");
}

#[test]
fn a_host_that_returns_with_a_new_fault_gets_no_vm_and_no_other_vm_is_interrupted() {
    let no_uplink: fn(&mut Site) = |site| site.host(H1).0.failed_uplink = Some("eno2".to_owned());
    let no_kvm: fn(&mut Site) =
        |site| site.world.state.members.get_mut(&H1).unwrap().cpu.accelerator = "tcg".to_owned();
    for (fault, words) in [(no_uplink, "the uplink eno2 of h1"), (no_kvm, "can't leave h2")] {
        let mut site = Site::new();
        let interrupts = [2, 3, 4].map(|number| (vm_id(number), Exit::Restarts { to: H2 })).into();
        site.run(Command::Upgrade { change: UpgradeChange::Begin { hosts: vec![H1, H2], interrupts } });
        while site.reboots == 0 {
            assert!(site.world.state.running_upgrade().is_some());
            site.pass(Luck::Good);
        }
        fault(&mut site);
        let text = site.until_the_end(|_| Luck::Good);
        assert!(text.contains(words), "{text}");
        assert_eq!(site.world.hosts_of(), [Some(H2); 4]);
    }
}

#[test]
fn a_step_that_is_never_committed_stops_the_upgrade() {
    let mut site = Site::new();
    site.begin();
    site.pass(Luck::Good);
    let software = site.hosts.iter().map(|(host, (software, _))| (*host, software.clone())).collect();
    let ends = [0, 10, 100].map(|seconds| {
        let next =
            site.steps.next(site.world.now.after(Duration::from_secs(seconds)), site.world.situation(), &software);
        matches!(next.unwrap(), Command::Upgrade { change: UpgradeChange::End { .. } })
    });
    assert_eq!(ends, [false, false, true]);
}

#[test]
fn a_host_of_a_pair_that_stays_out_of_service_is_named() {
    let text =
        Site::pair().until_the_end(|step| if step == UpgradeStep::LeaveFirst { Luck::AptFails } else { Luck::Good });
    assert!(text.contains("ev host-maintenance h1 --end"), "{text}");
}

fn luck() -> impl Strategy<Value = Luck> {
    use Luck::{AptFails, Cancel, Continue, Good, Late, MoveFails, NewMaster, Silent};
    let rare = vec![AptFails, Cancel, Late, MoveFails, NewMaster, Silent(H1), Silent(H2), Silent(QUORUM)];
    prop_oneof![3 => Just(Good), 2 => Just(Continue), 2 => proptest::sample::select(rare)]
}

proptest! {
    #[test]
    fn no_order_of_faults_stops_a_vm_or_prevents_the_end(is_pair: bool, lucks in proptest::collection::vec(luck(), 0..120)) {
        let mut site = if is_pair { Site::pair() } else { Site::new() };
        for luck in lucks {
            site.pass(luck);
        }
        site.finish();
    }
}
