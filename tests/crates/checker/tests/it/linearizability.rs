//! Small histories of an ordered database, on both sides of each rule.

use causeway_checker::linearizability::Command::*;
use causeway_checker::linearizability::Reply::*;
use causeway_checker::linearizability::{Command, Keys, Operation, Reply, Tick, check};

fn answered(sent: Tick, command: Command, at: Tick, reply: Reply) -> Operation {
    Operation { command, sent, reply: Some((at, reply)), read: None }
}

fn unanswered(sent: Tick, command: Command) -> Operation {
    Operation { command, sent, reply: None, read: None }
}

fn with_read(operation: Operation, at: Tick, last_id: u64) -> Operation {
    Operation { read: Some((at, Keys { last_id, ..Keys::default() })), ..operation }
}

/// Returns a history in which each write is sent when the one before has its reply, or has lost it.
fn in_turn(writes: &[(Command, Option<Reply>)]) -> Vec<Operation> {
    let operation = |(&(command, reply), turn): (&(Command, Option<Reply>), Tick)| match reply {
        Some(reply) => answered(2 * turn, command, 2 * turn + 1, reply),
        None => unanswered(2 * turn, command),
    };
    writes.iter().zip(0..).map(operation).collect()
}

/// Returns the index of the operation with the first wrong reply.
#[track_caller]
fn wrong(history: &[Operation]) -> Option<usize> {
    let violation = check(history).err()?;
    assert_eq!(violation.property, "linearizable", "{}", violation.message);
    Some(violation.events[0])
}

#[test]
fn each_reply_of_redis_is_the_only_right_one() {
    let writes = [
        (TakeId, Id(1), Id(2)),
        (TakeIdByScript { busy_rounds: 0 }, Id(2), Id(1)),
        (Lock { token: 1 }, Changed(true), Changed(false)),
        (Lock { token: 2 }, Changed(false), Changed(true)),
        (Unlock { token: 2 }, Changed(false), Changed(true)),
        (Unlock { token: 1 }, Changed(true), Changed(false)),
        (Lock { token: 3 }, Changed(true), Changed(false)),
        (Push { job: 4 }, Length(1), Length(2)),
        (PushWithId { job: 5 }, IdAndLength(3, 2), IdAndLength(2, 2)),
        (Pop, Job(Some(4)), Job(Some(5))),
        (BlockingPop, Job(Some(5)), Job(None)),
        (Pop, Job(None), Job(Some(5))),
        (Swap { seen: None, value: 6 }, Changed(true), Changed(false)),
        (Swap { seen: None, value: 7 }, Changed(false), Changed(true)),
        (Swap { seen: Some(6), value: 8 }, Changed(true), Changed(false)),
        (AddEntry { job: 9 }, Length(1), Length(0)),
        (Deliver, NoGroup, Job(Some(9))),
        (Claim, NoGroup, Job(None)),
        (CreateGroup, Changed(true), Changed(false)),
        (Deliver, Job(Some(9)), Job(None)),
        (CreateGroup, Changed(false), Changed(true)),
        (Deliver, Job(None), Job(Some(9))),
        (Claim, Job(Some(9)), Job(None)),
        (Acknowledge { job: 9 }, Changed(true), Changed(false)),
        (Acknowledge { job: 9 }, Changed(false), Changed(true)),
        (Claim, Job(None), Job(Some(9))),
        (DeleteNothing, Changed(false), Changed(true)),
    ];
    let right = writes.map(|(command, right, _)| (command, Some(right)));
    assert_eq!(wrong(&in_turn(&right)), None);
    for (index, (command, _, other)) in writes.into_iter().enumerate() {
        let mut changed = right;
        changed[index] = (command, Some(other));
        assert_eq!(wrong(&in_turn(&changed)), Some(index), "{command:?}");
    }
}

#[test]
fn only_overlapping_writes_may_change_places() {
    assert_eq!(wrong(&[]), None);
    assert_eq!(wrong(&[answered(0, TakeId, 2, Id(2)), answered(1, TakeId, 3, Id(1))]), None);
    assert_eq!(wrong(&[answered(0, TakeId, 1, Id(2)), answered(2, TakeId, 3, Id(1))]), Some(0));
    assert_eq!(wrong(&[answered(0, TakeId, 3, Id(1)), answered(1, TakeId, 2, Id(1))]), Some(0));
}

#[test]
fn write_without_a_reply_runs_once_or_never() {
    let ids_after_it =
        |ids: [u64; 2]| wrong(&in_turn(&[(TakeId, None), (TakeId, Some(Id(ids[0]))), (TakeId, Some(Id(ids[1])))]));
    assert_eq!([[1, 2], [2, 3], [1, 3]].map(ids_after_it), [None; 3]);
    assert_eq!([[3, 4], [2, 4], [2, 2]].map(ids_after_it), [Some(1), Some(2), Some(2)]);
    assert_eq!(wrong(&in_turn(&[(TakeId, Some(Id(2))), (TakeId, None)])), Some(0));
}

#[test]
fn pop_without_a_reply_excuses_one_job() {
    let pushes = [1, 2].map(|job| (Push { job }, Some(Length(job as usize))));
    let next_job = |job| wrong(&in_turn(&[pushes[0], pushes[1], (BlockingPop, None), (Pop, Some(Job(job)))]));
    assert_eq!([Some(1), Some(2), None].map(next_job), [None, None, Some(3)]);
}

#[test]
fn write_without_a_reply_may_not_merge_late() {
    let last_id_is = |last_id| {
        let script = unanswered(0, TakeIdByScript { busy_rounds: 0 });
        let read = with_read(answered(5, DeleteNothing, 6, Changed(false)), 7, last_id);
        wrong(&[script, answered(1, TakeId, 2, Id(1)), answered(3, TakeId, 4, Id(2)), read])
    };
    assert_eq!([1, 2, 3, 4].map(last_id_is), [Some(3), None, None, Some(3)]);
}

#[test]
fn refused_write_never_runs() {
    let next_id = |id| wrong(&in_turn(&[(TakeId, Some(Refused)), (TakeId, Some(Id(id)))]));
    assert_eq!([1, 2].map(next_id), [None, Some(1)]);
}

#[test]
fn read_may_lag_but_shows_its_own_write_and_no_later_one() {
    let read_shows = |last_id| {
        let own = with_read(answered(0, TakeId, 1, Id(1)), 4, last_id);
        wrong(&[own, answered(2, TakeId, 3, Id(2)), answered(5, TakeId, 6, Id(3))])
    };
    assert_eq!([0, 1, 2, 3].map(read_shows), [Some(0), None, None, Some(0)]);
}

#[test]
fn search_that_does_not_end_fails_the_check() {
    let with_lost_pushes = |count| {
        let mut writes = Vec::from_iter((0..count).map(|job| (Push { job }, None)));
        writes.push((Pop, Some(Job(Some(count - 1)))));
        check(&in_turn(&writes)).map_err(|violation| violation.property)
    };
    assert_eq!(with_lost_pushes(6), Ok(()));
    assert_eq!(with_lost_pushes(12), Err("search-ends"));
}
