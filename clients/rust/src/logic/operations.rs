//! The operations of a session: each makes one or more calls and updates the causal context.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::json;

use super::calls::{CONTEXT, Call, Settings, Verdict, Write, checked_header, checked_timeout};
use super::calls::{judge, problem_of, with_query};
use super::io::{Answer, Io};
use super::nodes::Node;
use crate::error::{Error, ProblemKind};
use crate::{BinarySiblings, Deleted, Siblings, Values, WriteOptions, Written};

/// The status of a write that is on disk at fewer nodes than `acks` asked for.
const NOT_ENOUGH: u16 = 202;
const READ: &str = "/read?resolve=all";
/// Separates the context that a session sends from its deferred contexts. This character never occurs within a context.
const SEPARATOR: &str = ".";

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
struct Receipt {
    dot: String,
    durable_on: Vec<u32>,
    #[serde(default, rename = "values")]
    sums: BTreeMap<String, String>,
    #[serde(default)]
    missing: Vec<String>,
}

#[derive(Deserialize)]
struct DeletedBatch {
    deleted: u64,
    more: bool,
}

/// The causal context of a session, and the node that responded last (`home`). That node has all writes that the session has seen,
/// except those of deferred contexts.
#[derive(Clone, Debug, Default)]
pub(crate) struct SessionState {
    pub(crate) context: Option<String>,
    pub(crate) home: Option<Node>,
}

impl SessionState {
    fn new(home: Node, carried: &str, deferred: &[&str]) -> Self {
        let context = deferred.iter().fold(carried.to_owned(), |context, deferred| context + SEPARATOR + deferred);
        Self { context: Some(context), home: Some(home) }
    }

    /// Defers the current context: the session keeps it, but no longer requires nodes to have it.
    pub(crate) fn defer(&mut self) {
        if self.carried().is_some() {
            self.context = self.context.take().map(|context| format!("{SEPARATOR}{context}"));
        }
    }

    /// Returns the context that the session sends with each request.
    fn carried(&self) -> Option<&str> {
        self.context.as_deref()?.split(SEPARATOR).next().filter(|context| !context.is_empty())
    }

    fn deferred(&self) -> Vec<&str> {
        self.context.iter().flat_map(|context| context.split(SEPARATOR).skip(1)).collect()
    }
}

/// Calls of a session that share a deadline.
pub(crate) struct Operation<'a, I> {
    settings: &'a Settings,
    io: &'a I,
    session: &'a mut SessionState,
    deadline: Instant,
}

impl<'a, I: Io> Operation<'a, I> {
    pub(crate) fn begin(
        settings: &'a Settings,
        io: &'a I,
        session: &'a mut SessionState,
        timeout: Option<Duration>,
    ) -> Result<Self, Error> {
        let deadline = io.now() + checked_timeout(timeout.unwrap_or(settings.timeout))?;
        Ok(Self { settings, io, session, deadline })
    }

    /// Reads all siblings of several keys. They are from one snapshot if they fit into one response.
    pub(crate) async fn read(&mut self, mut keys: Vec<String>) -> Result<BTreeMap<String, Siblings>, Error> {
        let mut distinct = BTreeSet::new();
        keys.retain(|key| distinct.insert(key.clone()));
        let mut found = BTreeMap::new();
        while !keys.is_empty() {
            let shown: Vec<Siblings> = self.read_once(READ.to_owned(), &keys, None).await?;
            found.extend(shown.into_iter().map(|siblings| (siblings.key.clone(), siblings)));
            let asked = keys.len();
            keys.retain(|key| !found.contains_key(key));
            if keys.len() == asked {
                return Err(Error::BadAnswer("it has none of the requested keys".to_owned()));
            }
        }
        Ok(found)
    }

    pub(crate) async fn read_bytes(&mut self, key: String) -> Result<Option<BinarySiblings>, Error> {
        Ok(self.read_once(format!("{READ}&values=base64"), &[key], None).await?.pop())
    }

    pub(crate) async fn page<T: DeserializeOwned>(
        &mut self,
        path: &str,
        limit: u32,
        prefix: &str,
        after: Option<String>,
    ) -> Result<Page<T>, Error> {
        let prefix = (!prefix.is_empty()).then(|| ("prefix", prefix.to_owned()));
        let after = after.map(|after| ("after", after));
        let path = with_query(path, prefix.into_iter().chain(after).chain([("limit", limit.to_string())]));
        parsed(&self.call(Call::get(path), None).await?)
    }

    pub(crate) async fn write(&mut self, mut values: Values, options: &WriteOptions) -> Result<Written, Error> {
        values.ttl = options.ttl.or(values.ttl);
        let idempotency_key = options.idempotency_key.clone().map_or_else(new_idempotency_key, Ok)?;
        let headers = vec![("idempotency-key", idempotency_key.clone())];
        let body = values.body().to_string().into_bytes();
        let write = Some(Write { values: values.clone(), idempotency_key });
        let call = Call { method: "PATCH", path: "/set".to_owned(), headers, body, wait: None, write };
        let answer = self.write_call(call, options).await?;

        let Receipt { dot, durable_on, sums, missing } = parsed(&answer)?;
        let sums = sums.into_iter().map(|(key, sum)| sum.parse().map(|sum| (key, sum)));
        let sums = sums.collect::<Result<_, _>>().map_err(|error| Error::BadAnswer(format!("a sum: {error}")))?;
        let expires_at = answer.header("causeway-expires").map(humantime::parse_rfc3339).transpose();
        let expires_at = expires_at.map_err(|error| Error::BadAnswer(format!("the expiry: {error}")))?;
        let replayed = answer.header("idempotency-replayed") == Some("true");
        let enough = answer.status != NOT_ENOUGH;
        Ok(Written { values, dot, durable_on, enough, replayed, sums, missing, expires_at })
    }

    /// Deletes a batch of the keys with a prefix, adds it to `total`, and returns whether more keys are left.
    ///
    /// The route takes no idempotency key. A repeat after a lost response deletes the next batch.
    pub(crate) async fn delete_batch(
        &mut self,
        prefix: &str,
        options: &WriteOptions,
        total: &mut Deleted,
    ) -> Result<bool, Error> {
        let path = with_query("/keys", [("prefix", prefix.to_owned())]);
        let call = Call { method: "DELETE", write: Some(Write::default()), ..Call::get(path) };
        let answer = self.write_call(call, options).await?;
        let DeletedBatch { deleted, more } = parsed(&answer)?;
        total.keys += deleted;
        total.enough &= answer.status != NOT_ENOUGH;
        Ok(more)
    }

    /// Replaces the siblings of a key with the result of `merge`; writes nothing if `merge` fails.
    pub(crate) async fn update<E: From<Error>>(
        &mut self,
        key: &str,
        options: &WriteOptions,
        mut merge: impl FnMut(&Siblings) -> Result<Option<String>, E>,
    ) -> Result<Written, E> {
        loop {
            let siblings = self.read_to_merge(key, options.wait).await?;
            let merged = merge(&siblings)?;
            if let Some(written) = self.write_merged(key, merged, options).await? {
                return Ok(written);
            }
        }
    }

    /// Like `update`, but writes only if there are several siblings. Returns the value that the key then has.
    pub(crate) async fn resolve<E: From<Error>>(
        &mut self,
        key: &str,
        mut merge: impl FnMut(&Siblings) -> Result<Option<String>, E>,
    ) -> Result<Option<String>, E> {
        loop {
            let siblings = self.read_to_merge(key, None).await?;
            if !siblings.in_conflict() {
                return Ok(siblings.value().map(str::to_owned));
            }
            let merged = merge(&siblings)?;
            if let Some(written) = self.write_merged(key, merged, &WriteOptions::new()).await? {
                return Ok(written.value().map(str::to_owned));
            }
        }
    }

    async fn read_to_merge(&mut self, key: &str, wait: Option<Duration>) -> Result<Siblings, Error> {
        let shown: Vec<Siblings> = self.read_once(READ.to_owned(), &[key.to_owned()], wait).await?;
        let [siblings] = <[_; 1]>::try_from(shown)
            .map_err(|shown| Error::BadAnswer(format!("it has {} keys instead of one", shown.len())))?;
        if siblings.key != key {
            return Err(Error::BadAnswer("it has a different key than the requested one".to_owned()));
        }
        if siblings.left_out > 0 {
            return Err(Error::SiblingsLeftOut { key: siblings.key, left_out: siblings.left_out });
        }
        Ok(siblings)
    }

    /// Writes the merged value. Returns `None` if the caller should read and merge again: other clients have added too many siblings
    /// since the read, and the deadline has not passed.
    async fn write_merged(
        &mut self,
        key: &str,
        merged: Option<String>,
        options: &WriteOptions,
    ) -> Result<Option<Written>, Error> {
        match self.write(Values::from_iter([(key, merged)]), options).await {
            Err(error) if error.kind() == Some(ProblemKind::TooManySiblings) && self.io.now() < self.deadline => {
                Ok(None)
            }
            written => written.map(Some),
        }
    }

    async fn read_once<T: DeserializeOwned>(
        &mut self,
        path: String,
        keys: &[String],
        wait: Option<Duration>,
    ) -> Result<Vec<T>, Error> {
        let call = Call { method: "POST", body: json!({ "keys": keys }).to_string().into_bytes(), ..Call::get(path) };
        parsed(&self.call(call, wait).await?).map(|page: Page<T>| page.keys)
    }

    async fn write_call(&mut self, mut call: Call, options: &WriteOptions) -> Result<Answer, Error> {
        let acks = options.acks.map(|acks| ("acks", acks.text()));
        let replaces = options.replaces.map(|replaces| ("replaces", replaces.text().to_owned()));
        call.path = with_query(&call.path, acks.into_iter().chain(replaces));
        if options.acks.is_some() {
            call.wait = Some(options.wait.unwrap_or(self.settings.wait));
        }
        self.call(call, options.wait).await
    }

    /// Makes a call with the session's causal context, and then replaces that context with the one in the response. `wait` overrides
    /// how long a node may wait for the context.
    async fn call(&mut self, mut call: Call, wait: Option<Duration>) -> Result<Answer, Error> {
        checked_header("context", self.session.context.as_deref().unwrap_or_default())?;
        if let Some(context) = self.session.carried() {
            call.set_context(context, wait.unwrap_or(self.settings.wait));
        }
        let (node, mut answer) = call.perform(self.settings, self.io, self.session.home, self.deadline).await?;
        let deferred = match call.write {
            // Only a read is repeated with the deferred contexts. After a write, they stay deferred.
            Some(_) => self.session.deferred(),
            None => self.repeat_with_deferred(call, node, &mut answer).await?,
        };
        let Some(context) = answer.header(CONTEXT) else {
            let url = self.settings.nodes.url(node);
            return Err(Error::BadAnswer(format!("the response of {url} has no causal context")));
        };
        *self.session = SessionState::new(node, context, &deferred);
        Ok(answer)
    }

    /// Repeats a read at the same node with each deferred context, and returns the contexts that the node still lacks.
    ///
    /// The state of a node only grows, so each successful response replaces `newest`.
    async fn repeat_with_deferred(&self, mut call: Call, node: Node, newest: &mut Answer) -> Result<Vec<&str>, Error> {
        let mut lacking = Vec::new();
        for context in self.session.deferred().into_iter().rev() {
            call.set_context(context, Duration::ZERO);
            let Ok(answer) = self.io.send(call.request(self.settings, node, self.io.now(), self.deadline)).await else {
                lacking.push(context);
                continue;
            };
            let problem = problem_of(self.settings.nodes.url(node), &answer);
            match judge(&answer, &problem, false) {
                Verdict::Done => *newest = answer,
                // No node has these writes any more, so drop their context.
                Verdict::Refused if problem.kind() == ProblemKind::ContextNotReached => {}
                Verdict::Refused => return Err(problem.into()),
                Verdict::TryAgain | Verdict::Unknown => lacking.push(context),
            }
        }
        Ok(lacking)
    }
}

fn parsed<T: DeserializeOwned>(answer: &Answer) -> Result<T, Error> {
    serde_json::from_slice(&answer.body).map_err(|error| Error::BadAnswer(error.to_string()))
}

fn new_idempotency_key() -> Result<String, Error> {
    let mut bytes = [0; 16];
    match getrandom::fill(&mut bytes) {
        Ok(()) => Ok(format!("{:032x}", u128::from_be_bytes(bytes))),
        Err(error) => Err(Error::Unusable(format!("can't get random bytes from the system: {error}"))),
    }
}
