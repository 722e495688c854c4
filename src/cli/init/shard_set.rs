//! `--shard`: writes a set of shards. Each shard gets its own cluster directory, in which the other actions work as usual. A Redis
//! Cluster client has one CA and one password for all servers, so the shards share their CA and their tokens.

use causeway_net::shards::{ALL_SLOTS, MAX_SHARDS, Shard, ShardMap};
use causeway_util::text::trim_pasted;
use itertools::Itertools;

use super::folder::{CA, MemberSettings};
use super::host::SiteHost;
use super::new_cluster::{
    Credentials, HOW_TO_START_NODE, check_options, console_advice, majority_advice, plan_cluster,
};
use super::own_settings::NodePorts;
use super::plan::FilePlan;
use super::{APP_TOKEN, InitArgs};
use crate::failure::CliError;
use crate::output;

/// A value of `--shard`.
#[derive(Clone, Debug)]
pub(super) struct NamedShard {
    name: String,
    /// One host for each site, in the order of the sites.
    hosts: Vec<SiteHost>,
}

impl NamedShard {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        const MAX_NAME_BYTES: usize = 64;
        const EXPECTED: &str = "expected NAME=HOST,HOST..., such as one=one.a.example.com,one.b.example.com";
        let (name, hosts) = trim_pasted(text).split_once('=').ok_or(EXPECTED)?;
        let name = name.trim();
        // The shard's name becomes the name of a directory. All files in the parent directory have a `.` in their names, so a name
        // without one can't collide with them.
        let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte));
        if !is_plain || !(1..=MAX_NAME_BYTES).contains(&name.len()) {
            return Err(format!("a shard's name has 1 to {MAX_NAME_BYTES} letters, digits, '_' or '-'"));
        }
        let hosts = Some(SiteHost::parse_all(&[hosts.to_owned()])?).filter(|hosts| !hosts.is_empty());
        Ok(Self { name: name.to_owned(), hosts: hosts.ok_or(EXPECTED)? })
    }
}

/// Parses the value of `--shard-address`.
pub(super) fn parse_address(text: &str) -> Result<(SiteHost, u16), String> {
    let expected = || "expected HOST:PORT, such as 127.0.0.1:7001".to_owned();
    let (host, port) = text.trim().rsplit_once(':').ok_or_else(expected)?;
    Ok((SiteHost::parse(host)?, port.parse().ok().filter(|port| *port != 0).ok_or_else(expected)?))
}

pub(super) fn create(init: &InitArgs, settings: &MemberSettings, credentials: &Credentials) -> Result<(), CliError> {
    let InitArgs { dir, shards, shard_address: (entrance, first_port), .. } = init;
    let sites = count_sites(shards)?;
    check_options(init, sites)?;
    let map = even_map(shards, entrance, *first_port)?;
    let mut common = FilePlan::new(dir);
    credentials.add_for_programs(&mut common);
    for site in 0..sites {
        common.create(format!("haproxy-{}.cfg", site + 1), haproxy_config(init, site, &map));
    }
    let mut plans = vec![common];
    for NamedShard { name, hosts } in shards {
        let settings = settings.clone().of_shard(name, &map);
        plans.push(plan_cluster(init, &dir.join(name), &settings, hosts, credentials)?);
    }
    plans.iter().try_for_each(FilePlan::write)?;
    output::line(next_steps(init, &entrance.with_port(*first_port)))
}

fn count_sites(shards: &[NamedShard]) -> Result<usize, CliError> {
    if let Some(host) = shards.iter().flat_map(|shard| &shard.hosts).map(SiteHost::to_string).duplicates().next() {
        return Err(CliError::Usage(format!("{host} is named twice: a host runs one node, of one shard")));
    }
    let counts = shards.iter().map(|shard| shard.hosts.len()).all_equal_value();
    counts.map_err(|_| CliError::Usage("give each shard one host for each site, in the same order of sites".to_owned()))
}

/// Gives the shards equal shares of the slots, and consecutive ports.
fn even_map(shards: &[NamedShard], host: &SiteHost, first_port: u16) -> Result<ShardMap, CliError> {
    if shards.len() > MAX_SHARDS {
        return Err(CliError::Usage(format!("a set has at most {MAX_SHARDS} shards")));
    }
    let first_slot = |index: usize| (index * ALL_SLOTS.len() / shards.len()) as u16;
    let mut entries = Vec::new();
    for (index, shard) in shards.iter().enumerate() {
        let port = first_port.checked_add(index as u16);
        let port =
            port.ok_or_else(|| CliError::Usage("each shard needs a port: choose a lower --shard-address".into()))?;
        let slots = first_slot(index)..=first_slot(index + 1) - 1;
        entries.push(Shard { name: shard.name.clone(), host: host.to_string(), port, slots });
    }
    ShardMap::new(entries).map_err(|expected| CliError::Usage(format!("--shard must name {expected}")))
}

fn haproxy_config(init: &InitArgs, site: usize, map: &ShardMap) -> String {
    let InitArgs { shards, shard_address: (entrance, _), ports: NodePorts { http, redis, .. }, .. } = init;
    let mut text = format!(include_str!("haproxy.template"), site = site + 1);
    for (NamedShard { name, hosts }, Shard { port, .. }) in shards.iter().zip(map.shards()) {
        let [mut servers, mut trackers, mut fallbacks] = [const { String::new() }; 3];
        for (index, host) in hosts.iter().enumerate().cycle().skip(site).take(hosts.len()) {
            let server = format!("site{}", index + 1);
            let address = host.with_port(*redis);
            let role = if index == site { "" } else { " backup" };
            servers += &format!("    server {server} {address} check port {http}{role}\n");
            trackers += &format!("    server {server} {address} track {name}/{server}\n");
            fallbacks += &format!("    server {server}-reads {address} check port {http} backup\n");
        }
        text += &format!(
            include_str!("haproxy_shard.template"),
            name = name,
            bind = entrance.listen(*port),
            site = site + 1,
            servers = servers,
            trackers = trackers,
            fallbacks = fallbacks
        );
    }
    text
}

fn next_steps(init: &InitArgs, address: &str) -> String {
    let first = &init.shards[0];
    let console = console_advice(init, &init.dir.join(&first.name), &first.hosts[0]);
    let dir = init.dir.display();
    format!(
        "Each shard is a cluster, with the directory {dir}/SHARD. Copy each directory {dir}/SHARD/HOST to its host, \
         {HOW_TO_START_NODE}\n\
         Check all shards on this machine:\n  causeway status --dir {dir}\n{console}\n\
         Next to the applications of site N, run HAProxy with copies of haproxy-N.cfg and {CA}. Site 1 has the first host of each \
         shard.\n\
         Give an application's Redis Cluster client this URL, with copies of {APP_TOKEN} and {CA}:\n  \
         token=$(cat {APP_TOKEN})\n  \
         REDIS_URL=\"rediss://:$token@{address}?ssl_cert_reqs=required&ssl_ca_certs={CA}\"\n\
         Each shard needs a continuous backup of its own, from its directory causeway-backup.\n\
         Keep {dir} private. The certificates are valid for {} days; 'causeway init --renew --dir {dir}/SHARD' creates new ones.{}",
        init.days,
        majority_advice(init, first.hosts.len())
    )
}
