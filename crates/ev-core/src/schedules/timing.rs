//! Says when a schedule runs, by the local time of its time zone.

use std::fmt;

use jiff::civil::Date;
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp, ZonedDateTime};
use serde::{Deserialize, Serialize};

use super::weekdays;

const HOUR_S: u32 = 3_600;
const DAY_S: u32 = 24 * HOUR_S;
/// A shorter interval is refused.
const INTERVAL_S_MIN: u32 = 5;
/// Each schedule has a run within this number of days.
const SEARCHED_DAYS: usize = 33;

/// The times of a schedule's runs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timing {
    pub every: Every,
    /// Hour and minute. Intervals below a day are counted from this time.
    pub at: (i8, i8),
    /// A name of the IANA database, such as `Europe/Berlin`.
    pub zone: String,
}

/// The distance between two runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Every {
    /// A day is a multiple of it.
    Seconds(u32),
    Day,
    /// Monday is 0.
    Week(i8),
    /// Several days of each week. Bit 0 is Monday.
    Weekdays(u8),
    /// A month without this day uses its last day.
    Month(i8),
}

/// Why the words of a person describe no timing.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TimingFault {
    #[error(
        "{0:?} is no interval: give hour, day, week, month, or a time from 5s on that divides a day, such as 15m or 6h"
    )]
    Interval(String),
    #[error("{0:?} is no time of day: give hours and minutes from 00:00 to 23:59, or a time such as 2am")]
    Time(String),
    #[error("{0:?} is no day of the week: give names such as Sunday, mon,wed or mon-fri")]
    Weekday(String),
    #[error("{0:?} is no day of the month: give a number from 1 to 31")]
    DayOfMonth(String),
    #[error("only a weekly or monthly schedule has a day")]
    NeedlessDay,
}

impl Every {
    /// Whether runs follow each other sooner than with `other`.
    #[must_use]
    pub fn is_shorter_than(self, other: Self) -> bool {
        let seconds = |every| match every {
            Self::Seconds(seconds) => seconds,
            Self::Day => 24 * HOUR_S,
            Self::Week(_) => 7 * 24 * HOUR_S,
            Self::Weekdays(days) => 7 * 24 * HOUR_S / days.count_ones().max(1),
            Self::Month(_) => 31 * 24 * HOUR_S,
        };
        seconds(self) < seconds(other)
    }

    /// Reads an interval. Weekly runs are on Sunday, and monthly runs on the first day.
    ///
    /// # Errors
    /// The text is no interval.
    pub fn parse(text: &str) -> Result<Self, TimingFault> {
        Ok(match text.trim().to_lowercase().as_str() {
            "hour" | "hourly" => Self::Seconds(HOUR_S),
            "day" | "daily" | "1d" | "24h" => Self::Day,
            "week" | "weekly" | "1w" | "7d" => Self::Week(6),
            "month" | "monthly" => Self::Month(1),
            days if weekdays::parse(days).is_some() => return Self::Week(0).on(days),
            _ => {
                // A capital M can mean months.
                let time = text.trim().parse::<SignedDuration>().ok().filter(|_| !text.contains('M'));
                let seconds = time.and_then(|time| u32::try_from(time.as_secs()).ok());
                let fits = |seconds: &u32| *seconds >= INTERVAL_S_MIN && DAY_S.is_multiple_of(*seconds);
                Self::Seconds(seconds.filter(fits).ok_or_else(|| TimingFault::Interval(text.to_owned()))?)
            }
        })
    }

    /// The same interval on another day.
    ///
    /// # Errors
    /// The interval has no such day.
    pub fn on(self, text: &str) -> Result<Self, TimingFault> {
        let day = text.trim().to_lowercase();
        match self {
            Self::Seconds(_) | Self::Day => Err(TimingFault::NeedlessDay),
            Self::Week(_) | Self::Weekdays(_) => {
                let days = weekdays::parse(text).ok_or_else(|| TimingFault::Weekday(text.to_owned()))?;
                Ok((0..7).find(|day| days == 1 << day).map_or(Self::Weekdays(days), Self::Week))
            }
            Self::Month(_) => {
                let number = day.parse::<i8>().ok().filter(|number| (1..=31).contains(number));
                number.map(Self::Month).ok_or_else(|| TimingFault::DayOfMonth(text.to_owned()))
            }
        }
    }

    /// The day, as [`Self::on`] reads it.
    #[must_use]
    pub fn day(self) -> Option<String> {
        match self {
            Self::Seconds(_) | Self::Day => None,
            Self::Week(day) => Some(weekdays::names(1 << day.rem_euclid(7))),
            Self::Weekdays(days) => Some(weekdays::names(days)),
            Self::Month(day) => Some(day.to_string()),
        }
    }

    /// The interval, but at most a day.
    pub(super) fn up_to_a_day_ms(self) -> u64 {
        1_000 * u64::from(if let Self::Seconds(seconds) = self { seconds } else { DAY_S })
    }

    fn runs_on(self, date: Date) -> bool {
        match self {
            Self::Seconds(_) | Self::Day => true,
            Self::Week(day) => date.weekday().to_monday_zero_offset() == day,
            Self::Weekdays(days) => days >> date.weekday().to_monday_zero_offset() & 1 == 1,
            Self::Month(day) => date.day() == day.min(date.days_in_month()),
        }
    }
}

impl fmt::Display for Every {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Seconds(HOUR_S) => f.write_str("hour"),
            Self::Seconds(seconds) => write!(f, "{:#}", SignedDuration::from_secs(i64::from(*seconds))),
            Self::Day => f.write_str("day"),
            Self::Week(_) | Self::Weekdays(_) => f.write_str("week"),
            Self::Month(_) => f.write_str("month"),
        }
    }
}

impl Timing {
    /// Reads `2:30`, `02.30`, `2am` or `2:30 PM`.
    ///
    /// # Errors
    /// The text is no time of day.
    pub fn parse_time(text: &str) -> Result<(i8, i8), TimingFault> {
        let below = |part: &str, end: i8| part.parse::<i8>().ok().filter(|number| (0..end).contains(number));
        let plain = text.to_ascii_lowercase().replace(".m.", "m");
        let half = [("am", 0), ("pm", 12)]
            .into_iter()
            .find_map(|(name, hours)| Some((plain.trim().strip_suffix(name)?, hours)));
        let clock = half.map_or(plain.as_str(), |(clock, _)| clock).trim();
        // 2.5 can mean half past two.
        let parts = clock.split_once(':').or_else(|| clock.split_once('.').filter(|(_, minute)| minute.len() == 2));
        let time = parts.or(half.map(|_| (clock, "0"))).and_then(|(hour, minute)| {
            let hour = half.map_or(below(hour, 24), |(_, hours)| below(hour, 13).map(|hour| hour % 12 + hours));
            hour.zip(below(minute, 60))
        });
        time.ok_or_else(|| TimingFault::Time(text.to_owned()))
    }

    #[must_use]
    pub fn time(&self) -> String {
        format!("{:02}:{:02}", self.at.0, self.at.1)
    }

    /// The same times of day, on every day.
    pub(super) fn at_least_daily(&self) -> Self {
        let every = if matches!(self.every, Every::Seconds(_)) { self.every } else { Every::Day };
        Self { every, ..self.clone() }
    }

    /// The first run after an instant. A time that summer time skips comes later, and a time that it repeats comes once.
    #[must_use]
    pub fn next_after(&self, unix_ms: u64, zone: &TimeZone) -> u64 {
        let (now, (hour, minute)) = (local(unix_ms, zone), self.at);
        let now_s = now.timestamp().as_second();
        let next_s = if let Every::Seconds(seconds) = self.every {
            let interval_s = i64::from(seconds.max(INTERVAL_S_MIN));
            let local_s = now_s + i64::from(now.offset().seconds());
            let past_s = (local_s - (i64::from(hour) * 60 + i64::from(minute)) * 60).rem_euclid(interval_s);
            // Short intervals keep their pace through a repeated hour. Longer ones keep their times of day.
            if seconds <= HOUR_S {
                Some(now_s - past_s + interval_s)
            } else {
                let times = (0..3).filter_map(|step| Timestamp::from_second(local_s - past_s + step * interval_s).ok());
                let runs = times.filter_map(|time| zone.to_timestamp(TimeZone::UTC.to_datetime(time)).ok());
                runs.map(Timestamp::as_second).filter(|at_s| *at_s > now_s).min()
            }
        } else {
            let time = jiff::civil::Time::new(hour, minute, 0, 0).unwrap_or_default();
            std::iter::successors(Some(now.date()), |date| date.tomorrow().ok())
                .take(SEARCHED_DAYS)
                .filter(|date| self.every.runs_on(*date))
                .filter_map(|date| zone.to_timestamp(date.to_datetime(time)).ok())
                .map(Timestamp::as_second)
                .find(|at_s| *at_s > now_s)
        };
        next_s.and_then(|at_s| u64::try_from(at_s * 1_000).ok()).unwrap_or(u64::MAX)
    }
}

impl fmt::Display for Timing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (every, day, time, zone) = (self.every, self.every.day().unwrap_or_default(), self.time(), &self.zone);
        match every {
            Every::Seconds(..HOUR_S) => write!(f, "every {every} ({zone})"),
            Every::Seconds(HOUR_S) => write!(f, "every hour at minute {} ({zone})", self.at.1),
            Every::Seconds(_) => write!(f, "every {every} from {time} ({zone})"),
            Every::Day => write!(f, "every day at {time} ({zone})"),
            Every::Week(_) | Every::Weekdays(_) => write!(f, "every {day} at {time} ({zone})"),
            Every::Month(_) => write!(f, "every month on day {day} at {time} ({zone})"),
        }
    }
}

pub(super) fn local(unix_ms: u64, zone: &TimeZone) -> ZonedDateTime {
    let stamp = i64::try_from(unix_ms).ok().and_then(|unix_ms| Timestamp::from_millisecond(unix_ms).ok());
    stamp.unwrap_or(Timestamp::MAX).to_zoned_datetime(zone.clone())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The next three runs at 02:30 in Berlin.
    fn runs(every: Every, after: &str) -> [String; 3] {
        let zone = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        let timing = Timing { every, at: (2, 30), zone: String::new() };
        let mut unix_ms = u64::try_from(after.parse::<Timestamp>().unwrap().as_millisecond()).unwrap();
        std::array::from_fn(|_| {
            unix_ms = timing.next_after(unix_ms, &zone);
            local(unix_ms, &zone).strftime("%m-%d %H:%M").to_string()
        })
    }

    #[test]
    fn summer_time_neither_skips_nor_repeats_a_daily_run() {
        assert_eq!(runs(Every::Day, "2027-03-27T00:00Z"), ["03-27 02:30", "03-28 03:30", "03-29 02:30"]);
        assert_eq!(runs(Every::Day, "2027-10-30T00:00Z"), ["10-30 02:30", "10-31 02:30", "11-01 02:30"]);
    }

    #[test]
    fn summer_time_adds_no_run_to_a_schedule_of_some_hours() {
        let every = Every::Seconds(6 * HOUR_S);
        assert_eq!(runs(every, "2027-10-30T20:00Z"), ["10-31 02:30", "10-31 08:30", "10-31 14:30"]);
        assert_eq!(runs(every, "2027-03-27T20:00Z"), ["03-28 03:30", "03-28 08:30", "03-28 14:30"]);
        assert_eq!(runs(Every::Seconds(HOUR_S), "2027-10-31T00:00Z"), ["10-31 02:30", "10-31 02:30", "10-31 03:30"]);
    }

    #[test]
    fn runs_are_on_their_day_and_a_short_month_uses_its_last_day() {
        let after = "2027-01-01T00:00Z";
        assert_eq!(runs(Every::Month(31), after), ["01-31 02:30", "02-28 02:30", "03-31 02:30"]);
        assert_eq!(runs(Every::Week(6), after), ["01-03 02:30", "01-10 02:30", "01-17 02:30"]);
        assert_eq!(runs(Every::Seconds(6 * HOUR_S), after), ["01-01 02:30", "01-01 08:30", "01-01 14:30"]);
    }

    #[test]
    fn words_are_read_as_people_type_them_and_nonsense_is_refused() {
        assert_eq!(Every::parse(" Weekly ").and_then(|every| every.on("SAT")), Ok(Every::Week(5)));
        assert_eq!(Every::parse(&Every::Seconds(5_400).to_string()), Ok(Every::Seconds(5_400)));
        assert_eq!(Timing::parse_time(" 2:05"), Ok((2, 5)));
        for text in ["", "0s", "1s", "7h", "-1h", "1M", "48h", "often"] {
            assert!(Every::parse(text).is_err(), "{text}");
        }
        for text in ["", "24:00", "2:60", "14:30 pm"] {
            assert!(Timing::parse_time(text).is_err(), "{text}");
        }
        for (every, day) in [(Every::Day, "1"), (Every::Week(0), "s"), (Every::Month(1), "32")] {
            assert!(every.on(day).is_err(), "{day}");
        }
    }

    #[test]
    fn times_are_read_as_people_say_them_and_working_days_leave_out_the_weekend() {
        let times = ["2am", "02.30", "2:30 PM", "12am", "12 p.m."].map(Timing::parse_time);
        assert_eq!(times, [(2, 0), (2, 30), (14, 30), (0, 0), (12, 0)].map(Ok));
        assert!(["13pm", "2.5", "am"].iter().all(|text| Timing::parse_time(text).is_err()));
        let timing = Timing { every: Every::parse("mon-fri").unwrap(), at: (0, 0), zone: String::new() };
        // Day 0 was a Thursday.
        assert_eq!([0, 1, 4].map(|day| timing.next_after(day * 86_400_000, &TimeZone::UTC) / 86_400_000), [1, 4, 5]);
    }
}
