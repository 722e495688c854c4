//! `--pairs`: prints a `causeway copy` command for each pair of a source master and a target master that have a slot in common.

use std::ffi::OsStr;

use itertools::iproduct;
use percent_encoding::{NON_ALPHANUMERIC, percent_encode};

use super::address::ServerAddress;
use super::info::ServerInfo;
use super::separation::ServerRelation;
use super::side::CopySide;
use super::slots::{ClusterMember, SlotMap, SlotSet};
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
    let sources = masters(job, &job.from, &servers.source_info, servers.source_map).await?;
    let targets = masters(job, &job.to, &servers.target_info, servers.target_map).await?;
    for ((from, source_slots), (to, target_slots)) in iproduct!(&sources, &targets) {
        let common = source_slots.common(target_slots);
        if !common.is_empty() {
            let [from, to] = [word(url(from).as_ref())?, word(url(to).as_ref())?];
            output::line(format_args!("causeway copy{options} --slots={} {from} {to}", common.to_argument()))?;
        }
    }
    Ok(())
}

/// Returns the address and the slots of each master. Fails unless the masters together have all slots. `info` and `map` come from
/// the server at `named`.
async fn masters(
    job: &CopyJob,
    named: &ServerAddress,
    info: &ServerInfo,
    map: SlotMap,
) -> Result<Vec<(ServerAddress, SlotSet)>, CliError> {
    let mut members = match map {
        SlotMap::None => return Ok(vec![(named.clone(), SlotSet::all())]),
        SlotMap::Hidden => return Err(CliError::Failed(format!("{} rejects CLUSTER NODES: allow it", named.argument))),
        SlotMap::Members(members) => members,
    };
    members.retain(|member| !member.slots.is_empty());
    members.sort_by_key(|member| member.slots.iter().next());
    let served = SlotSet::from_iter(members.iter().flat_map(|member| member.slots.iter()));
    if !served.is_all() {
        return Err(CliError::Negative(format!("the masters of {} have only {served}", named.argument)));
    }
    let mut masters = Vec::new();
    for ClusterMember { host, port, slots, is_myself, .. } in members {
        let address = if host.is_empty() { named.clone() } else { ServerAddress { host, port, ..named.clone() } };
        if is_myself {
            check_leads_back(job, &address, info).await?;
        }
        masters.push((address, slots));
    }
    Ok(masters)
}

/// Checks that `address`, which a server lists for itself in its slot map, really leads to that server or to its cluster. `named` is
/// the `INFO` of that server, read at the address that the user has given.
///
/// Two separate sets of shards may have identical slot maps, with the same addresses. An address in one set's map can then lead to
/// the other set, and without this check the printed commands could write there.
async fn check_leads_back(job: &CopyJob, address: &ServerAddress, named: &ServerInfo) -> Result<(), CliError> {
    let found = ServerInfo::of(&mut CopySide::connect(address.clone(), job.tls.clone()).await?).await?;
    if found.process() == named.process() || ServerRelation::of(named, &found) == ServerRelation::OneCluster {
        return Ok(());
    }
    Err(CliError::Usage(format!(
        "the map of {} has the address {address} for it, but that leads to another server: give each set its own addresses",
        address.argument
    )))
}

fn url(address: &ServerAddress) -> String {
    let scheme = if address.is_tls { "rediss" } else { "redis" };
    let user =
        address.user.as_ref().map_or(String::new(), |user| format!("{}:@", percent_encode(user, NON_ALPHANUMERIC)));
    let database = address.database.map_or(String::new(), |database| format!("/{database}"));
    format!("{scheme}://{user}{address}{database}")
}

/// Returns the options that all printed commands share. A space precedes each option.
fn options(job: &CopyJob, arguments: &CopyArgs) -> Result<String, CliError> {
    let CopyArgs {
        from: _,
        to: _,
        pairs: _,
        slots: _,
        prefix,
        pattern,
        follow,
        take_over,
        delete_surplus,
        change_kinds,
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
    let flags = [
        ("follow", follow),
        ("take-over", take_over),
        ("delete-surplus", delete_surplus),
        ("change-kinds", change_kinds),
    ];
    for (name, is_set) in flags {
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

/// Quotes a word for a shell. Rejects control characters, so that each command stays on one line.
fn word(text: &OsStr) -> Result<String, CliError> {
    let plain = text.to_str().filter(|text| !text.contains(char::is_control));
    let plain = plain.ok_or_else(|| CliError::Usage(format!("--pairs can't print {text:?} as a line of text")))?;
    Ok(output::quoted(plain))
}
