//! A stream of all changes of a prefix or a key.

use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use futures_core::Stream;
use reqwest::Response;

use crate::error::Error;
use crate::http::Wire;
use crate::logic::watching::{Came, Step, WatchedKeys, Watching};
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
    wire: Wire,
    logic: Watching,
    response: Option<Response>,
    doing: Option<Pin<Box<dyn Future<Output = Done> + Send>>>,
}

/// The result of a step, and the response from which to read on.
type Done = (Option<Response>, Option<Came>);

impl Watch {
    pub(crate) fn new(client: Client, keys: WatchedKeys) -> Self {
        let logic = Watching::new(client.settings, keys);
        Self { wire: client.wire, logic, response: None, doing: None }
    }

    /// Resumes after a [cursor](Watch::cursor); `"0"` starts with the first op of the node's log.
    pub fn from_cursor(mut self, cursor: &str) -> Self {
        self.logic.goes_on_behind(cursor);
        self
    }

    /// Limits how long the watch may take to resume after an interruption (default: the client's `timeout`).
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.logic.timeout = timeout;
        self
    }

    /// Limits how long the node may send nothing (default: 45 seconds; nodes send something every 15 seconds).
    pub fn silence(mut self, silence: Duration) -> Self {
        self.logic.silence = silence;
        self
    }

    /// Returns the position of the watch, from which [`from_cursor`](Watch::from_cursor) resumes.
    pub fn cursor(&self) -> Option<String> {
        self.logic.cursor()
    }

    fn begin(&mut self, step: Step) -> Result<Event, Pin<Box<dyn Future<Output = Done> + Send>>> {
        let wire = self.wire.clone();
        let response = self.response.take();
        match step {
            Step::Tell(event) => {
                self.response = response;
                Ok(event)
            }
            Step::Open(request) => Err(Box::pin(async move {
                match wire.open_good(request).await {
                    Ok((answer, response)) => (response, Some(Came::Opened(Ok(answer)))),
                    Err(failure) => (None, Some(Came::Opened(Err(failure)))),
                }
            })),
            Step::Receive(within) => Err(Box::pin(receive(response, within))),
            Step::Pause(pause) => Err(Box::pin(async move {
                tokio::time::sleep(pause).await;
                (None, None)
            })),
        }
    }
}

async fn receive(response: Option<Response>, within: Duration) -> Done {
    let Some(mut response) = response else { return (None, Some(Came::Piece(None))) };
    match tokio::time::timeout(within, response.chunk()).await {
        Ok(Ok(Some(piece))) => (Some(response), Some(Came::Piece(Some(piece.to_vec())))),
        _ => (None, Some(Came::Piece(None))),
    }
}

impl Stream for Watch {
    type Item = Result<Event, Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            let mut came = None;
            if let Some(doing) = &mut self.doing {
                let (response, what) = ready!(doing.as_mut().poll(context));
                self.doing = None;
                self.response = response;
                came = what;
            }
            let step = match self.logic.step(Instant::now(), came) {
                Ok(step) => step,
                Err(error) => return Poll::Ready(Some(Err(error))),
            };
            match self.begin(step) {
                Ok(event) => return Poll::Ready(Some(Ok(event))),
                Err(doing) => self.doing = Some(doing),
            }
        }
    }
}

impl fmt::Debug for Watch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watch").field("cursor", &self.cursor()).finish_non_exhaustive()
    }
}
