//! Sessions while nodes are killed and cut off, and answers are lost: in the end, every acknowledged write is there,
//! and was made once.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use causeway_client::{Client, Error, Event, ProblemKind, Siblings};
use causeway_testkit::Link;
use futures_util::StreamExt;

use crate::nodes::{Cluster, patient, until};

const WRITERS: usize = 3;
/// The minimum number of updates before and after each fault.
const STRIDE: usize = 9;
const KEY: &str = "set";

fn merged(siblings: &Siblings) -> BTreeSet<String> {
    siblings.values().flat_map(|value| value.split(' ')).map(str::to_owned).collect()
}

/// Returns `None` if only a node that is down has what the session has seen: that is back with the node.
fn reached<T>(result: Result<T, Error>) -> Option<T> {
    match result {
        Err(error) if error.kind() == Some(ProblemKind::ContextNotReached) => None,
        result => Some(result.unwrap()),
    }
}

#[derive(Default)]
struct Progress {
    has_ended: AtomicBool,
    made: AtomicUsize,
}

/// Adds items to a shared set in one session. Returns the items, each with the dot of its write.
async fn write(urls: Vec<String>, writer: usize, progress: Arc<Progress>) -> Vec<(String, String)> {
    let seconds = Duration::from_secs_f64;
    let client = Client::builder(urls).timeout(seconds(60.0)).attempt_timeout(seconds(1.0));
    let mut session = client.connect_timeout(seconds(0.5)).wait(seconds(0.5)).build().unwrap().session();
    let mut done: Vec<(String, String)> = Vec::new();
    while !progress.has_ended.load(Ordering::SeqCst) {
        let item = format!("{writer}.{}", done.len());
        let with_item = |siblings: &Siblings| {
            let mut items = merged(siblings);
            items.insert(item.clone());
            items.into_iter().collect::<Vec<_>>().join(" ")
        };
        let Some(written) = reached(session.update(KEY, with_item).await) else { continue };
        done.push((item, written.dot));
        let Some(found) = reached(session.read(KEY).await) else { continue };
        let seen = merged(&found);
        assert!(done.iter().all(|(item, _)| seen.contains(item)), "a session went back in time");
        progress.made.fetch_add(1, Ordering::SeqCst);
    }
    done
}

#[tokio::test]
async fn nothing_acknowledged_is_lost_or_doubled() {
    let mut cluster = Cluster::start().await;
    let mut links = Vec::new();
    for launch in &cluster.launches {
        links.push(Link::to(launch.port).await);
    }
    let progress = Arc::new(Progress::default());
    let writers = (0..WRITERS).map(|writer| {
        let mut urls: Vec<_> = links.iter().map(Link::url).collect();
        urls.rotate_left(writer);
        tokio::spawn(write(urls, writer, progress.clone()))
    });
    let writers: Vec<_> = writers.collect();
    let go_on = async || {
        let wanted = progress.made.load(Ordering::SeqCst) + STRIDE;
        let failed = || writers.iter().any(tokio::task::JoinHandle::is_finished);
        until("updates are made", async || (failed() || progress.made.load(Ordering::SeqCst) >= wanted).then_some(()))
            .await;
    };
    go_on().await;
    for node in 0..cluster.nodes.len() {
        cluster.isolate(node);
        // The node is cut off: no other node can know the writes whose answers are lost.
        let before: usize = links.iter().map(Link::writes).sum();
        links[node].lose_answers(true);
        until("answers are lost", async || (links.iter().map(Link::writes).sum::<usize>() > before).then_some(()))
            .await;
        links[node].lose_answers(false);
        go_on().await;
        cluster.heal();
        cluster.restart(node).await;
        go_on().await;
    }
    progress.has_ended.store(true, Ordering::SeqCst);
    let mut done = Vec::new();
    for writer in writers {
        done.extend(writer.await.unwrap());
    }
    cluster.until_equal(0).await;
    let items: BTreeSet<_> = done.iter().map(|(item, _)| item.clone()).collect();
    let dots: BTreeSet<_> = done.iter().map(|(_, dot)| dot.clone()).collect();
    assert_eq!((items.len(), dots.len()), (done.len(), done.len()));
    for url in cluster.urls() {
        assert_eq!(merged(&patient([url]).build().unwrap().session().read(KEY).await.unwrap()), items);
    }
    // The log has one write for each answer, despite retries.
    let client = cluster.client_of(0);
    client.session().set("set/end", "").await.unwrap();
    let mut watch = client.watch(KEY).from_cursor("0");
    let mut made = Vec::new();
    while let Some(event) = watch.next().await {
        match event.unwrap() {
            Event::Change(change) if change.entries[0].key == KEY => made.push(change.dot),
            Event::Change(_) => break,
            _ => {}
        }
    }
    assert_eq!(made.len(), dots.len());
    assert_eq!(made.into_iter().collect::<BTreeSet<_>>(), dots);
}
