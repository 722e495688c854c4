//! The reference for reads: axum on the node's kind of runtime, which repeats one answer of a node without a lookup.

use std::net::TcpStream;
use std::process::Command;
use std::sync::Arc;

use axum::Router;
use axum::body::Bytes;
use axum::http::StatusCode;
use axum::routing::get;
use axum::serve::ListenerExt;
use causeway_testkit::{Answer, Api, KillOnDrop, Process, free_port};
use tokio::net::TcpListener;

use crate::load::Target;
use crate::waiting::{block_on, until};

pub(crate) struct BareServer {
    pub(crate) target: Target,
    _process: KillOnDrop,
}

impl BareServer {
    /// Starts a process that answers each read as the node answers `path`.
    pub(crate) fn start(node: &Process, path: &str) -> Self {
        let port = free_port();
        let mut command = Command::new(std::env::current_exe().unwrap());
        let process =
            KillOnDrop(command.args(["bare", &port.to_string(), &node.port.to_string(), path]).spawn().unwrap());
        until(async || TcpStream::connect(("127.0.0.1", port)).ok(), || "the bare server does not listen".into());
        Self { target: Target { name: "bare", processes: vec![process.0.id()], ports: vec![port] }, _process: process }
    }
}

/// Serves until the process is killed.
pub(crate) fn serve(port: u16, node_port: u16, path: &str) {
    let Answer { status, mut headers, body } = block_on(Api::new(node_port).get(path));
    // Each server adds these headers itself.
    headers.remove("content-length");
    headers.remove("date");
    let answer = Arc::new((StatusCode::from_u16(status).unwrap(), headers, Bytes::from(body)));
    let router = Router::new().route("/read", get(async move || answer.as_ref().clone()));
    block_on(async {
        let listener = TcpListener::bind(("127.0.0.1", port)).await.unwrap();
        // If this fails, the connection is gone, and later calls say so.
        let listener = listener.tap_io(|stream| drop(stream.set_nodelay(true)));
        axum::serve(listener, router).await.unwrap();
    });
}
