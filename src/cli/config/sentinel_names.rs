//! Other names for the Sentinel names `nearest` and `primary`.

use std::collections::BTreeSet;

use super::layers::MergedValues;
use super::parse;

const KEY: &str = "sentinel_names";
const EXPECTED: &str = "NAME=primary or NAME=nearest, with commas between, such as mymaster=primary. A name has up to 64 \
                        letters, digits, '.', '_' or '-', and occurs once";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SentinelAliases {
    pub nearest: Vec<String>,
    pub primary: Vec<String>,
}

/// Returns `None` after recording a problem.
pub(super) fn take(values: &mut MergedValues) -> Option<SentinelAliases> {
    let entries = values.optional_list(KEY, EXPECTED)?;
    let mut aliases = SentinelAliases::default();
    let mut taken = BTreeSet::from(["nearest", "primary"].map(str::to_owned));
    values.check_each(KEY, &entries, |entry| {
        let (name, meaning) = entry.split_once('=').ok_or(EXPECTED)?;
        let names = match meaning.trim().to_ascii_lowercase().as_str() {
            "nearest" => &mut aliases.nearest,
            "primary" => &mut aliases.primary,
            _ => return Err(EXPECTED),
        };
        names.push(parse::name(name.trim()).ok().filter(|name| taken.insert(name.clone())).ok_or(EXPECTED)?);
        Ok(())
    })?;
    Some(aliases)
}
