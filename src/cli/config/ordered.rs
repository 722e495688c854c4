//! The settings of ordered databases.

use causeway_protocol::format::role::OrderedSettings;
use causeway_protocol::types::key_name::DATABASES;

use super::layers::MergedValues;
use super::{PeerAddress, parse};

const DATABASES_KEY: &str = "redis_ordered";
const MAJORITY_KEY: &str = "redis_ordered_majority";
const EXPECTED: &str = "numbers of databases from 0 to 15, such as 0,2; or only the word all or none";

/// Returns `None` if no database is ordered.
pub(super) fn take(
    values: &mut MergedValues,
    has_port: bool,
    peers: Option<&[PeerAddress]>,
) -> Option<OrderedSettings> {
    let needs_majority = values.switch(MAJORITY_KEY).unwrap_or_default();
    let databases = take_databases(values)?;
    if needs_majority && databases == 0 {
        return values.invalid(MAJORITY_KEY, "0, or CAUSEWAY_REDIS_ORDERED beside it");
    }
    if needs_majority && peers.is_some_and(|peers| peers.len() < 2) {
        return values.invalid(MAJORITY_KEY, "0 in a cluster of fewer than three nodes");
    }
    if databases != 0 && !has_port {
        values.warnings.push("CAUSEWAY_REDIS_ORDERED has no effect without CAUSEWAY_REDIS_LISTEN".to_owned());
    }
    (databases != 0 && has_port).then_some(OrderedSettings { databases, needs_majority })
}

fn take_databases(values: &mut MergedValues) -> Option<u16> {
    match &values.optional_list(DATABASES_KEY, EXPECTED)?[..] {
        [word] if word.eq_ignore_ascii_case("all") => Some(u16::MAX),
        [word] if word.eq_ignore_ascii_case("none") => Some(0),
        numbers => {
            let mut databases = 0;
            values.check_each(DATABASES_KEY, numbers, |text| {
                databases |= 1 << parse::number::<usize>(text).filter(|it| *it < DATABASES.len()).ok_or(EXPECTED)?;
                Ok(())
            })?;
            Some(databases)
        }
    }
}
