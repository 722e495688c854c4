//! The libraries of scripts give the results of Redis.

use causeway_testkit::corpus::damaged_inputs;
use causeway_testkit::redis::{Client, is_error, strings};
use serde_json::Value;

use super::Servers;

/// The script of the fuzz target `libraries`.
const SCRIPT: &str = include_str!("../../../../fuzz/src/libraries.lua");

/// Returns a description of the replies if they differ.
fn difference(clients: &mut [Client; 2], script: &str, argument: &[u8]) -> Option<String> {
    let [ours, theirs] = clients.each_mut().map(|client| client.ask(&[b"EVAL", script.as_bytes(), b"0", argument]));
    assert!(!is_error(&theirs), "{theirs}");
    // An error of a function that wraps Luau's own has no position.
    let without_position = |reply: &Value| Value::from(reply.as_str().unwrap().replace("user_script:33: ", ""));
    (ours != theirs && ours != without_position(&theirs)).then(|| format!("the node says {ours}, Redis {theirs}"))
}

#[tokio::test]
#[ignore = "needs redis-server 7.2"]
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
#[ignore = "needs redis-server 7.2"]
async fn damaged_inputs_are_decoded_as_by_redis() {
    let servers = Servers::start().await;
    let mut clients = servers.clients();
    // The seed is fixed, because a rare input may have a result in Redis that C does not define.
    for input in damaged_inputs(1).take(2_000) {
        assert_eq!(difference(&mut clients, SCRIPT, &input), None, "{}", input.escape_ascii());
    }
}

/// Returns the calls of edges.txt, with each combination of values for their placeholders.
fn edge_calls() -> Vec<String> {
    let lines = include_str!("libraries/edges.txt").lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let (placeholders, calls): (Vec<_>, Vec<_>) = lines.partition(|line| line.starts_with('$'));
    let mut calls: Vec<String> = calls.into_iter().map(String::from).collect();
    // A value may have a later placeholder in it.
    for (name, values) in placeholders.iter().map(|line| line.split_once(" = ").unwrap()) {
        // C does not define the conversion of these numbers, and a node follows x86-64.
        let values = values.split(" | ").filter(|value| cfg!(target_arch = "x86_64") || *value != "$BEYOND");
        while calls.iter().any(|call| call.contains(name)) {
            let expand = |call: String| match call.contains(name) {
                true => values.clone().map(|value| call.replacen(name, value, 1)).collect(),
                false => vec![call],
            };
            calls = calls.into_iter().flat_map(expand).collect();
        }
    }
    calls
}

#[tokio::test]
#[ignore = "needs redis-server 7.2"]
async fn strings_and_tables_get_the_results_of_redis_at_their_edges() {
    let servers = Servers::start().await;
    let (mut clients, calls, mut differences) = (servers.clients(), edge_calls(), Vec::new());
    for calls in calls.chunks(500) {
        let functions: String = calls.iter().map(|call| format!("function() return {call} end,\n")).collect();
        let script = include_str!("libraries/edges.lua").replace("FUNCTIONS", &functions);
        let [ours, theirs] = clients.each_mut().map(|client| strings(&client.ask(&[b"EVAL", script.as_bytes(), b"0"])));
        assert_eq!([ours.len(), theirs.len()], [calls.len(); 2]);
        for ((call, ours), theirs) in calls.iter().zip(ours).zip(theirs).filter(|((_, ours), theirs)| ours != theirs) {
            differences.push(format!("{call}: the node says {ours:?}, Redis {theirs:?}"));
        }
    }
    assert!(differences.is_empty(), "{} of {} calls:\n{}", differences.len(), calls.len(), differences.join("\n"));
}
