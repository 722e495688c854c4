//! A session, which carries the causal context from answer to answer.

use std::collections::{BTreeMap, VecDeque};
use std::pin::Pin;
use std::time::Duration;

use futures_core::Stream;
use futures_util::stream;
use serde::de::DeserializeOwned;

use crate::error::Error;
use crate::http::Wire;
use crate::logic::calls::with_query;
use crate::logic::operations::{Key, Operation, SessionState};
use crate::{BinarySiblings, Client, Deleted, Element, Item, Siblings, Values, WriteOptions, Written};

/// A stream over a list that the session reads page by page.
pub type Listing<'a, T> = Pin<Box<dyn Stream<Item = Result<T, Error>> + Send + 'a>>;

/// A sequence of reads and writes that is causally consistent at any node. A session reads its own writes, never sees
/// an older state than before, and its writes come after everything that it has seen.
///
/// Each request carries the causal context of the latest answer. This covers the whole state of the node at that
/// answer, not just the keys that the session read. So a `set` after a `read` can replace a value that the session
/// never read. To change a value based on the old one, use [`update`](Session::update). Sessions cost nothing.
///
/// If a call is dropped before it is done, its write may still be made.
#[derive(Clone, Debug)]
pub struct Session {
    client: Client,
    state: SessionState,
    timeout: Option<Duration>,
}

impl Session {
    pub(crate) fn new(client: Client, context: Option<String>) -> Self {
        let context = context.filter(|context| !context.is_empty());
        Self { client, state: SessionState { context, home: None }, timeout: None }
    }

    /// Sets the [overall timeout](crate::ClientBuilder::timeout) of this session's calls.
    #[must_use]
    pub fn with_timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }

    /// Returns the causal context, a text that is safe in URLs and cookies; `None` if the session has seen nothing.
    pub fn context(&self) -> Option<&str> {
        self.state.context.as_deref()
    }

    /// Lets the session continue with the state that nodes have, after
    /// [`ProblemKind::ContextNotReached`](crate::ProblemKind::ContextNotReached).
    ///
    /// The session keeps the deferred context. [`context`](Session::context) still includes it, in a form that only sessions accept,
    /// not the HTTP API. The deferred context applies again as soon as the session reads from a node that has its writes.
    pub fn defer_context(&mut self) {
        self.state.defer();
    }

    /// Reads all siblings of a key that are text. [`Siblings::left_out`] counts the others.
    pub async fn read(&mut self, key: impl Into<String>) -> Result<Siblings, Error> {
        let key = key.into();
        let mut found = self.operation()?.read(vec![key.clone()]).await?;
        found.remove(&key).ok_or_else(key_is_missing)
    }

    /// Reads all siblings of a key, text or not.
    pub async fn read_bytes(&mut self, key: impl Into<String>) -> Result<BinarySiblings, Error> {
        self.operation()?.read_bytes(key.into()).await?.ok_or_else(key_is_missing)
    }

    /// Reads all siblings of several keys, as of one instant unless they exceed 8 MiB.
    pub async fn read_many<K: Into<String>>(
        &mut self,
        keys: impl IntoIterator<Item = K>,
    ) -> Result<BTreeMap<String, Siblings>, Error> {
        let keys = keys.into_iter().map(Into::into).collect();
        self.operation()?.read(keys).await
    }

    /// Writes one key. The value replaces the siblings that the session has seen, or without a context all that the
    /// node holds.
    pub async fn set(&mut self, key: impl Into<String>, value: impl Into<String>) -> Result<Written, Error> {
        self.write(Values::new().set(key, value), WriteOptions::new()).await
    }

    /// Like [`set`](Session::set), for a value that need not be text.
    pub async fn set_bytes(&mut self, key: impl Into<String>, value: impl Into<Vec<u8>>) -> Result<Written, Error> {
        self.write(Values::new().set_bytes(key, value), WriteOptions::new()).await
    }

    /// Gives a key another time to live (`None` is unlimited), and returns whether the key had a value at the node.
    ///
    /// A touch writes no value, so it never undoes a concurrent write or delete.
    pub async fn touch(&mut self, key: impl Into<String>, ttl: impl Into<Option<Duration>>) -> Result<bool, Error> {
        Ok(self.write(Values::new().touch(key), WriteOptions::new().ttl(ttl)).await?.missing.is_empty())
    }

    /// Adds to a counter, which starts at 0, and returns the sum that the node then has.
    ///
    /// If the answer is lost, the call asks only the same node again, so the amount never counts twice. If that node
    /// does not answer in time, the call returns [`Error::OutcomeUnknown`].
    pub async fn add(&mut self, key: impl Into<String>, amount: i64) -> Result<i128, Error> {
        let written = self.write(Values::new().add(key, amount), WriteOptions::new()).await?;
        written.sums.into_values().next().ok_or_else(key_is_missing)
    }

    /// Deletes one key. A concurrent write survives.
    pub async fn delete(&mut self, key: impl Into<String>) -> Result<Written, Error> {
        self.write(Values::new().delete(key), WriteOptions::new()).await
    }

    /// Deletes the keys that begin with `prefix`: the values that the session has seen, or without a context all that
    /// the node holds. Concurrent writes survive. The prefix must not be empty.
    ///
    /// Many keys take several writes, and the timeout applies to each. After any error, some keys may be deleted.
    pub async fn delete_prefix(&mut self, prefix: impl Into<String>) -> Result<Deleted, Error> {
        self.delete_prefix_with(prefix, WriteOptions::new()).await
    }

    /// Like [`delete_prefix`](Session::delete_prefix), with the options `acks`, `replaces` and `wait`.
    pub async fn delete_prefix_with(
        &mut self,
        prefix: impl Into<String>,
        options: WriteOptions,
    ) -> Result<Deleted, Error> {
        if options.ttl.is_some() || options.idempotency_key.is_some() {
            return Err(Error::Unusable("deleting a prefix takes no time to live and no idempotency key".to_owned()));
        }
        let prefix = prefix.into();
        let mut deleted = Deleted { keys: 0, enough: true };
        while self.operation()?.delete_batch(&prefix, &options, &mut deleted).await? {}
        Ok(deleted)
    }

    /// Changes several keys: all or none.
    pub async fn write(&mut self, values: Values, options: WriteOptions) -> Result<Written, Error> {
        self.operation()?.write(values, &options).await
    }

    /// Replaces the siblings of a key with the result of `merge`; `None` deletes the key.
    ///
    /// A value that another client writes between this call's read and write stays as a sibling; the next `update`
    /// merges it. `merge` may be called more than once.
    ///
    /// The result is text that never expires, unless [`update_with`](Session::update_with) gives it a time to live.
    pub async fn update<R: Into<Option<String>>>(
        &mut self,
        key: impl Into<String>,
        merge: impl FnMut(&Siblings) -> R,
    ) -> Result<Written, Error> {
        self.update_with(key, WriteOptions::new(), merge).await
    }

    /// Like [`update`](Session::update), with options for the write.
    pub async fn update_with<R: Into<Option<String>>>(
        &mut self,
        key: impl Into<String>,
        options: WriteOptions,
        mut merge: impl FnMut(&Siblings) -> R,
    ) -> Result<Written, Error> {
        self.try_update_with(key, options, |siblings| Ok(merge(siblings))).await
    }

    /// Like [`update`](Session::update), but `merge` can fail: then the call returns its error and writes nothing.
    pub async fn try_update<R: Into<Option<String>>, E: From<Error>>(
        &mut self,
        key: impl Into<String>,
        merge: impl FnMut(&Siblings) -> Result<R, E>,
    ) -> Result<Written, E> {
        self.try_update_with(key, WriteOptions::new(), merge).await
    }

    /// Like [`try_update`](Session::try_update), with options for the write.
    pub async fn try_update_with<R: Into<Option<String>>, E: From<Error>>(
        &mut self,
        key: impl Into<String>,
        options: WriteOptions,
        mut merge: impl FnMut(&Siblings) -> Result<R, E>,
    ) -> Result<Written, E> {
        self.operation()?.update(&key.into(), &options, |siblings| merge(siblings).map(Into::into)).await
    }

    /// Merges the siblings of a key if there are several, and returns the value that the key then has. A merged value
    /// never expires.
    pub async fn resolve<R: Into<Option<String>>>(
        &mut self,
        key: impl Into<String>,
        mut merge: impl FnMut(&Siblings) -> R,
    ) -> Result<Option<String>, Error> {
        self.try_resolve(key, |siblings| Ok(merge(siblings))).await
    }

    /// Like [`resolve`](Session::resolve), but `merge` can fail: then the call returns its error and writes nothing.
    pub async fn try_resolve<R: Into<Option<String>>, E: From<Error>>(
        &mut self,
        key: impl Into<String>,
        mut merge: impl FnMut(&Siblings) -> Result<R, E>,
    ) -> Result<Option<String>, E> {
        self.operation()?.resolve(&key.into(), |siblings| merge(siblings).map(Into::into)).await
    }

    /// Lists the keys that begin with `prefix`, in byte order. The timeout applies to each page of 1000 keys.
    pub fn keys(&mut self, prefix: impl Into<String>) -> Listing<'_, String> {
        let keys = self.list("/keys".to_owned(), 1000, prefix.into());
        Box::pin(futures_util::TryStreamExt::map_ok(keys, |Key { key }| key))
    }

    /// Lists the keys that begin with `prefix` with their values, in byte order. Each page is from one instant.
    pub fn items(&mut self, prefix: impl Into<String>) -> Listing<'_, Item> {
        Box::pin(self.list("/keys?values=true".to_owned(), 1000, prefix.into()))
    }

    /// Lists the keys that begin with `prefix` and have several siblings, with these siblings.
    pub fn conflicts(&mut self, prefix: impl Into<String>) -> Listing<'_, Siblings> {
        Box::pin(self.list("/conflicts".to_owned(), 100, prefix.into()))
    }

    /// Lists the elements of a hash, a set, a sorted set (by score), a list or a stream; nothing if the key has no value.
    /// Each page of 1000 elements is from one instant. Of concurrent collections of several types, it lists the newest.
    pub fn elements(&mut self, key: impl Into<String>) -> Listing<'_, Element> {
        Box::pin(self.list(with_query("/elements", [("key", key.into())]), 1000, String::new()))
    }

    fn list<T: DeserializeOwned + Send + 'static>(
        &mut self,
        path: String,
        limit: u32,
        prefix: String,
    ) -> impl Stream<Item = Result<T, Error>> + Send + '_ {
        let begin = (self, VecDeque::new(), Some(None::<String>));
        stream::try_unfold(begin, move |(session, mut page, mut after)| {
            let (path, prefix) = (path.clone(), prefix.clone());
            async move {
                while page.is_empty()
                    && let Some(from) = after
                {
                    let found = session.operation()?.page(&path, limit, &prefix, from).await?;
                    page = found.keys.into();
                    after = found.next.map(Some);
                }
                Ok(page.pop_front().map(|each| (each, (session, page, after))))
            }
        })
    }

    fn operation(&mut self) -> Result<Operation<'_, Wire>, Error> {
        Operation::begin(&self.client.settings, &self.client.wire, &mut self.state, self.timeout)
    }
}

fn key_is_missing() -> Error {
    Error::BadAnswer("it lacks the requested key".to_owned())
}
