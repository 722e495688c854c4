//! The logic of a watch: it follows one node, resumes there, and starts anew if it can't resume.
//!
//! A cursor is valid only at the node that gave it. So an interrupted watch first asks this node again for a while.
//! Then it starts anew at another one and reports `Reset`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::calls::{Call, Settings, Verdict, checked_timeout, judge, problem_of, retry_after};
use super::errands::with_query;
use super::events::{EventParser, RawEvent};
use super::nodes::{Choice, Node, Tries, Why};
use super::steps::{Answer, Failure, Outcome, Request};
use crate::error::Error;
use crate::{Change, Event};

/// The cursor that stands for the beginning of any node's log.
const BEGINNING: &str = "0";

pub(crate) enum Step {
    /// Send a request. Read the head of a good answer, or the whole of any other.
    Open(Request),
    /// Read on in the answer that was opened last, for at most this long.
    Receive(Duration),
    Pause(Duration),
    Tell(Event),
}

pub(crate) enum Came {
    Opened(Outcome),
    /// Received bytes; `None` when the answer ended or broke off.
    Piece(Option<Vec<u8>>),
}

pub(crate) enum WatchedKeys {
    Prefix(String),
    Key(String),
}

pub(crate) struct Watching {
    settings: Arc<Settings>,
    keys: WatchedKeys,
    id: Option<String>,
    /// The URL of the node that gave `id`. The client may not know this node.
    from: Option<String>,
    /// How long the node may send nothing; it sends something every 15 seconds.
    pub(crate) silence: Duration,
    /// How long an interrupted watch may take to resume. In the first half, it asks only its own node.
    pub(crate) timeout: Duration,
    /// Whether `Start` is still to be reported.
    fresh: bool,
    /// The node that the watch followed last, where it also starts anew.
    home: Option<Node>,
    /// Whether `Reset` is still to be reported.
    is_reset: bool,
    tries: Option<Tries>,
    asked: Node,
    reading: Option<Reading>,
}

struct Reading {
    parser: EventParser,
    has_spoken: bool,
    has_ended: bool,
}

impl Watching {
    pub(crate) fn new(settings: Arc<Settings>, keys: WatchedKeys) -> Self {
        let timeout = settings.timeout;
        Self {
            settings,
            keys,
            id: None,
            from: None,
            silence: Duration::from_secs(45),
            timeout,
            fresh: true,
            home: None,
            is_reset: false,
            tries: None,
            asked: 0,
            reading: None,
        }
    }

    pub(crate) fn goes_on_behind(&mut self, cursor: &str) {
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

    /// Takes the result of the last step and returns the next one. After an error, the next call resumes.
    pub(crate) fn step(&mut self, now: Instant, came: Option<Came>) -> Result<Step, Error> {
        let step = self.take(now, came).and_then(|()| self.next(now));
        if step.is_err() {
            self.tries = None;
            self.reading = None;
        }
        step
    }

    fn take(&mut self, now: Instant, came: Option<Came>) -> Result<(), Error> {
        match (came, &mut self.reading) {
            (Some(Came::Opened(Ok(answer))), _) if answer.status == 200 => self.opened(&answer),
            (Some(Came::Opened(Ok(answer))), _) if answer.status == 410 => {
                self.reset();
                Ok(())
            }
            (Some(Came::Opened(outcome)), _) => self.refused(now, outcome),
            (Some(Came::Piece(Some(piece))), Some(reading)) => {
                reading.parser.feed(&piece);
                Ok(())
            }
            (Some(Came::Piece(None)), Some(reading)) => {
                reading.has_ended = true;
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn next(&mut self, now: Instant) -> Result<Step, Error> {
        loop {
            if std::mem::take(&mut self.is_reset) {
                return Ok(Step::Tell(Event::Reset));
            }
            let Some(reading) = &mut self.reading else {
                return self.ask(now);
            };
            match reading.parser.next()? {
                Some(raw) => {
                    reading.has_spoken = true;
                    if let Some(event) = self.taken(now, &raw)? {
                        return Ok(Step::Tell(event));
                    }
                }
                None if reading.has_ended => self.broke_off(now),
                None => return Ok(Step::Receive(self.silence)),
            }
        }
    }

    /// Chooses the node to ask: first the watch's own node, after a while any.
    fn ask(&mut self, now: Instant) -> Result<Step, Error> {
        checked_timeout(self.timeout)?;
        let own = self.from.as_deref().and_then(|from| self.settings.nodes.find(from));
        let mut tries = self.tries.take().unwrap_or_else(|| Tries::new(own.or(self.home), now + self.timeout, false));
        let others_from = tries.deadline - self.timeout / 2;
        let alone = self.settings.nodes.urls().len() == 1;
        tries.pinned = own.filter(|_| self.id.is_some() && (now < others_from || alone));
        let choice = tries.next(&self.settings.nodes, now);
        let step = match choice {
            Choice::Nobody => return Err(tries.error(&self.settings.nodes)),
            Choice::Pause(pause) if tries.pinned.is_some() && !alone => Step::Pause(pause.min(others_from - now)),
            Choice::Pause(pause) => Step::Pause(pause),
            Choice::Ask(node) => {
                self.asked = node;
                Step::Open(self.request(node, now, tries.deadline))
            }
        };
        self.tries = Some(tries);
        Ok(step)
    }

    fn request(&self, node: Node, now: Instant, deadline: Instant) -> Request {
        let is_from = self.from.as_deref().is_none_or(|from| from == self.settings.nodes.url(node));
        let keys = match &self.keys {
            WatchedKeys::Prefix(prefix) => (!prefix.is_empty()).then(|| ("prefix", prefix.clone())),
            WatchedKeys::Key(key) => Some(("key", key.clone())),
        };
        let after = self.id.clone().filter(|_| is_from).map(|id| ("after", id));
        let mut call = Call::get(with_query("/watch", keys.into_iter().chain(after)));
        call.headers.push(("accept", "text/event-stream".to_owned()));
        call.request(&self.settings, node, now, deadline)
    }

    fn opened(&mut self, answer: &Answer) -> Result<(), Error> {
        let url = self.settings.nodes.url(self.asked).to_owned();
        if !answer.header("content-type").is_some_and(|text| text.starts_with("text/event-stream")) {
            return Err(Error::BadAnswer(format!("{url} does not send events")));
        }
        self.settings.nodes.works(self.asked, false);
        self.home = Some(self.asked);
        if self.id.is_some() && self.from.as_ref().is_some_and(|from| *from != url) {
            self.reset();
        }
        self.reading = Some(Reading { parser: EventParser::default(), has_spoken: false, has_ended: false });
        Ok(())
    }

    fn refused(&mut self, now: Instant, outcome: Outcome) -> Result<(), Error> {
        let node = self.asked;
        let (why, later) = match outcome {
            Err(failure) => (Why::Failure(failure), Duration::ZERO),
            Ok(answer) => {
                let problem = problem_of(self.settings.nodes.url(node), &answer);
                if judge(&answer, &problem, false) == Verdict::Refused {
                    return Err(problem.into());
                }
                (Why::Problem(problem), retry_after(&answer))
            }
        };
        self.settings.nodes.failed(node, now, later, false);
        self.failed(now, why, later);
        Ok(())
    }

    fn failed(&mut self, now: Instant, why: Why, later: Duration) {
        let own = self.from.as_deref().and_then(|from| self.settings.nodes.find(from));
        let begin = || Tries::new(own.or(self.home), now + self.timeout, false);
        self.tries.get_or_insert_with(begin).failed(self.asked, why, now, later, (self.settings.jitter)());
    }

    /// Drops the cursor: the next events do not continue the earlier ones.
    fn reset(&mut self) {
        self.id = None;
        self.from = None;
        self.fresh = true;
        self.is_reset = true;
    }

    /// Handles a connection that broke or that the node closed. A pause precedes the next request.
    fn broke_off(&mut self, now: Instant) {
        if self.reading.take().is_some_and(|reading| reading.has_spoken) {
            self.tries = None;
        }
        let failure = Failure { sent: true, silent: false, reason: "the watch broke off".to_owned(), cause: None };
        self.failed(now, Why::Failure(failure), Duration::ZERO);
    }

    /// Moves the cursor to an event, and returns the event if it must be reported.
    fn taken(&mut self, now: Instant, raw: &RawEvent) -> Result<Option<Event>, Error> {
        match raw.name.as_str() {
            "reset" => {
                self.reading = None;
                self.tries = None;
                self.reset();
                Ok(None)
            }
            "closed" => {
                self.broke_off(now);
                Ok(None)
            }
            "start" => {
                let Start { context } = data(raw)?;
                let cursor = self.goes_on(raw)?;
                let was_fresh = std::mem::take(&mut self.fresh);
                Ok(was_fresh.then_some(Event::Start { cursor, context }))
            }
            "change" => {
                let change: Change = data(raw)?;
                let cursor = self.goes_on(raw)?;
                Ok(Some(Event::Change(Change { cursor, ..change })))
            }
            "cursor" => self.goes_on(raw).map(|_| None),
            // Later versions may send other events.
            _ => Ok(None),
        }
    }

    fn goes_on(&mut self, raw: &RawEvent) -> Result<String, Error> {
        let url = self.settings.nodes.url(self.asked);
        let id = raw.id.as_ref().ok_or_else(|| Error::BadAnswer(format!("an event of {url} has no id")))?;
        self.id = Some(id.clone());
        self.from = Some(url.to_owned());
        Ok(format!("{id}@{url}"))
    }
}

#[derive(Deserialize)]
struct Start {
    context: String,
}

fn data<T: DeserializeOwned>(raw: &RawEvent) -> Result<T, Error> {
    serde_json::from_str(&raw.data).map_err(|error| Error::BadAnswer(format!("an event: {error}")))
}
