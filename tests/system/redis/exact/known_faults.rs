//! The faults in which release 0.4.0 loses or repeats acknowledged writes, or takes none, even with the majority setting.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use causeway_checker::linearizability::{Command, Reply};
use causeway_testkit::redis::histories::freeze_with_waiting_script;
use causeway_testkit::redis::ordered::MAJORITY;
use causeway_testkit::redis::{info, number, strings};
use causeway_testkit::{Random, namespace};
use itertools::Itertools;

use super::network::redis_port;
use super::testbed::{CUT_AT_STOP, Testbed};
use super::workers::Workers;
use super::workload::Workload;
use super::{EXACT, FIVE, ORDERED, THREE, without};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root"]
async fn script_in_a_frozen_primary_does_not_merge_late() {
    let settings = [ORDERED, MAJORITY, ("CAUSEWAY_MAX_SCRIPT_MS", "60000")];
    let Some(mut bed) = Testbed::start(&THREE, &settings).await else { return };
    let history = bed.histories.begin();
    bed.histories.client(redis_port(0)).take_ids(history, 10).await;
    let primary = bed.primary_among(&THREE).await;

    let scripts = freeze_with_waiting_script(bed.node(primary), redis_port(primary), &bed.histories, history).await;
    let successor = bed.primary_among(&without(&THREE, &[primary])).await;
    bed.histories.client(redis_port(successor)).take_ids(history, 100).await;
    bed.thaw(primary);
    let [_, waiting] = scripts.map(|script| script.join().unwrap());

    bed.settle().await;
    bed.assert_linearizable().await;
    let last_id = number(&bed.client(primary).call(&format!("GET {history}:id")));
    assert!(last_id >= 110, "the last id is {last_id}");
    assert!(matches!(waiting, Some(Reply::Id(id)) if id == last_id), "the waiting script got {waiting:?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root"]
async fn rolling_restart_closes_no_other_client_and_loses_no_job() {
    let Some(mut bed) = Testbed::start(&THREE, &EXACT).await else { return };
    roll_with_workers(&mut bed, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root"]
async fn long_rolling_restarts_close_no_other_client_and_lose_no_job() {
    let Some(mut bed) = Testbed::start(&THREE, &EXACT).await else { return };
    roll_with_workers(&mut bed, 12).await;
}

/// Waits for nothing but `/readyz/strict` and the workers between two restarts.
async fn roll_with_workers(bed: &mut Testbed, rounds: usize) {
    for id in THREE.repeat(rounds) {
        let others = without(&THREE, &[id]);
        let workers = Workers::start(bed, &others, 4, "jobs").await;
        let (mut producer, is_over) = (bed.client(others[0]), Arc::new(AtomicBool::new(false)));
        let jobs = (0..1_000_000).take_while({
            let is_over = is_over.clone();
            move |_| !is_over.load(Ordering::Relaxed)
        });
        let producing = thread::spawn(move || jobs.map(|job| producer.call(&format!("LPUSH jobs {job}"))).count());
        workers.until_done(5).await;
        bed.roll(&[id]).await;
        is_over.store(true, Ordering::Relaxed);
        let pushed = producing.join().unwrap();
        let (done, errors) = workers.stop(&mut bed.client(id));
        assert_eq!(errors, [""; 0], "while node {id} restarted");
        assert_eq!(done, Vec::from_iter(0..pushed), "while node {id} restarted");
    }
    assert_eq!(bed.times_logged(CUT_AT_STOP), 0);
    assert!(bed.times_logged("transfers the primary role") >= rounds, "the primary was not among the restarts");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root"]
async fn others_write_on_while_the_disk_of_the_primary_hangs() {
    let Some(mut bed) = Testbed::start(&THREE, &EXACT).await else { return };
    let workload = Workload::start(&bed, &THREE, Random::seed("hung disk"));
    workload.until_progress(&THREE).await;
    let primary = bed.primary_among(&THREE).await;
    let others = without(&THREE, &[primary]);

    bed.hang_disk(primary);
    bed.primary_among(&others).await;
    workload.until_progress(&others).await;
    bed.release_disk(primary);
    workload.assert_exact(&bed).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root"]
async fn waiting_workers_lose_no_job_when_the_primary_is_partitioned() {
    const JOBS: usize = 25;
    let Some(bed) = Testbed::start(&THREE, &EXACT).await else { return };
    let primary = bed.primary_among(&THREE).await;
    let others = without(&THREE, &[primary]);
    let with_majority = Workers::start(&bed, &others[..1], JOBS, "near").await;
    let partitioned = Workers::start(&bed, &[primary], JOBS, "far").await;

    bed.cut(&[primary]).await;
    let (mut producer, jobs) = (bed.client(others[1]), (0..JOBS).join(" "));
    producer.call(&format!("LPUSH near {jobs}; LPUSH far {jobs}"));
    with_majority.until_done(JOBS).await;
    assert_eq!(with_majority.stop(&mut producer), (Vec::from_iter(0..JOBS), Vec::new()));
    bed.until_partitioned(primary).await;

    bed.settle().await;
    // The partitioned node may have refused its workers. Their jobs must then be in the queue.
    let (mut jobs, _) = partitioned.stop(&mut producer);
    let left = strings(&producer.call("DEL nothing; LRANGE far 0 -1"));
    jobs.extend(left.iter().filter_map(|job| job.parse::<usize>().ok()));
    jobs.sort_unstable();
    assert_eq!(jobs, Vec::from_iter(0..JOBS));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root"]
async fn growing_from_three_to_five_never_has_two_majorities() {
    let Some(mut bed) = Testbed::start(&THREE, &EXACT).await else { return };
    let workload = Workload::start(&bed, &FIVE, Random::seed("three to five"));
    workload.until_progress(&THREE).await;
    bed.list = FIVE.to_vec();
    bed.run(&[3, 4]).await;
    bed.roll(&[2]).await;
    for id in [3, 4] {
        bed.api(id).until_status(|status| status["caught_up"] == true).await;
    }
    workload.until_progress(&THREE).await;

    // Each side is a majority of the list that its nodes have.
    bed.cut(&[2, 3, 4]).await;
    for id in [2, 3, 4] {
        bed.until_partitioned(id).await;
    }
    workload.until_progress(&[0, 1]).await;
    namespace::heal();
    workload.until_progress(&THREE).await;

    bed.disturb(&[0, 1]);
    bed.roll(&[0, 1]).await;
    bed.until_all_vote().await;
    bed.settle().await;
    bed.cut(&[0, 1]).await;
    bed.primary_among(&[2, 3, 4]).await;
    workload.until_progress(&[2, 3, 4]).await;
    workload.assert_exact(&bed).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root"]
async fn two_nodes_of_five_refuse_and_recover() {
    let Some(bed) = Testbed::start(&FIVE, &EXACT).await else { return };
    let role = |id| info(&mut bed.client(id), "INFO replication").remove("role").unwrap();
    let workload = Workload::start(&bed, &FIVE, Random::seed("two of five"));
    workload.until_progress(&FIVE).await;
    let primary = bed.primary_among(&FIVE).await;
    let two = [primary, (primary + 1) % 5];
    let three = without(&FIVE, &two);

    bed.cut(&two).await;
    let history = bed.histories.begin();
    let id_at_primary = bed.histories.client(redis_port(primary)).write(history, Command::TakeId);
    assert!(matches!(id_at_primary, None | Some(Reply::Refused)), "{id_at_primary:?}");
    for id in two {
        bed.until_partitioned(id).await;
        assert_eq!((role(id), &bed.client(id).call("ROLE")[0]), ("slave".into(), &"slave".into()));
    }
    bed.histories.client(redis_port(three[0])).take_ids(history, 10).await;
    workload.until_progress(&three).await;
    for id in three {
        bed.until_reply(id, "ROLE", |role| role[0] == "master").await;
    }

    workload.assert_exact(&bed).await;
    assert_eq!(two.map(role), ["master"; 2]);
}
