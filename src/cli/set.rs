//! `causeway set` writes and deletes keys atomically. `causeway touch`, which changes the expiry of keys, and `causeway add`, which
//! adds to a counter, use the same route.

use std::io::{self, Read};

use base64::prelude::{BASE64_STANDARD, Engine};
use clap::Args;
use serde_json::{Value, json};

use super::client::NodeClient;
use super::failure::CliError;
use super::output;
use super::write::{ReplacesArg, WriteArgs, check_keys, set_request, ttl};

/// The limit for a value from standard input. No node can be configured to accept a longer value.
const MAX_STDIN_BYTES: usize = 32 << 20;

#[derive(Clone, Debug, Args)]
pub struct SetArgs {
    /// One or more KEY=VALUE, or one KEY VALUE; the VALUE '-' is read from standard input, and may be any bytes
    #[arg(value_name = "KEY=VALUE", required_unless_present = "delete")]
    entries: Vec<String>,
    /// Deletes a key in the same write; can be repeated
    #[arg(long, value_name = "KEY")]
    delete: Vec<String>,
    /// The time to live of the values: seconds, or a time such as 30m, 1h or 7d [default: unlimited]
    #[arg(long, value_name = "TIME", value_parser = ttl, requires = "entries")]
    ttl: Option<Value>,
    #[command(flatten)]
    replaces: ReplacesArg,
    #[command(flatten)]
    write: WriteArgs,
}

pub(super) async fn run(set: &SetArgs) -> Result<(), CliError> {
    let client = NodeClient::new(&set.write.nodes)?;
    let request = set_request(body(&set.entries, &set.delete, &mut io::stdin().lock())?, set.ttl.as_ref());
    set.write.set(&client, set.replaces.apply(request, &set.write.session)?).await.map(drop)
}

/// Returns the values to write, in the form that the node expects.
fn body(entries: &[String], delete: &[String], stdin: &mut impl Read) -> Result<Value, CliError> {
    let pairs: Vec<(&str, &str)> = match entries {
        [key, value] if !(key.contains('=') && value.contains('=')) => vec![(key, value)],
        entries => entries.iter().map(|entry| pair(entry)).collect::<Result<_, _>>()?,
    };
    if pairs.iter().filter(|(_, value)| *value == "-").count() > 1 {
        return Err(CliError::Usage("standard input can be the value of one key only".to_owned()));
    }
    check_keys(&pairs.iter().map(|(key, _)| *key).chain(delete.iter().map(String::as_str)).collect::<Vec<_>>())?;
    let mut body = json!({ "values": {} });
    for (key, value) in pairs {
        match String::from_utf8(if value == "-" { read(stdin)? } else { value.into() }) {
            Ok(text) => body["values"][key] = text.into(),
            Err(binary) => body["base64"][key] = BASE64_STANDARD.encode(binary.as_bytes()).into(),
        }
    }
    for key in delete {
        body["values"][key] = Value::Null;
    }
    Ok(body)
}

fn pair(entry: &str) -> Result<(&str, &str), CliError> {
    let why = || format!("'{}' is not KEY=VALUE; one key alone can be written as KEY VALUE", output::shown(entry));
    entry.split_once('=').ok_or_else(|| CliError::Usage(why()))
}

fn read(stdin: &mut impl Read) -> Result<Vec<u8>, CliError> {
    let mut bytes = Vec::new();
    let read = stdin.take(MAX_STDIN_BYTES as u64 + 1).read_to_end(&mut bytes);
    read.map_err(|source| CliError::File { path: "standard input".into(), source })?;
    if bytes.len() > MAX_STDIN_BYTES {
        return Err(CliError::Usage(format!("standard input has more than {MAX_STDIN_BYTES} bytes")));
    }
    Ok(bytes)
}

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

pub(super) async fn touch(touch: &TouchArgs) -> Result<(), CliError> {
    let client = NodeClient::new(&touch.write.nodes)?;
    check_keys(&touch.keys)?;
    let request = set_request(json!({ "touch": touch.keys }), Some(&touch.ttl));
    let missing = touch.write.set(&client, request).await?.missing;
    match missing.is_empty() {
        true => Ok(()),
        false => Err(CliError::Negative(format!("key not found: '{}'", output::escaped(&missing.join("', '"))))),
    }
}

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

pub(super) async fn add(add: &AddArgs) -> Result<(), CliError> {
    let client = NodeClient::new(&add.write.nodes)?;
    check_keys(&[&add.key])?;
    let request = set_request(json!({ "add": { &add.key: add.amount } }), add.ttl.as_ref());
    add.write.set(&client, request).await.map(drop)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    fn parsed(entries: &[&str], delete: &[&str]) -> Result<String, String> {
        let owned = |texts: &[&str]| texts.iter().map(|text| (*text).to_owned()).collect::<Vec<_>>();
        let body = body(&owned(entries), &owned(delete), &mut &b"from\nstdin\n"[..]);
        body.map(|body| body["values"].to_string()).map_err(|failure| failure.to_string())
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
