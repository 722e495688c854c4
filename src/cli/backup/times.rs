//! Parses the times and durations of the command line.

use std::time::Duration;

use causeway_protocol::causality::WallMs;
use causeway_storage::backup::system_time;
use chrono::{DateTime, Local, NaiveDateTime, TimeZone};

use super::zone;
use crate::clock;
use crate::output;

/// How far the cluster's time may be ahead of this machine's clock.
pub(super) const CLOCK_TOLERANCE_MS: u64 = 60_000;

pub(super) fn shown(time: WallMs) -> String {
    output::time(system_time(time))
}

pub(super) fn earlier(time: WallMs, by: Duration) -> WallMs {
    WallMs(time.0.saturating_sub(by.as_millis().try_into().unwrap_or(u64::MAX)))
}

pub(super) fn cleaned(text: &str) -> &str {
    text.trim_matches(|letter: char| letter.is_whitespace() || ['"', '\'', '\u{feff}'].contains(&letter))
}

pub(super) fn duration(text: &str) -> Result<Duration, String> {
    let text = cleaned(text);
    if text.split(|letter: char| !letter.is_alphabetic()).any(|unit| unit == "M") {
        return Err("M could mean minutes or months: write m or months".to_owned());
    }
    humantime::parse_duration(&text.to_lowercase())
        .map_err(|_| "expected a number with a unit, such as 30s, 10m, 12h or 7d".to_owned())
}

pub(super) fn moment(text: &str) -> Result<WallMs, String> {
    match moment_at(text, &Local::now(), zone::check_local)? {
        time if time > clock::now().plus(CLOCK_TOLERANCE_MS) => {
            Err(format!("{} is in the future: add the date, or the zone", shown(time)))
        }
        time => Ok(time),
    }
}

/// Parses a time. A time without a zone is in the zone of `now`, and is refused if `check_zone` fails. A local time that occurs
/// twice, at the end of daylight saving time, means the earlier moment.
fn moment_at<Zone: TimeZone>(
    text: &str,
    now: &DateTime<Zone>,
    check_zone: fn() -> Result<(), String>,
) -> Result<WallMs, String> {
    let of_millis = |millis: i64| WallMs(millis.max(0).unsigned_abs());
    let text = cleaned(text);
    if let Ok(ago) = duration(text.trim_end_matches("ago")) {
        return Ok(earlier(of_millis(now.timestamp_millis()), ago));
    }
    let text = text.to_uppercase().replace("UTC", "Z").replace("GMT", "Z").replace('T', " ").replace(',', ".");
    let completed = [text.clone(), format!("{} {text}", now.date_naive()), format!("{text} 00:00")];
    for (text, form) in itertools::iproduct!(&completed, ["%Y-%m-%d %H:%M:%S%.f", "%Y-%m-%d %H:%M"]) {
        if let Ok(time) = DateTime::parse_from_str(text, &format!("{form} %#z")) {
            return Ok(of_millis(time.timestamp_millis()));
        }
        if let Ok(time) = NaiveDateTime::parse_from_str(text, form) {
            check_zone()?;
            let local = now.timezone().from_local_datetime(&time).map(|time| time.timestamp_millis());
            return local
                .earliest()
                .min(local.latest())
                .map(of_millis)
                .ok_or_else(|| "the local clocks skip that time".to_owned());
        }
    }
    Err("expected a time such as '2027-01-31 14:05', 2027-01-31T14:05:30+01:00, 14:05Z, or 10m for ten minutes ago"
        .to_owned())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    fn read(text: &str) -> Result<String, String> {
        moment_at(text, &DateTime::parse_from_rfc3339("2027-01-31T14:15:00+01:00").unwrap(), || Ok(())).map(shown)
    }

    #[test]
    fn each_spelling_gives_the_same_moment() {
        let spellings = "2027-01-31 14:05|2027-01-31T14:05:00|2027-01-31t13:05z|2027-01-31T13:05:00.000Z|2027-01-31 13:05:00 UTC|\
            2027-01-31 08:05-05:00|2027-01-31 18:35 +0530|2027-1-31  15:05+02|14:05|13:05:00Z|10m|10 minutes ago|600S|\u{feff}\"14:05\"\r\n";
        for text in spellings.split('|') {
            assert_eq!(read(text).as_deref(), Ok("2027-01-31T13:05:00.000Z"), "{text}");
        }
        assert_eq!(read("2027-01-31").unwrap(), "2027-01-30T23:00:00.000Z");
    }

    #[test]
    fn unclear_times_are_refused() {
        for text in [
            "",
            "10",
            "10M",
            "1M15d",
            "1 M 2h",
            "yesterday",
            "01/02/2027 14:05",
            "14:05 CET",
            "2:05 pm",
            "2027-02-30 14:05",
            "25:00",
        ] {
            assert!(read(text).is_err(), "{text}");
        }
    }
}
