//! `host-maintenance`, `host-reboot`, `host-shutdown` and `host-stop`.

use std::process::Command as Program;
use std::time::{Duration, Instant};

use ev_api::client::{Client, ClientError};
use ev_api::job::JobState;
use ev_api::maintenance::{LeavingVm, MaintenanceBegin, MaintenanceEnd, MaintenancePlan, MaintenancePurpose};
use ev_api::pool::MemberView;
use ev_api::routes::{BeginMaintenance, EndMaintenance, PlanMaintenance, ShowJob, ShowPool, ShowVersion};
use ev_api::vm::Done;
use ev_api::{ApiError, ErrorCode, VersionView};
use tokio::time::timeout;

use super::confirm::confirm_plan;
use super::host::print_notes;
use super::job::follow;
use crate::args::{Global, LeaveArgs, MaintenanceCommand};
use crate::connect;
use crate::exit::Failure;
use crate::output::table;

/// The plan tests the links between the hosts.
const PLAN_TIMEOUT: Duration = Duration::from_secs(60);
/// Between two looks while this host is being emptied.
const LOOK: Duration = Duration::from_millis(500);
/// If evd does not answer for so long, it does not run.
const DAEMON_START_MAX: Duration = Duration::from_secs(20);
/// For a change of the votes, which takes less than a second. If all hosts end, nobody can take the vote.
const VOTES_MAX: Duration = Duration::from_secs(5);
/// `host-stop` ends at most this long after its limit, even if a request hangs. A battery does not wait.
const OVERTIME_MAX: Duration = Duration::from_secs(10);
/// Without a pool master for so long, nothing can be moved any more.
const NO_MASTER_MAX: Duration = Duration::from_secs(30);

pub async fn run(global: &Global, command: MaintenanceCommand) -> Result<(), Failure> {
    match command {
        MaintenanceCommand::Begin { host, end: true, leave } => {
            let request = EndMaintenance { host, how: MaintenanceEnd { stay: leave.stay } };
            print_notes(&connect::client(global)?.ask(request).await?);
            Ok(())
        }
        MaintenanceCommand::Begin { host, end: false, leave } => {
            take_out(global, &host, &leave, MaintenancePurpose::Maintenance).await
        }
        MaintenanceCommand::Reboot { host, leave } => take_out(global, &host, &leave, MaintenancePurpose::Reboot).await,
        MaintenanceCommand::Shutdown { host, leave } => {
            take_out(global, &host, &leave, MaintenancePurpose::PowerOff).await
        }
        MaintenanceCommand::Upgrade(args) => super::upgrade::run(global, &args).await,
        MaintenanceCommand::Stop { within, from_systemd } => {
            let purpose = if from_systemd { end_of_system() } else { Some(MaintenancePurpose::PowerOff) };
            match purpose {
                Some(purpose) => {
                    let (local, within) = (connect::local(global), Duration::from_secs(within));
                    let stopped = timeout(within.saturating_add(OVERTIME_MAX), stop(&local, purpose, within)).await;
                    stopped.unwrap_or_else(|_| {
                        Err(ApiError::new(ErrorCode::TimedOut, "there is no time left, and evd has not answered")
                            .into())
                    })
                }
                None => Ok(()),
            }
        }
    }
}

/// Shows what becomes of each VM, asks, and begins.
async fn take_out(global: &Global, host: &str, leave: &LeaveArgs, purpose: MaintenancePurpose) -> Result<(), Failure> {
    let client = connect::client(global)?.within(PLAN_TIMEOUT);
    let how = leave.request(purpose);
    let plan = client.ask(PlanMaintenance { host: host.to_owned(), how: how.clone() }).await?;
    // Standard output is for the result, which programs may read.
    eprintln!("{}", describe(&plan));
    if plan.possible {
        confirm_plan(leave.yes, &format!("{} may leave service", plan.host))?;
    }
    // If it is not possible, the pool says why, and what to do.
    let done = client.ask(BeginMaintenance { host: host.to_owned(), how }).await?;
    follow(&client, global.output, &done, leave.wait).await
}

fn describe(plan: &MaintenancePlan) -> String {
    let host = &plan.host;
    let mut text = match plan.vms.len() {
        0 => format!("No VM needs {host} now."),
        1 => format!("{host} is needed by 1 VM:"),
        count => format!("{host} is needed by {count} VMs:"),
    };
    if !plan.vms.is_empty() {
        let rows = plan.vms.iter().map(|vm| [vm.name.clone(), vm.level.to_string(), what_happens(vm)]);
        text = format!("{text}\n{}", table(["VM", "LEVEL", "WHAT HAPPENS"], rows));
    }
    for obstacle in &plan.obstacles {
        text.push_str(&format!("\n! {obstacle}"));
    }
    if !plan.depend_on.is_empty() {
        let others = plan.depend_on.join(" and ");
        text.push_str(&format!("\nUntil {host} is back and in sync, protected VMs depend on {others} alone."));
    }
    text
}

fn what_happens(vm: &LeavingVm) -> String {
    match &vm.could_move {
        Some(to) => format!("{} (--move-all moves it {to})", vm.text),
        None => vm.text.clone(),
    }
}

/// What systemd is doing with the system. `None`: it keeps running, and somebody has only stopped the service.
fn end_of_system() -> Option<MaintenancePurpose> {
    let output = Program::new("systemctl").args(["list-jobs", "--no-legend"]).output();
    purpose_of(&output.map(|output| String::from_utf8_lossy(&output.stdout).into_owned()).unwrap_or_default())
}

/// Returns whether systemd is rebooting the system or switching it off. `jobs` has one job of systemd on each line.
/// `systemctl is-system-running` can't be used for this. Until the last service has started, it returns `starting`,
/// even if the system is already shutting down.
fn purpose_of(jobs: &str) -> Option<MaintenancePurpose> {
    // Each line has the job's number, its unit, and what happens to the unit.
    let starts = |units: &[&str]| {
        jobs.lines().any(|job| {
            let mut words = job.split_whitespace().skip(1);
            words.next().is_some_and(|unit| units.contains(&unit)) && words.next() == Some("start")
        })
    };
    if !starts(&["shutdown.target"]) {
        None
    } else if starts(&["reboot.target", "kexec.target", "soft-reboot.target"]) {
        Some(MaintenancePurpose::Reboot)
    } else {
        Some(MaintenancePurpose::PowerOff)
    }
}

/// Empties this host. If another host is about to come back, it waits for that one first.
async fn stop(local: &Client, purpose: MaintenancePurpose, within: Duration) -> Result<(), Failure> {
    let start = Instant::now();
    let Ok(version) = timeout(within.clamp(VOTES_MAX, DAEMON_START_MAX), reach_daemon(local)).await else {
        eprintln!(
            "evd does not answer here, so no VM is moved or shut down. Protected VMs continue or restart on the other host"
        );
        return Ok(());
    };
    if !version.member {
        return Ok(());
    }
    let (mut said, mut no_master_since) = (String::new(), None);
    let job = loop {
        let left = within.saturating_sub(start.elapsed());
        let how = MaintenanceBegin {
            purpose,
            system_stops: true,
            // Guests need the rest of the time to shut down.
            at_once: left < within / 3,
            within_s: Some(left.as_secs()),
            ..MaintenanceBegin::default()
        };
        let request = BeginMaintenance { host: version.host.clone(), how };
        let text = match local.within(PLAN_TIMEOUT).ask(request).await {
            Ok(Done { job: Some(job), .. }) => break job,
            Ok(Done { job: None, .. }) => return Ok(()),
            Err(ClientError::Api(error)) if error.error == ErrorCode::Conflict => {
                no_master_since = None;
                error.message
            }
            Err(error) => {
                if is_too_long(&mut no_master_since) || left.is_zero() {
                    return Err(error.into());
                }
                error.to_string()
            }
        };
        if text != said {
            eprintln!("Waiting: {text}");
            said = text;
        }
        tokio::time::sleep(LOOK).await;
    };
    wait_for(local, job, start + within).await?;
    wait_for_other_votes(local, &version.host).await;
    Ok(())
}

/// An upgrade or a fault can have restarted evd just before the system ends.
async fn reach_daemon(local: &Client) -> VersionView {
    loop {
        match local.ask(ShowVersion {}).await {
            Ok(version) => return version,
            Err(_) => tokio::time::sleep(LOOK).await,
        }
    }
}

/// In a pool of two hosts, the other one gets the vote of a host that is out of service. If the system ended before that, VMs there would pause.
async fn wait_for_other_votes(local: &Client, host: &str) {
    let start = Instant::now();
    while start.elapsed() < VOTES_MAX {
        if local.ask(ShowPool {}).await.is_ok_and(|pool| works_without(&pool.members, host)) {
            return;
        }
        tokio::time::sleep(LOOK).await;
    }
}

fn works_without(members: &[MemberView], host: &str) -> bool {
    let voters = members.iter().filter(|member| member.votes).count();
    let others = || members.iter().filter(|member| member.reachable && member.name != host);
    // If nobody else is there, nobody waits for a vote.
    others().next().is_none() || others().filter(|member| member.votes).count() * 2 > voters
}

/// Waits until the host is empty, and says which VMs still need it.
async fn wait_for(local: &Client, job: u64, until: Instant) -> Result<(), Failure> {
    let (mut said, mut no_master_since) = (String::new(), None);
    while Instant::now() < until {
        match local.ask(ShowJob { job: job.to_string() }).await {
            Ok(view) if view.state != JobState::UnderWay => {
                eprintln!("{}", view.message);
                return Ok(());
            }
            Ok(view) => {
                no_master_since = None;
                if view.message != said {
                    eprintln!("{}", view.message);
                    said = view.message;
                }
            }
            Err(error) if is_too_long(&mut no_master_since) => return Err(error.into()),
            Err(_) => {}
        }
        tokio::time::sleep(LOOK).await;
    }
    Err(ApiError::new(ErrorCode::TimedOut, "there is no time left, and VMs still need this host").into())
}

/// Whether the pool has not answered for so long that waiting is of no use.
fn is_too_long(since: &mut Option<Instant>) -> bool {
    since.get_or_insert_with(Instant::now).elapsed() >= NO_MASTER_MAX
}

#[cfg(test)]
mod tests {
    use super::*;
    use ev_api::maintenance::LeavingWay;
    use ev_api::pool::MemberKind;

    #[tokio::test]
    async fn a_daemon_that_hangs_does_not_use_up_the_battery() {
        let folder = tempfile::tempdir().unwrap();
        let socket = folder.path().join("evd.sock");
        let (_silent, local) = (
            std::os::unix::net::UnixListener::bind(&socket).unwrap(),
            Client::new(ev_api::client::Target::Local(socket)),
        );
        let stopped = timeout(DAEMON_START_MAX, stop(&local, MaintenancePurpose::PowerOff, LOOK)).await;
        assert!(matches!(stopped, Ok(Ok(()))));
    }

    #[test]
    fn systemds_jobs_tell_a_reboot_from_a_shutdown() {
        let leave = "12 evenkeel-leave.service stop  running\n";
        let jobs = |target| format!("{leave} 9 {target} start waiting\n 8 shutdown.target start waiting\n");
        assert_eq!(purpose_of(&jobs("reboot.target")), Some(MaintenancePurpose::Reboot));
        assert_eq!(purpose_of(&jobs("poweroff.target")), Some(MaintenancePurpose::PowerOff));
        // Somebody has only stopped the service.
        assert_eq!(purpose_of(leave), None);
    }

    #[test]
    fn a_host_of_two_stays_until_the_other_one_has_the_vote() {
        let members = |votes: [bool; 2], reachable| {
            let member = |(name, votes): (&str, bool)| MemberView {
                id: 1,
                name: name.to_owned(),
                kind: MemberKind::Host,
                address: "192.0.2.1:7411".parse().expect("an address"),
                votes,
                master: false,
                reachable: reachable || name == "alpha",
                tells: None,
            };
            [("alpha", votes[0]), ("beta", votes[1])].map(member)
        };
        let works = |votes, reachable| works_without(&members(votes, reachable), "alpha");
        assert_eq!([[true, false], [true, true], [false, true]].map(|votes| works(votes, true)), [false, false, true]);
        assert!(works([true, false], false), "there is no other host");
    }

    #[test]
    fn the_plan_has_a_line_for_each_vm_and_each_obstacle() {
        let vm = |name: &str, text: &str, could_move: Option<&str>| LeavingVm {
            vm: uuid::Uuid::nil(),
            name: name.to_owned(),
            level: 2,
            way: LeavingWay::Moves,
            to: None,
            text: text.to_owned(),
            could_move: could_move.map(str::to_owned),
        };
        let plan = MaintenancePlan {
            host: "alpha".to_owned(),
            possible: true,
            obstacles: vec!["no majority".to_owned()],
            vms: vec![vm("db01", "moves to beta, about 20 s", None), vm("test", "shuts down", Some("to beta"))],
            depend_on: vec!["beta".to_owned()],
        };
        let text = describe(&plan);
        for part in [
            "alpha is needed by 2 VMs:",
            "moves to beta, about 20 s",
            "shuts down (--move-all moves it to beta)",
            "! no majority",
            "protected VMs depend on beta alone",
        ] {
            assert!(text.contains(part), "{part:?} is not in {text}");
        }
    }
}
