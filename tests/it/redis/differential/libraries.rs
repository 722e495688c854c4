//! The libraries of scripts give the results of Redis.

use serde_json::Value;

use super::Servers;
use crate::redis::client::{Client, is_error};
use crate::redis::scripts::libraries::damaged_inputs;
use crate::repo::corpus::libraries::SCRIPT;

/// Returns a description of the replies if they differ.
fn difference(clients: &mut [Client; 2], script: &str, argument: &[u8]) -> Option<String> {
    let [ours, theirs] = clients.each_mut().map(|client| client.ask(&[b"EVAL", script.as_bytes(), b"0", argument]));
    assert!(!is_error(&theirs), "{theirs}");
    // An error of a function that wraps Luau's own has no position.
    let without_position = |reply: &Value| Value::from(reply.as_str().unwrap().replace("user_script:33: ", ""));
    (ours != theirs && ours != without_position(&theirs)).then(|| format!("the node says {ours}, Redis {theirs}"))
}

#[tokio::test]
#[ignore = "needs redis-server 7.0"]
async fn library_calls_get_the_results_of_redis() {
    let servers = Servers::start().await;
    let mut clients = servers.clients();
    let cases = include_str!("libraries/cases.txt").lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let differences = cases.filter_map(|case| {
        let script = include_str!("libraries/case.lua").replace("EXPRESSIONS", case);
        difference(&mut clients, &script, b"").map(|difference| format!("{case}: {difference}"))
    });
    assert_eq!(Vec::from_iter(differences), [""; 0]);
}

#[tokio::test]
#[ignore = "needs redis-server 7.0"]
async fn damaged_inputs_are_decoded_as_by_redis() {
    let servers = Servers::start().await;
    let mut clients = servers.clients();
    // The seed is fixed, because a rare input may have a result in Redis that C does not define.
    for input in damaged_inputs(1).take(2_000) {
        assert_eq!(difference(&mut clients, SCRIPT, &input), None, "{}", input.escape_ascii());
    }
}
