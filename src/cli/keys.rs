//! `causeway keys` and `causeway conflicts`: lists all keys, or those with several values.

use causeway_client::{BinarySiblings, Item, RawRequest};
use clap::Args;
use serde::Deserialize;
use serde_json::Value;

use super::client::{NodeClient, PAGE, parse};
use super::failure::CliError;
use super::nodes::NodeAddresses;
use super::output::{self, Table};
use super::value::PrintedValue;

/// The arguments of `causeway keys`.
#[derive(Clone, Debug, Args)]
pub struct ListArgs {
    /// Prints a table with the value, kind and expiry of each key; with --json, long values are not truncated
    #[arg(long)]
    values: bool,
    #[command(flatten)]
    keys: KeysArgs,
}

#[derive(Clone, Debug, Args)]
pub struct ConflictsArgs {
    /// With --json, prints values in base64; without it, the JSON only counts values that are not text, in left_out
    #[arg(long, requires = "json")]
    base64: bool,
    #[command(flatten)]
    keys: KeysArgs,
}

#[derive(Clone, Debug, Args)]
struct KeysArgs {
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

pub(super) async fn list(list: &ListArgs) -> Result<(), CliError> {
    let request = RawRequest::get("/keys").query("values", list.values.then_some("true"));
    pages(&list.keys, request, if list.values { show_items } else { show_names }).await
}

pub(super) async fn conflicts(conflicts: &ConflictsArgs) -> Result<(), CliError> {
    // Without `--json`, always ask for base64. Otherwise the node would omit the siblings that are not text, which the table shows,
    // too.
    let has_bytes = conflicts.base64 || !conflicts.keys.json;
    let request = RawRequest::get("/conflicts").query("values", has_bytes.then_some("base64"));
    pages(&conflicts.keys, request, show_conflicts).await
}

fn show_names(page: &[Value]) -> Result<(), CliError> {
    page.iter().filter_map(|key| key["key"].as_str()).map(output::escaped).try_for_each(output::line)
}

fn show_items(page: &[Value]) -> Result<(), CliError> {
    let mut table = Table::new(&["KEY", "SIBLINGS", "EXPIRES AT", "KIND", "VALUE"]);
    for item in page {
        let item = Item::deserialize(item).map_err(CliError::bad_json)?;
        let key = vec![output::shown(&item.key).into(), item.siblings.to_string().into()];
        table.row([key, PrintedValue::of_item(&item).cells()].concat());
    }
    output::line(table)
}

fn show_conflicts(page: &[Value]) -> Result<(), CliError> {
    let mut table = Table::new(&["KEY", "WRITTEN AT", "DOT", "EXPIRES AT", "KIND", "VALUE"]);
    for conflict in page {
        let conflict = BinarySiblings::deserialize(conflict).map_err(CliError::bad_json)?;
        let key = output::shown(&conflict.key);
        for sibling in &conflict.siblings {
            let write = vec![key.clone().into(), output::time(sibling.written_at).into(), sibling.dot.as_str().into()];
            table.row([write, PrintedValue::of_sibling(sibling).cells()].concat());
        }
        if conflict.left_out > 0 {
            output::note(format_args!("{} more siblings of '{key}' did not fit into the response", conflict.left_out));
        }
    }
    output::line(table)
}

/// Requests and prints all pages, one after the other. Each page is a snapshot of a different moment.
async fn pages(
    keys: &KeysArgs,
    request: RawRequest,
    show: impl Fn(&[Value]) -> Result<(), CliError>,
) -> Result<(), CliError> {
    let client = NodeClient::new(&keys.nodes)?;
    let mut after: Option<String> = None;
    loop {
        let request = request.clone().query("prefix", &*keys.prefix).query("limit", PAGE);
        let answer = client.ask(&request.query("after", after.as_deref())).await?;
        let page: KeysAnswer = parse(&answer)?;
        match keys.json {
            true => page.keys.iter().try_for_each(output::line)?,
            false if page.keys.is_empty() => {}
            false => show(&page.keys)?,
        }
        after = page.next;
        if after.is_none() {
            return Ok(());
        }
    }
}
