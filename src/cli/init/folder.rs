//! The folder of one host: its files, and the members that its configuration lists.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use bytesize::ByteSize;
use causeway_net::shards::{Shard, ShardMap};
use causeway_util::text;
use config::{Config, ConfigError, File, FileFormat, Source, Value, ValueKind};
use serde::{Deserialize, Deserializer};
use toml_edit::{Array, DocumentMut};

use super::authority::IssuedCertificate;
use super::host::SiteHost;
use super::own_settings::{CLIENT_PORT, OwnSettings, PEER_PORT, port_of};
use super::plan::FilePlan;
use super::{InitArgs, read_text, toml_list};
use crate::comma_separated;
use crate::config::{MAX_MEMBERS, SHARDS_KEY, parse_shard};
use crate::failure::CliError;

pub(super) const CONFIG: &str = "causeway.toml";
pub(super) const SECRET: &str = "secret";
pub(super) const TOKENS: &str = "tokens";
pub(super) const CA: &str = "ca.pem";
pub(super) const CERTIFICATE: &str = "node.pem";
pub(super) const KEY: &str = "node-key.pem";
pub(super) const COMPOSE: &str = "docker-compose.yml";
pub(super) const UNIT: &str = "causeway.service";

/// The files that a node reads.
pub(super) const NODE_FILES: [&str; 6] = [CONFIG, SECRET, TOKENS, CA, CERTIFICATE, KEY];

/// The content of the files that are the same in all folders.
pub(super) struct SharedFiles {
    pub(super) ca: String,
    pub(super) secret: String,
    pub(super) tokens: String,
}

/// The names of the settings in `config.template`. Any other setting in a host's file is treated as one that the user has added.
const OF_TEMPLATE: &str = "node_id cluster peers removed redis_ordered redis_ordered_majority redis_cache redis_cache_max_bytes \
                           redis_sessions peer_listen listen redis_listen redis_advertise data_dir secret_file tokens_file \
                           tls_cert_file tls_key_file tls_ca_file";
/// Settings outside the template whose values are specific to one host. A new host never inherits them.
const OF_ONE_HOST: [&str; 3] = ["hosts", "sentinel_listen", "sentinel_advertise"];

/// The settings in a host's `causeway.toml`: the node's identity, its peers, and the kinds of its databases.
#[derive(Clone, Default, Deserialize)]
pub(super) struct MemberSettings {
    pub(super) node_id: u32,
    cluster: Option<String>,
    #[serde(deserialize_with = "list")]
    peers: Vec<String>,
    #[serde(default, deserialize_with = "list")]
    removed: BTreeSet<u32>,
    #[serde(default, deserialize_with = "list")]
    hosts: Vec<String>,
    #[serde(default)]
    redis_ordered: Value,
    #[serde(default)]
    pub(super) redis_ordered_majority: u8,
    #[serde(default)]
    redis_cache: Value,
    redis_cache_max_bytes: Option<Value>,
    #[serde(default)]
    redis_sessions: Value,
    /// The settings that the user has added, as text.
    #[serde(skip)]
    added: BTreeMap<String, String>,
    #[serde(skip)]
    pub(super) own: OwnSettings,
}

/// The kinds of a host's databases, in the syntax of the settings.
#[derive(PartialEq)]
pub(super) struct WrittenKinds {
    pub(super) ordered: String,
    pub(super) needs_majority: bool,
    pub(super) cache: String,
    pub(super) sessions: String,
}

/// Returns the items of a list setting. Accepts the same forms as a node: a TOML array, a number, or a text with commas.
fn items(setting: &Value) -> Vec<String> {
    let text = match &setting.kind {
        ValueKind::Nil => String::new(),
        ValueKind::Array(items) => Vec::from_iter(items.iter().map(Value::to_string)).join(","),
        other => other.to_string(),
    };
    comma_separated(&text).map(str::to_owned).collect()
}

fn list<'de, D: Deserializer<'de>, T: FromStr, List: FromIterator<T>>(from: D) -> Result<List, D::Error> {
    let parse = |item: String| item.parse().map_err(|_| serde::de::Error::custom("removed must have whole numbers"));
    items(&Value::deserialize(from)?).into_iter().map(parse).collect()
}

fn databases_text(setting: &Value) -> String {
    Some(items(setting).join(",")).filter(|text| !text.is_empty()).unwrap_or_else(|| "none".to_owned())
}

impl MemberSettings {
    /// Returns the settings of a cluster that has no members yet.
    pub(super) fn new_cluster(init: &InitArgs) -> Self {
        Self {
            redis_ordered: Value::from(init.ordered_databases()),
            redis_ordered_majority: u8::from(init.ordered_majority),
            redis_cache: Value::from(init.cache.as_str()),
            redis_sessions: Value::from(init.sessions.as_str()),
            redis_cache_max_bytes: Some(Value::from(init.cache_max_bytes)),
            // Store these two settings with the user-added ones, and not in the template. A host that joins later inherits a
            // user-added setting only if all existing hosts have it. So if the operator deletes one of the two, a new host does not
            // get it either.
            added: [("flush_needs_admin", "1"), ("resolve", "newest")]
                .map(|(key, value)| (key.into(), value.into()))
                .into(),
            ..Self::default()
        }
    }

    /// Takes the settings that the user has added to `model`, apart from its shard map.
    pub(super) fn with_added_of(self, mut model: Self) -> Self {
        model.added.remove(SHARDS_KEY);
        Self { added: model.added, ..self }
    }

    /// Makes the cluster a shard. The shard map is treated like a setting that the user has added, so a host that joins later
    /// inherits it.
    pub(super) fn of_shard(mut self, name: &str, map: &ShardMap) -> Self {
        self.added.insert(SHARDS_KEY.to_owned(), map.to_string());
        Self { cluster: Some(name.to_owned()), ..self }
    }

    /// Returns the valid entries of the shard map; none if the cluster is not a shard.
    pub(super) fn shards(&self) -> Vec<Shard> {
        self.added.get(SHARDS_KEY).into_iter().flat_map(|map| comma_separated(map)).filter_map(parse_shard).collect()
    }

    fn parse(text: &str) -> Result<Self, ConfigError> {
        let file = File::from_str(text, FileFormat::Toml);
        let is_added = |key: &String| OF_TEMPLATE.split(' ').all(|known| known != key);
        let as_text = |value: Value| {
            if let ValueKind::Array(_) = value.kind { items(&value).join(",") } else { value.to_string() }
        };
        let all = file.collect()?.into_iter().map(|(key, value)| (key, as_text(value)));
        let (added, own) = all.partition(|(key, _)| is_added(key));
        Ok(Self { added, own, ..Config::builder().add_source(file).build()?.try_deserialize()? })
    }

    pub(super) fn cluster(&self) -> &str {
        self.cluster.as_deref().unwrap_or("causeway")
    }

    /// Returns the value of `redis_ordered`. If the file lacks the setting, all databases are ordered.
    fn ordered_databases(&self) -> String {
        if self.redis_ordered.kind == ValueKind::Nil { "all".to_owned() } else { databases_text(&self.redis_ordered) }
    }

    pub(super) fn kinds(&self) -> WrittenKinds {
        WrittenKinds {
            ordered: self.ordered_databases(),
            needs_majority: self.redis_ordered_majority != 0,
            cache: databases_text(&self.redis_cache),
            sessions: databases_text(&self.redis_sessions),
        }
    }

    pub(super) fn cache_max_bytes(&self) -> String {
        self.redis_cache_max_bytes.as_ref().map_or("1GiB".into(), Value::to_string)
    }

    /// Keeps only those user-added settings that a new host should inherit: the settings that have the same value in all `folders`,
    /// and are not in [`OF_ONE_HOST`]. Returns the names of the user-added settings that are not inherited.
    pub(super) fn keep_common(&mut self, folders: &[HostFolder]) -> BTreeSet<String> {
        let is_common =
            |key: &String, value: &String| folders.iter().all(|folder| folder.settings.added.get(key) == Some(value));
        self.added.retain(|key, value| !OF_ONE_HOST.contains(&&**key) && is_common(key, value));
        let all = folders.iter().flat_map(|folder| folder.settings.added.keys());
        all.filter(|key| !self.added.contains_key(*key)).cloned().collect()
    }

    /// Fails if the folder of a member is missing, because that host would not get the change.
    pub(super) fn check_folders(&self, dir: &Path, folders: &[HostFolder]) -> Result<(), CliError> {
        let lacks_folder = |(id, _): &(u32, SiteHost)| folders.iter().all(|folder| folder.settings.node_id != *id);
        let Some((_, host)) = self.members().find(lacks_folder) else { return Ok(()) };
        Err(CliError::Usage(format!(
            "{host} is a member, but {} is missing: copy it back from that host, or remove the host with --remove",
            dir.join(host.folder_name()).join(CONFIG).display()
        )))
    }

    fn members(&self) -> impl Iterator<Item = (u32, SiteHost)> {
        self.peers.iter().filter_map(|entry| parse_peer_entry(entry))
    }

    pub(super) fn member_count(&self) -> usize {
        self.peers.len()
    }

    /// Returns the settings with `host` removed from the members, and the host's node id. The host's folder need not exist.
    pub(super) fn without(&self, host: &SiteHost) -> Result<(Self, u32), CliError> {
        let Some((id, _)) = self.members().find(|(_, member)| member == host) else {
            let members = Vec::from_iter(self.members().map(|(_, member)| member.to_string())).join(", ");
            return Err(CliError::Usage(format!("{host} is not a member: name one of {members}")));
        };
        let mut rest = self.clone();
        rest.peers.retain(|entry| !is_entry_of(entry, id));
        rest.removed.insert(id);
        Ok((rest, id))
    }

    /// Returns the folders of new members. Their node ids are higher than any id that the cluster has ever used.
    pub(super) fn join(
        &self,
        hosts: &[SiteHost],
        mut own_settings: impl FnMut(&SiteHost) -> OwnSettings,
    ) -> Result<Vec<HostFolder>, CliError> {
        if self.peers.len() + hosts.len() > MAX_MEMBERS {
            return Err(CliError::Usage(format!("a cluster has at most {MAX_MEMBERS} nodes")));
        }
        let mut joined = self.clone();
        let mut folders = Vec::new();
        for host in hosts {
            if joined.members().any(|(_, member)| member == *host) {
                return Err(CliError::Usage(format!("{host} would be a member twice: name each new host once")));
            }
            let highest = joined.members().map(|(id, _)| id).chain(self.removed.iter().copied()).max();
            let id = highest.map_or(Some(0), |highest| highest.checked_add(1));
            let id = id.ok_or_else(|| CliError::Usage("the highest node id is taken: add the node by hand".into()))?;
            let settings = Self { node_id: id, hosts: Vec::new(), own: own_settings(host), ..self.clone() };
            let folder = HostFolder { name: host.folder_name().into(), host: host.clone(), settings };
            joined.peers.push(folder.peer_entry());
            folders.push(folder);
        }
        for folder in &mut folders {
            folder.settings.peers.clone_from(&joined.peers);
        }
        Ok(folders)
    }
}

/// Returns the id and the host of `ID=https://HOST:PORT`.
fn parse_peer_entry(entry: &str) -> Option<(u32, SiteHost)> {
    let (id, url) = entry.trim().split_once('=')?;
    Some((id.parse().ok()?, SiteHost::of_url(url)?))
}

fn is_entry_of(entry: &str, id: u32) -> bool {
    parse_peer_entry(entry).is_some_and(|(found, _)| found == id)
}

pub(super) struct HostFolder {
    pub(super) name: PathBuf,
    pub(super) host: SiteHost,
    pub(super) settings: MemberSettings,
}

impl HostFolder {
    /// Returns the folders in a cluster's directory, ordered by id. There is at least one.
    pub(super) fn read_all(dir: &Path) -> Result<Vec<Self>, CliError> {
        let no_cluster = || {
            let remedy = "--dir must name the directory that 'causeway init HOST...' wrote";
            CliError::Usage(format!("{} has no host directory: {remedy}", dir.display()))
        };
        if !dir.exists() {
            return Err(no_cluster());
        }
        let mut folders = Vec::new();
        for entry in fs::read_dir(dir).map_err(CliError::file(dir))? {
            let entry = entry.map_err(CliError::file(dir))?;
            if entry.path().join(CONFIG).exists() {
                folders.push(Self::read(dir, entry.file_name().into())?);
            }
        }
        folders.sort_by_key(|folder| folder.settings.node_id);
        if folders.is_empty() { Err(no_cluster()) } else { Ok(folders) }
    }

    fn read(dir: &Path, name: PathBuf) -> Result<Self, CliError> {
        let path = dir.join(&name).join(CONFIG);
        let invalid = |why: &str| CliError::Usage(format!("{}: {why}", path.display()));
        let config = read_text(&path)?;
        let settings =
            MemberSettings::parse(&config).map_err(|error| invalid(&text::toml_fault(&config, &error.to_string())))?;
        let own = settings.members().find(|(id, _)| *id == settings.node_id);
        let (_, host) =
            own.ok_or_else(|| invalid("peers lacks this node_id: add it, or delete the directory of a removed node"))?;
        Ok(Self { name, host, settings })
    }

    /// Returns the path of a file in this folder, relative to the cluster's directory.
    pub(super) fn file(&self, name: &str) -> PathBuf {
        self.name.join(name)
    }

    /// Returns the URL of the node for HTTP clients.
    pub(super) fn client_url(&self) -> String {
        format!("https://{}", self.host.with_port(self.port("listen").unwrap_or(CLIENT_PORT)))
    }

    /// Returns the node's entry in the setting `peers`.
    fn peer_entry(&self) -> String {
        let port = self.port("peer_listen").or(self.port("listen")).unwrap_or(PEER_PORT);
        format!("{}=https://{}", self.settings.node_id, self.host.with_port(port))
    }

    fn port(&self, setting: &str) -> Option<u16> {
        port_of(self.settings.own.get(setting)?)
    }

    /// Returns the host names that the node's certificate must list: the node's own host, the loopback names for local clients, the
    /// names in the setting `hosts`, and the hosts in the shard map.
    pub(super) fn names(&self) -> Vec<String> {
        let mut names = BTreeSet::from([self.host.to_string(), "localhost".to_owned(), "127.0.0.1".to_owned()]);
        for name in self.settings.hosts.iter().filter(|name| *name != "*") {
            names.insert(if name.starts_with('.') { format!("*{name}") } else { name.clone() });
        }
        names.extend(self.settings.shards().into_iter().map(|shard| shard.host));
        names.into_iter().collect()
    }

    pub(super) fn check_same_cluster(&self, other: &Self) -> Result<(), CliError> {
        let ours = &self.settings;
        let theirs = &other.settings;
        let has_same_peers = BTreeSet::from_iter(&ours.peers) == BTreeSet::from_iter(&theirs.peers);
        let difference = if !has_same_peers || ours.removed != theirs.removed {
            "peers or removed"
        } else if ours.ordered_databases() != theirs.ordered_databases() {
            "redis_ordered"
        } else if ours.redis_ordered_majority != theirs.redis_ordered_majority {
            "redis_ordered_majority"
        } else if databases_text(&ours.redis_cache) != databases_text(&theirs.redis_cache) {
            "redis_cache"
        } else if ours.cache_max_bytes().parse::<ByteSize>() != theirs.cache_max_bytes().parse() {
            "redis_cache_max_bytes"
        } else if databases_text(&ours.redis_sessions) != databases_text(&theirs.redis_sessions) {
            "redis_sessions"
        } else if ours.shards() != theirs.shards() {
            SHARDS_KEY
        } else if ours.cluster() != theirs.cluster() {
            "cluster"
        } else {
            return Ok(());
        };
        Err(CliError::Usage(format!(
            "{} and {} differ in {difference}: make them equal, or delete the directory of a removed node",
            other.file(CONFIG).display(),
            self.file(CONFIG).display()
        )))
    }

    pub(super) fn create(&self, plan: &mut FilePlan, shared: &SharedFiles, issued: IssuedCertificate) {
        plan.create(self.file(CONFIG), self.new_config());
        plan.create(self.file(COMPOSE), include_str!("compose.yml").replace("VERSION", env!("CARGO_PKG_VERSION")));
        plan.create(self.file(UNIT), concat!(include_str!("causeway.service"), include_str!("sandbox.service")));
        plan.create(self.file(SECRET), &shared.secret);
        plan.create(self.file(TOKENS), &shared.tokens);
        plan.create(self.file(CA), &shared.ca);
        plan.create(self.file(CERTIFICATE), issued.certificate);
        plan.create(self.file(KEY), issued.key);
    }

    pub(super) fn renew(&self, plan: &mut FilePlan, issued: IssuedCertificate) {
        plan.replace(self.file(CERTIFICATE), issued.certificate);
        plan.replace(self.file(KEY), issued.key);
    }

    fn new_config(&self) -> String {
        let settings = &self.settings;
        let peers: Vec<String> = settings.peers.iter().map(|entry| format!("    {entry:?},")).collect();
        let line = |(key, value): (&String, &String)| format!("{key} = {}\n", toml_edit::Value::from(value));
        let lines = |keys: &[&str]| {
            keys.iter().filter_map(|key| settings.own.get_key_value(*key)).map(line).collect::<String>()
        };
        // If there are no session databases, write a comment instead of "none". The user may later set `CAUSEWAY_REDIS_SESSIONS` in
        // the environment, and then lose that variable by accident. The node then falls back on the list from its last start, but
        // an explicit "none" in this file would override that list.
        let sessions = match databases_text(&settings.redis_sessions).as_str() {
            "none" => "# redis_sessions = \"3\"".to_owned(),
            databases => format!("redis_sessions = {databases:?}"),
        };
        format!(
            include_str!("config.template"),
            added = settings.added.iter().map(line).collect::<String>(),
            node_id = settings.node_id,
            cluster = settings.cluster(),
            peers = peers.join("\n"),
            removed = Vec::from_iter(&settings.removed),
            redis_ordered = settings.ordered_databases(),
            redis_cache = databases_text(&settings.redis_cache),
            sessions = sessions,
            redis_cache_max_bytes = settings.cache_max_bytes(),
            redis_ordered_majority = settings.redis_ordered_majority,
            listen = lines(&["peer_listen", "listen", "redis_listen"]),
            advertise = lines(&["redis_advertise"]),
            paths = lines(&["data_dir", "secret_file", "tokens_file", "tls_cert_file", "tls_key_file", "tls_ca_file"]),
        )
    }

    /// Returns the configuration without the members that leave, and with those that join. The user's settings and comments stay.
    pub(super) fn changed_config(&self, dir: &Path, leaving: &[u32], joining: &[Self]) -> Result<String, CliError> {
        let path = dir.join(self.file(CONFIG));
        let invalid = |why: &str| CliError::Usage(format!("{}: {why}", path.display()));
        let text = read_text(&path)?;
        let mut document: DocumentMut = text.parse().map_err(|error: toml_edit::TomlError| invalid(error.message()))?;
        let peers = document.get_mut("peers").and_then(toml_list::of_setting);
        let peers = peers.ok_or_else(|| invalid("write peers in lower case, and as a list in brackets"))?;
        for id in leaving {
            toml_list::remove(peers, |entry| is_entry_of(entry, *id));
        }
        for folder in joining {
            toml_list::push(peers, folder.peer_entry().into(), "\n    ");
        }
        if !leaving.is_empty() {
            let removed = toml_list::of_setting(document.entry("removed").or_insert(toml_edit::value(Array::new())));
            let removed = removed.ok_or_else(|| invalid("write removed as a list in brackets"))?;
            for id in leaving {
                toml_list::push(removed, i64::from(*id).into(), if removed.is_empty() { "" } else { " " });
            }
        }
        Ok(document.to_string())
    }
}
