//! `schedule-*`: regular snapshots, backups and drills.

use ev_api::client::Client;
use ev_api::routes::{AddSchedule, ChangeSchedule, ListSchedules, RemoveSchedule, RunSchedule};
use ev_api::schedule::{ScheduleSettings, ScheduleView};

use super::host::print_notes;
use crate::args::{Format, ScheduleArgs, ScheduleCommand};
use crate::exit::Failure;
use crate::output::{self, facts, or_dash, time};

pub async fn run(client: &Client, format: Format, command: ScheduleCommand) -> Result<(), Failure> {
    let done = match command {
        ScheduleCommand::Add { name, work, settings } => {
            client.ask(AddSchedule { name, how: request(Some(work), *settings) }).await?
        }
        ScheduleCommand::Set { name, settings } => {
            client.ask(ChangeSchedule { name, how: request(None, *settings) }).await?
        }
        ScheduleCommand::Remove { name } => client.ask(RemoveSchedule { name }).await?,
        ScheduleCommand::Run { name } => {
            let all = client.ask(RunSchedule { name }).await?;
            output::show(format, &all, |all| {
                format!("Jobs under way: {}. ev job-list shows the progress", all.jobs.len())
            })?;
            if !all.failures.is_empty() {
                return Err(Failure::local(all.failures.join(". ")));
            }
            ev_api::vm::Done::noting(all.notes)
        }
        ScheduleCommand::List => return output::show(format, client.ask(ListSchedules {}).await?.as_slice(), list),
    };
    print_notes(&done);
    Ok(())
}

fn request(work: Option<String>, given: ScheduleArgs) -> ScheduleSettings {
    ScheduleSettings {
        work,
        target: given.to,
        no_freeze: given.no_freeze,
        vm: (!given.vm.is_empty()).then(|| given.vm.join(",")),
        label: given.label,
        all: Some(given.all),
        every: given.every,
        at: given.at,
        on: given.on,
        time_zone: given.time_zone,
        keep_last: given.keep.keep_last,
        keep_hourly: given.keep.keep_hourly,
        keep_daily: given.keep.keep_daily,
        keep_weekly: given.keep.keep_weekly,
        keep_monthly: given.keep.keep_monthly,
    }
}

fn list(schedules: &[ScheduleView]) -> String {
    if schedules.is_empty() {
        return "There are no schedules. Add one with ev schedule-add.".to_owned();
    }
    schedules.iter().map(describe).collect::<Vec<_>>().join("\n\n")
}

fn describe(one: &ScheduleView) -> String {
    let mut rows = vec![("Schedule", one.name.clone()), ("Work", one.what.clone()), ("When", one.when.clone())];
    if !one.keeps.is_empty() {
        rows.push(("Keeps", format!("{} (it has {} now)", one.keeps, one.copies)));
    }
    rows.push(("Last good run", or_dash(one.last_good.map(time).as_deref())));
    rows.push(("Next run", if one.is_running { "running now".to_owned() } else { time(one.next) }));
    rows.extend(one.troubles.iter().map(|trouble| ("Trouble", trouble.clone())));
    facts(rows)
}
