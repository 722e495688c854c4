//! `causeway add`: adds to a counter.

use clap::Args;
use serde_json::{Value, json};

use super::client::NodeClient;
use super::failure::CliError;
use super::write::{WriteArgs, check_keys, set_request, ttl};

/// The arguments of `causeway add`.
#[derive(Clone, Debug, Args)]
pub struct AddArgs {
    /// The key of the counter
    key: String,
    /// A whole number, such as 5 or -2
    #[arg(default_value = "1", allow_negative_numbers = true)]
    amount: i64,
    /// The time to live of the counter: seconds, a time such as 30m, 1h or 7d, or unlimited [default: it keeps its
    /// expiry]
    #[arg(long, value_name = "TIME", value_parser = ttl)]
    ttl: Option<Value>,
    #[command(flatten)]
    write: WriteArgs,
}

pub(super) async fn run(add: &AddArgs) -> Result<(), CliError> {
    let client = NodeClient::new(&add.write.nodes)?;
    check_keys(&[&add.key])?;
    let request = set_request(json!({ "add": { &add.key: add.amount } }), add.ttl.as_ref());
    add.write.set(&client, request).await.map(drop)
}
