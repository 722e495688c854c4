//! Reply batches: how replies get from the owner to the threads whose requests wait for them.
//!
//! Waking a task of another thread takes a system call. A commit completes many requests at once, most of them on the same few
//! threads. So a thread that runs [`deliver_replies`] gets all its replies of a commit as one batch; other threads get theirs one
//! by one. This module must not hold replies back.

use std::cell::RefCell;

use tokio::sync::{mpsc, oneshot};

/// Sends batches of replies to one thread.
pub(crate) type BatchSender = mpsc::UnboundedSender<Vec<ReplyCall>>;

/// Hands one reply to the task that waits for it.
pub(crate) type ReplyCall = Box<dyn FnOnce() + Send>;

thread_local! {
    static THIS_THREAD: RefCell<Option<BatchSender>> = const { RefCell::new(None) };
}

/// Delivers replies to tasks on the current thread until the runtime stops. Needs a single-threaded runtime.
pub async fn deliver_replies() {
    let (thread, mut replies) = mpsc::unbounded_channel();
    THIS_THREAD.set(Some(thread));
    let _here = ThreadRegistration;
    while let Some(batch) = replies.recv().await {
        batch.into_iter().for_each(|deliver| deliver());
    }
}

/// Unregisters the thread's [`BatchSender`] when the delivery task ends.
struct ThreadRegistration;

impl Drop for ThreadRegistration {
    fn drop(&mut self) {
        // The thread may be ending, with its thread-local data already gone.
        let _ = THIS_THREAD.try_with(|here| here.borrow_mut().take());
    }
}

/// Sends one reply to the task that waits for it.
pub struct ReplySender<T> {
    to: oneshot::Sender<T>,
    thread: Option<BatchSender>,
}

impl<T: Send + 'static> ReplySender<T> {
    /// Returns a sender and a receiver for one reply to a task on the current thread.
    pub fn here() -> (Self, oneshot::Receiver<T>) {
        let (to, answer) = oneshot::channel();
        (Self { to, thread: THIS_THREAD.with_borrow(Clone::clone) }, answer)
    }

    /// Adds the reply to the batch of its thread.
    pub fn give(self, answer: T, batches: &mut ReplyBatches) {
        let Self { to, thread } = self;
        // If the requester has gone, nobody needs the reply.
        let deliver = Box::new(move || drop(to.send(answer)));
        match thread {
            Some(thread) => batches.put(thread, deliver),
            None => batches.single.push(deliver),
        }
    }
}

/// Replies that are not sent yet, in one batch per thread. The owner sends them after all other effects of an input.
#[derive(Default)]
pub struct ReplyBatches {
    batches: Vec<(BatchSender, Vec<ReplyCall>)>,
    /// The replies for threads that don't run [`deliver_replies`].
    single: Vec<ReplyCall>,
}

impl ReplyBatches {
    fn put(&mut self, thread: BatchSender, reply: ReplyCall) {
        match self.batches.iter_mut().find(|(known, _)| known.same_channel(&thread)) {
            Some((_, batch)) => batch.push(reply),
            None => self.batches.push((thread, vec![reply])),
        }
    }

    /// Sends each thread its batch.
    pub fn send(&mut self) {
        self.single.drain(..).for_each(|deliver| deliver());
        for (thread, batch) in self.batches.drain(..) {
            if let Err(mpsc::error::SendError(batch)) = thread.send(batch) {
                // The thread's delivery task has ended, but requests may still wait on that thread. So this sends their replies one
                // by one.
                batch.into_iter().for_each(|deliver| deliver());
            }
        }
    }
}
