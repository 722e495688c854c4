//! `causeway copy`: copies keys from one server of the Redis protocol to another. docs/redis/moving.md describes it for users.
//!
//! It uses only ordinary commands, so either side can be Redis, Valkey or a node. It replaces each key at the target, so
//! a second run doubles nothing. It never writes to the source.

mod address;
mod connection;
mod info;
mod login;
mod nested;
mod pages;
mod progress;
mod separation;
mod source;
mod streams;
mod transfer;

use std::path::{Path, PathBuf};

use causeway_net::security::tls::CertifiedIdentity;
use clap::Args;

use self::address::ServerAddress;
use self::info::ServerInfo;
use self::login::SharedTls;
use self::progress::Progress;
use self::separation::ServerRelation;
use self::source::Database;
use self::transfer::Transfer;
use super::failure::CliError;
use super::nodes::{read_pem, unusable};
use super::output::counted;

#[derive(Clone, Debug, Args)]
pub struct CopyArgs {
    /// The source: `redis://[[USER]:PASSWORD@]HOST[:PORT][/DATABASE]`, or rediss:// for TLS; without a database, all
    from: String,
    /// The target, in the same form; without a database, each key keeps its own
    to: String,
    /// A file with the password of the source, which keeps it out of the list of processes [default: CAUSEWAY_TOKEN or
    /// CAUSEWAY_TOKEN_FILE, if the server demands a password]
    #[arg(long, value_name = "FILE")]
    from_password_file: Option<PathBuf>,
    /// A file with the password or the token for the target [default: the same variables]
    #[arg(long, value_name = "FILE")]
    to_password_file: Option<PathBuf>,
    /// A PEM file with authorities that may certify either side, in addition to those of the system
    #[arg(long, env = "CAUSEWAY_TLS_CA_FILE", hide_env_values = true, value_name = "FILE")]
    // A text and not a path, since an empty variable counts as not set.
    ca_file: Option<String>,
    /// A PEM file with the only authorities that may certify the source
    #[arg(long, value_name = "FILE")]
    from_ca_file: Option<PathBuf>,
    /// A PEM file with the only authorities that may certify the target
    #[arg(long, value_name = "FILE")]
    to_ca_file: Option<PathBuf>,
    /// A PEM file with a certificate, for a server that asks its clients for one
    #[arg(long, value_name = "FILE", requires = "key_file")]
    cert_file: Option<PathBuf>,
    /// A PEM file with the key of that certificate
    #[arg(long, value_name = "FILE", requires = "cert_file")]
    key_file: Option<PathBuf>,
}

pub(super) async fn run(copy: &CopyArgs) -> Result<(), CliError> {
    let from =
        ServerAddress::parse("FROM", &copy.from, copy.from_password_file.as_deref(), copy.from_ca_file.as_deref())?;
    let to = ServerAddress::parse("TO", &copy.to, copy.to_password_file.as_deref(), copy.to_ca_file.as_deref())?;
    if from.database.is_none() && to.database.is_some() {
        return Err(CliError::Usage("TO names a database, so FROM must name one, too".to_owned()));
    }
    let ca_file = copy.ca_file.as_deref().filter(|path| !path.is_empty()).map(Path::new);
    let tls = SharedTls { ca_file, identity: identity(copy)? };
    let mut source = login::connect(&from, &tls).await?;
    let mut target = login::connect(&to, &tls).await?;
    let source_info = ServerInfo::of_source(&mut source).await?;
    let target_info = ServerInfo::of_target(&mut target).await?;
    refuse_sentinel("FROM", &source_info)?;
    refuse_sentinel("TO", &target_info)?;
    let changes_database = to.database.is_some() && to.database != from.database;
    let relation =
        if changes_database { ServerRelation::Unrelated } else { ServerRelation::of(&source_info, &target_info) };
    if source_info.has("cluster_enabled", "1") {
        source::note_other_masters(&mut source).await?;
    }
    if target_info.is_node() && !source_info.is_node() {
        source::warn_of_differences(&mut source, &source_info, &mut target).await?;
    }

    let databases = source::databases(&mut source, from.database).await?;
    let progress = Progress::new(databases.iter().map(|database| database.keys).sum());
    let mut transfer = Transfer::new(source, &source_info, target, progress).await?;
    copy_databases(&mut transfer, databases, to.database, relation).await?;
    let final_info = ServerInfo::of_source(&mut transfer.source).await?;
    if let Some(why) = source::staleness(&source_info).or_else(|| source::staleness(&final_info)) {
        transfer.progress.leave_out("any writes that FROM has missed", why)?;
    }
    transfer.progress.finish()
}

fn refuse_sentinel(argument: &str, info: &ServerInfo) -> Result<(), CliError> {
    // The second name is that of Valkey.
    if info.has("redis_mode", "sentinel") || info.has("server_mode", "sentinel") {
        return Err(CliError::Failed(format!("{argument} is a Sentinel, which has no keys: name its master instead")));
    }
    Ok(())
}

async fn copy_databases(
    transfer: &mut Transfer,
    databases: Vec<Database>,
    target_database: Option<u64>,
    relation: ServerRelation,
) -> Result<(), CliError> {
    let mut has_checked = false;
    for Database { index, keys, with_field_expiry } in databases {
        if let Err(why) = transfer.select(index, target_database.unwrap_or(index)).await? {
            transfer.progress.leave_out(&format!("database {index} with {}", counted(keys, "key")), &why)?;
            continue;
        }
        if !std::mem::replace(&mut has_checked, true) {
            separation::check(relation, &mut transfer.source, &mut transfer.target).await?;
        }
        transfer.copy_database().await?;
        if with_field_expiry > 0 {
            let what = format!("the expiries of single fields in database {index}");
            let why = format!("copied {} without them", counted(with_field_expiry, "key"));
            transfer.progress.leave_out(&what, &why)?;
        }
    }
    Ok(())
}

fn identity(copy: &CopyArgs) -> Result<Option<CertifiedIdentity>, CliError> {
    let Some((certificate, key)) = copy.cert_file.as_ref().zip(copy.key_file.as_ref()) else { return Ok(None) };
    let identity = CertifiedIdentity::parse(&read_pem(certificate)?, &read_pem(key)?);
    identity.map(Some).map_err(|why| unusable(if why[0].is_of_key() { key } else { certificate }, &why[0]))
}
