//! `causeway copy`: copies keys from one server of the Redis protocol to another. docs/redis/moving.md describes it for users.
//!
//! It uses only ordinary commands, so either side can be Redis, Valkey or a node. It replaces each key at the target, so
//! a second run doubles nothing. It never writes to the source.

mod address;
mod connection;
mod pages;
mod progress;
mod transfer;

use std::path::PathBuf;

use clap::Args;

use self::address::ServerAddress;
use self::connection::{Commands, RedisClient};
use self::progress::Progress;
use self::transfer::Transfer;
use super::failure::CliError;
use super::nodes::{read_pem, unusable};
use super::output::counted;
use crate::security::tls::CertifiedIdentity;

/// The arguments of `causeway copy`.
#[derive(Clone, Debug, Args)]
pub struct CopyArgs {
    /// The source: `redis://[[USER]:PASSWORD@]HOST[:PORT][/DATABASE]`, or rediss:// for TLS; without a database, all
    from: String,
    /// The target, in the same form; without a database, each key keeps its own
    to: String,
    /// A file with the password of the source, which keeps it out of the list of processes
    #[arg(long, value_name = "FILE")]
    from_password_file: Option<PathBuf>,
    /// A file with the password or the token for the target
    #[arg(long, value_name = "FILE")]
    to_password_file: Option<PathBuf>,
    /// A PEM file with the authorities that certify the source [default: those of the system]
    #[arg(long, value_name = "FILE")]
    from_ca_file: Option<PathBuf>,
    /// A PEM file with the authorities that certify the target [default: those of the system]
    #[arg(long, value_name = "FILE")]
    to_ca_file: Option<PathBuf>,
    /// A PEM file with a certificate, for a server that asks its clients for one
    #[arg(long, value_name = "FILE", requires = "key_file")]
    cert_file: Option<PathBuf>,
    /// A PEM file with the key of that certificate
    #[arg(long, value_name = "FILE", requires = "cert_file")]
    key_file: Option<PathBuf>,
}

/// A database of the source that has keys.
struct Database {
    index: u64,
    keys: u64,
    /// How many hashes have fields with an expiry of their own.
    with_field_expiry: u64,
}

pub(super) async fn run(copy: &CopyArgs) -> Result<(), CliError> {
    let from = ServerAddress::parse("FROM", &copy.from, copy.from_password_file.as_deref())?;
    let to = ServerAddress::parse("TO", &copy.to, copy.to_password_file.as_deref())?;
    if from.database.is_none() && to.database.is_some() {
        return Err(CliError::Usage("TO names a database, so FROM must name one, too".to_owned()));
    }
    let identity = identity(copy)?;
    let mut source = RedisClient::connect(&from, copy.from_ca_file.as_deref(), identity.as_ref()).await?;
    let target = RedisClient::connect(&to, copy.to_ca_file.as_deref(), identity.as_ref()).await?;
    let mut databases = databases(&mut source, from.database.unwrap_or(0)).await?;
    databases.retain(|database| from.database.is_none_or(|index| database.index == index));
    let progress = Progress::new(databases.iter().map(|database| database.keys).sum());
    let mut transfer = Transfer::new(source, target, progress).await?;
    let mut has_checked = false;
    for Database { index, keys, with_field_expiry } in databases {
        if let Err(why) = transfer.select(index, to.database.unwrap_or(index)).await? {
            transfer.progress.leave_out(&format!("database {index} with {}", counted(keys, "key")), &why)?;
            continue;
        }
        if !std::mem::replace(&mut has_checked, true) {
            check_separate(&mut transfer).await?;
        }
        transfer.copy_database().await?;
        if with_field_expiry > 0 {
            let what = format!("the expiries of single fields in database {index}");
            transfer
                .progress
                .leave_out(&what, &format!("copied {} without them", counted(with_field_expiry, "key")))?;
        }
    }
    transfer.progress.finish()
}

fn identity(copy: &CopyArgs) -> Result<Option<CertifiedIdentity>, CliError> {
    let Some((certificate, key)) = copy.cert_file.as_ref().zip(copy.key_file.as_ref()) else { return Ok(None) };
    let identity = CertifiedIdentity::parse(&read_pem(certificate)?, &read_pem(key)?);
    identity.map(Some).map_err(|why| unusable(if why[0].is_of_key() { key } else { certificate }, &why[0]))
}

/// Reads lines such as `db0:keys=7,expires=0,avg_ttl=0`.
async fn databases(source: &mut RedisClient, first: u64) -> Result<Vec<Database>, CliError> {
    // A node lists a database only when it has counted its keys, and only to a token that may read them all. `DBSIZE`
    // waits for the first, and fails without the second.
    source.require(&[b"SELECT", first.to_string().as_bytes()]).await?;
    source.require(&[b"DBSIZE"]).await?;
    let info = source.require(&[b"INFO", b"keyspace"]).await?.concat();
    let database = |line: &str| {
        let (index, fields) = line.strip_prefix("db")?.split_once(':')?;
        let field =
            |name| fields.split(',').find_map(|field| field.strip_prefix(name)?.strip_prefix('=')?.parse().ok());
        // The first name is that of Redis, the second that of Valkey.
        let with_field_expiry = field("subexpiry").or_else(|| field("keys_with_volatile_items")).unwrap_or(0);
        Some(Database { index: index.parse().ok()?, keys: field("keys")?, with_field_expiry })
    };
    Ok(String::from_utf8_lossy(&info).lines().filter_map(database).collect())
}

/// Writes a key to the target, and looks for it at the source. If both hold the same data, as two nodes of a cluster do,
/// replacing a large collection would delete it before it is read.
async fn check_separate(Transfer { source, target, .. }: &mut Transfer) -> Result<(), CliError> {
    let key = format!("causeway-copy-{:032x}", fastrand::u128(..));
    target.require(&[b"SET", key.as_bytes(), b"", b"EX", b"60"]).await?;
    // Gives the key half a second to reach all replicas.
    target.call(Commands::of(&[b"WAIT", b"1000", b"500"])).await?;
    let found = source.probe(&[b"EXISTS", key.as_bytes()]).await?;
    target.require(&[b"DEL", key.as_bytes()]).await?;
    match found.map_err(|why| CliError::Failed(format!("EXISTS failed at FROM: {why}")))? == [b"1"] {
        true => Err(CliError::Usage("FROM and TO hold the same data: a write to TO appears at FROM".to_owned())),
        false => Ok(()),
    }
}
