//! The commands for schedules.

use clap::{Args, Subcommand};

#[derive(Debug, Subcommand)]
pub enum ScheduleCommand {
    /// Make snapshots, backups or drills regularly
    #[command(
        name = "schedule-add",
        after_help = "Examples:
  ev schedule-add nightly backup --label shop --to nas --at 01:30 --time-zone Europe/Berlin
  ev schedule-add hourly snapshot --vm web01 --every hour --keep-hourly 24 --keep-daily 7
  ev schedule-add proof drill --all --every month --on 15

By default, a schedule runs every day at 02:00 in the time zone of the pool master. Without any --keep option,
it keeps 7 daily and 4 weekly copies. It also keeps 12 monthly backups, and 24 hourly copies if it runs several
times a day."
    )]
    Add {
        /// A name for the schedule
        name: String,
        /// The work of each run
        #[arg(value_parser = ["snapshot", "backup", "drill"])]
        work: String,
        #[command(flatten)]
        settings: Box<ScheduleArgs>,
    },
    /// List the schedules, with their last and next runs
    #[command(name = "schedule-list")]
    List,
    /// Change a schedule; settings that you leave out stay as they are
    #[command(name = "schedule-set")]
    Set {
        /// As `ev schedule-list` shows it
        name: String,
        #[command(flatten)]
        settings: Box<ScheduleArgs>,
    },
    /// Run a schedule now; its regular runs keep their times
    #[command(name = "schedule-run")]
    Run {
        /// As `ev schedule-list` shows it
        name: String,
    },
    /// Remove a schedule, and keep its snapshots and backups
    #[command(name = "schedule-remove")]
    Remove {
        /// As `ev schedule-list` shows it
        name: String,
    },
}

#[derive(Debug, Args)]
pub struct ScheduleArgs {
    /// For this VM, repeatable
    #[arg(long, conflicts_with_all = ["label", "all"])]
    pub vm: Vec<String>,
    /// For all VMs with this label, also future ones
    #[arg(long, conflicts_with = "all")]
    pub label: Option<String>,
    /// For all VMs, also future ones
    #[arg(long)]
    pub all: bool,
    /// The target of the backups
    #[arg(long, value_name = "TARGET")]
    pub to: Option<String>,
    /// hour, day, week, month, or a time that divides a day, such as 15m or 6h
    #[arg(long, value_name = "INTERVAL")]
    pub every: Option<String>,
    /// The local time of a run, such as 14:30 or 2am
    #[arg(long, value_name = "HH:MM")]
    pub at: Option<String>,
    /// The days of the week or the day of the month, such as Sunday, mon-fri or 15
    #[arg(long, value_name = "DAY")]
    pub on: Option<String>,
    /// The time zone, such as Europe/Berlin
    #[arg(long, value_name = "ZONE", alias = "timezone")]
    pub time_zone: Option<String>,
    #[command(flatten)]
    pub keep: KeepArgs,
    /// Take snapshots or backups without freezing the guest's file systems
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL")]
    pub no_freeze: Option<bool>,
}

#[derive(Debug, Args)]
pub struct KeepArgs {
    /// Keep the newest N copies
    #[arg(long, value_name = "N")]
    pub keep_last: Option<u16>,
    /// Keep one copy for each of N hours
    #[arg(long, value_name = "N")]
    pub keep_hourly: Option<u16>,
    /// Keep one copy for each of N days
    #[arg(long, value_name = "N")]
    pub keep_daily: Option<u16>,
    /// Keep one copy for each of N weeks
    #[arg(long, value_name = "N")]
    pub keep_weekly: Option<u16>,
    /// Keep one copy for each of N months
    #[arg(long, value_name = "N")]
    pub keep_monthly: Option<u16>,
}
