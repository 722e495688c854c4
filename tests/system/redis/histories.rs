//! Random clients get replies that one Redis could have given.

use std::collections::HashSet;
use std::mem::discriminant;

use causeway_testkit::Random;
use causeway_testkit::redis::RealRedis;
use causeway_testkit::redis::histories::{Histories, RandomClients};
use causeway_testkit::redis::ordered::{ALL, MAJORITY, OrderedNodes, split};

/// The clients must send each command that the checker knows.
const KINDS_OF_COMMANDS: usize = 15;

async fn assert_linearizable(histories: &Histories, ports: &[u16]) {
    let violations = histories.finish(ports).await;
    assert!(violations.is_empty(), "{} histories fail; the first: {}", violations.len(), violations[0].message);
    let answered = histories.operations().into_iter().filter(|operation| operation.reply.is_some());
    let kinds: HashSet<_> = answered.map(|operation| discriminant(&operation.command)).collect();
    assert_eq!(kinds.len(), KINDS_OF_COMMANDS);
}

/// Shows that the checker's model and the translation of replies are right.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs redis-server"]
async fn redis_is_linearizable_while_it_closes_connections() {
    let redis = RealRedis::start(&[]).await;
    let (histories, ports) = (Histories::default(), [redis.port; 3]);
    let clients = RandomClients::start(&histories, &ports, Random::seed("histories of Redis"));
    for _ in 0..20 {
        histories.until_more(100, &ports).await;
        redis.client().call("CLIENT KILL TYPE normal");
    }
    clients.stop();
    assert!(histories.operations().iter().any(|operation| operation.reply.is_none()));
    assert_linearizable(&histories, &ports[..1]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn ordered_database_is_linearizable_without_faults() {
    let nodes = OrderedNodes::start(&[ALL, MAJORITY]).await;
    let histories = Histories::default();
    let clients = RandomClients::start(&histories, &nodes.ports, Random::seed("histories without faults"));
    for _ in 0..10 {
        histories.until_more(50, &nodes.ports).await;
    }
    clients.stop();
    nodes.cluster.until_converged().await;
    assert_linearizable(&histories, &nodes.ports).await;
}

/// The checker must find a real fault, or its silence about the others means nothing.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn checker_finds_the_ids_of_sides_that_write_without_quorum() {
    let nodes = OrderedNodes::linked(&[ALL]).await;
    let histories = Histories::default();
    let history = histories.begin();
    histories.client(nodes.ports[2]).take_ids(history, 10).await;
    let primary = split(&nodes.cluster).await;
    for node in [primary, 2] {
        histories.client(nodes.ports[node]).take_ids(history, 1).await;
    }
    nodes.cluster.heal();
    nodes.cluster.until_converged().await;
    let violations = histories.finish(&nodes.ports).await;
    let [violation] = &violations[..] else { panic!("{violations:?}") };
    assert_eq!(violation.property, "linearizable");
    assert!(violation.message.lines().next().unwrap().contains("Id(11)"), "{}", violation.message);
}
