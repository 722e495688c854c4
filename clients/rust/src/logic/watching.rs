//! The logic of a watch. A watch reads the events of one node, resumes there after an interruption, and restarts if it can't resume.
//!
//! A cursor is valid only at the node that issued it. So an interrupted watch first retries that node for a while. Then it restarts at
//! another node and reports `Reset`.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::calls::{Call, Settings, Verdict, checked_timeout, judge, problem_of, retry_after, with_query};
use super::events::{EventParser, RawEvent};
use super::io::{Answer, Failure, Io, Request};
use super::nodes::{AttemptError, Choice, Node, Tries};
use crate::error::Error;
use crate::{Change, Event};

/// The cursor that stands for the beginning of any node's log.
const BEGINNING: &str = "0";

pub(crate) enum WatchedKeys {
    Prefix(String),
    Key(String),
}

/// The position and the limits of a watch.
pub(crate) struct WatchState {
    id: Option<String>,
    /// The URL of the node that gave `id`. The client may not know this node.
    from: Option<String>,
    /// Whether `Start` is still to be reported.
    fresh: bool,
    /// The read timeout of the event stream. A node sends something at least every 15 seconds.
    pub(crate) silence: Duration,
    /// How long an interrupted watch may take to resume. In the first half of this time, it asks only the node that issued its cursor.
    pub(crate) timeout: Duration,
}

impl WatchState {
    pub(crate) fn resume_after(&mut self, cursor: &str) {
        let (id, from) = cursor.split_once('@').map_or((cursor, None), |(id, from)| (id, Some(from)));
        self.id = Some(id.to_owned()).filter(|id| !id.is_empty());
        self.from = from.map(str::to_owned);
        self.fresh = from.is_none() && matches!(id, "" | BEGINNING);
    }

    /// Returns the position: the id of an event, and the node that gave it.
    pub(crate) fn cursor(&self) -> Option<String> {
        let id = self.id.as_ref()?;
        Some(self.from.as_ref().map_or_else(|| id.clone(), |from| format!("{id}@{from}")))
    }

    fn is_from_another_node(&self, url: &str) -> bool {
        self.id.is_some() && self.from.as_ref().is_some_and(|from| from != url)
    }

    /// Drops the cursor: the next events do not continue the earlier ones.
    fn reset(&mut self) -> Event {
        self.resume_after("");
        Event::Reset
    }
}

/// The state of a watch, behind a lock. The application can read or change it while the watch waits for a node.
#[derive(Clone)]
pub(crate) struct SharedWatchState(Arc<Mutex<WatchState>>);

impl SharedWatchState {
    pub(crate) fn lock(&self) -> MutexGuard<'_, WatchState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub(crate) struct Watching<Body> {
    settings: Arc<Settings>,
    keys: WatchedKeys,
    pub(crate) state: SharedWatchState,
    /// The node that the watch last read from. The watch also prefers this node when it restarts.
    home: Option<Node>,
    /// The attempts to connect; they go on until a node sends an event.
    tries: Option<Tries>,
    source: Option<EventSource<Body>>,
}

/// An open connection on which a node sends events.
struct EventSource<Body> {
    node: Node,
    body: Body,
    parser: EventParser,
}

impl<Body> Watching<Body> {
    pub(crate) fn new(settings: Arc<Settings>, keys: WatchedKeys) -> Self {
        let silence = Duration::from_secs(45);
        let state = WatchState { id: None, from: None, fresh: true, silence, timeout: settings.timeout };
        let state = SharedWatchState(Arc::new(Mutex::new(state)));
        Self { settings, keys, state, home: None, tries: None, source: None }
    }

    /// Returns the next event. After an error, the next call resumes.
    pub(crate) async fn next(&mut self, io: &impl Io<Body = Body>) -> Result<Event, Error> {
        loop {
            let event = match self.source {
                None => self.connect(io).await,
                Some(_) => self.receive(io).await,
            };
            if let Some(event) = event.transpose() {
                if event.is_err() {
                    self.tries = None;
                    self.source = None;
                }
                return event;
            }
        }
    }

    /// Makes one attempt to connect, or waits for one backoff pause. Returns `Reset` if the node can't resume after the cursor.
    async fn connect(&mut self, io: &impl Io<Body = Body>) -> Result<Option<Event>, Error> {
        let node = match self.choose(io.now())? {
            Choice::Ask(node) => node,
            Choice::Pause(pause) => {
                io.sleep(pause).await;
                return Ok(None);
            }
        };
        let (error, later) = match io.open(self.request(node, io.now())).await {
            Ok((answer, Some(body))) if answer.status == 200 => return self.opened(node, &answer, body),
            Ok((answer, _)) if answer.status == 410 => return Ok(Some(self.state.lock().reset())),
            Ok((answer, _)) => {
                let problem = problem_of(self.settings.nodes.url(node), &answer);
                if judge(&answer, &problem, false) == Verdict::Refused {
                    return Err(problem.into());
                }
                (AttemptError::Problem(problem), retry_after(&answer))
            }
            Err(failure) => (AttemptError::Failure(failure), Duration::ZERO),
        };
        self.settings.nodes.failed(node, io.now(), later, false);
        self.failed(node, error, io.now(), later);
        Ok(None)
    }

    /// Chooses the node to ask: only the node that issued the cursor in the first half of the timeout, and then any node.
    fn choose(&mut self, now: Instant) -> Result<Choice, Error> {
        let timeout = checked_timeout(self.state.lock().timeout)?;
        let own = self.own_node().filter(|_| self.state.lock().id.is_some());
        let settings = self.settings.clone();
        let tries = self.tries(now);
        let others_from = tries.deadline - timeout / 2;
        let alone = settings.nodes.urls().len() == 1;
        tries.pinned = own.filter(|_| now < others_from || alone);
        match tries.next(&settings.nodes, now).ok_or_else(|| tries.error(&settings.nodes))? {
            Choice::Pause(pause) if tries.pinned.is_some() && !alone => Ok(Choice::Pause(pause.min(others_from - now))),
            choice => Ok(choice),
        }
    }

    fn own_node(&self) -> Option<Node> {
        self.settings.nodes.find(self.state.lock().from.as_deref()?)
    }

    fn tries(&mut self, now: Instant) -> &mut Tries {
        let home = self.own_node().or(self.home);
        self.tries.get_or_insert_with(|| Tries::new(home, now + self.state.lock().timeout, false))
    }

    fn failed(&mut self, node: Node, error: AttemptError, now: Instant, later: Duration) {
        let jitter = (self.settings.jitter)();
        self.tries(now).failed(node, error, now, later, jitter);
    }

    fn request(&mut self, node: Node, now: Instant) -> Request {
        let deadline = self.tries(now).deadline;
        let keys = match &self.keys {
            WatchedKeys::Prefix(prefix) => (!prefix.is_empty()).then(|| ("prefix", prefix.clone())),
            WatchedKeys::Key(key) => Some(("key", key.clone())),
        };
        let state = self.state.lock();
        let after = state.id.clone().filter(|_| !state.is_from_another_node(self.settings.nodes.url(node)));
        let mut call = Call::get(with_query("/watch", keys.into_iter().chain(after.map(|id| ("after", id)))));
        call.headers.push(("accept", "text/event-stream".to_owned()));
        call.request(&self.settings, node, now, deadline)
    }

    fn opened(&mut self, node: Node, answer: &Answer, body: Body) -> Result<Option<Event>, Error> {
        let url = self.settings.nodes.url(node);
        if !answer.header("content-type").is_some_and(|text| text.starts_with("text/event-stream")) {
            return Err(Error::BadAnswer(format!("{url} does not send events")));
        }
        self.settings.nodes.works(node, false);
        self.home = Some(node);
        self.source = Some(EventSource { node, body, parser: EventParser::default() });
        let mut state = self.state.lock();
        Ok(state.is_from_another_node(url).then(|| state.reset()))
    }

    /// Returns the next event that must be reported, or `None` when the connection breaks or the node closes it.
    async fn receive(&mut self, io: &impl Io<Body = Body>) -> Result<Option<Event>, Error> {
        let Some(source) = &mut self.source else { return Ok(None) };
        let node = source.node;
        loop {
            let Some(raw) = source.parser.next()? else {
                let silence = self.state.lock().silence;
                let Some(piece) = io.receive(&mut source.body, silence).await else { break };
                source.parser.feed(&piece);
                continue;
            };
            self.tries = None;
            if raw.name == "closed" {
                break;
            }
            if raw.name == "reset" {
                self.source = None;
                return Ok(Some(self.state.lock().reset()));
            }
            if let Some(event) = advance(&mut self.state.lock(), &raw, self.settings.nodes.url(node))? {
                return Ok(Some(event));
            }
        }
        // This counts as a failed attempt, so that a pause precedes the next request.
        self.source = None;
        self.failed(
            node,
            AttemptError::Failure(Failure::bad_answer("the watch was interrupted")),
            io.now(),
            Duration::ZERO,
        );
        Ok(None)
    }
}

/// Moves the cursor to an event of the node at `url`, and returns the event if it must be reported.
fn advance(state: &mut WatchState, raw: &RawEvent, url: &str) -> Result<Option<Event>, Error> {
    let mut move_cursor = || {
        let id = raw.id.as_ref().ok_or_else(|| Error::BadAnswer(format!("an event of {url} has no id")))?;
        state.id = Some(id.clone());
        state.from = Some(url.to_owned());
        Ok(format!("{id}@{url}"))
    };
    match raw.name.as_str() {
        "start" => {
            let Start { context } = data(raw)?;
            let cursor = move_cursor()?;
            Ok(std::mem::take(&mut state.fresh).then_some(Event::Start { cursor, context }))
        }
        "change" => {
            let change: Change = data(raw)?;
            Ok(Some(Event::Change(Change { cursor: move_cursor()?, ..change })))
        }
        "cursor" => move_cursor().map(|_| None),
        // Later versions may send other events.
        _ => Ok(None),
    }
}

#[derive(Deserialize)]
struct Start {
    context: String,
}

fn data<T: DeserializeOwned>(raw: &RawEvent) -> Result<T, Error> {
    serde_json::from_str(&raw.data).map_err(|error| Error::BadAnswer(format!("an event: {error}")))
}
