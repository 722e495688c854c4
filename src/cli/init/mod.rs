//! `causeway init`: writes a folder for each host of a cluster, changes the hosts, and renews certificates.
//!
//! The hosts' folders are the only record of the members, so the user may edit them. Each action first computes all its
//! files ([`FilePlan`]), so wrong input changes nothing. docs/operating/sites.md lists the files.

mod authority;
mod client_env;
mod folder;
mod follower;
mod host;
mod membership;
mod own_settings;
mod plan;
mod toml_list;

use std::fs;
use std::path::{Path, PathBuf};

use bytesize::ByteSize;
use causeway_net::security::secrets;
use causeway_protocol::types::key_name::DATABASES;
use causeway_util::text;
use clap::Args;

use self::authority::ClusterAuthority;
use self::folder::{CA, COMPOSE, HostFolder, MemberSettings, NODE_FILES, SharedFiles};
use self::host::SiteHost;
use self::own_settings::REDIS_PORT;
use self::plan::FilePlan;
use super::config::CACHE_BYTES;
use super::failure::CliError;
use super::{credentials, output};

// The files beside the hosts' folders.
const CA_KEY: &str = "ca-key.pem";
const ADMIN_TOKEN: &str = "admin.token";
const APP_TOKEN: &str = "app.token";
const CLIENT_ENV: &str = "client.env";

/// The fewest hosts for `redis_ordered_majority`. In a smaller cluster, a majority needs every node.
const MIN_MAJORITY_HOSTS: usize = 3;

/// Words that users mistakenly type after a flag that takes no value. Unless refused, they would become host names.
const SWITCH_VALUES: [&str; 6] = ["true", "false", "yes", "no", "on", "off"];

const MAJORITY_ADVICE: &str = "\nA node that is cut off will go on writing to the ordered databases, and ids can repeat.\n\
     For ids, locks and queues, use three hosts or more, and set redis_ordered_majority = 1 in each folder.";

#[derive(Clone, Debug, Args)]
pub struct InitArgs {
    /// The names or IP addresses by which nodes and clients reach the hosts, without ports
    #[arg(value_name = "HOST", required_unless_present_any = ["renew", "install", "add_backup"])]
    hosts: Vec<String>,
    /// The directory with the folders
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
    /// Makes new certificates and keys for the hosts [default: all]
    #[arg(long, group = "action")]
    renew: bool,
    /// Adds the folder for a continuous backup to a cluster that lacks it
    #[arg(long, group = "action", conflicts_with = "hosts")]
    add_backup: bool,
    /// How long the hosts' certificates are valid
    #[arg(long, default_value_t = 730, value_parser = clap::value_parser!(u32).range(1..=3_650))]
    days: u32,
    // The next five options apply to a new cluster. An added host gets the settings of the others.
    /// The Redis databases whose writes run at one primary: a list such as 2, or all. For ids, locks and queues,
    /// add --ordered-majority
    #[arg(long, value_name = "DATABASES", default_value = "none", value_parser = databases, conflicts_with = "action")]
    ordered: String,
    /// Refuses these writes at a node without a majority. Otherwise that node goes on writing, and ids can repeat
    #[arg(long, conflicts_with = "action")]
    ordered_majority: bool,
    /// The Redis databases that evict keys and don't wait for the disk: a list such as 1,2
    #[arg(long, value_name = "DATABASES", default_value = "none", value_parser = databases, conflicts_with = "action")]
    cache: String,
    /// The limit for the keys and values of these databases together
    #[arg(long, value_name = "SIZE", default_value = "1GiB", value_parser = cache_size, conflicts_with = "action")]
    cache_max_bytes: u64,
    /// The Redis databases in which a log-out holds at every site: a list such as 3
    #[arg(long, value_name = "DATABASES", default_value = "none", value_parser = databases, conflicts_with = "action")]
    sessions: String,
    /// For systemd and Compose: copies a service's files from its FOLDER to DIR, where the group may read them
    #[arg(long, group = "action", value_name = "FOLDER", conflicts_with = "hosts")]
    install: Option<PathBuf>,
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
        follower::add(&init.dir)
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
        create(init, &hosts)
    }
}

fn create(init: &InitArgs, hosts: &[SiteHost]) -> Result<(), CliError> {
    let dir = &init.dir;
    if fs::read_dir(dir).is_ok_and(|mut entries| entries.next().is_some()) {
        return Err(CliError::Usage(format!(
            "{} is not empty, and stays as it is: use --add, --remove, --replace or --renew for its cluster, or --dir for a new one",
            dir.display()
        )));
    }
    check_kinds(init)?;
    if init.ordered_majority && hosts.len() < MIN_MAJORITY_HOSTS {
        return Err(CliError::Usage(format!("--ordered-majority needs at least {MIN_MAJORITY_HOSTS} hosts")));
    }
    let (authority, ca) = ClusterAuthority::generate()?;
    let secret = secrets::new_secret().map_err(|error| CliError::Failed(format!("no random bits: {error}")))?;
    let mut plan = FilePlan::new(dir);
    plan.create(".gitignore", "*\n");
    plan.create(CA, &ca);
    plan.create(CA_KEY, authority.key_pem());
    let folders = MemberSettings::new_cluster(init).join(hosts, own_settings::defaults)?;
    plan.create(CLIENT_ENV, client_env::new(dir, &folders)?);
    let tokens = [
        create_token(&mut plan, ADMIN_TOKEN.into(), "admin", &["read", "write", "status", "admin"])?,
        create_token(&mut plan, APP_TOKEN.into(), "app", &["read", "write"])?,
        follower::create(&mut plan, &ca, &folders)?,
    ];
    let shared = SharedFiles { ca, secret, tokens: tokens.concat() };
    for folder in &folders {
        folder.create(&mut plan, &shared, authority.issue(folder, &shared.ca, init.days)?);
    }
    plan.write()?;
    let advice = if init.ordered != "none" && !init.ordered_majority { MAJORITY_ADVICE } else { "" };
    output::line(format!(
        "Copy each host's folder to it, as /etc/causeway, and start the node there with one of:\n  \
         systemctl enable --now /etc/causeway/causeway.service\n  docker compose up -d\nThen, on this machine:\n  . {}\n  causeway status\n\
         Give a program the URLs of its site's host, with copies of {APP_TOKEN} and {CA}. The options are those of Django, Celery and redis-py:\n  \
         token=$(cat {APP_TOKEN})\n{}{}\n\
         Keep {} private. The certificates last {} days; 'causeway init --renew' makes new ones.{advice}",
        shell_word(&dir.join(CLIENT_ENV))?,
        redis_urls(init, &hosts[0]),
        follower::HOW_TO_START,
        dir.display(),
        init.days
    ))
}

/// Refuses the lists of databases with which the nodes would not start.
fn check_kinds(init: &InitArgs) -> Result<(), CliError> {
    // `--ordered all` leaves the other kinds out.
    let ordered = if init.ordered == "all" { "none" } else { &init.ordered };
    let kinds = [("--ordered", ordered), ("--cache", &init.cache), ("--sessions", &init.sessions)];
    let mut has_ordered = false;
    for number in (0..DATABASES.len()).map(|number| number.to_string()) {
        match Vec::from_iter(kinds.iter().filter(|(_, databases)| lists(databases, &number)))[..] {
            [(one, _), (other, _), ..] => {
                return Err(CliError::Usage(format!("database {number} is in {one} and in {other}: choose one")));
            }
            [] => has_ordered |= init.ordered == "all",
            [_] => has_ordered |= lists(ordered, &number),
        }
    }
    if init.ordered_majority && !has_ordered {
        return Err(CliError::Usage("--ordered-majority needs ordered databases: add --ordered 2".to_owned()));
    }
    Ok(())
}

/// Adds a file with a new token for all keys to `plan`. Returns the token's line for the nodes' tokens file.
fn create_token(plan: &mut FilePlan, file: PathBuf, name: &str, scopes: &[&str]) -> Result<String, CliError> {
    let scopes = Vec::from_iter(scopes.iter().copied().map(String::from));
    let (token, line) = credentials::issue_token(name, &scopes, &[])?;
    plan.create(file, token + "\n");
    Ok(line + "\n")
}

/// Whether `databases`, the value of an option such as `--cache`, includes the database `number`.
fn lists(databases: &str, number: &str) -> bool {
    databases == "all" || databases.split(',').any(|listed| listed == number)
}

/// Returns an example URL for each kind of database that the cluster has. Without a session database, sessions get a local one.
fn redis_urls(init: &InitArgs, host: &SiteHost) -> String {
    let variable_for = |database: usize| match database.to_string() {
        number if lists(&init.cache, &number) => "CACHE_URL",
        number if lists(&init.sessions, &number) => "SESSIONS_URL",
        number if lists(&init.ordered, &number) => "JOBS_URL",
        _ if init.sessions == "none" => "SESSIONS_URL",
        _ => "DATA_URL",
    };
    let address = host.with_port(REDIS_PORT);
    let line = |variable| {
        let database = (0..DATABASES.len()).find(|database| variable_for(*database) == variable)?;
        Some(format!(
            "  {variable}=\"rediss://:$token@{address}/{database}?ssl_cert_reqs=required&ssl_ca_certs={CA}\"\n"
        ))
    };
    ["DATA_URL", "SESSIONS_URL", "CACHE_URL", "JOBS_URL"].into_iter().filter_map(line).collect()
}

fn renew(init: &InitArgs, hosts: &[SiteHost]) -> Result<(), CliError> {
    let dir = &init.dir;
    let members = HostFolder::read_all(dir)?;
    let authority = ClusterAuthority::read(&dir.join(CA_KEY))?;
    if let Some(host) = hosts.iter().find(|host| members.iter().all(|member| member.host != **host)) {
        return Err(CliError::Usage(format!("{} has no folder for {host}: --add makes one", dir.display())));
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
        "Copy each folder to its host, and run 'systemctl reload causeway' or 'docker compose up -d' there. \
         The nodes take the files without a restart.",
    )
}

/// Copies a service's files into a volume and makes them group-readable. The service runs as a user that can't read the private
/// originals in `folder`.
fn install(folder: &Path, volume: &Path) -> Result<(), CliError> {
    if [CLIENT_ENV, COMPOSE].iter().any(|name| volume.join(name).exists()) {
        return Err(CliError::Usage(format!("{} has original files: --dir must name a volume", volume.display())));
    }
    let (service, names) = if folder.join(follower::UNIT).exists() {
        ("follower", &follower::FILES[..])
    } else {
        ("node", &NODE_FILES[..])
    };
    let texts = names.iter().map(|name| read_text(&folder.join(name))).collect::<Result<Vec<_>, _>>()?;
    for (name, text) in names.iter().zip(texts) {
        let path = volume.join(name);
        secrets::write_atomically(&path, &text, 0o640, |new| fs::rename(new, &path)).map_err(CliError::file(&path))?;
    }
    output::line(format!("{} has the {service}'s files", volume.display()))
}

fn shell_word(path: &Path) -> Result<String, CliError> {
    let not_text = || CliError::Usage(format!("the path {} is not UTF-8: choose another --dir", path.display()));
    Ok(format!("'{}'", path.to_str().ok_or_else(not_text)?.replace('\'', r"'\''")))
}

fn read_text(path: &Path) -> Result<String, CliError> {
    let bytes = fs::read(path).map_err(CliError::file(path))?;
    let not_text = |_| CliError::Usage(format!("{} is not text: save it as UTF-8", path.display()));
    Ok(text::decode(&bytes).map_err(not_text)?.into_owned())
}
