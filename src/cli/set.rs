//! `causeway set`: writes and deletes keys, all or none.

use std::io::{self, Read};

use causeway_client::RawRequest;
use clap::Args;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::client::{NodeClient, parse};
use super::failure::{CommandError, EMPTY_KEY, NoAnswer};
use super::nodes::{NodeAddresses, NodeLookup};
use super::output;
use super::session::SavedSession;

/// The highest limit that a node can have for a request.
const MAX_STDIN_BYTES: usize = 32 << 20;

/// The arguments of `causeway set`.
#[derive(Clone, Debug, Args)]
pub struct SetArgs {
    /// One or more KEY=VALUE, or one KEY VALUE; the VALUE '-' is read from standard input
    #[arg(value_name = "KEY=VALUE", required_unless_present = "delete")]
    entries: Vec<String>,
    /// Deletes a key in the same write; can be repeated
    #[arg(long, value_name = "KEY")]
    delete: Vec<String>,
    /// How many nodes must have the write on disk: a number, majority or all [default: 1]
    #[arg(long, value_parser = acks)]
    acks: Option<String>,
    /// Which values the write replaces: those in the context (seen), or all that the node has (held) [default: seen, if
    /// there is a context]
    #[arg(long, value_parser = ["seen", "held"])]
    replaces: Option<String>,
    /// A name for this write, up to 64 characters: if you send it again to the same node, the node does not repeat the
    /// write
    #[arg(long, value_name = "NAME")]
    idempotency_key: Option<String>,
    /// Prints the node's answer in JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    session: SavedSession,
    #[command(flatten)]
    nodes: NodeAddresses,
}

#[derive(Deserialize)]
struct SetAnswer {
    dot: String,
    durable_on: Vec<u32>,
}

pub(super) async fn run(set: &SetArgs, own: NodeLookup<'_>) -> Result<(), CommandError> {
    let client = NodeClient::new(&set.nodes, own)?;
    let values = values(&set.entries, &set.delete, &mut io::stdin().lock())?;
    if set.replaces.as_deref() == Some("seen") && set.session.context()?.is_none() {
        let detail = "--replaces seen needs a context: use --context, or a --context-file that has one";
        return Err(CommandError::Usage(detail.to_owned()));
    }
    let mut request = RawRequest::json("PATCH", "/set", &json!({ "values": values }))
        .query("acks", set.acks.as_deref())
        .query("replaces", set.replaces.as_deref());
    if let Some(name) = &set.idempotency_key {
        if !name.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(CommandError::Usage("an idempotency key must consist of visible ASCII characters".to_owned()));
        }
        request = request.header("idempotency-key", name);
    }
    let answer = match client.send(&set.session.apply(request)?).await {
        Err(NoAnswer { tried, sent: true }) => {
            let unknown = "the node may have made the write; a write with --idempotency-key is safe to repeat there";
            return Err(CommandError::Failed(format!("no answer from {tried}; {unknown}")));
        }
        answer => answer?,
    };
    set.session.accept(&answer)?;
    let written: SetAnswer = parse(&answer)?;
    match set.json {
        true => output::raw_line(answer.body())?,
        false => output::line(&written.dot)?,
    }
    if answer.header("idempotency-replayed") == Some("true") {
        output::note("this write was made before, and was not made again");
    }
    if answer.status() == 202 {
        let nodes: Vec<String> = written.durable_on.iter().map(u32::to_string).collect();
        let nodes = nodes.join(", ");
        return Err(CommandError::Negative(format!(
            "written, but too few nodes acknowledged it in time: it is on disk at node {nodes}, and \
             replication continues"
        )));
    }
    Ok(())
}

/// Checks the value of `--acks`. Only a node can say whether the cluster has that many nodes.
fn acks(text: &str) -> Result<String, String> {
    let is_number = text.parse().is_ok_and(|count: u64| count > 0) && !text.starts_with('+');
    let is_good = is_number || ["majority", "all"].contains(&text);
    is_good.then(|| text.to_owned()).ok_or_else(|| "expected a number from 1, majority or all".to_owned())
}

/// Returns the values to write, in the form that the node expects.
fn values(entries: &[String], delete: &[String], stdin: &mut impl Read) -> Result<Map<String, Value>, CommandError> {
    let pairs: Vec<(&str, &str)> = match entries {
        [key, value] if !(key.contains('=') && value.contains('=')) => vec![(key, value)],
        entries => entries.iter().map(|entry| pair(entry)).collect::<Result<_, _>>()?,
    };
    if pairs.iter().filter(|(_, value)| *value == "-").count() > 1 {
        return Err(CommandError::Usage("standard input can be the value of one key only".to_owned()));
    }
    let mut values = Map::new();
    let mut add = |key: &str, value: Value| match values.insert(key.to_owned(), value) {
        _ if key.is_empty() => Err(CommandError::Usage(EMPTY_KEY.to_owned())),
        None => Ok(()),
        Some(_) => Err(CommandError::Usage(format!("the key '{}' is given twice", output::shown(key)))),
    };
    for (key, value) in pairs {
        add(key, if value == "-" { read(stdin)?.into() } else { value.into() })?;
    }
    for key in delete {
        add(key, Value::Null)?;
    }
    Ok(values)
}

fn pair(entry: &str) -> Result<(&str, &str), CommandError> {
    entry.split_once('=').ok_or_else(|| {
        CommandError::Usage(format!(
            "'{}' is not KEY=VALUE; one key alone can be written as KEY VALUE",
            output::shown(entry)
        ))
    })
}

fn read(stdin: &mut impl Read) -> Result<String, CommandError> {
    let mut bytes = Vec::new();
    let read = stdin.take(MAX_STDIN_BYTES as u64 + 1).read_to_end(&mut bytes);
    read.map_err(|source| CommandError::File { path: "standard input".into(), source })?;
    if bytes.len() > MAX_STDIN_BYTES {
        return Err(CommandError::Usage(format!("standard input has more than {MAX_STDIN_BYTES} bytes")));
    }
    String::from_utf8(bytes)
        .map_err(|_| CommandError::Usage("standard input is not UTF-8; values must be text".to_owned()))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    fn parsed(entries: &[&str], delete: &[&str]) -> Result<String, String> {
        let owned = |texts: &[&str]| texts.iter().map(|text| (*text).to_owned()).collect::<Vec<_>>();
        let values = values(&owned(entries), &owned(delete), &mut &b"from\nstdin\n"[..]);
        values.map(|values| Value::from(values).to_string()).map_err(|failure| failure.to_string())
    }

    #[test]
    fn entries_are_pairs_or_one_key_and_its_value() {
        assert_eq!(parsed(&["a=b=c", "d="], &["e"]).unwrap(), r#"{"a":"b=c","d":"","e":null}"#);
        assert_eq!(parsed(&["key", "a=b"], &[]).unwrap(), r#"{"key":"a=b"}"#);
        assert_eq!(parsed(&["c2Vzcw==", "v"], &[]).unwrap(), r#"{"c2Vzcw==":"v"}"#);
        assert_eq!(parsed(&["key", "-"], &[]).unwrap(), r#"{"key":"from\nstdin\n"}"#);
        assert_eq!(parsed(&["a=-", "b=c"], &[]).unwrap(), r#"{"a":"from\nstdin\n","b":"c"}"#);
    }

    #[test]
    fn ambiguous_entries_are_refused() {
        for (entries, delete, why) in [
            (&["key"][..], &[][..], "'key' is not KEY=VALUE"),
            (&["a=b", "value", "c=d"], &[], "'value' is not KEY=VALUE"),
            (&["a=b", "a=c"], &[], "'a' is given twice"),
            (&["a=b"], &["a"], "'a' is given twice"),
            (&["a=-", "b=-"], &[], "one key only"),
        ] {
            let message = parsed(entries, delete).unwrap_err();
            assert!(message.contains(why), "{message}");
        }
    }
}
