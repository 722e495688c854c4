//! `causeway init`: writes a folder for each host of a cluster or of a set of shards, changes the hosts, and renews certificates.
//!
//! The hosts' folders are the only record of the members, so the user may edit them. Each action first computes all its files
//! ([`FilePlan`]), so invalid input changes nothing. docs/operating/sites.md lists the files.

mod authority;
mod backup_agent;
mod client_env;
mod folder;
mod host;
mod membership;
mod new_cluster;
mod own_settings;
mod plan;
mod shard_set;
mod successor;
mod toml_list;
mod written;

use std::fs;
use std::path::{Path, PathBuf};

use bytesize::ByteSize;
use causeway_net::security::secrets;
use causeway_protocol::types::key_name::DATABASES;
use causeway_util::text;
use clap::Args;

use self::authority::ClusterAuthority;
use self::folder::{CA, COMPOSE, HostFolder, MemberSettings, NODE_FILES, SECRET};
use self::host::SiteHost;
use self::new_cluster::Credentials;
use self::own_settings::NodePorts;
use self::plan::FilePlan;
use self::shard_set::NamedShard;
pub(super) use self::written::WrittenCluster;
use super::config::CACHE_BYTES;
use super::failure::CliError;
use super::output;

// The files beside the hosts' folders.
const CA_KEY: &str = "ca-key.pem";
const ADMIN_TOKEN: &str = "admin.token";
const APP_TOKEN: &str = "app.token";
const CLIENT_ENV: &str = "client.env";

/// The fewest hosts for `redis_ordered_majority`. In a smaller cluster, a majority needs every node.
const MIN_MAJORITY_HOSTS: usize = 3;

/// Words that users mistakenly type after a flag that takes no value. Unless rejected, they would become host names.
const SWITCH_VALUES: [&str; 6] = ["true", "false", "yes", "no", "on", "off"];

#[derive(Clone, Debug, Args)]
pub struct InitArgs {
    /// The names or IP addresses by which nodes and clients reach the hosts, without ports
    #[arg(value_name = "HOST", required_unless_present_any = ["renew", "install", "add_backup", "shards"])]
    hosts: Vec<String>,
    /// The directory that holds the hosts' directories
    #[arg(long, default_value = "causeway-cluster")]
    dir: PathBuf,
    /// Adds the hosts to the cluster in DIR
    #[arg(long, group = "action")]
    add: bool,
    /// Removes the hosts from the cluster in DIR
    #[arg(long, group = "action")]
    remove: bool,
    /// Removes the host OLD from the cluster in DIR, and adds HOST in its place
    #[arg(long, group = "action", value_name = "OLD")]
    replace: Option<String>,
    /// Creates new certificates and keys for the hosts [default: all]
    #[arg(long, group = "action")]
    renew: bool,
    /// Adds the directory for a continuous backup to a cluster that lacks it
    #[arg(long, group = "action", conflicts_with = "hosts")]
    add_backup: bool,
    /// How long the hosts' certificates are valid
    #[arg(long, default_value_t = 730, value_parser = clap::value_parser!(u32).range(1..=3_650))]
    days: u32,
    /// Takes the CA, the tokens, the kinds of databases and the other settings from the cluster or set of shards in this directory
    #[arg(long, value_name = "OLD_DIR", conflicts_with_all = ["action", "ordered", "ordered_majority", "cache", "cache_max_bytes", "sessions"])]
    like: Option<PathBuf>,
    // The next five options apply to a new cluster. An added host gets the settings of the others.
    /// The Redis databases with linearizable writes: all but caches and session databases, none, or a list such as 2 [default: all]
    #[arg(long, value_name = "DATABASES", value_parser = databases, conflicts_with = "action")]
    ordered: Option<String>,
    /// The databases of --ordered require a quorum. Otherwise each side of a partition keeps writing, and ids can repeat
    #[arg(long, conflicts_with = "action")]
    ordered_majority: bool,
    /// The Redis databases that evict keys and don't wait for the disk: a list such as 1,2
    #[arg(long, value_name = "DATABASES", default_value = "none", value_parser = databases, conflicts_with = "action")]
    cache: String,
    /// The limit for the keys and values of these databases together
    #[arg(long, value_name = "SIZE", default_value = "1GiB", value_parser = cache_size, conflicts_with = "action")]
    cache_max_bytes: u64,
    /// The Redis databases in which a delete, such as a logout, wins against concurrent writes: a list such as 3
    #[arg(long, value_name = "DATABASES", default_value = "none", value_parser = databases, conflicts_with = "action")]
    sessions: String,
    #[command(flatten)]
    ports: NodePorts,
    /// Writes a set of shards for clients of Redis Cluster. Repeat it for each shard, with one host for each site
    #[arg(long = "shard", value_name = "NAME=HOST,...", value_parser = NamedShard::parse, conflicts_with_all = ["action", "hosts"])]
    shards: Vec<NamedShard>,
    /// The address at which applications reach the first shard, the same at all sites. The other shards get the next ports
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:7001", value_parser = shard_set::parse_address, conflicts_with_all = ["action", "hosts"])]
    shard_address: (SiteHost, u16),
    /// For systemd and Compose: copies a service's files from its FOLDER to DIR, where the group may read them
    #[arg(long, group = "action", value_name = "FOLDER", conflicts_with = "hosts")]
    install: Option<PathBuf>,
}

impl InitArgs {
    fn ordered_databases(&self) -> &str {
        self.ordered.as_deref().unwrap_or("all")
    }
}

fn cache_size(text: &str) -> Result<u64, String> {
    let bytes = text.parse::<ByteSize>().ok().map(|size| size.0).filter(|bytes| CACHE_BYTES.contains(bytes));
    bytes.ok_or_else(|| "expected a size of at least 1MiB, such as 256MiB".to_owned())
}

fn databases(text: &str) -> Result<String, String> {
    let text = text.to_ascii_lowercase();
    let items: Vec<&str> = text.split(',').map(str::trim).collect();
    let is_database = |item: &&str| (0..DATABASES.len()).any(|number| number.to_string() == *item);
    match items[..] {
        [""] | ["none"] => Ok("none".to_owned()),
        ["all"] => Ok("all".to_owned()),
        _ if items.iter().all(is_database) => Ok(items.join(",")),
        _ => Err(format!("expected all, none, or numbers from 0 to {}, such as 0,2", DATABASES.len() - 1)),
    }
}

pub(super) fn run(init: &InitArgs) -> Result<(), CliError> {
    if let Some(folder) = &init.install {
        return install(folder, &init.dir);
    }
    let hosts = SiteHost::parse_all(&init.hosts).map_err(CliError::Usage)?;
    if let Some(word) = hosts.iter().map(SiteHost::to_string).find(|name| SWITCH_VALUES.contains(&&**name))
        && (init.ordered_majority || init.add)
    {
        return Err(CliError::Usage(format!(
            "'{word}' would become a host: --ordered-majority and --add take no value"
        )));
    }
    if init.renew {
        renew(init, &hosts)
    } else if init.add_backup {
        backup_agent::add(&init.dir)
    } else if !init.shards.is_empty() {
        let (init, settings, credentials) = basis(init)?;
        shard_set::create(&init, &settings, &credentials)
    } else if hosts.is_empty() {
        Err(CliError::Usage("name the hosts, as in: causeway init a.example.com b.example.com".to_owned()))
    } else if init.add {
        membership::change(init, &[], &hosts)
    } else if init.remove {
        membership::change(init, &hosts, &[])
    } else if let Some(old) = &init.replace {
        let old = SiteHost::parse_all(std::slice::from_ref(old)).map_err(CliError::Usage)?;
        if old.is_empty() {
            return Err(CliError::Usage("name both hosts, as in: causeway init --replace OLD NEW".to_owned()));
        }
        membership::change(init, &old, &hosts)
    } else {
        let (init, settings, credentials) = basis(init)?;
        new_cluster::create(&init, &hosts, &settings, &credentials)
    }
}

/// Returns the options, the settings and the credentials of a new cluster or set of shards.
fn basis(init: &InitArgs) -> Result<(InitArgs, MemberSettings, Credentials), CliError> {
    match &init.like {
        Some(old) => successor::inherit(init, old),
        None => Ok((init.clone(), MemberSettings::new_cluster(init), Credentials::generate()?)),
    }
}

fn renew(init: &InitArgs, hosts: &[SiteHost]) -> Result<(), CliError> {
    let dir = &init.dir;
    let members = HostFolder::read_all(dir)?;
    let authority = ClusterAuthority::read(&dir.join(CA_KEY))?;
    if let Some(host) = hosts.iter().find(|host| members.iter().all(|member| member.host != **host)) {
        return Err(CliError::Usage(format!("{} has no directory for {host}: --add creates one", dir.display())));
    }
    if hosts.is_empty() {
        members[0].settings.check_folders(dir, &members)?;
    }
    let mut plan = FilePlan::new(dir);
    for member in members.iter().filter(|member| hosts.is_empty() || hosts.contains(&member.host)) {
        let ca = read_text(&dir.join(member.file(CA)))?;
        member.renew(&mut plan, authority.issue(member, &ca, init.days)?);
    }
    plan.write()?;
    output::line(
        "Copy each directory to its host, and run 'systemctl reload causeway' or 'docker compose up -d' there. The \
         nodes reload the files without a restart.",
    )
}

/// Copies a service's files into a volume and makes them group-readable. The service runs as a user that can't read the private
/// originals in `folder`.
fn install(folder: &Path, volume: &Path) -> Result<(), CliError> {
    if [CLIENT_ENV, COMPOSE].iter().any(|name| volume.join(name).exists()) {
        return Err(CliError::Usage(format!("{} has original files: --dir must name a volume", volume.display())));
    }
    let (service, names) = if folder.join(backup_agent::UNIT).exists() {
        ("backup agent", &backup_agent::FILES[..])
    } else {
        ("node", &NODE_FILES[..])
    };
    let read = |name| if name == SECRET { read_secret(&folder.join(name)) } else { read_text(&folder.join(name)) };
    let texts = names.iter().copied().map(read).collect::<Result<Vec<_>, _>>()?;
    for (name, text) in names.iter().zip(texts) {
        let path = volume.join(name);
        secrets::write_atomically(&path, &text, 0o640, |new| fs::rename(new, &path)).map_err(CliError::file(&path))?;
    }
    output::line(format!("{} has the {service}'s files", volume.display()))
}

fn shell_word(path: &Path) -> Result<String, CliError> {
    let not_text = || CliError::Usage(format!("the path {} is not UTF-8: choose another --dir", path.display()));
    path.to_str().map(output::quoted).ok_or_else(not_text)
}

fn read_secret(path: &Path) -> Result<String, CliError> {
    secrets::read_secret_text(path).map_err(|why| match why {
        secrets::SecretsError::Io(error) => CliError::file(path)(error),
        _ => CliError::Usage(format!("{} {why}", path.display())),
    })
}

fn read_text(path: &Path) -> Result<String, CliError> {
    let bytes = fs::read(path).map_err(CliError::file(path))?;
    let not_text = |_| CliError::Usage(format!("{} is not text: save it as UTF-8", path.display()));
    Ok(text::decode(&bytes).map_err(not_text)?.into_owned())
}
