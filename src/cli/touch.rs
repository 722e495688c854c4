//! `causeway touch`: changes the expiry of keys without writing their values.

use clap::Args;
use serde_json::{Value, json};

use super::client::NodeClient;
use super::failure::CliError;
use super::output;
use super::write::{WriteArgs, check_keys, set_request, ttl};

/// The arguments of `causeway touch`.
#[derive(Clone, Debug, Args)]
pub struct TouchArgs {
    /// One or more keys
    #[arg(value_name = "KEY", required = true)]
    keys: Vec<String>,
    /// The time to live, from this moment: seconds, a time such as 30m, 1h or 7d, or unlimited
    #[arg(long, value_name = "TIME", value_parser = ttl)]
    ttl: Value,
    #[command(flatten)]
    write: WriteArgs,
}

pub(super) async fn run(touch: &TouchArgs) -> Result<(), CliError> {
    let client = NodeClient::new(&touch.write.nodes)?;
    check_keys(&touch.keys)?;
    let request = set_request(json!({ "touch": touch.keys }), Some(&touch.ttl));
    let missing = touch.write.set(&client, request).await?.missing;
    match missing.is_empty() {
        true => Ok(()),
        false => Err(CliError::Negative(format!("key not found: '{}'", output::escaped(&missing.join("', '"))))),
    }
}
