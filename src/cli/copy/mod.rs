//! `causeway copy`: copies keys from one server of the Redis protocol to another. docs/redis/migration.md describes it for users.
//!
//! The command uses only ordinary Redis commands, so either side can be Redis, Valkey or a Causeway node. It replaces each key at the
//! target, so a second run duplicates nothing. It never writes to the source.

mod address;
mod checks;
mod clocks;
mod connection;
mod field_expiries;
mod follow;
mod info;
mod kinds;
mod login;
mod nested;
mod pages;
mod pairs;
mod progress;
mod replication_id;
mod selection;
mod separation;
mod side;
mod slots;
mod source;
mod streams;
mod transfer;

use std::ffi::OsString;
use std::path::PathBuf;
use std::sync::Arc;

use bytesize::ByteSize;
use causeway_net::security::tls::CertifiedIdentity;
use clap::Args;

use self::address::ServerAddress;
use self::info::ServerInfo;
use self::login::SharedTls;
use self::progress::Progress;
use self::replication_id::ReplicationIdWatch;
use self::selection::KeySelection;
use self::separation::ServerRelation;
use self::side::CopySide;
use self::slots::{CopySlots, SlotMap, SlotSet};
use self::source::Database;
use self::transfer::Transfer;
use super::failure::CliError;
use super::nodes::{read_pem, unusable};
use super::output::counted;

#[derive(Clone, Debug, Args)]
pub struct CopyArgs {
    /// The source: `redis://[[USER]:PASSWORD@]HOST[:PORT][/DATABASE]`, or rediss:// for TLS; without a database, all
    from: String,
    /// The target, in the same form; without a database, each key keeps its database
    to: String,
    /// Copies only the keys that begin with this text
    #[arg(long, value_name = "TEXT", conflicts_with = "pattern")]
    prefix: Option<OsString>,
    /// Copies only the keys that match this pattern of Redis, such as 'cart:*:items'
    #[arg(long)]
    pattern: Option<OsString>,
    /// Keeps the target current until Ctrl-C or SIGTERM, and then copies what is left
    #[arg(long, conflicts_with = "pattern")]
    follow: bool,
    /// Follows although the target has keys in these databases, or with this prefix. Asks before it deletes those that the source lacks
    #[arg(long, requires = "follow")]
    take_over: bool,
    /// Deletes the keys that only the target has, without asking
    #[arg(long, requires = "take_over")]
    delete_surplus: bool,
    /// Copies between two Causeway clusters although a database is of another kind at the target
    #[arg(long)]
    change_kinds: bool,
    /// The memory for the names of changed keys; with more changes, the command compares all keys again [default: 128MiB]
    #[arg(long, value_name = "SIZE", requires = "follow")]
    max_behind: Option<ByteSize>,
    /// Copies nothing, but prints the command for each pair of shards, or masters of a Redis Cluster, with a slot in common
    #[arg(long)]
    pairs: bool,
    /// Fails unless both sides have exactly these slots in common. --pairs adds it, so that its copies cover each slot once
    #[arg(long, value_name = "RANGES", value_parser = SlotSet::of_argument, conflicts_with = "pairs")]
    slots: Option<SlotSet>,
    /// A file with the password of the source, which keeps it out of the list of processes [default: CAUSEWAY_TOKEN or
    /// CAUSEWAY_TOKEN_FILE, if the server demands a password]
    #[arg(long, value_name = "FILE")]
    from_password_file: Option<PathBuf>,
    /// A file with the password or the token for the target [default: the same variables]
    #[arg(long, value_name = "FILE")]
    to_password_file: Option<PathBuf>,
    /// A PEM file with CA certificates to trust for both sides, in addition to those of the system
    #[arg(long, env = "CAUSEWAY_TLS_CA_FILE", hide_env_values = true, value_name = "FILE")]
    // A `String`, because clap rejects an empty `PathBuf`, and an empty variable must count as not set.
    ca_file: Option<String>,
    /// A PEM file with the only CA certificates to trust for the source
    #[arg(long, value_name = "FILE")]
    from_ca_file: Option<PathBuf>,
    /// A PEM file with the only CA certificates to trust for the target
    #[arg(long, value_name = "FILE")]
    to_ca_file: Option<PathBuf>,
    /// A PEM file with a certificate, for a server that asks its clients for one
    #[arg(long, value_name = "FILE", requires = "key_file")]
    cert_file: Option<PathBuf>,
    /// A PEM file with the key of that certificate
    #[arg(long, value_name = "FILE", requires = "cert_file")]
    key_file: Option<PathBuf>,
}

/// How the databases are copied.
struct CopyPlan {
    /// The database at the target that receives all keys. If `None`, each key goes to the same database number as at the source.
    target_database: Option<u64>,
    key_pattern: Option<Vec<u8>>,
    relation: ServerRelation,
    target_is_node: bool,
}

/// The validated options of the command line.
struct CopyJob {
    from: ServerAddress,
    to: ServerAddress,
    tls: SharedTls,
    selection: Option<KeySelection>,
    expected_slots: Option<SlotSet>,
    may_change_kinds: bool,
}

/// The connections to the source and the target, and what each server reports about itself.
struct CopyServers {
    source: CopySide,
    target: CopySide,
    source_info: ServerInfo,
    target_info: ServerInfo,
    source_map: SlotMap,
    target_map: SlotMap,
    slots: CopySlots,
    relation: ServerRelation,
}

impl CopyJob {
    fn of(copy: &CopyArgs) -> Result<Self, CliError> {
        let from =
            ServerAddress::parse("FROM", &copy.from, copy.from_password_file.as_deref(), copy.from_ca_file.as_deref())?;
        let to = ServerAddress::parse("TO", &copy.to, copy.to_password_file.as_deref(), copy.to_ca_file.as_deref())?;
        if from.database.is_none() && to.database.is_some() {
            return Err(CliError::Usage("TO names a database, so FROM must name one, too".to_owned()));
        }
        let selection = KeySelection::of(copy.prefix.as_ref(), copy.pattern.as_ref())?;
        let ca_file = copy.ca_file.as_deref().filter(|path| !path.is_empty()).map(PathBuf::from);
        let tls = SharedTls { ca_file, identity: identity(copy)?.map(Arc::new) };
        Ok(Self { from, to, tls, selection, expected_slots: copy.slots.clone(), may_change_kinds: copy.change_kinds })
    }

    fn key_pattern(&self) -> Option<Vec<u8>> {
        self.selection.as_ref().map(KeySelection::pattern)
    }

    async fn connect(&self) -> Result<CopyServers, CliError> {
        let mut source = CopySide::connect(self.from.clone(), self.tls.clone()).await?;
        let mut target = CopySide::connect(self.to.clone(), self.tls.clone()).await?;
        let source_info = ServerInfo::of(&mut source).await?;
        let target_info = ServerInfo::of(&mut target).await?;
        refuse_sentinel("FROM", &source_info)?;
        refuse_sentinel("TO", &target_info)?;
        let changes_database = self.to.database.is_some() && self.to.database != self.from.database;
        let relation =
            if changes_database { ServerRelation::Unrelated } else { ServerRelation::of(&source_info, &target_info) };
        let source_map = SlotMap::of(&mut source, &source_info).await?;
        let target_map = SlotMap::of(&mut target, &target_info).await?;
        let slots = CopySlots::new(&source_map, &target_map);
        source.copied_slots = slots.common.clone();
        target.copied_slots = slots.common.clone();
        Ok(CopyServers { source, target, source_info, target_info, source_map, target_map, slots, relation })
    }
}

pub(super) async fn run(copy: &CopyArgs) -> Result<(), CliError> {
    let job = CopyJob::of(copy)?;
    if copy.pairs {
        return pairs::run(&job, copy).await;
    }
    if copy.follow {
        return follow::run(&job, copy).await;
    }
    let CopyServers { mut source, mut target, source_info, target_info, source_map, slots, relation, .. } =
        job.connect().await?;
    slots.require_common(job.expected_slots.as_ref())?;
    source.watch = ReplicationIdWatch::new(&source_info);
    let key_pattern = job.key_pattern();
    if target_info.is_node() && !source_info.is_node() {
        source::warn_of_differences(&mut source, &source_info, &mut target).await?;
    }

    let mut transfer = Transfer::new(source, &source_info, target, &target_info).await?;
    let mut staleness = source::staleness(&source_info);
    if staleness.is_none() {
        staleness = transfer.wait_for_upstream().await?;
    }
    let databases = source::databases(&mut transfer.source, &source_info, job.from.database).await?;
    kinds::check(&job, &source_info, &target_info, databases.iter().map(|database| database.index))?;
    let expected: Option<u64> = databases.iter().map(|database| database.keys).sum();
    transfer.progress = Progress::new(expected.filter(|_| key_pattern.is_none() && slots.common == slots.source));
    let plan =
        CopyPlan { target_database: job.to.database, key_pattern, relation, target_is_node: target_info.is_node() };
    copy_databases(&mut transfer, databases, plan).await?;
    if transfer.check_target().await? {
        transfer
            .progress
            .leave_out("any keys that have expired too early at TO", "a clock has jumped during the copy")?;
    }
    let final_info = ServerInfo::of(&mut transfer.source).await?;
    slots.check(&mut transfer.source, &mut transfer.target).await?;
    if let Some(why) = staleness.or_else(|| source::staleness(&final_info)) {
        transfer.progress.leave_out("any writes that FROM has missed", why)?;
    }
    let unmatched = job.selection.as_ref().filter(|_| !transfer.progress.has_met_keys());
    transfer.progress.finish()?;
    if job.expected_slots.is_none() {
        slots::mention_other_pairs(&source_map, &slots);
    }
    unmatched.map_or(Ok(()), |selection| selection.report_no_match(&slots.common))
}

fn refuse_sentinel(argument: &str, info: &ServerInfo) -> Result<(), CliError> {
    // Valkey calls the field `server_mode`.
    if info.has("redis_mode", "sentinel") || info.has("server_mode", "sentinel") {
        return Err(CliError::Failed(format!("{argument} is a Sentinel, which has no keys: name its master instead")));
    }
    Ok(())
}

async fn copy_databases(transfer: &mut Transfer, databases: Vec<Database>, plan: CopyPlan) -> Result<(), CliError> {
    let mut has_checked = false;
    for Database { index, keys, has_field_expiries } in databases {
        if let Err(why) = transfer.select(index, plan.target_database.unwrap_or(index)).await? {
            let size = keys.map(|keys| format!(" with {}", counted(keys, "key"))).unwrap_or_default();
            transfer.progress.leave_out(&format!("database {index}{size}"), &why)?;
            continue;
        }
        if !std::mem::replace(&mut has_checked, true) {
            separation::check(plan.relation, &mut transfer.source, &mut transfer.target, plan.target_is_node).await?;
        }
        let evicted_before = ServerInfo::of(&mut transfer.target).await?.evicted_keys();
        transfer.copy_database(plan.key_pattern.as_deref(), has_field_expiries).await?;
        if let Some(before) = evicted_before {
            let after = ServerInfo::of(&mut transfer.target).await?.evicted_keys();
            transfer.progress.count_evicted(after.unwrap_or(0).saturating_sub(before));
        }
    }
    Ok(())
}

fn identity(copy: &CopyArgs) -> Result<Option<CertifiedIdentity>, CliError> {
    let Some((certificate, key)) = copy.cert_file.as_ref().zip(copy.key_file.as_ref()) else { return Ok(None) };
    let identity = CertifiedIdentity::parse(&read_pem(certificate)?, &read_pem(key)?);
    identity.map(Some).map_err(|why| unusable(if why[0].is_of_key() { key } else { certificate }, &why[0]))
}
