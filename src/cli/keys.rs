//! `causeway keys` and `causeway conflicts`: lists all keys, or those with several values.

use causeway_client::{RawRequest, Sibling, Siblings};
use clap::Args;
use serde::Deserialize;
use serde_json::Value;

use super::client::NodeClient;
use super::failure::CommandError;
use super::nodes::{NodeAddresses, NodeLookup};
use super::output::{self, Table};

/// How many keys a page has: the most that a node allows.
const PAGE: &str = "1000";

/// The arguments of `causeway keys` and `causeway conflicts`.
#[derive(Clone, Debug, Args)]
pub struct KeysArgs {
    /// Lists only keys that begin with this prefix
    #[arg(default_value = "", hide_default_value = true)]
    prefix: String,
    /// Prints the node's JSON for each key, one per line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    nodes: NodeAddresses,
}

#[derive(Deserialize)]
struct KeysAnswer {
    keys: Vec<Value>,
    next: Option<String>,
}

pub(super) async fn list(keys: &KeysArgs, own: NodeLookup<'_>) -> Result<(), CommandError> {
    pages(keys, "/keys", own, |page| {
        let names = page.iter().filter_map(|key| key["key"].as_str());
        names.map(output::escaped).try_for_each(output::line)
    })
    .await
}

pub(super) async fn conflicts(keys: &KeysArgs, own: NodeLookup<'_>) -> Result<(), CommandError> {
    pages(keys, "/conflicts", own, |page| {
        let mut table = Table::new(&["KEY", "WRITTEN AT", "DOT", "VALUE"]);
        for key in page {
            let Siblings { key, siblings, .. } = Siblings::deserialize(key).map_err(CommandError::bad_json)?;
            for Sibling { value, dot, written_at, .. } in siblings {
                let time = humantime::format_rfc3339_millis(written_at).to_string();
                table.row(vec![output::shown(&key).into(), time.into(), dot.into(), output::shown(&value).into()]);
            }
        }
        if page.is_empty() { Ok(()) } else { output::line(table) }
    })
    .await
}

/// Requests and shows all pages, one after the other. Each page is from a different instant.
async fn pages(
    keys: &KeysArgs,
    path: &'static str,
    own: NodeLookup<'_>,
    show: impl Fn(&[Value]) -> Result<(), CommandError>,
) -> Result<(), CommandError> {
    let client = NodeClient::new(&keys.nodes, own)?;
    let mut after: Option<String> = None;
    loop {
        let request = RawRequest::get(path).query("prefix", &*keys.prefix).query("limit", PAGE);
        let page: KeysAnswer = client.fetch(&request.query("after", after.as_deref())).await?;
        match keys.json {
            true => page.keys.iter().try_for_each(output::line)?,
            false => show(&page.keys)?,
        }
        after = page.next;
        if after.is_none() {
            return Ok(());
        }
    }
}
