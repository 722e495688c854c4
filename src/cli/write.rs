//! The options and the request that `set`, `touch`, `add` and `delete` share.

use std::collections::{BTreeMap, BTreeSet};

use causeway_client::{RawRequest, RawResponse};
use clap::Args;
use serde::Deserialize;
use serde_json::Value;

use super::client::{NodeClient, parse};
use super::failure::{CliError, NoAnswer};
use super::nodes::NodeAddresses;
use super::output;
use super::session::SavedSession;

/// Ten years: the longest time to live that nodes accept.
const MAX_TTL_SECONDS: f64 = 3_653.0 * 86_400.0;

/// The options of every command that writes.
#[derive(Clone, Debug, Args)]
pub(super) struct WriteArgs {
    /// How many nodes must have the write on disk: a number, majority or all [default: 1]
    #[arg(long, value_parser = acks)]
    acks: Option<String>,
    /// A name for this write, up to 64 characters: if you send it again to the same node, the node does not repeat the
    /// write
    #[arg(long, value_name = "NAME")]
    idempotency_key: Option<String>,
    /// Prints the node's response in JSON
    #[arg(long)]
    pub(super) json: bool,
    #[command(flatten)]
    pub(super) session: SavedSession,
    #[command(flatten)]
    pub(super) nodes: NodeAddresses,
}

/// The option of commands that replace values.
#[derive(Clone, Debug, Args)]
pub(super) struct ReplacesArg {
    /// Which values the write replaces: those in the context (seen), or all that the node has (held) [default: seen, if
    /// there is a context]
    #[arg(long, value_parser = ["seen", "held"])]
    replaces: Option<String>,
}

impl ReplacesArg {
    pub(super) fn apply(&self, request: RawRequest, session: &SavedSession) -> Result<RawRequest, CliError> {
        if self.replaces.as_deref() == Some("seen") && session.context()?.is_none() {
            let detail = "--replaces seen needs a context: use --context, or a --context-file that has one";
            return Err(CliError::Usage(detail.to_owned()));
        }
        Ok(request.query("replaces", self.replaces.as_deref()))
    }
}

/// The response of `PATCH /set`.
#[derive(Deserialize)]
pub(super) struct SetAnswer {
    dot: String,
    #[serde(default, rename = "values")]
    sums: BTreeMap<String, String>,
    #[serde(default)]
    pub(super) missing: Vec<String>,
    warning: Option<String>,
}

#[derive(Deserialize)]
struct Acknowledgements {
    durable_on: Vec<u32>,
}

impl WriteArgs {
    /// Sends `PATCH /set`. Prints the counter's new sum if the request adds to a counter, and otherwise the write's dot.
    pub(super) async fn set(&self, client: &NodeClient, request: RawRequest) -> Result<SetAnswer, CliError> {
        let answer = self.send(client, request, "a write with --idempotency-key is safe to repeat there").await?;
        let written: SetAnswer = parse(&answer)?;
        if let Some(warning) = &written.warning {
            output::note(format_args!("warning: {}", output::escaped(warning)));
        }
        match self.json {
            true => output::bytes(answer.body())?,
            false => output::line(written.sums.values().next().unwrap_or(&written.dot))?,
        }
        if answer.header("idempotency-replayed") == Some("true") {
            output::note("this write was already applied, and was not repeated");
        }
        check_acks(&answer)?;
        Ok(written)
    }

    /// Sends a write with these options. If the response is lost, the error ends with `remedy`.
    pub(super) async fn send(
        &self,
        client: &NodeClient,
        request: RawRequest,
        remedy: &str,
    ) -> Result<RawResponse, CliError> {
        let mut request = request.query("acks", self.acks.as_deref());
        if let Some(name) = &self.idempotency_key {
            if !name.bytes().all(|byte| byte.is_ascii_graphic()) {
                return Err(CliError::Usage("an idempotency key must consist of visible ASCII characters".to_owned()));
            }
            request = request.header("idempotency-key", name);
        }
        let answer = match client.send(&self.session.apply(request)?).await {
            Err(NoAnswer { tried, sent: true }) => {
                let why = format!("no response from {tried}; the node may have applied the write; {remedy}");
                return Err(CliError::Failed(why));
            }
            answer => answer?,
        };
        self.session.accept(&answer)?;
        Ok(answer)
    }
}

/// Returns `PATCH /set` with this body, and with the time to live if there is one.
pub(super) fn set_request(mut body: Value, ttl: Option<&Value>) -> RawRequest {
    if let Some(ttl) = ttl {
        body["ttl"] = ttl.clone();
    }
    RawRequest::json("PATCH", "/set", &body)
}

/// Fails if fewer nodes acknowledged the write than `--acks` asked for.
pub(super) fn check_acks(answer: &RawResponse) -> Result<(), CliError> {
    if answer.status() != 202 {
        return Ok(());
    }
    let Acknowledgements { durable_on } = parse(answer)?;
    let nodes = durable_on.iter().map(u32::to_string).collect::<Vec<_>>().join(", ");
    Err(CliError::Negative(format!(
        "written, but too few nodes acknowledged it in time: it is on disk at node {nodes}, and replication continues"
    )))
}

/// Rejects an empty key, and a key that is given twice.
pub(super) fn check_keys<K: AsRef<str>>(keys: &[K]) -> Result<(), CliError> {
    let mut seen = BTreeSet::new();
    match keys.iter().map(K::as_ref).find(|key| key.is_empty() || !seen.insert(*key)) {
        None => Ok(()),
        Some("") => Err(CliError::Usage("a key is empty; keys need at least one character".to_owned())),
        Some(key) => Err(CliError::Usage(format!("the key '{}' is given twice", output::shown(key)))),
    }
}

/// Checks the value of `--acks`. Only a node can say whether the cluster has that many nodes.
fn acks(text: &str) -> Result<String, String> {
    let is_number = text.parse().is_ok_and(|count: u64| count > 0) && !text.starts_with('+');
    let is_good = is_number || ["majority", "all"].contains(&text);
    is_good.then(|| text.to_owned()).ok_or_else(|| "expected a number from 1, majority or all".to_owned())
}

/// Parses the value of `--ttl` into the field `ttl` of a request: seconds, or null for unlimited.
pub(super) fn ttl(text: &str) -> Result<Value, &'static str> {
    if text == "unlimited" {
        return Ok(Value::Null);
    }
    let seconds = text.parse().or_else(|_| humantime::parse_duration(text).map(|ttl| ttl.as_secs_f64()));
    match seconds {
        Ok(seconds) if seconds > 0.0 && seconds <= MAX_TTL_SECONDS => Ok(seconds.into()),
        _ => Err("expected seconds or a time such as 30m, 1h or 7d, above 0 and at most ten years; or 'unlimited'"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ttl_is_seconds_or_has_units() {
        for (text, seconds) in [("90", 90.0), ("0.5", 0.5), ("30m", 1_800.0), ("1h30m", 5_400.0), ("7d", 604_800.0)] {
            assert_eq!(ttl(text), Ok(seconds.into()));
        }
        for wrong in ["", "0", "0s", "-1", "NaN", "inf", "11y", "soon"] {
            assert!(ttl(wrong).is_err(), "{wrong}");
        }
    }
}
