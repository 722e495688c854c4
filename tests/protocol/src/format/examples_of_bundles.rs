//! The examples of forwarded commands and their replies.

use causeway_protocol::format::forwarding::{
    AwaitedKeys, BatchOutcome, BatchReplies, Bundle, BundleAnswer, ForwardedBatch, ForwardedRights, ForwardedStep,
    WatchedKey,
};
use causeway_protocol::format::role::Tenure;
use causeway_protocol::types::Expiry;

use super::examples::{self, dot};

pub(super) fn bundle() -> Bundle {
    let command = || b"\x04\0\0\0INCR\x01\0\0\0n".to_vec().into();
    let prefixes = Some(vec!["n".to_owned()]);
    let batch = ForwardedBatch {
        steps: vec![ForwardedStep::Command(command()), ForwardedStep::Queued, ForwardedStep::Exec(vec![command()])],
        database: 2,
        speaks_resp3: true,
        rights: Some(ForwardedRights { name: "shop".to_owned(), scopes: vec!["write".to_owned()], prefixes }),
        watched: vec![WatchedKey::new("n", &vec![(dot(4, 5, 7), Expiry::UNSET)])],
        scripts: vec![b"return 1".to_vec().into()],
        reply_bytes: 32_768,
        is_alone: false,
        trace: examples::op().trace,
        wants_debugger: false,
    };
    let tenure = Tenure { node: 1, boot: 2, term: 3 };
    Bundle { tenure, vector: [dot(4, 5, 7)].into_iter().collect(), batches: vec![batch] }
}

pub(super) fn answer() -> BundleAnswer {
    let replies = BatchReplies {
        finished: 2,
        bytes: b":1\r\n-ERR no\r\n".to_vec().into(),
        errors: vec!["ERR".to_owned()],
        dot: Some(dot(1, 2, 3)),
        database: 2,
        watches: true,
        awaited: Some(AwaitedKeys { keys: vec!["q".to_owned()], kind: 4, timeout_ms: 1_000, group: None }),
    };
    let outcomes = vec![
        BatchOutcome::Ran(replies),
        BatchOutcome::InDoubt,
        BatchOutcome::Declined,
        BatchOutcome::NeedsOwnBundle(65_536),
        BatchOutcome::NeedsScripts(vec![vec![b'a'; 40].into()]),
        BatchOutcome::NoMajority,
    ];
    BundleAnswer::Accepted([dot(1, 2, 3)].into_iter().collect(), outcomes)
}
