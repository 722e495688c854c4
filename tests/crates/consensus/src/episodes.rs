//! Episodes: scripted combinations of faults, which random schedules would seldom produce.

use fastrand::Rng;

use crate::disk::DiskFault;
use crate::network::LinkFault;
use crate::recorder::Millis;
use crate::schedule::{Action, CutShape, Loss, NodeSet, Settings, Step, Target, pick};

/// Returns one episode for a healthy cluster, as the whole schedule. A later fault could change the term, and so hide a
/// stuck primary or client.
pub(crate) fn lone_episode(rng: &mut Rng, list: NodeSet) -> Vec<Step> {
    use LinkFault::{Answers, Calls, Large, Packets, Pushes, Refused};
    let start = rng.u64(1_500..2_000);
    let step = |after, lasts, target, action| Step { at: start + after, lasts, target, action };
    let at_primary = |after, lasts, action| step(after, lasts, Target::Primary, action);
    match rng.u32(..10) {
        // A primary that must be replaced.
        0..3 => {
            let shape = pick(rng, &[CutShape::Around, CutShape::Inbound, CutShape::Outbound]);
            let cut = Action::Cut(pick(rng, &[Packets, Calls, Answers, Large, Large, Pushes]), shape);
            let disk = Action::Disk(pick(rng, &[DiskFault::Hung, DiskFault::Failing, DiskFault::Full]));
            vec![at_primary(0, 7_500, pick(rng, &[cut, cut, cut, disk]))]
        }
        // Batches whose node does not know whether the primary has them.
        3 if start.is_multiple_of(2) => vec![
            at_primary(0, 500, Action::Cut(Refused, CutShape::Outbound)),
            at_primary(200, 300, Action::Cut(Refused, CutShape::Inbound)),
        ],
        3 => vec![
            at_primary(0, 3_500, Action::Busy),
            at_primary(0, 100, Action::Cut(Answers, CutShape::Outbound)),
            at_primary(rng.u64(1_900..2_300), 400, Action::Cut(Refused, CutShape::Inbound)),
        ],
        // A successor that has entries left to apply.
        4 if rng.bool() => {
            let stall = |follower| step(0, 2_500, Target::Follower(follower), Action::Disk(DiskFault::StoreStalled));
            (0..list.len() - 1).map(stall).chain([at_primary(200, 2_500, Action::Crash)]).collect()
        }
        // A primary that starts again before an election.
        4 => vec![at_primary(0, 300, Action::Busy), at_primary(rng.u64(..400), rng.u64(20..500), Action::Crash)],
        // A node that becomes the primary again while it has work of its earlier term, or gets delayed bundles of that term.
        5 => vec![
            at_primary(0, 600, Action::Busy),
            at_primary(100, 800, Action::Drain),
            at_primary(1_500, 800, Action::Drain),
            at_primary(2_000, 800, Action::Drain),
            at_primary(10, pick(rng, &[0, 200]), Action::Cut(LinkFault::Flaky, CutShape::Inbound)),
        ],
        // A founder whose backup lacks ops.
        6 => {
            let founder = Target::Node(list.iter().next().unwrap_or(0));
            vec![
                step(0, 500, founder, Action::Disk(DiskFault::StoreStalled)),
                step(0, 3_000, founder, Action::Cut(Pushes, CutShape::Inbound)),
                at_primary(500, 200, Action::RestoreAll { is_fresh: true }),
            ]
        }
        // Two sides that have never been a group.
        7 if list.len() > 3 => {
            let cut = Action::Cut(Packets, CutShape::Sides(list.iter().take(2).collect()));
            vec![Step { at: 0, ..at_primary(0, 3_000, cut) }]
        }
        _ => narrow_majority(rng, start, list),
    }
}

/// Returns an episode in which the latest writes reach only some nodes. Then the primary fails, and in half of the cases a follower, too.
pub(crate) fn narrow_majority(rng: &mut Rng, at: Millis, list: NodeSet) -> Vec<Step> {
    let choice = rng.usize(..60);
    let (partner, bystander) = (Target::Follower(choice), Target::Follower(choice + 1));
    let most = pick(rng, &[100, 700, 2_000]);
    let end = at + rng.u64(50..most);
    let (target, action) = match rng.u32(..6) {
        0 => (Target::Primary, Action::Cut(LinkFault::Pushes, CutShape::Outbound)),
        1 => (Target::Primary, Action::Disk(DiskFault::StoreStalled)),
        2 | 3 => (partner, Action::Cut(LinkFault::Pushes, CutShape::Inbound)),
        _ => (partner, Action::Disk(pick(rng, &[DiskFault::StoreStalled, DiskFault::StoreStalled, DiskFault::Hung]))),
    };
    let mut steps = vec![Step { at, lasts: end - at + pick(rng, &[20, 2_500]), target, action }];
    if rng.u32(..3) > 0 && list.len() > 2 {
        let (at, action) = (pick(rng, &[at, at.midpoint(end)]), Action::Cut(LinkFault::Packets, CutShape::Around));
        steps.push(Step { at, lasts: end - at + 20, target: bystander, action });
    }
    let wipe = Action::Lose(Loss::Wiped);
    if rng.bool() {
        steps.push(Step {
            at: end,
            lasts: rng.u64(20..300),
            target: partner,
            action: pick(rng, &[Action::Crash, wipe]),
        });
    }
    let action = pick(rng, &[Action::Crash, Action::Stop, wipe, wipe]);
    steps.push(Step { at: end, lasts: pick(rng, &[100, 2_500]), target: Target::Primary, action });
    steps
}

/// Returns an action that sets a clock wrong: either within the minute in which clocks count as agreeing, or far beyond it.
pub(crate) fn wrong_clock(rng: &mut Rng) -> Action {
    Action::SetClock { error_ms: pick(rng, &[5_000, 50_000, 3_600_000]) * pick(rng, &[-1, 1]) }
}

/// Returns an episode for the properties of [`edges`](crate::edges), in a healthy cluster of at least three nodes.
pub(crate) fn edge_episode(rng: &mut Rng, settings: &mut Settings) -> Vec<Step> {
    let start = rng.u64(2_000..2_500);
    let step = |after, lasts, node, action| Step { at: start + after, lasts, target: Target::Node(node), action };
    let mut nodes = Vec::from_iter(settings.first_list.iter());
    rng.shuffle(&mut nodes);
    let odd = nodes[0];
    let (rest_of_majority, minority) = nodes[1..].split_at(nodes.len() / 2);
    let mut steps = Vec::new();
    match rng.u32(..3) {
        // All other nodes drain, so a node with a wrong CAUSEWAY_REMOVED is offered the role of the primary.
        0 => {
            steps.push(step(0, 9_000, odd, Action::WronglyRemove(nodes[1])));
            steps.extend(nodes[1..].iter().map(|node| step(1_500, 1_000, *node, Action::Drain)));
        }
        // The majority needs a node that is far behind.
        1 => {
            settings.needs_majority = false;
            let behind = rng.u64(9_000..12_000);
            steps.push(step(0, behind, odd, Action::Cut(LinkFault::Pushes, CutShape::Inbound)));
            steps.push(step(0, pick(rng, &[100, 1_500]), odd, Action::Crash));
            steps.extend(minority.iter().map(|node| step(rng.u64(500..1_000), behind, *node, Action::Crash)));
        }
        // The majority needs a node that restarts with a wrong clock, and offers it the role of the primary.
        _ => {
            steps.extend(minority.iter().map(|node| step(0, 7_000, *node, Action::Crash)));
            steps.push(step(0, 0, odd, wrong_clock(rng)));
            steps.push(step(rng.u64(..1_000), 100, odd, Action::Crash));
            steps.push(step(0, pick(rng, &[0, 6_000]), odd, Action::Cut(LinkFault::Pushes, CutShape::Outbound)));
            steps.extend(rest_of_majority.iter().map(|node| step(3_000, 4_000, *node, Action::Drain)));
        }
    }
    steps
}
