//! Writes the directory of a new cluster.

use std::fs;
use std::path::Path;

use causeway_net::security::secrets;
use causeway_protocol::types::key_name::DATABASES;

use super::authority::ClusterAuthority;
use super::folder::{CA, MemberSettings, SharedFiles};
use super::host::SiteHost;
use super::own_settings::{self, NodePorts};
use super::plan::FilePlan;
use super::{
    ADMIN_TOKEN, APP_TOKEN, CA_KEY, CLIENT_ENV, InitArgs, MIN_MAJORITY_HOSTS, backup_agent, client_env, shell_word,
};
use crate::failure::CliError;
use crate::{credentials, output};

pub(super) const HOW_TO_START_NODE: &str = "as /etc/causeway, and start the node there with one of:\n  \
     systemctl enable --now /etc/causeway/causeway.service\n  docker compose up -d";
const MAJORITY_ADVICE: &str = "\nWrites to ordered databases are linearizable while the nodes are connected. In a \
     partition, each side keeps writing, and ids can repeat.\n\
     To require a quorum instead, use three hosts or more, and set redis_ordered_majority = 1 in each directory.";

/// A token for all keys.
pub(super) struct NewToken {
    /// The content of the client's token file.
    pub(super) file: String,
    /// The token's line in the nodes' tokens file.
    pub(super) line: String,
}

impl NewToken {
    pub(super) fn issue(name: &str, scopes: &[&str]) -> Result<Self, CliError> {
        let scopes = Vec::from_iter(scopes.iter().copied().map(String::from));
        let (token, line) = credentials::issue_token(name, &scopes, &[])?;
        Ok(Self { file: token + "\n", line: line + "\n" })
    }
}

/// The CA and the tokens by which clients and nodes trust each other.
pub(super) struct Credentials {
    pub(super) authority: ClusterAuthority,
    pub(super) ca: String,
    pub(super) admin_token: String,
    pub(super) app_token: String,
    pub(super) backup_token: String,
    /// The nodes' tokens file.
    pub(super) tokens: String,
}

impl Credentials {
    pub(super) fn generate() -> Result<Self, CliError> {
        let (authority, ca) = ClusterAuthority::generate()?;
        let admin = NewToken::issue("admin", &["read", "write", "status", "admin"])?;
        let app = NewToken::issue("app", &["read", "write"])?;
        let backup = backup_agent::new_token()?;
        let tokens = [admin.line, app.line, backup.line].concat();
        Ok(Self { authority, ca, admin_token: admin.file, app_token: app.file, backup_token: backup.file, tokens })
    }

    /// Adds the files that a client application needs, and a `.gitignore` that keeps the whole directory out of Git.
    pub(super) fn add_for_programs(&self, plan: &mut FilePlan) {
        plan.create(".gitignore", "*\n");
        plan.create(CA, &self.ca);
        plan.create(APP_TOKEN, &self.app_token);
    }
}

pub(super) fn create(
    init: &InitArgs,
    hosts: &[SiteHost],
    settings: &MemberSettings,
    credentials: &Credentials,
) -> Result<(), CliError> {
    let dir = &init.dir;
    check_options(init, hosts.len())?;
    plan_cluster(init, dir, settings, hosts, credentials)?.write()?;
    output::line(format!(
        "Copy each host's directory to it, {HOW_TO_START_NODE}\nThen, on this machine:\n  . {}\n  causeway status\n{}\n\
         Give an application the URLs of its site's host, with copies of {APP_TOKEN} and {CA}. The options are those of Django, Celery and \
         redis-py:\n  \
         token=$(cat {APP_TOKEN})\n{}{}\n\
         Keep {} private. The certificates are valid for {} days; 'causeway init --renew' creates new ones.{}",
        shell_word(&dir.join(CLIENT_ENV))?,
        console_advice(init, dir, &hosts[0]),
        redis_urls(init, &hosts[0]),
        backup_agent::HOW_TO_START,
        dir.display(),
        init.days,
        majority_advice(init, hosts.len())
    ))
}

/// Checks the directory and the options, for clusters with this number of hosts.
pub(super) fn check_options(init: &InitArgs, hosts: usize) -> Result<(), CliError> {
    if fs::read_dir(&init.dir).is_ok_and(|mut entries| entries.next().is_some()) {
        return Err(CliError::Usage(format!(
            "{} is not empty, and was not changed: use --add, --remove, --replace or --renew for its cluster, or --dir for a new one",
            init.dir.display()
        )));
    }
    check_kinds(init)?;
    let NodePorts { http, peers, redis } = init.ports;
    if http == peers || http == redis || peers == redis {
        return Err(CliError::Usage("--http-port, --peer-port and --redis-port must differ".to_owned()));
    }
    if init.ordered_majority && hosts < MIN_MAJORITY_HOSTS {
        return Err(CliError::Usage(format!("--ordered-majority needs at least {MIN_MAJORITY_HOSTS} hosts")));
    }
    Ok(())
}

/// Returns all files of a cluster's directory. The cluster gets a secret of its own.
pub(super) fn plan_cluster(
    init: &InitArgs,
    dir: &Path,
    settings: &MemberSettings,
    hosts: &[SiteHost],
    credentials: &Credentials,
) -> Result<FilePlan, CliError> {
    let Credentials { authority, ca, admin_token, backup_token, tokens, .. } = credentials;
    let secret = secrets::new_secret().map_err(|error| CliError::Failed(format!("can't get random bytes: {error}")))?;
    let folders = settings.join(hosts, |host| own_settings::with_ports(host, init.ports))?;
    let mut plan = FilePlan::new(dir);
    credentials.add_for_programs(&mut plan);
    plan.create(CA_KEY, authority.key_pem());
    plan.create(ADMIN_TOKEN, admin_token);
    plan.create(CLIENT_ENV, client_env::new(dir, &folders)?);
    backup_agent::create(&mut plan, ca, &folders, backup_token)?;
    let shared = SharedFiles { ca: ca.clone(), secret, tokens: tokens.clone() };
    for folder in &folders {
        folder.create(&mut plan, &shared, authority.issue(folder, ca, init.days)?);
    }
    Ok(plan)
}

pub(super) fn console_advice(init: &InitArgs, dir: &Path, host: &SiteHost) -> String {
    format!(
        "The console is at https://{}, and accepts the token in {}.\nYour browser trusts it once you import {} as a CA.",
        host.with_port(init.ports.http),
        dir.join(ADMIN_TOKEN).display(),
        dir.join(CA).display()
    )
}

pub(super) fn majority_advice(init: &InitArgs, hosts: usize) -> &'static str {
    if hosts > 1 && init.ordered_databases() != "none" && !init.ordered_majority { MAJORITY_ADVICE } else { "" }
}

/// Rejects values of `--ordered`, `--cache` and `--sessions` with which the nodes would not start.
fn check_kinds(init: &InitArgs) -> Result<(), CliError> {
    // `--ordered all` excludes cache databases and session databases, so it can't collide with those.
    let orders_all = init.ordered_databases() == "all";
    let ordered = if orders_all { "none" } else { init.ordered_databases() };
    let kinds = [("--ordered", ordered), ("--cache", &init.cache), ("--sessions", &init.sessions)];
    let mut has_ordered = false;
    for number in (0..DATABASES.len()).map(|number| number.to_string()) {
        match Vec::from_iter(kinds.iter().filter(|(_, databases)| lists(databases, &number)))[..] {
            [(one, _), (other, _), ..] => {
                return Err(CliError::Usage(format!("database {number} is in {one} and in {other}: choose one")));
            }
            [] => has_ordered |= orders_all,
            [_] => has_ordered |= lists(ordered, &number),
        }
    }
    if init.ordered_majority && !(has_ordered && init.ordered.is_some()) {
        return Err(CliError::Usage(
            "--ordered-majority needs ordered databases: add --ordered 2, or --ordered all".to_owned(),
        ));
    }
    Ok(())
}

/// Whether `databases`, the value of an option such as `--cache`, includes the database `number`.
fn lists(databases: &str, number: &str) -> bool {
    databases == "all" || databases.split(',').any(|listed| listed == number)
}

/// Returns shell assignments such as `CACHE_URL=…`, with an example URL for each kind of database that the cluster has. If the
/// cluster has no session database, `SESSIONS_URL` names an active-active database.
fn redis_urls(init: &InitArgs, host: &SiteHost) -> String {
    let variable_for = |database: usize| match database.to_string() {
        number if lists(&init.cache, &number) => "CACHE_URL",
        number if lists(&init.sessions, &number) => "SESSIONS_URL",
        _ if init.ordered_databases() == "all" && !init.ordered_majority => "REDIS_URL",
        number if lists(init.ordered_databases(), &number) => "JOBS_URL",
        _ if init.sessions == "none" => "SESSIONS_URL",
        _ => "DATA_URL",
    };
    let address = host.with_port(init.ports.redis);
    let line = |variable| {
        let database = (0..DATABASES.len()).find(|database| variable_for(*database) == variable)?;
        Some(format!(
            "  {variable}=\"rediss://:$token@{address}/{database}?ssl_cert_reqs=required&ssl_ca_certs={CA}\"\n"
        ))
    };
    ["REDIS_URL", "DATA_URL", "SESSIONS_URL", "CACHE_URL", "JOBS_URL"].into_iter().filter_map(line).collect()
}
