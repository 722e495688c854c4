//! Checks that this machine knows its time zone. The library `chrono` silently treats an unknown zone as UTC.

use std::path::Path;

use crate::output;

/// Where `chrono` looks for the file of a zone.
const ZONE_DIRECTORIES: [&str; 4] =
    ["/usr/share/zoneinfo", "/share/zoneinfo", "/etc/zoneinfo", "/usr/share/lib/zoneinfo"];

const REMEDY: &str = "add the zone to the time, as in 14:05+01:00 or 13:05Z";

/// Fails if `TZ` names an unknown zone. Warns if the machine has no zone at all.
pub(super) fn check_local() -> Result<(), String> {
    match std::env::var("TZ") {
        Ok(zone) if !is_known(&zone) => {
            Err(format!("this machine lacks the zone TZ={}: {REMEDY}", output::escaped(&zone)))
        }
        Err(_) if !Path::new("/etc/localtime").exists() => {
            output::note(format_args!(
                "this machine has no zone, so the time is read as UTC. If that is wrong, {REMEDY}"
            ));
            Ok(())
        }
        _ => Ok(()),
    }
}

fn is_known(zone: &str) -> bool {
    let name = zone.trim_start_matches(':');
    let has_file = ZONE_DIRECTORIES.iter().any(|directory| Path::new(directory).join(name).is_file());
    has_file || ["", "UTC", "GMT", "Etc/UTC"].contains(&name) || is_rule(zone)
}

/// Whether the text is a POSIX rule that needs no zone file, such as `JST-9` or `CET-1CEST,M3.5.0,M10.5.0/3`.
fn is_rule(zone: &str) -> bool {
    let names = zone.split(',').next().unwrap_or_default();
    let has_summer = !names.ends_with(|letter: char| letter.is_ascii_digit());
    let dates = zone.matches(',').count();
    names.contains(|letter: char| letter.is_ascii_digit())
        && names.starts_with(|letter: char| letter.is_ascii_alphabetic() || letter == '<')
        && !names.contains('/')
        && (dates == 2 || (dates == 0 && !has_summer))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zone_needs_a_file_or_a_whole_rule() {
        for zone in ["", "UTC", ":Etc/UTC", "JST-9", "<+0530>-5:30", "CET-1CEST,M3.5.0,M10.5.0/3"] {
            assert!(is_known(zone), "{zone}");
        }
        for zone in ["Europe/Nowhere", "Nowhere/GMT+1", "XYZ", "+01:00", "XYZ-1XYST", "Europe"] {
            assert!(!is_known(zone), "{zone}");
        }
    }
}
