//! `causeway watch`: prints changes as they become visible on a node.

use causeway_client::{Change, Entry, RawEvent, RawRequest, RawResponse};
use clap::Args;
use serde::Deserialize;
use serde_json::{Map, Value};

use super::client::{EVENTS, NodeClient};
use super::failure::CliError;
use super::nodes::NodeAddresses;
use super::output;
use super::value::PrintedValue;

#[derive(Clone, Debug, Args)]
pub struct WatchArgs {
    /// Prints only changes of keys that begin with this prefix
    prefix: Option<String>,
    /// Prints only changes of exactly this key
    #[arg(long, conflicts_with = "prefix")]
    key: Option<String>,
    /// Starts after this cursor, which must be from the same node [default: now]
    #[arg(long, value_name = "CURSOR")]
    after: Option<String>,
    /// Prints one JSON object per write, with the cursor for --after
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    nodes: NodeAddresses,
}

pub(super) async fn run(watch: &WatchArgs) -> Result<(), CliError> {
    let client = NodeClient::new(&watch.nodes)?;
    let mut cursor = watch.after.clone();
    let ended = tokio::select! {
        ended = follow(watch, &client, &mut cursor) => ended,
        // Ctrl-C must not end the process before it has printed the cursor.
        _ = tokio::signal::ctrl_c() => Ok(()),
    };
    if let (Some(cursor), Ok(()) | Err(CliError::Failed(_) | CliError::NoAnswer(_))) = (cursor, &ended) {
        output::note(format_args!("to continue at the same node, use --after {cursor}"));
    }
    ended
}

/// Prints changes until there is an error or the output is closed. Connects again if the connection is lost.
async fn follow(watch: &WatchArgs, client: &NodeClient, cursor: &mut Option<String>) -> Result<(), CliError> {
    let request = RawRequest::get("/watch").query("prefix", watch.prefix.as_deref()).query("key", watch.key.as_deref());
    let mut events = client.stream(&request.clone().query("after", cursor.as_deref()), EVENTS).await?;
    // A cursor is valid at one node only, so the command stays with the first node that responded.
    let node = events.node.clone();
    loop {
        let why = print(watch, events, cursor).await?;
        output::note(format_args!("{node}: {why}; trying again"));
        events = client.only(&node).reconnect(&request.clone().query("after", cursor.as_deref())).await?;
    }
}

/// Prints events until the stream ends, and returns why it ended.
async fn print(watch: &WatchArgs, mut events: RawResponse, cursor: &mut Option<String>) -> Result<String, CliError> {
    while let Ok(Some(RawEvent { id, name, data, .. })) = events.event().await {
        match &*name {
            "change" if watch.json => output::line(with_cursor(&data, id.as_deref())?)?,
            "change" => output::line(lines(&parsed(&data)?))?,
            "closed" => {
                let reason = parsed::<Map<String, Value>>(&data)?;
                return Ok(match reason.get("reason").and_then(Value::as_str) {
                    Some("too-slow") => "the output was read too slowly".to_owned(),
                    Some("stopping") => "the node is stopping".to_owned(),
                    Some("token-withdrawn") => "the token no longer allows this watch".to_owned(),
                    other => format!("the node ended the watch: {}", other.unwrap_or_default()),
                });
            }
            "reset" => {
                // The event `reset` means that the watch has missed changes. It can't be resumed from the old cursor, so don't
                // print that cursor.
                *cursor = None;
                let why = "the watch missed changes because of a state transfer: read the keys, then watch again";
                return Err(CliError::Failed(why.to_owned()));
            }
            _ => {}
        }
        *cursor = id.or(cursor.take());
    }
    Ok("the connection was lost".to_owned())
}

/// Returns one line for each key of a change.
fn lines(Change { dot, written_at, entries, .. }: &Change) -> String {
    let time = output::time(*written_at);
    entries.iter().map(|entry| format!("{time}  {dot}  {}", describe(entry))).collect::<Vec<_>>().join("\n")
}

/// Formats the change of one key. The kind and the expiry come before the `=`, so they can't be confused with a part of the value.
fn describe(entry: &Entry) -> String {
    let key = output::shown(&entry.key);
    let Some(value) = PrintedValue::of_entry(entry) else { return format!("{key} deleted") };
    let kind = value.kind().map(|kind| format!(" ({kind})")).unwrap_or_default();
    let expiry = entry.expires_at.map(|at| format!(" (expires {})", output::time(at))).unwrap_or_default();
    format!("{key}{kind}{expiry} = {}", value.preview())
}

fn parsed<'a, T: Deserialize<'a>>(data: &'a str) -> Result<T, CliError> {
    serde_json::from_str(data).map_err(CliError::bad_json)
}

fn with_cursor(data: &str, cursor: Option<&str>) -> Result<String, CliError> {
    let mut change: Map<String, Value> = parsed(data)?;
    change.insert("cursor".to_owned(), cursor.into());
    Ok(Value::from(change).to_string())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    const CHANGE: &str = r#"{"dot":"1.9c77d1f0a3b25e64.12","node":1,"written_at":"2026-11-24T14:08:11.532Z",
        "trace_id":null,"entries":[{"key":"a","value":"1\n2","replaces":[]},{"key":"b","value":null,"replaces":[]}]}"#;

    #[test]
    fn change_prints_one_line_per_key() {
        let lines = lines(&parsed(CHANGE).unwrap());
        assert_eq!(
            lines,
            "2026-11-24T14:08:11.532Z  1.9c77d1f0a3b25e64.12  a = 1\\n2\n\
             2026-11-24T14:08:11.532Z  1.9c77d1f0a3b25e64.12  b deleted"
        );
    }

    #[test]
    fn json_change_is_one_line_with_cursor() {
        let line = with_cursor(CHANGE, Some("7-1.9c77d1f0a3b25e64.12-0123456789abcdef")).unwrap();
        assert!(!line.contains('\n'), "{line}");
        let change: Value = serde_json::from_str(&line).unwrap();
        assert_eq!(change["cursor"], "7-1.9c77d1f0a3b25e64.12-0123456789abcdef");
        assert_eq!(change["entries"][0]["value"], "1\n2");
    }
}
