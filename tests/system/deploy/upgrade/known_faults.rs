//! Release 0.4.0 breaks the order of writes in some faults, even with the majority setting. The checker of
//! linearizability must find each of these, or its silence about another release means nothing.

use std::collections::BTreeSet;

use causeway_checker::linearizability::{Command, Reply};
use causeway_testkit::redis::histories::{Histories, RandomClients, freeze_with_waiting_script};
use causeway_testkit::redis::ordered::{ALL, MAJORITY, until_primary_among, until_primary_in};
use causeway_testkit::redis::{with_all, with_port};
use causeway_testkit::{Config, Group, Random, free_ports, until};
use rustix::process::Signal;

use super::{old_cluster, previous};

const FIVE: [u32; 5] = [0, 1, 2, 3, 4];

/// Returns the Redis ports of five nodes, too.
async fn old_group(ids: &[u32]) -> (Group, [u16; 5]) {
    let ports = free_ports();
    let group = Group::start_with(ids, move |id, launch| {
        with_all(with_port(launch.of(Some(&previous())), ports[id as usize]), &[ALL, MAJORITY])
    });
    (group.await, ports)
}

/// Returns the message of the first violation.
async fn assert_not_linearizable(histories: &Histories, ports: &[u16]) -> String {
    let mut violations = histories.finish(ports).await;
    assert!(!violations.is_empty(), "the checker has found nothing");
    assert!(violations.iter().all(|violation| violation.property == "linearizable"), "{violations:?}");
    violations.swap_remove(0).message
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary of release 0.4.0"]
async fn checker_finds_the_late_script_of_a_frozen_primary() {
    let (cluster, ports) = old_cluster(&[ALL, MAJORITY, ("CAUSEWAY_MAX_SCRIPT_MS", "60000")]).await;
    let histories = Histories::default();
    let history = histories.begin();
    histories.client(ports[0]).take_ids(history, 10).await;
    let primary = until_primary_among(&cluster, &[0, 1, 2]).await;
    let others = [(primary + 1) % 3, (primary + 2) % 3];

    let scripts = freeze_with_waiting_script(&cluster.nodes[primary], ports[primary], &histories, history).await;
    let successor = until_primary_among(&cluster, &others).await;
    histories.client(ports[successor]).take_ids(history, 100).await;
    cluster.nodes[primary].signal(Signal::CONT);
    assert_eq!(scripts.map(|script| script.join().unwrap()), [None, None]);

    cluster.until_converged().await;
    let message = assert_not_linearizable(&histories, &ports).await;
    assert!(message.lines().next().unwrap().contains("DeleteNothing"), "{message}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary of release 0.4.0"]
async fn checker_finds_two_majorities_while_the_cluster_grows() {
    let (mut group, ports) = old_group(&[0, 1, 2]).await;
    for id in [3, 4, 2] {
        group.run(id, &Config::of(&FIVE)).await;
    }
    for id in FIVE {
        group.api(id).until_status(|status| status["caught_up"] == true).await;
    }
    let histories = Histories::default();
    let clients = RandomClients::start(&histories, &ports, Random::seed("two majorities"));
    histories.until_more(20, &ports[..2]).await;

    // Nodes 0 and 1 are two of the three that they know.
    group.cut(&[0, 1]);
    until_primary_in(&group, &[0, 1]).await;
    until_primary_in(&group, &[2, 3, 4]).await;
    histories.until_more(50, &ports).await;
    clients.stop();

    group.heal();
    for id in [0, 1] {
        group.run(id, &Config::of(&FIVE)).await;
    }
    group.until_equal(&BTreeSet::new()).await;
    assert_not_linearizable(&histories, &ports).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary of release 0.4.0"]
async fn checker_finds_the_ids_of_two_nodes_of_five() {
    let (group, ports) = old_group(&FIVE).await;
    let histories = Histories::default();
    let history = histories.begin();

    // The primary acknowledges writes only until it notices the cut. On a busy machine, that can be before the first.
    let id_after_cut = async || {
        group.heal();
        histories.client(ports[0]).take_ids(history, 10).await;
        // Otherwise, the three could repeat an id from before the cut.
        group.until_equal(&BTreeSet::new()).await;
        let primary = until_primary_in(&group, &FIVE).await;
        group.cut(&[primary, (primary + 1) % 5]);
        match histories.client(ports[primary as usize]).write(history, Command::TakeId)? {
            Reply::Id(id) => Some((primary, id)),
            _ => None,
        }
    };
    let (primary, id) = until(id_after_cut, async || "the two nodes give no id".into()).await;
    let three = [2, 3, 4].map(|distance| (primary + distance) % 5);
    let successor = until_primary_in(&group, &three).await;
    histories.client(ports[successor as usize]).take_ids(history, 1).await;

    group.heal();
    group.until_equal(&BTreeSet::new()).await;
    let message = assert_not_linearizable(&histories, &ports).await;
    assert!(message.lines().next().unwrap().contains(&format!("Id({id})")), "{message}");
}
