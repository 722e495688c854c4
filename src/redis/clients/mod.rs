//! The open connections, for `CLIENT LIST` and `INFO`. Each connection keeps its own entry up to date, under a lock that
//! only these commands contend for.

pub(crate) mod monitors;
pub(crate) mod notices;
pub(crate) mod session;
pub(crate) mod slow_readers;
pub(crate) mod tracking_options;

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Instant;

use causeway_net::listen::Endpoints;
use causeway_util::budget::Budget;
use futures_util::task::AtomicWaker;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::oneshot;

use self::notices::{Notice, NoticeQueue};
use self::session::SharedSession;

#[derive(Default)]
pub(crate) struct ClientRegistry {
    last_id: AtomicU64,
    open: Mutex<BTreeMap<u64, Arc<ClientEntry>>>,
}

pub(crate) struct ClientEntry {
    pub(crate) id: u64,
    pub(crate) endpoints: Endpoints,
    pub(crate) opened: Instant,
    is_closing: AtomicBool,
    pub(crate) notices: NoticeQueue,
    activity: Mutex<ClientActivity>,
    /// Whether the connection was killed, or has ended in another way.
    is_killed: AtomicBool,
    task: AtomicWaker,
    /// Set while the connection is blocked.
    unblocker: Mutex<Option<oneshot::Sender<Unblocking>>>,
}

/// How `CLIENT UNBLOCK` ends the wait of a blocked connection.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Unblocking {
    Timeout,
    Error,
}

#[derive(Clone)]
pub(crate) struct ClientActivity {
    /// The connection's state, such as its selected database, after the last batch.
    pub(crate) session: SharedSession,
    /// The name of the last command, and when it arrived.
    pub(crate) command: Option<&'static str>,
    pub(crate) active: Instant,
    /// Whether the connection is in `WAIT` or in a blocking pop.
    pub(crate) is_blocked: bool,
    /// The number of commands queued since `MULTI`; `None` outside a transaction.
    pub(crate) queued: Option<usize>,
    pub(crate) buffers: ClientBuffers,
}

/// The memory of a connection, in bytes.
#[derive(Clone, Copy, Default)]
pub(crate) struct ClientBuffers {
    /// Received, and not parsed yet.
    pub(crate) input: usize,
    /// The part of an incomplete command that the parser holds.
    pub(crate) incomplete: usize,
    pub(crate) running: usize,
    pub(crate) queued: usize,
    pub(crate) output: usize,
    /// The part of the output that counts against the budget which all clients share.
    pub(crate) charged_output: usize,
    /// The number of chunks in the output queue.
    pub(crate) output_chunks: usize,
}

/// Keeps a connection in the registry until it is dropped.
pub(crate) struct Registration<'a> {
    registry: &'a ClientRegistry,
    pub(crate) entry: Arc<ClientEntry>,
}

impl ClientRegistry {
    pub(crate) fn register(&self, endpoints: Endpoints) -> Registration<'_> {
        let id = self.last_id.fetch_add(1, Ordering::Relaxed) + 1;
        let opened = Instant::now();
        let (session, buffers) = Default::default();
        let activity =
            ClientActivity { session, command: None, active: opened, is_blocked: false, queued: None, buffers };
        let entry = Arc::new(ClientEntry {
            id,
            endpoints,
            opened,
            is_closing: false.into(),
            notices: NoticeQueue::default(),
            activity: Mutex::new(activity),
            is_killed: false.into(),
            task: AtomicWaker::new(),
            unblocker: None.into(),
        });
        self.open.lock().insert(id, entry.clone());
        Registration { registry: self, entry }
    }

    /// Returns the number of connections since the start.
    pub(crate) fn total(&self) -> u64 {
        self.last_id.load(Ordering::Relaxed)
    }

    pub(crate) fn find(&self, id: u64) -> Option<Arc<ClientEntry>> {
        self.open.lock().get(&id).cloned()
    }

    /// Returns the open connections, oldest first.
    pub(crate) fn all(&self) -> Vec<Arc<ClientEntry>> {
        self.open.lock().values().cloned().collect()
    }

    /// Closes a connection at once, without a further command or reply.
    pub(crate) fn kill(&self, client: &ClientEntry) {
        self.open.lock().remove(&client.id);
        client.is_killed.store(true, Ordering::Release);
        client.task.wake();
    }

    /// Closes connections so that Sentinel clients ask again which node to use, and returns how many it closes. A connection stays
    /// open if its client only listens to this node's Sentinel notifications.
    ///
    /// The node can't tell which master name a client has looked up to find it, so it closes the connections for all names. A
    /// connection first finishes a pipeline that has already written something.
    pub(crate) fn dismiss(&self) -> usize {
        let mut clients = self.all();
        clients.retain(|client| {
            let session = &client.activity().session;
            !(session.is_sentinel_subscriber && session.is_subscribed() && session.last_write.is_empty())
        });
        clients.iter().for_each(|client| client.close());
        clients.len()
    }
}

impl ClientEntry {
    pub(crate) fn activity(&self) -> MutexGuard<'_, ClientActivity> {
        self.activity.lock()
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.is_killed.load(Ordering::Acquire)
    }

    /// Queues a notice for the connection, such as an invalidation or a line of `MONITOR`. If too many are unsent, drops them all
    /// and returns `false`.
    pub(crate) fn notify(&self, notice: Notice, budget: &Arc<Budget>) -> bool {
        let fits = self.notices.push(notice, budget);
        self.task.wake();
        fits
    }

    /// Lets `kill`, `close` and `notify` wake the connection's task. That task calls this first whenever it is polled.
    pub(crate) fn register_task(&self, context: &Context<'_>) {
        self.task.register(context.waker());
    }

    /// Makes the connection close after its current request.
    pub(crate) fn close(&self) {
        self.is_closing.store(true, Ordering::Release);
        self.task.wake();
    }

    pub(crate) fn is_closing(&self) -> bool {
        self.is_closing.load(Ordering::Acquire)
    }

    /// Runs `wait`, and returns `None` if the node closes the connection first. Only the connection's own task may call this.
    pub(crate) fn unless_closing<F: Future>(&self, mut wait: Pin<&mut F>) -> impl Future<Output = Option<F::Output>> {
        poll_fn(
            move |context| if self.is_closing() { Poll::Ready(None) } else { wait.as_mut().poll(context).map(Some) },
        )
    }

    /// Marks the connection as blocked while `wait` runs. Fails if another client [unblocks](Self::unblock) it first.
    pub(crate) async fn blocked<T>(&self, wait: impl Future<Output = T>) -> Result<T, Unblocking> {
        let (unblocker, mut unblocked) = oneshot::channel();
        *self.unblocker.lock() = Some(unblocker);
        self.activity().is_blocked = true;
        let result = tokio::select! {
            biased;
            Ok(how) = &mut unblocked => Err(how),
            result = wait => Ok(result),
        };
        self.activity().is_blocked = false;
        // `CLIENT UNBLOCK` may have reported success just as the wait ended. It must then take effect.
        unblocked.close();
        unblocked.try_recv().map_or(result, Err)
    }

    /// Ends the wait of a blocked connection. Returns `false` if the connection was not blocked.
    pub(crate) fn unblock(&self, how: Unblocking) -> bool {
        self.unblocker.lock().take().is_some_and(|unblocker| unblocker.send(how).is_ok())
    }
}

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        self.registry.kill(&self.entry);
        // The registry entry may outlive the connection, if another client redirects its tracking invalidations here. So drop the
        // queued notices, and also the session, which could keep another connection's entry alive.
        self.entry.notices.take();
        self.entry.activity().session = SharedSession::default();
    }
}
