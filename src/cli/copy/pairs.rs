//! `--pairs`: prints a copy for each master of the source and each master of the target that have a slot in common.

use std::ffi::OsStr;

use percent_encoding::{NON_ALPHANUMERIC, percent_encode};

use super::address::ServerAddress;
use super::slots::{SlotMap, SlotSet};
use super::{CopyArgs, CopyJob};
use crate::failure::CliError;
use crate::output;

pub(super) async fn run(job: &CopyJob, arguments: &CopyArgs) -> Result<(), CliError> {
    for (address, file) in [(&job.from, &arguments.from_password_file), (&job.to, &arguments.to_password_file)] {
        if address.password.is_some() && file.is_none() {
            return Err(CliError::Usage(format!(
                "--pairs would print the password of {}: use --from-password-file, --to-password-file or CAUSEWAY_TOKEN_FILE",
                address.argument
            )));
        }
    }
    let options = options(job, arguments)?;
    let servers = job.connect().await?;
    let sources = masters(&job.from, servers.source_map)?;
    let targets = masters(&job.to, servers.target_map)?;
    for (from, source_slots) in &sources {
        for (to, _) in targets.iter().filter(|(_, slots)| !slots.common(source_slots).is_empty()) {
            output::line(format_args!("causeway copy{options} {} {}", word(from.as_ref())?, word(to.as_ref())?))?;
        }
    }
    Ok(())
}

/// Returns the URL and the slots of each master. Together, they have all slots.
fn masters(named: &ServerAddress, map: SlotMap) -> Result<Vec<(String, SlotSet)>, CliError> {
    let mut members = match map {
        SlotMap::None => return Ok(vec![(url(named), SlotSet::all())]),
        SlotMap::Hidden => return Err(CliError::Failed(format!("{} refuses CLUSTER NODES: allow it", named.argument))),
        SlotMap::Members(members) => members,
    };
    members.retain(|member| !member.slots.is_empty());
    members.sort_by_key(|member| member.slots.iter().next());
    let served = SlotSet::from_iter(members.iter().flat_map(|member| member.slots.iter()));
    if !served.is_all() {
        return Err(CliError::Negative(format!("the masters of {} have only {served}", named.argument)));
    }
    let masters = members.into_iter().map(|member| match member.host.is_empty() {
        true => (url(named), member.slots),
        false => (url(&ServerAddress { host: member.host, port: member.port, ..named.clone() }), member.slots),
    });
    Ok(masters.collect())
}

fn url(address: &ServerAddress) -> String {
    let scheme = if address.is_tls { "rediss" } else { "redis" };
    let user =
        address.user.as_ref().map_or(String::new(), |user| format!("{}:@", percent_encode(user, NON_ALPHANUMERIC)));
    let database = address.database.map_or(String::new(), |database| format!("/{database}"));
    format!("{scheme}://{user}{address}{database}")
}

/// Returns the options for each copy, each after a blank.
fn options(job: &CopyJob, arguments: &CopyArgs) -> Result<String, CliError> {
    let CopyArgs {
        from: _,
        to: _,
        pairs: _,
        prefix,
        pattern,
        follow,
        take_over,
        max_behind,
        from_password_file,
        to_password_file,
        ca_file: _,
        from_ca_file: _,
        to_ca_file: _,
        cert_file,
        key_file,
    } = arguments;
    let mut text = String::new();
    for (name, is_set) in [("follow", follow), ("take-over", take_over)] {
        text.extend(is_set.then(|| format!(" --{name}")));
    }
    text.extend(max_behind.map(|size| format!(" --max-behind={}", size.as_u64())));
    let files = [
        ("from-password-file", from_password_file),
        ("to-password-file", to_password_file),
        ("ca-file", &job.tls.ca_file),
        ("from-ca-file", &job.from.ca_file),
        ("to-ca-file", &job.to.ca_file),
        ("cert-file", cert_file),
        ("key-file", key_file),
    ];
    let files = files.map(|(name, path)| (name, path.as_ref().map(|path| path.as_os_str())));
    for (name, value) in [("prefix", prefix.as_deref()), ("pattern", pattern.as_deref())].into_iter().chain(files) {
        text.extend(value.map(word).transpose()?.map(|value| format!(" --{name}={value}")));
    }
    Ok(text)
}

/// Quotes a word for a shell, so that each command stays on one line.
fn word(text: &OsStr) -> Result<String, CliError> {
    let plain = text.to_str().filter(|text| !text.contains(char::is_control));
    let plain = plain.ok_or_else(|| CliError::Usage(format!("--pairs can't print {text:?} as a line of text")))?;
    let needs_quotes = plain.contains(|letter: char| !letter.is_ascii_alphanumeric() && !"/:.@_-".contains(letter));
    Ok(if needs_quotes { output::quoted(plain) } else { plain.to_owned() })
}
