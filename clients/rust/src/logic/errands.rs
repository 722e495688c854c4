//! Errands, the operations of a session: each makes one or more calls and updates the causal context.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use reqwest::Url;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::json;

use super::calls::{Call, Calling, Next, Settings, Write, checked_header};
use super::seen::{Answered, Seen, with_context};
use super::steps::{Answer, Outcome, Request};
use crate::error::{Error, ProblemKind};
use crate::{BinarySiblings, Siblings, Values, WriteOptions, Written};

/// The status of a write that fewer nodes have on disk than were asked for.
pub(crate) const NOT_ENOUGH: u16 = 202;

pub(crate) enum Turn<T> {
    Ask(Asked),
    Done(T),
}

#[derive(Clone)]
pub(crate) struct Asked {
    call: Call,
    /// How long the node may wait for the context or for other nodes; `None` means the client's default.
    wait: Option<Duration>,
    must_wait: bool,
}

impl Asked {
    fn new(call: Call) -> Self {
        Self { call, wait: None, must_wait: false }
    }

    fn write(mut call: Call, options: &WriteOptions) -> Self {
        let acks = options.acks.map(|acks| ("acks", acks.text()));
        let replaces = options.replaces.map(|replaces| ("replaces", replaces.text().to_owned()));
        call.path = with_query(&call.path, acks.into_iter().chain(replaces));
        Self { call, wait: options.wait, must_wait: options.acks.is_some() }
    }
}

/// An operation of one or more calls.
pub(crate) trait Errand {
    type Output;
    type Error: From<Error>;

    fn next(&mut self) -> Result<Turn<Self::Output>, Error>;

    fn take(&mut self, answer: Answer) -> Result<(), Self::Error>;

    /// Handles a failed call: `Ok` continues the errand. `in_time` says that there is time for another call.
    fn failed(&mut self, error: Error, _in_time: bool) -> Result<(), Error> {
        Err(error)
    }
}

pub(crate) enum Step<T> {
    Send(Request),
    Pause(Duration),
    Done(T),
}

pub(crate) struct Run<'a, E> {
    settings: Arc<Settings>,
    seen: &'a mut Seen,
    errand: E,
    deadline: Instant,
    calling: Option<Calling>,
    answered: Option<Answered>,
}

impl<'a, E: Errand> Run<'a, E> {
    pub(crate) fn begin(settings: Arc<Settings>, seen: &'a mut Seen, errand: E, deadline: Instant) -> Self {
        Self { settings, seen, errand, deadline, calling: None, answered: None }
    }

    /// Takes the outcome of the last request, if there was one, and returns the next step.
    pub(crate) fn step(&mut self, now: Instant, outcome: Option<Outcome>) -> Result<Step<E::Output>, E::Error> {
        if let Some(outcome) = outcome {
            self.take(now, outcome)?;
        }
        loop {
            if let Some(mut answered) = self.answered.take() {
                match answered.next(&self.settings, now, self.deadline) {
                    Some(request) => {
                        self.answered = Some(answered);
                        return Ok(Step::Send(request));
                    }
                    None => self.finish(answered)?,
                }
            } else if let Some(calling) = &mut self.calling {
                match calling.next(now) {
                    Ok(Next::Send(request)) => return Ok(Step::Send(request)),
                    Ok(Next::Pause(pause)) => return Ok(Step::Pause(pause)),
                    Err(error) => self.failed(error, now)?,
                }
            } else {
                match self.errand.next()? {
                    Turn::Done(output) => return Ok(Step::Done(output)),
                    Turn::Ask(asked) => self.calling = Some(self.call(asked)?),
                }
            }
        }
    }

    fn call(&self, asked: Asked) -> Result<Calling, Error> {
        let Asked { mut call, wait, must_wait } = asked;
        checked_header("context", self.seen.context.as_deref().unwrap_or_default())?;
        let carried = self.seen.carried();
        if must_wait || carried.is_some() {
            call.wait = Some(wait.unwrap_or(self.settings.wait));
        }
        if let Some(context) = carried {
            call = with_context(call, context);
        }
        Calling::begin(self.settings.clone(), call, self.seen.home, self.deadline)
    }

    fn take(&mut self, now: Instant, outcome: Outcome) -> Result<(), Error> {
        if let Some(answered) = &mut self.answered {
            return answered.take(&self.settings, outcome);
        }
        let Some(mut calling) = self.calling.take() else { return Ok(()) };
        match calling.take(now, outcome) {
            Ok(None) => self.calling = Some(calling),
            Ok(Some((node, answer))) => self.answered = Some(Answered::new(node, calling.call, answer, self.seen)),
            Err(error) => self.failed(error, now)?,
        }
        Ok(())
    }

    fn finish(&mut self, answered: Answered) -> Result<(), E::Error> {
        let (seen, answer) = answered.into_seen(&self.settings)?;
        *self.seen = seen;
        self.errand.take(answer)
    }

    fn failed(&mut self, error: Error, now: Instant) -> Result<(), Error> {
        self.calling = None;
        self.errand.failed(error, now < self.deadline)
    }
}

#[derive(Deserialize)]
struct Shown {
    keys: Vec<Siblings>,
}

fn parsed<T: DeserializeOwned>(answer: &Answer) -> Result<T, Error> {
    serde_json::from_slice(&answer.body).map_err(|error| Error::BadAnswer(error.to_string()))
}

fn read_call(keys: &[String], wait: Option<Duration>) -> Asked {
    let body = json!({ "keys": keys }).to_string().into_bytes();
    let path = "/read?resolve=all".to_owned();
    let call = Call { method: "POST", path, headers: Vec::new(), body, wait: None, write: None };
    Asked { call, wait, must_wait: false }
}

/// Reads all siblings of several keys, as of one instant if they fit into one answer.
pub(crate) struct Read {
    left: Vec<String>,
    found: BTreeMap<String, Siblings>,
}

impl Read {
    pub(crate) fn new(keys: impl IntoIterator<Item = String>) -> Self {
        let mut left: Vec<String> = Vec::new();
        let mut known = std::collections::BTreeSet::new();
        left.extend(keys.into_iter().filter(|key| known.insert(key.clone())));
        Self { left, found: BTreeMap::new() }
    }
}

impl Errand for Read {
    type Output = BTreeMap<String, Siblings>;
    type Error = Error;

    fn next(&mut self) -> Result<Turn<Self::Output>, Error> {
        match self.left.is_empty() {
            true => Ok(Turn::Done(std::mem::take(&mut self.found))),
            false => Ok(Turn::Ask(read_call(&self.left, None))),
        }
    }

    fn take(&mut self, answer: Answer) -> Result<(), Error> {
        let asked = self.left.len();
        let shown: Shown = parsed(&answer)?;
        self.found.extend(shown.keys.into_iter().map(|siblings| (siblings.key.clone(), siblings)));
        self.left.retain(|key| !self.found.contains_key(key));
        match self.left.len() < asked {
            true => Ok(()),
            false => Err(Error::BadAnswer("it shows none of the keys that were asked for".to_owned())),
        }
    }
}

pub(crate) struct Set {
    values: Values,
    options: WriteOptions,
    written: Option<Written>,
}

impl Set {
    pub(crate) fn new(mut values: Values, options: WriteOptions) -> Self {
        values.ttl = options.ttl.or(values.ttl);
        Self { values, options, written: None }
    }

    fn call(&self) -> Result<Asked, Error> {
        let idempotency_key = match &self.options.idempotency_key {
            Some(key) => key.clone(),
            None => new_idempotency_key()?,
        };
        let headers = vec![("idempotency-key", idempotency_key.clone())];
        let body = self.values.body().to_string().into_bytes();
        let write = Some(Write { values: self.values.clone(), idempotency_key });
        let call = Call { method: "PATCH", path: "/set".to_owned(), headers, body, wait: None, write };
        Ok(Asked::write(call, &self.options))
    }
}

#[derive(Deserialize)]
struct Receipt {
    dot: String,
    durable_on: Vec<u32>,
    #[serde(default, rename = "values")]
    sums: BTreeMap<String, String>,
    #[serde(default)]
    missing: Vec<String>,
}

impl Errand for Set {
    type Output = Written;
    type Error = Error;

    fn next(&mut self) -> Result<Turn<Written>, Error> {
        match self.written.take() {
            Some(written) => Ok(Turn::Done(written)),
            None => Ok(Turn::Ask(self.call()?)),
        }
    }

    fn take(&mut self, answer: Answer) -> Result<(), Error> {
        let Receipt { dot, durable_on, sums, missing } = parsed(&answer)?;
        let sums = sums.into_iter().map(|(key, sum)| sum.parse().map(|sum| (key, sum)));
        let sums = sums.collect::<Result<_, _>>().map_err(|error| Error::BadAnswer(format!("a sum: {error}")))?;
        let expires_at = answer.header("causeway-expires").map(humantime::parse_rfc3339).transpose();
        let expires_at = expires_at.map_err(|error| Error::BadAnswer(format!("the expiry: {error}")))?;
        let replayed = answer.header("idempotency-replayed") == Some("true");
        let enough = answer.status != NOT_ENOUGH;
        self.written =
            Some(Written { values: self.values.clone(), dot, durable_on, enough, replayed, sums, missing, expires_at });
        Ok(())
    }
}

fn new_idempotency_key() -> Result<String, Error> {
    let mut bytes = [0; 16];
    match getrandom::fill(&mut bytes) {
        Ok(()) => Ok(format!("{:032x}", u128::from_be_bytes(bytes))),
        Err(error) => Err(Error::Unusable(format!("the system gives no random bits: {error}"))),
    }
}

pub(crate) enum Merged {
    /// The key had no conflict; contains its value.
    Left(Option<String>),
    Written(Written),
}

/// Replaces the siblings of a key with the result of `merge`; writes nothing if `merge` fails.
pub(crate) struct Update<M> {
    key: String,
    merge: M,
    options: WriteOptions,
    /// Writes only if there are several siblings.
    only_conflicts: bool,
    stage: Stage,
}

enum Stage {
    Reading,
    Writing(Box<Set>),
    Settled(Option<String>),
}

impl<M: FnMut(&Siblings) -> Result<Option<String>, E>, E: From<Error>> Update<M> {
    pub(crate) fn new(key: String, merge: M, options: WriteOptions) -> Self {
        Self { key, merge, options, only_conflicts: false, stage: Stage::Reading }
    }

    pub(crate) fn only_conflicts(mut self) -> Self {
        self.only_conflicts = true;
        self
    }

    fn read(&mut self, answer: &Answer) -> Result<Stage, E> {
        let Shown { keys } = parsed(answer)?;
        let [siblings] = keys.as_slice() else {
            return Err(Error::BadAnswer(format!("it shows {} keys, asked for one", keys.len())).into());
        };
        if siblings.key != self.key {
            return Err(Error::BadAnswer("it shows another key than was asked for".to_owned()).into());
        }
        if siblings.left_out > 0 {
            return Err(Error::SiblingsLeftOut { key: self.key.clone(), left_out: siblings.left_out }.into());
        }
        if self.only_conflicts && !siblings.in_conflict() {
            return Ok(Stage::Settled(siblings.value().map(str::to_owned)));
        }
        let values = Values::from_iter([(self.key.clone(), (self.merge)(siblings)?)]);
        Ok(Stage::Writing(Box::new(Set::new(values, self.options.clone()))))
    }
}

impl<M: FnMut(&Siblings) -> Result<Option<String>, E>, E: From<Error>> Errand for Update<M> {
    type Output = Merged;
    type Error = E;

    fn next(&mut self) -> Result<Turn<Merged>, Error> {
        Ok(match &mut self.stage {
            Stage::Reading => Turn::Ask(read_call(std::slice::from_ref(&self.key), self.options.wait)),
            Stage::Settled(value) => Turn::Done(Merged::Left(value.take())),
            Stage::Writing(set) => match set.next()? {
                Turn::Ask(asked) => Turn::Ask(asked),
                Turn::Done(written) => Turn::Done(Merged::Written(written)),
            },
        })
    }

    fn take(&mut self, answer: Answer) -> Result<(), E> {
        match &mut self.stage {
            Stage::Writing(set) => set.take(answer)?,
            _ => self.stage = self.read(&answer)?,
        }
        Ok(())
    }

    fn failed(&mut self, error: Error, in_time: bool) -> Result<(), Error> {
        // Other clients added siblings since the read. A new read includes them.
        if error.kind() == Some(ProblemKind::TooManySiblings) && in_time {
            self.stage = Stage::Reading;
            return Ok(());
        }
        Err(error)
    }
}

/// Makes one call, and returns the status and the parsed body of its answer.
pub(crate) struct Fetch<T> {
    asked: Asked,
    answer: Option<(u16, T)>,
}

/// One page of a list, and the position of the next page.
#[derive(Deserialize)]
pub(crate) struct Page<T> {
    #[serde(alias = "elements")]
    pub(crate) keys: Vec<T>,
    pub(crate) next: Option<String>,
}

#[derive(Deserialize)]
pub(crate) struct Key {
    pub(crate) key: String,
}

#[derive(Deserialize)]
pub(crate) struct DeletedBatch {
    pub(crate) deleted: u64,
    pub(crate) more: bool,
}

impl<T> Fetch<Page<T>> {
    pub(crate) fn page(path: &str, limit: u32, prefix: &str, after: Option<&str>) -> Self {
        let prefix = Some(("prefix", prefix.to_owned())).filter(|(_, prefix)| !prefix.is_empty());
        let after = after.map(|after| ("after", after.to_owned()));
        let path = with_query(path, prefix.into_iter().chain(after).chain([("limit", limit.to_string())]));
        Self { asked: Asked::new(Call::get(path)), answer: None }
    }
}

impl Fetch<Page<BinarySiblings>> {
    pub(crate) fn bytes(key: String) -> Self {
        let mut asked = read_call(&[key], None);
        asked.call.path.push_str("&values=base64");
        Self { asked, answer: None }
    }
}

impl Fetch<DeletedBatch> {
    /// The route takes no idempotency key. A repeat after a lost answer deletes the next batch.
    pub(crate) fn delete_prefix(prefix: &str, options: &WriteOptions) -> Self {
        let path = with_query("/keys", [("prefix", prefix.to_owned())]);
        let call = Call { method: "DELETE", write: Some(Write::default()), ..Call::get(path) };
        Self { asked: Asked::write(call, options), answer: None }
    }
}

impl<T: DeserializeOwned> Errand for Fetch<T> {
    type Output = (u16, T);
    type Error = Error;

    fn next(&mut self) -> Result<Turn<Self::Output>, Error> {
        Ok(self.answer.take().map_or_else(|| Turn::Ask(self.asked.clone()), Turn::Done))
    }

    fn take(&mut self, answer: Answer) -> Result<(), Error> {
        self.answer = Some((answer.status, parsed(&answer)?));
        Ok(())
    }
}

/// Appends parameters to a path, which may already have some.
pub(crate) fn with_query(path: &str, pairs: impl IntoIterator<Item = (&'static str, String)>) -> String {
    let mut url = Url::parse("http://node").expect("a constant URL is one");
    url.query_pairs_mut().extend_pairs(pairs);
    let separator = if path.contains('?') { '&' } else { '?' };
    match url.query() {
        Some(query) if !query.is_empty() => format!("{path}{separator}{query}"),
        _ => path.to_owned(),
    }
}
