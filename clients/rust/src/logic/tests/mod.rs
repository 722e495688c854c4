//! Tests of the logic alone, with a simulated clock.
#![allow(clippy::unwrap_used)]

use std::cell::RefCell;
use std::future::pending;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::FutureExt;
use serde_json::{Value, json};

use super::calls::Settings;
use super::io::{Answer, Failure, Io, Outcome, Request};
use super::nodes::Nodes;
use super::operations::{Operation, SessionState};
use crate::{Error, ProblemKind, Siblings, Values, WriteOptions, Written};

mod contexts;
mod following;
mod merging;
mod parsing;
mod tries;

const A: &str = "http://a";
const B: &str = "http://b";
const C: &str = "http://c";

/// An action of the node that the client asks.
enum Action {
    Answers(Outcome),
    /// Begins a stream of events.
    Opens,
    Sends(String),
    Ends,
}

/// Nodes that act as a list says. After its end, they are silent. Time passes only in pauses.
struct Script<'a> {
    world: RefCell<&'a mut World>,
    actions: RefCell<Box<dyn Iterator<Item = Action>>>,
}

impl<'a> Script<'a> {
    fn new(world: &'a mut World, actions: impl IntoIterator<Item = Action> + 'static) -> Self {
        Self { world: RefCell::new(world), actions: RefCell::new(Box::new(actions.into_iter())) }
    }

    async fn next(&self) -> Action {
        let Some(action) = self.actions.borrow_mut().next() else { return pending().await };
        action
    }
}

impl Io for Script<'_> {
    type Body = ();

    fn now(&self) -> Instant {
        self.world.borrow().now
    }

    async fn sleep(&self, pause: Duration) {
        assert!(!pause.is_zero());
        self.world.borrow_mut().now += pause;
    }

    async fn send(&self, request: Request) -> Outcome {
        self.open(request).await.map(|(answer, _)| answer)
    }

    async fn open(&self, request: Request) -> Result<(Answer, Option<()>), Failure> {
        let action = self.next().await;
        self.world.borrow_mut().record(request);
        match action {
            Action::Answers(outcome) => Ok((outcome?, None)),
            Action::Opens => Ok((answer(200, &[("content-type", "text/event-stream")], ""), Some(()))),
            _ => panic!("nothing is open"),
        }
    }

    async fn receive(&self, (): &mut (), within: Duration) -> Option<Bytes> {
        assert_eq!(within, Duration::from_secs(45));
        match self.next().await {
            Action::Sends(text) => Some(text.into()),
            Action::Ends => None,
            _ => panic!("something is open"),
        }
    }
}

/// A client, its clock, and the requests that it made.
struct World {
    settings: Arc<Settings>,
    began: Instant,
    now: Instant,
    requests: Vec<Request>,
    /// The nodes that were asked, each with the time in milliseconds.
    asked: Vec<(String, u64)>,
}

impl World {
    fn new() -> Self {
        Self::of(&[A, B, C])
    }

    fn of(urls: &[&str]) -> Self {
        let settings = Settings {
            nodes: Nodes::new(urls).unwrap(),
            token: None,
            timeout: Duration::from_secs(10),
            attempt_timeout: Duration::from_secs(3),
            wait: Duration::from_secs(2),
            jitter: || 1.0,
        };
        let now = Instant::now();
        Self { settings: Arc::new(settings), began: now, now, requests: Vec::new(), asked: Vec::new() }
    }

    /// Runs an operation. It must use all answers, unless they never end.
    fn run<T>(
        &mut self,
        session: &mut SessionState,
        timeout: Option<u64>,
        answers: impl IntoIterator<Item = Outcome> + 'static,
        run: impl AsyncFnOnce(&mut Operation<'_, Script<'_>>) -> T,
    ) -> T {
        let settings = self.settings.clone();
        let script = Script::new(self, answers.into_iter().map(Action::Answers));
        let mut operation = Operation::begin(&settings, &script, session, timeout.map(Duration::from_secs)).unwrap();
        let result = run(&mut operation).now_or_never().expect("more answers were asked for");
        assert!(matches!(script.actions.borrow().size_hint().1, Some(0) | None), "not all answers were asked for");
        result
    }

    fn write(&mut self, session: &mut SessionState, answers: Vec<Outcome>) -> Result<Written, Error> {
        self.write_with(session, WriteOptions::new(), None, answers)
    }

    fn write_with(
        &mut self,
        session: &mut SessionState,
        options: WriteOptions,
        timeout: Option<u64>,
        answers: impl IntoIterator<Item = Outcome> + 'static,
    ) -> Result<Written, Error> {
        self.run(session, timeout, answers, async |it| it.write(Values::new().set("k", "v"), &options).await)
    }

    fn read(&mut self, session: &mut SessionState, answers: Vec<Outcome>) -> Result<Siblings, Error> {
        let found = self.run(session, None, answers, async |it| it.read(vec!["k".to_owned()]).await);
        found.map(|mut found| found.remove("k").unwrap())
    }

    fn record(&mut self, request: Request) {
        let after = u64::try_from((self.now - self.began).as_millis()).unwrap();
        self.asked.push((request.url[..A.len()].to_owned(), after));
        self.requests.push(request);
    }

    fn who(&self) -> Vec<&str> {
        self.asked.iter().map(|(node, _)| node.as_str()).collect()
    }

    /// Returns this header of each request.
    fn headers(&self, name: &str) -> Vec<Option<&str>> {
        self.requests.iter().map(|request| header(request, name)).collect()
    }

    fn when(&self) -> Vec<(&str, u64)> {
        self.asked.iter().map(|(node, after)| (node.as_str(), *after)).collect()
    }
}

fn new_session() -> SessionState {
    SessionState::default()
}

fn seen(context: &str) -> SessionState {
    SessionState { context: Some(context.to_owned()), home: None }
}

fn header<'a>(request: &'a Request, name: &str) -> Option<&'a str> {
    request.headers.iter().find(|(known, _)| *known == name).map(|(_, text)| text.as_str())
}

fn answer(status: u16, headers: &[(&str, &str)], body: &str) -> Answer {
    let headers = headers.iter().map(|(name, text)| ((*name).to_owned(), (*text).to_owned())).collect();
    Answer { status, headers, body: body.as_bytes().to_vec() }
}

fn done() -> Outcome {
    let body = r#"{"dot":"0.00c0ffee00c0ffee.1","context":"after","durable_on":[0]}"#;
    Ok(answer(200, &[("causal-context", "after")], body))
}

/// The siblings of the key `k`.
fn found(values: &[&str]) -> Outcome {
    let sibling = |value: &&str| {
        let written_at = "2026-11-24T14:08:11.532Z";
        json!({"value": value, "dot": "0.00c0ffee00c0ffee.1", "node": 0, "written_at": written_at, "arrival": 1})
    };
    let siblings: Vec<Value> = values.iter().map(sibling).collect();
    let context = format!("seen-{}", values.len());
    let body = json!({"keys": [{"key": "k", "siblings": siblings}], "context": context}).to_string();
    Ok(answer(200, &[("causal-context", &context)], &body))
}

fn no_connection() -> Outcome {
    Err(Failure { sent: false, silent: false, reason: "refused".to_owned(), cause: None })
}

fn lost() -> Outcome {
    Err(Failure { sent: true, silent: false, reason: "reset".to_owned(), cause: None })
}

fn no(kind: &str, status: u16) -> Outcome {
    no_with(kind, status, json!({}))
}

/// A refusal whose problem has more members.
fn no_with(kind: &str, status: u16, mut members: Value) -> Outcome {
    members["type"] = format!("/problems/{kind}").into();
    Ok(answer(status, &[("content-type", "application/problem+json")], &members.to_string()))
}

/// A refusal of a node that lacks the context.
fn lacks(obtainable: bool) -> Outcome {
    no_with("context-not-reached", 503, json!({"lacking": [{"origin": "0.1", "wanted": 1, "obtainable": obtainable}]}))
}

/// A refusal with `Retry-After`.
fn no_until(kind: &str, status: u16, seconds: &str) -> Outcome {
    let mut outcome = no(kind, status)?;
    outcome.headers.insert("retry-after".to_owned(), seconds.to_owned());
    Ok(outcome)
}
