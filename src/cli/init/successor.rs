//! `--like`: a new cluster or set of shards takes the CA, the tokens and the settings of an existing one. Applications that migrate
//! to it then need only its address. Each new cluster gets its own secret, so that no node can join the wrong one.

use std::path::Path;

use itertools::Itertools;

use super::authority::ClusterAuthority;
use super::folder::{CA, HostFolder, MemberSettings, TOKENS};
use super::new_cluster::Credentials;
use super::written::WrittenCluster;
use super::{ADMIN_TOKEN, APP_TOKEN, CA_KEY, InitArgs, backup_agent, cache_size, databases, read_text};
use crate::failure::CliError;
use crate::output;

/// Returns `init` with the kinds of databases of the clusters in `old`, the settings for new clusters, and the credentials.
pub(super) fn inherit(init: &InitArgs, old: &Path) -> Result<(InitArgs, MemberSettings, Credentials), CliError> {
    let clusters = WrittenCluster::read_all(old)?;
    let credentials = credentials(&clusters)?;
    let hosts = Vec::from_iter(clusters.into_iter().flat_map(|cluster| cluster.hosts));
    check_address(init, &hosts[0])?;
    let kinds = hosts.iter().map(|host| host.settings.kinds()).all_equal_value();
    let differ = |_| CliError::Usage(format!("the hosts in {} differ in their kinds of databases", old.display()));
    let kinds = kinds.map_err(differ)?;
    let invalid = |why| CliError::Usage(format!("{} has invalid settings for its databases: {why}", old.display()));
    let init = InitArgs {
        ordered: Some(databases(&kinds.ordered).map_err(invalid)?),
        ordered_majority: kinds.needs_majority,
        cache: databases(&kinds.cache).map_err(invalid)?,
        cache_max_bytes: cache_size(&hosts[0].settings.cache_max_bytes()).map_err(invalid)?,
        sessions: databases(&kinds.sessions).map_err(invalid)?,
        ..init.clone()
    };
    let mut model = hosts[0].settings.clone();
    let left_out = model.keep_common(&hosts);
    if !left_out.is_empty() {
        output::note(format_args!("these settings are not inherited: {}", left_out.iter().join(", ")));
    }
    let settings = MemberSettings::new_cluster(&init).with_added_of(model);
    Ok((init, settings, credentials))
}

/// Both sets run side by side during the migration, so one address can't lead to both.
fn check_address(init: &InitArgs, old: &HostFolder) -> Result<(), CliError> {
    let (host, first_port) = &init.shard_address;
    let ports = usize::from(*first_port)..usize::from(*first_port) + init.shards.len();
    let shards = old.settings.shards();
    match shards.iter().find(|shard| shard.host == host.to_string() && ports.contains(&usize::from(shard.port))) {
        None => Ok(()),
        Some(shard) => Err(CliError::Usage(format!(
            "the existing shard {} has the address {}: choose another --shard-address, such as 127.0.0.1:7101",
            shard.name,
            host.with_port(shard.port)
        ))),
    }
}

fn credentials(clusters: &[WrittenCluster]) -> Result<Credentials, CliError> {
    let dir = &clusters[0].dir;
    Ok(Credentials {
        authority: ClusterAuthority::read(&dir.join(CA_KEY))?,
        ca: read_text(&dir.join(clusters[0].hosts[0].file(CA)))?,
        admin_token: read_text(&dir.join(ADMIN_TOKEN))?,
        app_token: read_text(&dir.join(APP_TOKEN))?,
        backup_token: read_text(&dir.join(backup_agent::file(backup_agent::TOKEN)))?,
        tokens: common_tokens(clusters)?,
    })
}

/// Returns the tokens file of the nodes. Fails unless all hosts have the same tokens: if only some have a token, it may be new, or
/// revoked.
fn common_tokens(clusters: &[WrittenCluster]) -> Result<String, CliError> {
    let entries = |text: &str| {
        let lines = text.lines().map(|line| line.split_whitespace().join(" "));
        Vec::from_iter(lines.filter(|line| !line.is_empty() && !line.starts_with('#')).sorted())
    };
    let mut paths = clusters.iter().flat_map(|it| it.hosts.iter().map(|host| it.dir.join(host.file(TOKENS))));
    let first = paths.next().expect("a cluster has a host");
    let text = read_text(&first)?;
    for path in paths {
        if entries(&read_text(&path)?) != entries(&text) {
            let files = format!("{} and {}", first.display(), path.display());
            return Err(CliError::Usage(format!("{files} have different tokens: make them equal")));
        }
    }
    Ok(text)
}
