//! Records the history of a test for [`causeway_checker`]: what clients saw, which faults happened, and what the nodes
//! held at the end.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::BufWriter;
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use causeway_checker::Report;
use causeway_checker::history::{
    Call, Context, Detail, Dot, Event, Final, Key, Micros, NodeEvent, NodeId, Origin, Outcome, Refusal, Request, Shown,
    State, Value, What,
};
use causeway_protocol::causality::{self, VersionVector};
use causeway_protocol::format::context;
use parking_lot::Mutex;
use serde_json::Value as Json;

use crate::api::{Answer, Api, send};
use crate::{build_directory, until};

/// Records events with the time of one clock.
pub struct Recorder {
    began: Instant,
    events: Mutex<Vec<Event>>,
    values: AtomicU64,
}

/// A causal context: the token for requests, and its content for the checker.
#[derive(Clone, Debug)]
pub struct Carried {
    pub token: String,
    pub context: Arc<Context>,
}

impl Recorder {
    pub fn new() -> Arc<Self> {
        Arc::new(Self { began: Instant::now(), events: Mutex::default(), values: AtomicU64::new(1) })
    }

    pub fn now(&self) -> Micros {
        self.began.elapsed().as_micros() as Micros
    }

    /// Returns a new value, which no other write has.
    pub fn value(&self) -> Value {
        self.values.fetch_add(1, Ordering::Relaxed)
    }

    /// Records that a node is about to go down ([`What::Down`]) or is up again ([`What::Up`]).
    pub fn node(&self, node: NodeId, what: What) {
        self.push(|at| Event::Node(NodeEvent { at, node, what }));
    }

    /// Records a request that has just ended.
    pub fn request(&self, sent: Sent, outcome: Outcome) {
        let Sent { session, node, start, context, call } = sent;
        self.push(|end| Event::Request(Request { session, node, start, end, context, call, outcome }));
    }

    /// Reads the time under the lock, so that events are ordered by time.
    fn push(&self, event: impl FnOnce(Micros) -> Event) {
        let mut events = self.events.lock();
        let event = event(self.now());
        events.push(event);
    }

    pub fn event_count(&self) -> usize {
        self.events.lock().len()
    }

    /// Waits until all nodes hold the same data and have nothing to send, then records their final states.
    pub async fn finals(&self, nodes: &[(NodeId, Api)]) {
        let equal = async || {
            let mut finals = Vec::new();
            for (node, api) in nodes {
                finals.push(at_rest(*node, api).await?);
            }
            finals.iter().all(|other| other.vector == finals[0].vector).then_some(finals)
        };
        let describe = async || {
            let mut text = String::new();
            for (node, api) in nodes {
                text += &format!("node{node}: {}\n", api.status().await);
            }
            format!("the nodes don't come to rest:\n{text}the history is in {}", self.save("at-rest").display())
        };
        for last in until(equal, describe).await {
            self.push(|_| Event::Final(last));
        }
    }

    /// Returns how often each outcome occurred.
    pub fn outcomes(&self) -> BTreeMap<String, usize> {
        let mut counts = BTreeMap::new();
        for event in self.events.lock().iter() {
            let Event::Request(request) = event else { continue };
            let name = match &request.outcome {
                Outcome::Read { .. } => "read".to_owned(),
                Outcome::Written { .. } | Outcome::Repeated { .. } => "written".to_owned(),
                Outcome::Refused { refusal } => format!("{refusal:?}"),
                Outcome::Unknown | Outcome::Lost => "unknown".to_owned(),
            };
            *counts.entry(name).or_default() += 1;
        }
        counts
    }

    /// Returns the acknowledged writes: dot → key → value, `None` for a delete.
    pub fn written(&self) -> BTreeMap<causality::Dot, BTreeMap<String, Option<String>>> {
        let mut written = BTreeMap::new();
        for event in self.events.lock().iter() {
            let Event::Request(Request { call, outcome: Outcome::Written { dot, .. }, .. }) = event else { continue };
            let Call::Write { value, keys, deletes, .. } = call else { continue };
            let values = keys.iter().map(|key| (key.to_string(), Some(value.to_string())));
            let values = values.chain(deletes.iter().map(|key| (key.to_string(), None)));
            let Origin { node, incarnation } = dot.origin;
            let origin = causality::Origin::new(causality::NodeId(node), causality::Incarnation(incarnation));
            written.insert(origin.dot(dot.counter), values.collect());
        }
        written
    }

    pub fn report(&self) -> Report {
        causeway_checker::check(&self.events.lock())
    }

    /// Panics if the history violates a guarantee. The message names the file with the history.
    pub fn judge(&self, name: &str) {
        eprintln!("{name}: {:?}", self.outcomes());
        let report = self.report();
        eprintln!("{name}: checked {:?}", report.checked);
        if report.violations.is_empty() {
            return;
        }
        let path = self.save(name);
        let told: Vec<String> = report.violations.iter().map(|violation| format!("{violation:?}")).collect();
        panic!("{} violations; the history is in {}\n{}", told.len(), path.display(), told.join("\n"));
    }

    /// Saves the history to a file and returns its path.
    pub fn save(&self, name: &str) -> PathBuf {
        let directory = build_directory().with_file_name("tmp");
        fs::create_dir_all(&directory).unwrap();
        let path = directory.join(format!("history-{name}-{}.jsonl", std::process::id()));
        let events = self.events.lock();
        causeway_checker::history::write(&events, BufWriter::new(File::create(&path).unwrap())).unwrap();
        path
    }
}

/// A request without an answer yet.
pub struct Sent {
    pub session: u32,
    pub node: NodeId,
    pub start: Micros,
    pub context: Option<Arc<Context>>,
    pub call: Call,
}

/// Returns what a node holds. Returns `None` if its state changed during the reads or a peer still lacks ops.
async fn at_rest(node: NodeId, api: &Api) -> Option<Final> {
    let status = api.status().await;
    // Ignore peers that never answered: they don't belong to the test.
    let mut peers = status["peers"].as_array().unwrap().iter().filter(|peer| !peer["node"].is_null());
    if peers.any(|peer| peer["ops_to_ship"] != 0) {
        return None;
    }
    let ancestry = status["ancestry"].as_object().unwrap().iter();
    let ancestry = ancestry.map(|(origin, parents)| {
        let parents = parents.as_array().unwrap().iter().map(|parent| dot(parent.as_str().unwrap()));
        // The parser reads dots, not origins, so make a dot of it.
        (dot(&format!("{origin}.1")).origin, parents.collect())
    });
    let (keys, context) = all_keys(api).await?;
    let vector = context.wait.clone();
    (vector == vector_of(&status["vector"])).then(|| Final { node, vector, ancestry: ancestry.collect(), keys })
}

fn vector_of(status: &Json) -> Vec<Dot> {
    let entries = status.as_object().unwrap().iter().map(|(origin, counter)| dot(&format!("{origin}.{counter}")));
    let mut vector: Vec<Dot> = entries.collect();
    vector.sort();
    vector
}

/// Returns each key with all its siblings, and their context; `None` if the state changed during the reads.
async fn all_keys(api: &Api) -> Option<(BTreeMap<Key, Vec<Shown>>, Arc<Context>)> {
    let (mut keys, mut after) = (Vec::new(), String::new());
    let mut contexts = Vec::new();
    loop {
        let page = api.get(&format!("/keys?limit=50&after={after}")).await;
        contexts.push(page.context());
        let page = page.json();
        keys.extend(page["keys"].as_array().unwrap().iter().map(|key| key["key"].as_str().unwrap().to_owned()));
        match page["next"].as_str() {
            Some(next) => next.clone_into(&mut after),
            None => break,
        }
    }
    if keys.is_empty() {
        return Some((BTreeMap::new(), carried(&contexts[0]).context));
    }
    let answer = send(api.read_many("?resolve=all", &keys)).await.unwrap();
    let context = answer.header("causal-context").unwrap();
    if contexts.iter().any(|other| other != context) {
        return None;
    }
    let shown = answer.json()["keys"].as_array().unwrap().iter().map(listed).collect::<Vec<_>>();
    assert_eq!(shown.len(), keys.len(), "something was left out");
    let shown = keys.into_iter().map(Key::from).zip(shown.into_iter().map(|state| state.shown));
    Some((shown.collect(), carried(context).context))
}

/// Decodes a token that a node returned.
pub fn carried(token: &str) -> Carried {
    let decoded = context::decode(token).unwrap_or_else(|error| panic!("a node gave {token}: {error}"));
    let context = Context {
        wait: vector(&decoded.wait),
        seen: vector(&decoded.seen.vector),
        dots: decoded.seen.dots.iter().copied().map(dot_of).collect(),
        chars: token.len(),
    };
    Carried { token: token.to_owned(), context: Arc::new(context) }
}

fn vector(vector: &VersionVector) -> Vec<Dot> {
    vector.entries().map(dot_of).collect()
}

fn dot_of(dot: causality::Dot) -> Dot {
    let origin = Origin { node: dot.origin.node.0, incarnation: dot.origin.incarnation.0 };
    Dot { origin, counter: dot.counter }
}

fn dot(text: &str) -> Dot {
    dot_of(causality::Dot::from_str(text).unwrap())
}

/// Returns the siblings that `resolve=all` lists, in their order of arrival.
fn listed(key: &Json) -> State {
    assert!(key["left_out"].is_null(), "something was left out: {key}");
    let siblings = key["siblings"].as_array().unwrap().iter().rev();
    let shown: Vec<Shown> = siblings
        .map(|sibling| {
            let at = humantime::parse_rfc3339(sibling["written_at"].as_str().unwrap()).unwrap();
            let written_at = at.duration_since(std::time::UNIX_EPOCH).unwrap().as_millis() as u64;
            let dot = dot(sibling["dot"].as_str().unwrap());
            let detail = Detail { dot, written_at, arrival: sibling["arrival"].as_u64().unwrap() };
            Shown { value: sibling["value"].as_str().and_then(number), detail: Some(detail) }
        })
        .collect();
    State { siblings: shown.len(), shown }
}

/// Parses a value; `None` if no write of the test can have written it.
fn number(text: &str) -> Option<Value> {
    text.parse().ok()
}

/// The state that a plain read shows: one value and the number of siblings.
fn plain(value: Option<&str>, siblings: usize) -> State {
    State { siblings, shown: value.map(|text| Shown { value: number(text), detail: None }).into_iter().collect() }
}

pub(crate) fn one_read(answer: &Answer, all: bool) -> (Outcome, Option<Carried>) {
    let state = match answer.status {
        404 if answer.body == "key not found" => plain(None, 0),
        200 if all => listed(&answer.json()),
        200 => plain(Some(&answer.body), answer.header("causeway-siblings").unwrap().parse().unwrap()),
        _ => return (refused(answer), None),
    };
    if all {
        assert_eq!(answer.header("causeway-siblings"), Some(state.siblings.to_string().as_str()), "{}", answer.body);
    }
    read(answer, vec![state])
}

/// Interprets an answer to `POST /read` with these keys.
pub(crate) fn many_read(answer: &Answer, keys: &[Key], all: bool) -> (Outcome, Option<Carried>) {
    if answer.status != 200 {
        return (refused(answer), None);
    }
    let body = answer.json();
    assert!(body["left_out"].is_null(), "something was left out: {body}");
    let state = |(index, key): (usize, &Key)| {
        if all {
            assert_eq!(body["keys"][index]["key"], **key);
            return listed(&body["keys"][index]);
        }
        let value = body["values"][&**key].as_str();
        let siblings = body["siblings"][&**key].as_u64().unwrap_or(value.is_some().into());
        plain(value, siblings as usize)
    };
    read(answer, keys.iter().enumerate().map(state).collect())
}

fn read(answer: &Answer, states: Vec<State>) -> (Outcome, Option<Carried>) {
    let carried = carried(answer.header("causal-context").unwrap());
    (Outcome::Read { states, context: carried.context.clone() }, Some(carried))
}

pub fn written(answer: &Answer) -> (Outcome, Option<Carried>) {
    if answer.status != 200 {
        return (refused(answer), None);
    }
    let carried = carried(answer.header("causal-context").unwrap());
    let dot = dot(&answer.dot());
    (Outcome::Written { dot, context: carried.context.clone() }, Some(carried))
}

fn refused(answer: &Answer) -> Outcome {
    let problem = answer.json();
    let refusal = match problem["type"].as_str().and_then(|kind| kind.strip_prefix("/problems/")) {
        Some("context-not-reached") => Refusal::ContextNotReached,
        Some("too-many-siblings") => Refusal::TooManySiblings,
        Some("read-only" | "too-many-incarnations") => Refusal::ReadOnly,
        Some("overloaded" | "insufficient-storage") => Refusal::Overloaded,
        Some("storage-unreadable") => Refusal::Unreadable,
        Some("outcome-unknown" | "stopping") => return Outcome::Unknown,
        _ => {
            eprintln!("an answer that is never right: {} {}", answer.status, answer.body);
            Refusal::Other
        }
    };
    Outcome::Refused { refusal }
}

/// Interprets a request without an answer.
pub fn unanswered(error: &reqwest::Error) -> Outcome {
    // Without a connection, nothing was sent. After any other error, the node may have received the request.
    if error.is_connect() { Outcome::Refused { refusal: Refusal::Unreachable } } else { Outcome::Unknown }
}
