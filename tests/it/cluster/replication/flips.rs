//! A link that flips bits: the receiver must refuse every damaged message, and the sender must repeat it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use axum::Router;
use axum::body::Bytes;
use axum::http::{HeaderMap, Uri};
use causeway_replication::{CALL, REPORT_CALL, TRANSFER_CALL};
use causeway_testkit::until;

use super::node::{Node, pass_on};
use super::state::{plan, until_same};
use crate::local::spawn_server;

/// For each path, this many requests are damaged, then this many answers.
const FLIPS: usize = 5;

/// The number of calls for each path.
#[derive(Clone, Default)]
struct Calls(Arc<Mutex<BTreeMap<String, usize>>>);

impl Calls {
    /// Counts a call and returns how many calls of its path came before it.
    fn count(&self, path: &str) -> usize {
        let mut calls = self.0.lock().unwrap();
        let count = calls.entry(path.to_owned()).or_default();
        *count += 1;
        *count - 1
    }

    /// Returns whether all planned damage was done.
    fn is_over(&self) -> bool {
        let calls = self.0.lock().unwrap();
        [CALL, TRANSFER_CALL, REPORT_CALL].iter().all(|path| calls.get(*path).is_some_and(|count| *count >= 2 * FLIPS))
    }
}

/// Returns the bytes with one flipped bit, whose position depends on `nth`.
fn flip(bytes: &Bytes, nth: usize) -> Bytes {
    let mut bytes = bytes.to_vec();
    if !bytes.is_empty() {
        let at = (nth * bytes.len() / FLIPS + nth) % bytes.len();
        bytes[at] ^= 1 << (nth % 8);
    }
    bytes.into()
}

/// Starts a proxy to a node that damages the first messages; returns its port.
async fn damaging(node: &Node, calls: Calls) -> u16 {
    let target = node.port;
    let carry = move |uri: Uri, headers: HeaderMap, body: Bytes| async move {
        let nth = calls.count(uri.path());
        let body = if nth < FLIPS { flip(&body, nth) } else { body };
        let (status, headers, body) = pass_on(target, uri.path(), headers, body).await;
        let damage = (FLIPS..2 * FLIPS).contains(&nth);
        (status, headers, if damage { flip(&body, nth - FLIPS) } else { body })
    };
    spawn_server(Router::new().fallback(carry)).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn corrupted_messages_are_refused_and_resent() {
    let plan = plan().await;
    let calls = Calls::default();
    plan.way(0, 1).cut();
    let nodes = plan.start().await;
    plan.way(0, 1).lead_to(damaging(&nodes[1], calls.clone()).await);
    plan.heal();
    let mut written = 0;
    let all_kinds = async || {
        // These two calls cause pushes with ops and requests for node reports.
        nodes[0].api.set(&format!("written{written}"), &"w".repeat(100)).await;
        nodes[0].api.get("/cluster").await;
        written += 1;
        calls.is_over().then_some(())
    };
    until(all_kinds, async || format!("{:?}", calls.0.lock().unwrap())).await;
    until_same(&nodes, written).await;
    for number in 0..written {
        nodes[1].api.until_reads(&format!("written{number}"), &"w".repeat(100)).await;
    }
}
