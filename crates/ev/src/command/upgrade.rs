//! `pool-upgrade`, and the versions in `pool-show`.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use ev_api::client::Client;
use ev_api::job::JobView;
use ev_api::routes::{BeginUpgrade, PlanUpgrade, StopUpgrade};
use ev_api::upgrade::{HostUpgrade, UpgradeBegin, UpgradePlan, VersionsView};
use ev_api::{ApiError, ErrorCode};

use super::confirm::confirm_plan;
use super::host::print_notes;
use super::job;
use crate::args::{Format, Global, UpgradeArgs, Wait};
use crate::connect;
use crate::exit::Failure;
use crate::output::{self, or_dash, table};

/// For the plan, each host fetches its lists of packages.
const PLAN_TIMEOUT: Duration = Duration::from_secs(240);
/// The job has limits for its steps. After a week, only this command stops following it.
const FOLLOW: Wait = Wait { wait: true, timeout: 7 * 24 * 3_600 };

pub async fn run(global: &Global, args: &UpgradeArgs) -> Result<(), Failure> {
    let client = connect::client(global)?.within(PLAN_TIMEOUT);
    if args.cancel {
        print_notes(&client.ask(StopUpgrade {}).await?);
        return Ok(());
    }
    let how = UpgradeBegin { allow_restarts: args.allow_restarts };
    eprintln!("The hosts look for new packages …");
    let plan = client.ask(PlanUpgrade { how }).await?;
    if args.plan {
        output::show(global.output, &plan, describe)?;
    } else {
        eprintln!("{}", describe(&plan));
    }
    if !plan.obstacles.is_empty() {
        let refusal =
            ApiError::new(ErrorCode::Refused, "the pool can't be upgraded now").hint(plan.obstacles.join("\n    "));
        return Err(ev_api::client::ClientError::Api(refusal).into());
    }
    let job = if !args.plan && has_work(&plan) {
        confirm_plan(args.yes, "the pool may be upgraded")?;
        client.ask(BeginUpgrade { how }).await?.job
    } else {
        plan.job
    };
    let Some(number) = job.filter(|_| !args.plan) else { return Ok(()) };
    eprintln!("Job {number} continues after Ctrl+C or a reboot. To follow it again: ev pool-upgrade");
    if args.no_wait { Ok(()) } else { follow(&connect::client(global)?, global.output, number).await }
}

/// Prints each step once, with the minutes and seconds since the first one.
async fn follow(client: &Client, format: Format, number: u64) -> Result<(), Failure> {
    let (start, mut last, mut told) = (Instant::now(), String::new(), BTreeSet::new());
    let show = |job: JobView| {
        // Between two moves, the job repeats the words of their step.
        if job.message != last && (told.insert(job.message.clone()) || job.message.contains(" moves to ")) {
            let seconds = start.elapsed().as_secs();
            eprintln!("{:3}:{:02}  {}", seconds / 60, seconds % 60, job.message);
        }
        last = job.message;
    };
    let job = job::watch(client, number, FOLLOW, show).await?;
    job::outcome(&job)?;
    output::show(format, &job, |job| format!("{}: {}", job.object, job.message))
}

fn has_work(plan: &UpgradePlan) -> bool {
    plan.continues || !plan.hosts.is_empty()
}

fn describe(plan: &UpgradePlan) -> String {
    let mut parts: Vec<String> = plan.hosts.iter().zip(1..).map(|(host, place)| describe_host(host, place)).collect();
    let nothing_to_do = if plan.unknown.is_empty() {
        "All hosts are up to date.".to_owned()
    } else {
        format!("It is unknown whether there are updates for {}.", plan.unknown.join(" and "))
    };
    let summary = match (plan.job, plan.hosts.is_empty(), plan.continues) {
        (Some(_), ..) => "An upgrade is under way.",
        (None, true, false) => &nothing_to_do,
        (None, true, true) => &format!("{nothing_to_do} The VMs return to the hosts that they had before the upgrade."),
        (None, false, _) => {
            "A host reboots if its packages need that. While it restarts, protected VMs depend on their other host alone.\n\
             At the end, the VMs return to their hosts."
        }
    };
    parts.push(summary.to_owned());
    parts.extend(plan.notes.iter().map(|note| format!("Note: {note}")));
    parts.join("\n")
}

fn describe_host(host: &HostUpgrade, place: usize) -> String {
    let mut lines: Vec<String> = host.vms.iter().map(|vm| format!("{} {}", vm.name, vm.text)).collect();
    lines.extend(host.old_code.iter().map(|what| format!("runs old code: {what}")));
    if !host.packages.is_empty() {
        let rows = host.packages.iter().map(|one| {
            [one.name.clone(), or_dash(one.from.as_deref()), one.to.as_deref().unwrap_or("removed").to_owned()]
        });
        lines.extend(table(["PACKAGE", "NOW", "THEN"], rows).lines().map(str::to_owned));
    }
    lines.insert(0, format!("{place}. {}", host.host));
    lines.join("\n   ")
}

pub fn versions_table(versions: &[VersionsView]) -> String {
    let rows = versions.iter().map(|one| {
        let [evenkeel, qemu, linux] = [&one.evenkeel, &one.qemu, &one.linux].map(|version| or_dash(version.as_deref()));
        let old_code = if one.old_code.is_empty() { "-".to_owned() } else { one.old_code.join("; ") };
        let updates = match one.updates {
            Some(found) if !found.is_incomplete => found.count.to_string(),
            Some(found) if found.count > 0 => format!("at least {}", found.count),
            Some(_) | None => "unknown".to_owned(),
        };
        [one.member.clone(), evenkeel, qemu, linux, old_code, updates]
    });
    let text = table(["MEMBER", "EVENKEEL", "QEMU", "LINUX", "RUNS OLD CODE", "UPDATES"], rows);
    if versions.iter().all(|one| one.old_code.is_empty()) {
        text
    } else {
        format!("{text}\nTo replace old code: ev pool-upgrade")
    }
}
