//! `causeway delete`: deletes keys, or all keys with a prefix.

use causeway_client::RawRequest;
use clap::Args;
use serde::Deserialize;
use serde_json::{Value, json};

use super::client::{NodeClient, parse};
use super::failure::CliError;
use super::output::{self, counted};
use super::write::{ReplacesArg, WriteArgs, check_acks, check_keys, set_request};

#[derive(Clone, Debug, Args)]
pub struct DeleteArgs {
    /// One or more keys
    #[arg(value_name = "KEY", required_unless_present = "prefix")]
    keys: Vec<String>,
    /// Deletes all keys that begin with this prefix
    #[arg(long, conflicts_with_all = ["keys", "idempotency_key"])]
    prefix: Option<String>,
    /// Only the keys of this Redis database. The default is the one that the prefix names, as 'db2/' does, or else 0
    #[arg(long, requires = "prefix", conflicts_with = "keys", value_name = "NUMBER")]
    database: Option<u8>,
    #[command(flatten)]
    replaces: ReplacesArg,
    #[command(flatten)]
    write: WriteArgs,
}

#[derive(Deserialize)]
struct DeleteBatchAnswer {
    deleted: u64,
    more: bool,
    #[serde(default)]
    spared_databases: Vec<u8>,
}

pub(super) async fn run(delete: &DeleteArgs) -> Result<(), CliError> {
    let DeleteArgs { keys, prefix, database, replaces, write } = delete;
    let client = NodeClient::new(&write.nodes)?;
    match prefix.as_deref() {
        Some("") => Err(CliError::Usage("an empty prefix would delete every key; name a longer one".to_owned())),
        Some(prefix) => {
            let database = database.map(|number| number.to_string());
            let request = RawRequest::delete("/keys").query("prefix", prefix).query("database", database.as_deref());
            delete_batches(write, &client, &replaces.apply(request, &write.session)?).await
        }
        None => {
            check_keys(keys)?;
            let values: Value = keys.iter().map(|key| (key, Value::Null)).collect();
            let request = set_request(json!({ "values": values }), None);
            write.set(&client, replaces.apply(request, &write.session)?).await.map(drop)
        }
    }
}

/// Repeats the request until the node has no more keys to delete.
async fn delete_batches(write: &WriteArgs, client: &NodeClient, request: &RawRequest) -> Result<(), CliError> {
    let mut total = 0;
    let mut acknowledged = Ok(());
    let mut answers = Vec::new();
    loop {
        let answer = write.send(client, request.clone(), "run the command again to delete the rest").await;
        if answer.is_err() && total > 0 {
            output::note(format_args!("deleted {} before the error", counted(total, "key")));
        }
        let answer = answer?;
        let DeleteBatchAnswer { deleted, more, spared_databases } = parse(&answer)?;
        total += deleted;
        acknowledged = acknowledged.and(check_acks(&answer));
        // Collect the responses and print them at the end, so that a closed standard output does not stop the deletes.
        answers.extend(answer.body().trim_ascii_end().iter().chain(b"\n"));
        if !more {
            for number in spared_databases {
                output::note(format_args!(
                    "the keys of database {number} stay, because the prefix does not name it: --database {number} deletes them"
                ));
            }
            warn_of_unseen_keys(&client.only(&answer.node)).await;
            break;
        }
    }
    match write.json {
        true => output::bytes(&answers)?,
        false => output::line(format_args!("deleted {}", counted(total, "key")))?,
    }
    acknowledged
}

/// Warns if the node may lack keys of its peers, because a delete covers only the keys that its node has. Ignores errors, because the
/// token may lack the scope `status`.
async fn warn_of_unseen_keys(node: &NodeClient) {
    let status = node.fetch::<Value>(&RawRequest::get("/status")).await.unwrap_or_default();
    let lacks_peer =
        status["peers"].as_array().is_some_and(|peers| peers.iter().any(|peer| peer["away_since"].is_string()));
    if status["caught_up"] == false || lacks_peer {
        output::note(
            "this node may lack writes of its peers, whose keys stay: repeat the command when 'causeway status' shows no finding",
        );
    }
}
