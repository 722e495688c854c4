//! Random faults under load. A *round* has one fault or two at once, and histories of its own. After each round:
//!
//! - The histories are linearizable. If no quorum is required, a node may instead have logged that it wrote without one.
//! - Each node has accepted all writes over HTTP and to a local database, while it ran on a working disk.
//! - All nodes take ordered writes again, and have the same ops.
//!
//! While a majority is untouched, it must take ordered writes. The test prints what its clients notice, and does not judge
//! that, because a busy machine makes pauses longer. The seed fixes the faults, but not which node is the primary.

use std::collections::BTreeMap;
use std::time::Duration;

use causeway_testkit::redis::histories::SideEffects;
use causeway_testkit::{Random, scaled};
use tokio::time::sleep;

use super::fault::{Fault, FaultKind, shuffled};
use super::testbed::Testbed;
use super::workload::Workload;
use super::{EXACT, FIVE, ORDERED, THREE, WROTE_WITHOUT_QUORUM, without};

const LONG_RUN_FAULTS: usize = 200;

/// Longer than a node searches for a primary before it refuses, or writes without a quorum.
const LONG_FAULT: Duration = Duration::from_millis(6_500);
/// Faults up to this length end before, during and after an election.
const BRIEF_FAULT_MS: u64 = 3_000;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root"]
async fn three_nodes_are_exact_through_each_kind_of_fault() {
    run(&THREE, &EXACT, FaultKind::ALL.len()).await;
}

/// Only without the majority setting do nodes show ops before they are synced.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root"]
async fn three_nodes_with_default_settings_are_exact_through_each_kind_of_fault() {
    run(&THREE, &[ORDERED], FaultKind::ALL.len()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root"]
async fn endurance_three_nodes_are_exact() {
    run(&THREE, &EXACT, scaled(LONG_RUN_FAULTS)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root"]
async fn endurance_five_nodes_are_exact() {
    run(&FIVE, &EXACT, scaled(LONG_RUN_FAULTS)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root"]
async fn endurance_three_nodes_are_exact_unless_they_write_without_quorum() {
    run(&THREE, &[ORDERED], scaled(LONG_RUN_FAULTS)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root"]
async fn endurance_five_nodes_are_exact_unless_they_write_without_quorum() {
    run(&FIVE, &[ORDERED], scaled(LONG_RUN_FAULTS)).await;
}

async fn run(ids: &[u32], settings: &[(&'static str, &'static str)], faults: usize) {
    let Some(bed) = Testbed::start(ids, settings).await else { return };
    let mut random = Random::new(Random::seed("random faults"));
    // Each kind comes equally often.
    let decks = std::iter::repeat_with(|| shuffled(&FaultKind::ALL, &mut random));
    let mut kinds = Vec::from_iter(decks.flatten().take(faults));
    let mut run = FaultRun { bed, usual_size: ids.len(), random, element_counts: ElementCounts::default() };
    while let Some(first) = kinds.pop() {
        // Two lost disks can be most of them.
        let may_pair = |second: &mut FaultKind| *second != first && run.random.percent(50);
        let mut round = Vec::from_iter([first].into_iter().chain(kinds.pop_if(may_pair)));
        round.sort_unstable();
        run.round(&round).await;
    }
    eprintln!("{faults} faults: {:#?}", run.element_counts);
    assert!(run.element_counts.checked_rounds > 0, "the nodes have written without a quorum in each round");
}

struct FaultRun {
    bed: Testbed,
    usual_size: usize,
    random: Random,
    element_counts: ElementCounts,
}

#[derive(Debug, Default)]
struct ElementCounts {
    faults: BTreeMap<FaultKind, usize>,
    pairs: usize,
    checked_rounds: usize,
    rounds_without_quorum: usize,
    /// These three are about the clients of nodes that have stayed with the majority.
    longest_pause: Duration,
    refusals: usize,
    closings: usize,
}

impl FaultRun {
    /// `kinds` are in order, so links fail first and members change last.
    async fn round(&mut self, kinds: &[FaultKind]) {
        let (ids, faults) = self.choose(kinds).await;
        eprintln!(
            "after {} faults, at the nodes {:?}: {faults:?}",
            self.element_counts.faults.values().sum::<usize>(),
            ids
        );
        let without_quorum_before = times_without_quorum(&self.bed);
        let workload = Workload::start(&self.bed, &ids, self.random.number());
        workload.until_progress_at_any(&ids).await;

        let majority = untouched_majority(&self.bed.list, &faults);
        let is_partial = kinds.iter().any(|kind| kind.is_partial());
        self.bed.disturb(&without(&ids, majority.as_deref().filter(|_| !is_partial).unwrap_or_default()));
        for fault in &faults {
            fault.begin(&mut self.bed).await;
        }
        // These sleeps are the length of the fault.
        let (chance, brief) = (self.random.below(100), Duration::from_millis(self.random.below(BRIEF_FAULT_MS)));
        match majority.filter(|_| chance >= 25) {
            None => sleep(brief).await,
            Some(_) if is_partial => workload.until_progress_at_any(&ids).await,
            Some(majority) => workload.until_progress(&majority).await,
        }
        if chance >= 75 {
            sleep(LONG_FAULT).await;
            workload.until_progress(&[]).await;
        }
        for fault in &faults {
            fault.end(&mut self.bed).await;
        }
        let side_effects = workload.stop(&self.bed).await;
        self.bed.until_all_vote().await;
        self.judge(without_quorum_before).await;
        self.element_counts.record(kinds, side_effects);
    }

    /// Returns all nodes of the round, and its faults. No node is the victim of two, unless one of them hits links.
    async fn choose(&mut self, kinds: &[FaultKind]) -> (Vec<u32>, Vec<Fault>) {
        let Self { bed, random, .. } = self;
        let grows = kinds.contains(&FaultKind::ChangeOfMembers) && bed.list.len() == self.usual_size;
        let new = grows.then_some((bed.list.len() + bed.removed.len()) as u32);
        let ids = Vec::from_iter(bed.list.iter().copied().chain(new));
        let primary = bed.primary_among(&bed.list).await;
        let (mut faults, mut free) = (Vec::new(), bed.list.clone());
        for (index, kind) in kinds.iter().enumerate() {
            let mut candidates = shuffled(&free, random);
            if random.percent(50) {
                candidates.sort_by_key(|id| *id != primary);
            }
            if index + 1 < kinds.len() {
                // The next fault needs a victim, too.
                candidates.pop();
            }
            let mut fault = Fault::choose(*kind, &candidates, &ids, random);
            if *kind == FaultKind::ChangeOfMembers {
                fault.victims = new.map_or(fault.victims, |new| vec![new]);
                fault.early_restarts = shuffled(&without(&free, &fault.victims), random);
                fault.early_restarts.truncate(1 + random.below(ids.len() as u64) as usize);
            }
            if kind.damage().is_none() {
                free = without(&free, &fault.victims);
            }
            faults.push(fault);
        }
        (ids, faults)
    }

    async fn judge(&mut self, without_quorum_before: usize) {
        let bed = &self.bed;
        bed.until_converged().await;
        if times_without_quorum(bed) == without_quorum_before {
            bed.assert_linearizable().await;
            self.element_counts.checked_rounds += 1;
        } else {
            assert_ne!(bed.settings, EXACT, "a node has written without a quorum");
            bed.histories.skip();
            self.element_counts.rounds_without_quorum += 1;
        }
    }
}

/// Counts the log lines in which a node says that it has written, or recovered writes, without a quorum.
fn times_without_quorum(bed: &Testbed) -> usize {
    bed.times_logged(WROTE_WITHOUT_QUORUM) + bed.times_logged("from this node's journal, without a primary")
}

/// Returns the members that no fault touches, if they are a majority.
fn untouched_majority(members: &[u32], faults: &[Fault]) -> Option<Vec<u32>> {
    let untouched = faults.iter().fold(members.to_vec(), |left, fault| without(&left, &fault.victims));
    let restarts_all = faults.iter().any(|fault| fault.kind == FaultKind::ChangeOfMembers);
    (2 * untouched.len() > members.len() && !restarts_all).then_some(untouched)
}

impl ElementCounts {
    fn record(&mut self, kinds: &[FaultKind], side_effects: SideEffects) {
        eprintln!("  {side_effects:?}");
        kinds.iter().for_each(|kind| *self.faults.entry(*kind).or_default() += 1);
        self.pairs += kinds.len() - 1;
        self.longest_pause = self.longest_pause.max(side_effects.longest_pause);
        self.refusals += side_effects.refusals.len();
        self.closings += side_effects.closings.len();
    }
}
