//! Many clients add to one counter on three processes, through partitions, kills and a restored volume.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use causeway_testkit::{Api, Cluster, copy_directory, send, until};
use rustix::process::Signal;
use serde_json::json;
use tokio::time::sleep;

const CLIENTS: usize = 40;

/// Clients with an `Idempotency-Key` add this much, and the others add 1. So one sum shows the adds of each group.
const IDEMPOTENT_AMOUNT: u64 = 1 << 32;

const RETRY_PAUSE: Duration = Duration::from_millis(20);

#[derive(Default)]
struct Client {
    /// Whether the client repeats each add under an `Idempotency-Key` until it is acknowledged.
    is_idempotent: bool,
    acknowledged: AtomicU64,
    /// Requests that may have reached the node, but got no answer.
    unanswered: AtomicU64,
    stop: AtomicBool,
}

impl Client {
    async fn keep_adding(self: Arc<Self>, number: usize, api: Api) {
        let body = json!({"add": {"visits": if self.is_idempotent { IDEMPOTENT_AMOUNT } else { 1 }}});
        while !self.stop.load(SeqCst) {
            loop {
                let mut request = api.patch_body("", &body);
                if self.is_idempotent {
                    request = request.header("idempotency-key", format!("{number}-{}", self.acknowledged.load(SeqCst)));
                }
                match send(request).await {
                    Ok(answer) if answer.status == 200 => break,
                    Ok(answer) => assert_eq!(answer.status, 503, "{}", answer.body),
                    Err(error) => _ = self.unanswered.fetch_add(u64::from(!error.is_connect()), SeqCst),
                }
                sleep(RETRY_PAUSE).await;
            }
            self.acknowledged.fetch_add(1, SeqCst);
        }
    }
}

/// Waits until every client has had ten more adds acknowledged.
async fn until_all_added(clients: &[Arc<Client>]) {
    let counts = || clients.iter().map(|client| client.acknowledged.load(SeqCst)).collect::<Vec<_>>();
    let before = counts();
    let grown = async || counts().iter().zip(&before).all(|(now, before)| *now >= before + 10).then_some(());
    until(grown, async || format!("acknowledged: {:?}, before: {before:?}", counts())).await;
}

async fn inject_faults(cluster: &mut Cluster, clients: &[Arc<Client>]) {
    let volume = cluster.launches[2].data_dir(2);
    let copy = volume.with_extension("copy");
    until_all_added(clients).await;
    cluster.nodes[2].crash();
    copy_directory(&volume, &copy);
    cluster.restart(2).await;

    for node in 0..3 {
        cluster.isolate(node);
        for victim in [node, (node + 1) % 3] {
            until_all_added(clients).await;
            cluster.restart(victim).await;
        }
        cluster.heal();
        until_all_added(clients).await;
    }

    // Adds that no other node has would be lost with the volume, like any write.
    cluster.nodes[2].drain();
    cluster.nodes[2].signal(Signal::TERM);
    cluster.nodes[2].ended().await;
    fs::remove_dir_all(&volume).unwrap();
    fs::rename(copy, volume).unwrap();
    // The restored node adds before it learns what it has forgotten.
    cluster.isolate(2);
    cluster.restart(2).await;
    until_all_added(clients).await;
    cluster.heal();
    until_all_added(clients).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn the_sum_is_the_number_of_acknowledged_adds() {
    let mut cluster = Cluster::linked().await;
    cluster.until_acknowledged().await;
    let client = |number| Arc::new(Client { is_idempotent: number < CLIENTS / 2, ..Client::default() });
    let clients: Vec<_> = (0..CLIENTS).map(client).collect();
    let start =
        |number: usize| tokio::spawn(clients[number].clone().keep_adding(number, cluster.api(number % 3).clone()));
    let tasks: Vec<_> = (0..CLIENTS).map(start).collect();
    inject_faults(&mut cluster, &clients).await;
    clients.iter().for_each(|client| client.stop.store(true, SeqCst));
    for task in tasks {
        task.await.unwrap();
    }
    cluster.until_converged().await;

    let acknowledged = |group: &[Arc<Client>]| group.iter().map(|client| client.acknowledged.load(SeqCst)).sum::<u64>();
    let unanswered = |group: &[Arc<Client>]| group.iter().map(|client| client.unanswered.load(SeqCst)).sum::<u64>();
    let (idempotent, plain) = clients.split_at(CLIENTS / 2);
    let possible = acknowledged(plain)..=acknowledged(plain) + unanswered(plain);
    let sum: u64 = cluster.api(0).read("visits").await.unwrap().parse().unwrap();
    let (with_key, without_key) = (sum / IDEMPOTENT_AMOUNT, sum % IDEMPOTENT_AMOUNT);
    eprintln!(
        "with a key: {with_key} adds, {} repeats; without: {without_key} of {possible:?}",
        unanswered(idempotent)
    );
    assert_eq!(with_key, acknowledged(idempotent));
    assert!(possible.contains(&without_key));
    for node in &cluster.nodes {
        assert_eq!(node.api.read("visits").await, Some(sum.to_string()));
        let status = node.api.status().await;
        assert_eq!([&status["keys"], &status["siblings"], &status["conflicts"]], [1, 1, 0]);
    }
}
