//! Reference servers, which do less than Causeway, to show what the rest costs: `bare` does not look at requests,
//! `parse` parses the body, and `durable` also writes it to disk. Their answers equal those of Causeway except for the
//! date, and they use the same kind of runtime. The `collector` receives traces and drops them.

use std::fs::File;
use std::io::Write;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::sync::{Arc, mpsc};
use std::thread;

use anyhow::Result;
use axum::Router;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use axum::routing::{get, patch};
use axum::serve::ListenerExt;
use causeway_testkit::free_port;
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_server::{TraceService, TraceServiceServer};
use opentelemetry_proto::tonic::collector::trace::v1::{ExportTraceServiceRequest, ExportTraceServiceResponse};
use serde::{Deserialize, Serialize};
use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tonic::transport::Server;

use crate::client::Answer;
use crate::load::Protocol;
use crate::systems::System;

/// What a reference server does with a write.
#[derive(Serialize, Deserialize)]
pub enum Effort {
    /// Nothing: it takes no writes.
    Bare,
    /// Parses the JSON, and gives this answer.
    Parse(Answer),
    /// Also appends the JSON to a file, and syncs the file.
    Durable(Answer),
}

/// The configuration of a reference server.
#[derive(Serialize, Deserialize)]
struct Plan {
    port: u16,
    read: Answer,
    effort: Effort,
}

/// Starts a process that gives this answer to every read.
pub fn start(directory: &Path, read: Answer, effort: Effort) -> Result<System> {
    let name = match effort {
        Effort::Bare => "bare",
        Effort::Parse(_) => "parse",
        Effort::Durable(_) => "durable",
    };
    let plan = Plan { port: free_port(), read, effort };
    // The plan is in a file, because it may be too long for an argument.
    let file = directory.join(format!("{name}.json"));
    std::fs::write(&file, serde_json::to_vec(&plan)?)?;
    let mut command = Command::new(std::env::current_exe()?);
    System::start(name, directory, command.arg("serve").arg(file), Protocol::Http, plan.port)
}

#[derive(Deserialize)]
struct Body {
    values: std::collections::BTreeMap<String, Option<String>>,
}

/// An answer that is ready to be sent many times.
type Response = (StatusCode, HeaderMap, Bytes);

fn response(answer: Answer) -> Result<Response> {
    // Every server adds these headers itself.
    let own = ["content-length", "date", "connection"];
    let mut headers = HeaderMap::new();
    for (name, value) in answer.headers.into_iter().filter(|(name, _)| !own.contains(&name.as_str())) {
        headers.insert(HeaderName::try_from(name)?, HeaderValue::try_from(value)?);
    }
    Ok((StatusCode::from_u16(answer.status)?, headers, answer.body.into()))
}

/// The body of a write, and the sender that reports when it is on disk.
type PendingWrite = (Bytes, oneshot::Sender<()>);

#[derive(Default)]
struct App {
    read: Response,
    write: Response,
    committer: Option<mpsc::Sender<PendingWrite>>,
}

/// `bench serve`: serves until it is killed.
pub fn serve(file: &Path) -> Result<()> {
    let plan: Plan = serde_json::from_slice(&std::fs::read(file)?)?;
    let mut app = App { read: response(plan.read)?, ..App::default() };
    let mut router = Router::new().route("/read", get(async |State(app): State<Arc<App>>| app.read.clone()));
    if let Effort::Durable(_) = plan.effort {
        let data = File::options().create(true).append(true).open(file.with_extension("data"))?;
        let (sender, receiver) = mpsc::channel();
        thread::spawn(move || commit_all(data, &receiver));
        app.committer = Some(sender);
    }
    if let Effort::Parse(answer) | Effort::Durable(answer) = plan.effort {
        app.write = response(answer)?;
        router = router.route("/set", patch(write));
    }
    tokio::runtime::Runtime::new()?.block_on(async {
        let listener = TcpListener::bind(("127.0.0.1", plan.port)).await?;
        let listener = listener.tap_io(|stream| {
            // Without this, small answers may be delayed. If it fails, the connection is gone, and later calls report
            // that.
            let _ = stream.set_nodelay(true);
        });
        Ok(axum::serve(listener, router.with_state(Arc::new(app))).await?)
    })
}

async fn write(State(app): State<Arc<App>>, body: Bytes) -> Result<Response, StatusCode> {
    let parsed: Body = serde_json::from_slice(&body).map_err(|_| StatusCode::BAD_REQUEST)?;
    if parsed.values.is_empty() {
        return Err(StatusCode::UNPROCESSABLE_ENTITY);
    }
    if let Some(committer) = &app.committer {
        let (done, durable) = oneshot::channel();
        // Both fail if the thread has ended because it could not write.
        committer.send((body, done)).map_err(|_| StatusCode::INTERNAL_SERVER_ERROR)?;
        durable.await.map_err(|_| StatusCode::INTERNAL_SERVER_ERROR)?;
    }
    Ok(app.write.clone())
}

/// The simplest durable store: appends to a file, and one sync covers all writes that queued up meanwhile.
fn commit_all(mut file: File, receiver: &mpsc::Receiver<PendingWrite>) -> Option<()> {
    let mut batch = Vec::new();
    loop {
        batch.clear();
        let first = receiver.recv().ok()?;
        let group: Vec<PendingWrite> = std::iter::once(first).chain(receiver.try_iter()).collect();
        group.iter().for_each(|(bytes, _)| batch.extend_from_slice(bytes));
        file.write_all(&batch).and_then(|()| file.sync_data()).ok()?;
        for (_, done) in group {
            // This fails if the client has disconnected. It then needs no answer.
            let _ = done.send(());
        }
    }
}

struct Forgetful;

#[tonic::async_trait]
impl TraceService for Forgetful {
    async fn export(
        &self,
        _spans: tonic::Request<ExportTraceServiceRequest>,
    ) -> Result<tonic::Response<ExportTraceServiceResponse>, tonic::Status> {
        Ok(tonic::Response::new(ExportTraceServiceResponse::default()))
    }
}

/// `bench serve-collector`: receives OTLP over gRPC until it is killed.
pub fn serve_collector(port: u16) -> Result<()> {
    let address = SocketAddr::from(([127, 0, 0, 1], port));
    let server = Server::builder().add_service(TraceServiceServer::new(Forgetful)).serve(address);
    Ok(tokio::runtime::Runtime::new()?.block_on(server)?)
}
