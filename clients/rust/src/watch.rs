//! A stream of all changes of a prefix or a key.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_core::Stream;
use futures_util::stream;

use crate::error::Error;
use crate::logic::watching::{SharedWatchState, WatchedKeys, Watching};
use crate::{Client, Event};

/// A stream of events that reports each change once, after all changes that it depends on.
///
/// If a connection breaks or a node restarts, the watch resumes after the last event that it reported. A cursor is
/// valid only at the node that gave it. So the watch asks this node for half of `timeout`; then it starts anew at
/// another node and reports [`Event::Reset`]. If no node answers within `timeout`, the stream yields
/// [`Error::Unreachable`]; the next poll tries to resume. The stream never ends by itself, and dropping a `next()`
/// loses no event.
///
/// ```no_run
/// use causeway_client::{Client, Event};
/// use futures_util::StreamExt;
///
/// # async fn run(client: Client) -> Result<(), causeway_client::Error> {
/// let mut watch = client.watch("order/");
/// while let Some(event) = watch.next().await {
///     match event? {
///         Event::Start { context, .. } => println!("read what there is with client.session_from({context:?})"),
///         Event::Change(change) => println!("{} changes {:?}", change.dot, change.entries),
///         _ => println!("changes may have been missed"),
///     }
/// }
/// # Ok(())
/// # }
/// ```
#[must_use = "a watch does nothing until it is polled"]
pub struct Watch {
    state: SharedWatchState,
    events: Pin<Box<dyn Stream<Item = Result<Event, Error>> + Send>>,
}

impl Watch {
    pub(crate) fn new(client: Client, keys: WatchedKeys) -> Self {
        let watching = Watching::new(client.settings, keys);
        let state = watching.state.clone();
        let events = stream::unfold((watching, client.wire), |(mut watching, wire)| async move {
            let event = watching.next(&wire).await;
            Some((event, (watching, wire)))
        });
        Self { state, events: Box::pin(events) }
    }

    /// Resumes after a [cursor](Watch::cursor); `"0"` starts with the first op of the node's log.
    pub fn from_cursor(self, cursor: &str) -> Self {
        self.state.lock().resume_after(cursor);
        self
    }

    /// Limits how long the watch may take to resume after an interruption (default: the client's `timeout`).
    pub fn timeout(self, timeout: Duration) -> Self {
        self.state.lock().timeout = timeout;
        self
    }

    /// Limits how long the node may send nothing (default: 45 seconds; nodes send something every 15 seconds).
    pub fn silence(self, silence: Duration) -> Self {
        self.state.lock().silence = silence;
        self
    }

    /// Returns the position of the watch, from which [`from_cursor`](Watch::from_cursor) resumes.
    pub fn cursor(&self) -> Option<String> {
        self.state.lock().cursor()
    }
}

impl Stream for Watch {
    type Item = Result<Event, Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.events.as_mut().poll_next(context)
    }
}

impl fmt::Debug for Watch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watch").field("cursor", &self.cursor()).finish_non_exhaustive()
    }
}
