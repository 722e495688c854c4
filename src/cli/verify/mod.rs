//! `causeway verify`: checks that nodes with the same ops have the same state.
//!
//! The command asks all nodes for their fingerprints, and repeats this while some nodes lack ops of others. If nodes
//! with equal version vectors have different fingerprints, it finds the keys that differ. [`compare`] evaluates the
//! responses.

mod compare;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use causeway_client::RawRequest;
use clap::Args;
use compare::{BucketAnswer, Fingerprint, KeyDifference, KeyLocation, Verdict, judge, keys_that_differ};
use futures_util::future::join_all;
use serde::Serialize;
use serde_json::json;

use super::client::NodeClient;
use super::failure::CliError;
use super::nodes::NodeAddresses;
use super::output::{self, BAD, Cell, GOOD, Table, counted};
use super::session::seconds;

/// The timeout is long because a node reads all its data to compute a fingerprint.
const FINGERPRINT_TIMEOUT: Duration = Duration::from_secs(600);

/// The first and the longest pause between two comparisons.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(2);

/// The limits of the search for differing keys: how many keys the command reports, and how many buckets (groups of keys with a
/// fingerprint of their own) it searches. To list one bucket, both nodes must read all their data.
const MAX_KEYS: usize = 100;
const MAX_BUCKETS: usize = 16;

#[derive(Clone, Debug, Args)]
pub struct VerifyArgs {
    /// How long to wait until the nodes have the same writes
    #[arg(long, value_name = "SECONDS", default_value = "10", value_parser = seconds)]
    wait: f64,
    /// Prints one JSON object
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    nodes: NodeAddresses,
}

/// The difference between two nodes that have the same ops.
#[derive(Serialize)]
struct Difference {
    nodes: [String; 2],
    keys: Vec<KeyDifference>,
    /// The keys are divided into 256 buckets, each with a hash of its own. This is the number of buckets whose hashes differ.
    buckets: usize,
    /// How many of the buckets (groups of keys) whose hashes differ were searched only in part, or not at all.
    buckets_left_out: usize,
}

pub(super) async fn run(verify: &VerifyArgs) -> Result<(), CliError> {
    let client = NodeClient::new(&verify.nodes)?;
    if client.nodes.len() < 2 {
        let detail = "verify compares nodes: name at least two, with --node URL --node URL or in CAUSEWAY_NODE";
        return Err(CliError::Usage(detail.to_owned()));
    }
    let mut named = BTreeSet::new();
    if let Some(again) = client.nodes.iter().find(|node| !named.insert(*node)) {
        return Err(CliError::Usage(format!("the same node twice: {again}; name each node only once")));
    }
    let deadline = Instant::now() + Duration::from_secs_f64(verify.wait);
    let round = compare_until(&client, deadline).await?;
    let mut differences = Vec::new();
    if let Verdict::Differ(pairs) = &round.verdict {
        for (one, other) in pairs {
            let pair = (&round.fingerprints[*one], &round.fingerprints[*other]);
            differences.push(difference(&client, pair, deadline).await?);
        }
    }
    let outcome = outcome(&round);
    match verify.json {
        true => output::line(report(&outcome, &round, &differences))?,
        false => describe(&outcome, &round, &differences)?,
    }
    outcome
}

/// The result of one comparison of all nodes.
struct VerifyRound {
    fingerprints: Vec<(String, Fingerprint)>,
    unanswered: Vec<(String, CliError)>,
    verdict: Verdict,
}

/// Repeats the comparison until all nodes can be compared, some of them differ, a node fails, or the deadline has
/// passed.
async fn compare_until(client: &NodeClient, deadline: Instant) -> Result<VerifyRound, CliError> {
    let mut pause = FIRST_PAUSE;
    loop {
        let round = ask_all(client).await?;
        let busy = round.unanswered.iter().all(|(_, failure)| is_busy(failure));
        let settled = match round.verdict {
            Verdict::Differ(_) => true,
            Verdict::Equal => round.unanswered.is_empty(),
            Verdict::OtherOps => false,
        };
        let now = Instant::now();
        if settled || !busy || now >= deadline {
            return Ok(round);
        }
        output::progress(format_args!(
            "the nodes hold different ops at the moment; trying for {} s more",
            (deadline - now).as_secs_f64().ceil()
        ));
        tokio::time::sleep(pause.min(deadline - now)).await;
        pause = (pause * 2).min(LONGEST_PAUSE);
    }
}

async fn ask_all(client: &NodeClient) -> Result<VerifyRound, CliError> {
    let request = RawRequest::get("/fingerprint").timeout(FINGERPRINT_TIMEOUT);
    let answers = join_all(client.nodes.iter().map(async |node| client.only(node).fetch(&request).await)).await;
    let mut fingerprints: Vec<(String, Fingerprint)> = Vec::new();
    let mut unanswered: Vec<_> = Vec::new();
    for (node, answer) in client.nodes.iter().zip(answers) {
        match answer {
            Ok(fingerprint) => fingerprints.push((node.clone(), fingerprint)),
            Err(failure) => unanswered.push((node.clone(), failure)),
        }
    }
    let mut seen: BTreeMap<u32, &str> = BTreeMap::new();
    for (url, fingerprint) in &fingerprints {
        if let Some(first) = seen.insert(fingerprint.node, url) {
            let detail = format!("{first} and {url} are both node {}: name each node only once", fingerprint.node);
            return Err(CliError::Failed(detail));
        }
    }
    let verdict = judge(fingerprints.iter().map(|(_, fingerprint)| fingerprint));
    Ok(VerifyRound { verdict, fingerprints, unanswered })
}

/// Whether the node is busy and may respond soon.
fn is_busy(failure: &CliError) -> bool {
    matches!(failure, CliError::Refused { status: 503, .. })
}

/// Finds the keys that differ between two nodes.
async fn difference(
    client: &NodeClient,
    ((one, fingerprint), (other, another)): (&(String, Fingerprint), &(String, Fingerprint)),
    deadline: Instant,
) -> Result<Difference, CliError> {
    let buckets = fingerprint.buckets_that_differ(another);
    let mut keys: Vec<KeyDifference> = Vec::new();
    let mut done = 0;
    for (count, bucket) in buckets.iter().take(MAX_BUCKETS).enumerate() {
        if keys.len() >= MAX_KEYS {
            break;
        }
        output::progress(format_args!("looking for the keys in bucket {} of {}", count + 1, buckets.len()));
        let Some((ours, theirs)) = both_buckets(client, (one, other), *bucket, deadline).await? else { continue };
        let (found, is_all) = keys_that_differ(&ours, &theirs);
        done += usize::from(is_all && keys.len() + found.len() <= MAX_KEYS);
        keys.extend(found);
    }
    keys.truncate(MAX_KEYS);
    let nodes = [one.to_owned(), other.to_owned()];
    Ok(Difference { nodes, keys, buckets: buckets.len(), buckets_left_out: buckets.len() - done })
}

/// Fetches one bucket (a group of keys with its own fingerprint) from both nodes, and retries until they have the same ops. Returns
/// `None` if that does not happen by the deadline.
async fn both_buckets(
    client: &NodeClient,
    (one, other): (&str, &str),
    bucket: usize,
    deadline: Instant,
) -> Result<Option<(BucketAnswer, BucketAnswer)>, CliError> {
    let request = RawRequest::get("/fingerprint").query("bucket", &*bucket.to_string()).timeout(FINGERPRINT_TIMEOUT);
    let one = client.only(one);
    let other = client.only(other);
    loop {
        match tokio::join!(one.fetch::<BucketAnswer>(&request), other.fetch::<BucketAnswer>(&request)) {
            (Ok(ours), Ok(theirs)) if ours.vector == theirs.vector => return Ok(Some((ours, theirs))),
            (Err(failure), _) | (_, Err(failure)) if !is_busy(&failure) => return Err(failure),
            _ if Instant::now() >= deadline => return Ok(None),
            _ => tokio::time::sleep(FIRST_PAUSE).await,
        }
    }
}

fn outcome(VerifyRound { fingerprints, unanswered, verdict }: &VerifyRound) -> Result<(), CliError> {
    match verdict {
        Verdict::Differ(_) => Err(CliError::Negative("nodes that have the same ops hold different states".to_owned())),
        _ if !unanswered.is_empty() => {
            let why: Vec<String> = unanswered.iter().map(|(_, failure)| failure.to_string()).collect();
            Err(CliError::Failed(format!("could not be compared: {}", why.join("; "))))
        }
        Verdict::Equal => Ok(()),
        Verdict::OtherOps => {
            let ops = |(url, fingerprint): &(String, Fingerprint)| format!("{url} has {} ops", fingerprint.ops());
            let ops: Vec<String> = fingerprints.iter().map(ops).collect();
            Err(CliError::Failed(format!(
                "could not be compared: the nodes still hold different ops ({}); stop writing, or see with 'causeway \
                 status' whether a link is down",
                ops.join(", ")
            )))
        }
    }
}

fn report(outcome: &Result<(), CliError>, round: &VerifyRound, differences: &[Difference]) -> String {
    let result = match outcome {
        Ok(()) => "equal",
        Err(CliError::Negative(_)) => "differ",
        Err(_) => "not-compared",
    };
    let answered = round.fingerprints.iter().map(|(url, Fingerprint { node, vector, keys, fingerprint, .. })| {
        json!({ "url": url, "node": node, "vector": vector, "keys": keys, "fingerprint": fingerprint })
    });
    let silent = round.unanswered.iter().map(|(url, failure)| json!({ "url": url, "error": failure.to_string() }));
    let nodes: Vec<_> = answered.chain(silent).collect();
    json!({ "result": result, "nodes": nodes, "differences": differences }).to_string()
}

fn describe(outcome: &Result<(), CliError>, round: &VerifyRound, differences: &[Difference]) -> Result<(), CliError> {
    if let (Ok(()), [(_, Fingerprint { keys, fingerprint, .. }), ..]) = (outcome, &round.fingerprints[..]) {
        let nodes = round.fingerprints.len();
        let keys = counted(*keys, "key");
        return output::line(format_args!("{GOOD}equal{GOOD:#}: {nodes} nodes, {keys}, fingerprint {fingerprint}"));
    }
    for Difference { nodes: [one, other], keys, buckets_left_out, .. } in differences {
        output::line(format_args!("{BAD}differ{BAD:#}: {one} and {other}"))?;
        let mut table = Table::new(&["WHERE", "KEY"]);
        for KeyDifference { key, found } in keys {
            let place = match found {
                KeyLocation::First => format!("only at {one}"),
                KeyLocation::Second => format!("only at {other}"),
                KeyLocation::Both => "at both, with different values".to_owned(),
            };
            table.row(vec![Cell::from(place), output::shown(key).into()]);
        }
        if !keys.is_empty() {
            output::line(table)?;
        }
        if *buckets_left_out > 0 {
            output::line(format_args!("… there may be more: {buckets_left_out} of 256 buckets were not searched"))?;
        }
    }
    Ok(())
}
