//! etcd through its HTTP gateway. It is linearizable, as only the ordered databases of Causeway are.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use causeway_testkit::free_port;
use serde_json::{Value, json};

use super::{Shape, System, installed};
use crate::client;
use crate::load::{Keys, Protocol, Request};
use crate::process::Process;
use crate::waiting::until;

/// Starts an empty cluster of this many members, if etcd is installed.
pub fn start(directory: &Path, members: usize) -> Result<Option<System>> {
    let Some(program) = installed("etcd") else { return Ok(None) };
    let ports = Vec::from_iter((0..2 * members).map(|_| free_port()));
    let (clients, peers) = ports.split_at(members);
    let url = |port: u16| format!("http://127.0.0.1:{port}");
    let list: Vec<String> = (0..members).map(|id| format!("m{id}={}", url(peers[id]))).collect();
    let mut processes = Vec::new();
    for id in 0..members {
        let mut command = Command::new(&program);
        command.args(["--name", &format!("m{id}"), "--data-dir", &format!("m{id}"), "--log-level", "error"]);
        command.args(["--listen-client-urls", &url(clients[id]), "--advertise-client-urls", &url(clients[id])]);
        command.args(["--listen-peer-urls", &url(peers[id]), "--initial-advertise-peer-urls", &url(peers[id])]);
        command.args(["--initial-cluster", &list.join(","), "--quota-backend-bytes", "8589934592"]);
        processes.push(Process::start(&format!("etcd{id}"), directory, &command)?);
    }
    for (process, port) in processes.iter_mut().zip(clients) {
        process.until("ready", || client::json(*port, "/health").is_ok_and(|health| health["health"] == "true"))?;
    }
    Ok(Some(System { name: "etcd", processes, protocol: Protocol::Http, ports: clients.to_vec() }))
}

/// A write of this many keys: with `put`, or with a transaction of several.
pub fn write(shape: Shape, keys: usize, choice: Keys) -> Request {
    // etcd expects keys in base64. A key of digits and letters is valid base64, and each number gives a different key.
    let put = json!({ "key": shape.key(), "value": shape.value() });
    let (path, body) = match keys {
        1 => ("/v3/kv/put", put),
        _ => ("/v3/kv/txn", json!({ "success": vec![json!({ "requestPut": put }); keys] })),
    };
    Request::new(&client::request("POST", path, "", &body.to_string()), choice)
}

/// Waits until all members have applied the same writes.
pub fn settle(etcd: &System) -> Result<()> {
    until("the members of etcd agree", Duration::ZERO, || {
        let revisions = etcd.ports.iter().map(|port| revision(*port)).collect::<Result<Vec<_>>>()?;
        ensure!(revisions.iter().all(|revision| *revision == revisions[0]), "they are at {revisions:?}");
        Ok(())
    })
}

/// How many writes a member has applied.
fn revision(port: u16) -> Result<u64> {
    let status: Value = serde_json::from_str(&client::send(port, "POST", "/v3/maintenance/status", "", "{}")?.body)?;
    Ok(status["header"]["revision"].as_str().context("a status without a revision")?.parse()?)
}
