//! Parses the times and durations of the command line.

use std::time::Duration;

use causeway_protocol::causality::WallMs;
use causeway_storage::backup::system_time;
use causeway_util::text::trim_pasted;
use jiff::Timestamp;
use jiff::fmt::strtime;
use jiff::tz::{AmbiguousOffset, TimeZone};

use crate::clock;
use crate::output;

/// How far a time in an archive or on the command line may be ahead of this machine's clock before it counts as being in the future.
pub(super) const CLOCK_TOLERANCE_MS: u64 = 60_000;

pub(super) fn shown(time: WallMs) -> String {
    output::time(system_time(time))
}

pub(super) fn earlier(time: WallMs, by: Duration) -> WallMs {
    WallMs(time.0.saturating_sub(by.as_millis().try_into().unwrap_or(u64::MAX)))
}

pub(super) fn duration(text: &str) -> Result<Duration, String> {
    let text = trim_pasted(text);
    if text.split(|letter: char| !letter.is_alphabetic()).any(|unit| unit == "M") {
        return Err("M could mean minutes or months: write m or months".to_owned());
    }
    humantime::parse_duration(&text.to_lowercase())
        .map_err(|_| "expected a number with a unit, such as 30s, 10m, 12h or 7d".to_owned())
}

pub(super) fn moment(text: &str) -> Result<WallMs, String> {
    match moment_at(text, Timestamp::now(), local_zone)? {
        time if time > clock::now().plus(CLOCK_TOLERANCE_MS) => {
            Err(format!("{} is in the future: add the date, or the zone", shown(time)))
        }
        time => Ok(time),
    }
}

/// Returns this machine's time zone. Fails if `TZ` names an unknown zone. If the machine has no zone at all, warns and returns UTC.
fn local_zone() -> Result<TimeZone, String> {
    const REMEDY: &str = "add the zone to the time, as in 14:05+01:00 or 13:05Z";
    TimeZone::try_system().or_else(|_| match std::env::var("TZ") {
        // The container image has no time zone database, so these names for UTC need a special case.
        Ok(zone) if ["GMT", "Etc/UTC"].contains(&zone.trim_start_matches(':')) => Ok(TimeZone::UTC),
        Ok(zone) => Err(format!("this machine lacks the time zone TZ={}: {REMEDY}", output::escaped(&zone))),
        Err(_) => {
            output::note(format_args!(
                "this machine has no time zone, so the time is read as UTC. If that is wrong, {REMEDY}"
            ));
            Ok(TimeZone::UTC)
        }
    })
}

/// Parses a time. A time without a zone is in `local_zone`. A local time that occurs twice, at the end of daylight saving time,
/// means the earlier moment. A time without a date is today in its zone.
fn moment_at(text: &str, now: Timestamp, local_zone: fn() -> Result<TimeZone, String>) -> Result<WallMs, String> {
    const EXPECTED: &str =
        "expected a time such as '2027-01-31 14:05', 2027-01-31T14:05:30+01:00, 14:05Z, or 10m for ten minutes ago";
    let wall_ms = |time: Timestamp| WallMs(time.as_millisecond().max(0).unsigned_abs());
    let text = trim_pasted(text);
    if let Ok(ago) = duration(text.trim_end_matches("ago")) {
        return Ok(earlier(wall_ms(now), ago));
    }
    let text = text.to_uppercase().replace("UTC", "Z").replace("GMT", "Z").replace('Z', "+00");
    let text = text.replace('T', " ").replace(',', ".");
    let forms = itertools::iproduct!(["%Y-%m-%d ", ""], ["%H:%M:%S%.f", "%H:%M"], ["", " %z", " %:::z"]);
    let mut forms = forms.map(|(date, time, offset)| [date, time, offset].concat()).chain(["%Y-%m-%d".to_owned()]);
    let fields = forms.find_map(|form| strtime::parse(form, &text).ok()).ok_or(EXPECTED)?;
    let zone = fields.offset().map_or_else(local_zone, |offset| Ok(TimeZone::fixed(offset)))?;
    let date = match fields.year() {
        Some(_) => fields.to_date().map_err(|_| EXPECTED)?,
        None => zone.to_datetime(now).date(),
    };
    let moment = zone.to_ambiguous_timestamp(date.to_datetime(fields.to_time().map_err(|_| EXPECTED)?));
    if let AmbiguousOffset::Gap { .. } = moment.offset() {
        return Err("that time does not exist in the local time zone".to_owned());
    }
    moment.earlier().map(wall_ms).map_err(|_| EXPECTED.to_owned())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    fn read(text: &str) -> Result<String, String> {
        let berlin = || Ok(TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap());
        moment_at(text, "2027-01-31T14:15:00+01:00".parse().unwrap(), berlin).map(shown)
    }

    #[test]
    fn repeated_local_time_is_the_earlier_and_skipped_one_is_refused() {
        assert_eq!(read("2026-10-25 02:30").unwrap(), "2026-10-25T00:30:00.000Z");
        assert_eq!(read("2026-03-29 02:30").unwrap_err(), "that time does not exist in the local time zone");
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
