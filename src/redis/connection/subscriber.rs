//! The pub/sub state of one connection: changes its subscriptions, and moves messages from its mailbox to its socket.

use std::io;
use std::sync::Arc;

use causeway_net::security::auth::Grant;
use tokio::sync::oneshot;

use crate::clients::session::ClientSession;
use crate::commands::{Invocation, Subscription};
use crate::error::refusal;
use crate::pubsub::{ChangeOutcome, Job, Mailbox, SubscriptionChange, SubscriptionLimit, Topic};
use crate::server::ServerState;
use crate::socket::Socket;
use crate::wire::reply::ReplyBuffer;

/// The subscriptions of one connection. Dropping the subscriber ends them.
pub(crate) struct Subscriber<'a> {
    server: &'a ServerState,
    mailbox: Arc<Mailbox>,
    /// The token that allowed the subscriptions.
    grant: Option<Arc<Grant>>,
}

impl<'a> Subscriber<'a> {
    pub(crate) fn new(server: &'a ServerState, session: &ClientSession) -> Self {
        Self { server, mailbox: Mailbox::new(session.id), grant: session.grant.clone() }
    }

    /// Runs a command such as `SUBSCRIBE` or `PUNSUBSCRIBE`, whose arguments were checked. Sends the messages that
    /// precede the change, and returns the command's replies.
    pub(crate) async fn change(
        &self,
        command @ Invocation { spec, .. }: &Invocation,
        socket: &mut Socket<'_>,
        session: &mut ClientSession,
    ) -> io::Result<ReplyBuffer> {
        let (topic, subscribes) = match spec.subscription.expect("the command changes subscriptions") {
            Subscription::Begins(topic) => (topic, true),
            Subscription::Ends(topic) => (topic, false),
        };
        let (reply, outcome) = oneshot::channel();
        let mailbox = self.mailbox.clone();
        let names = command.args().map(Into::into).collect();
        self.server.broker.send(Job::Change(SubscriptionChange { mailbox, topic, subscribes, names }, reply));
        let mut replies = ReplyBuffer::new();
        let ChangeOutcome { confirmations, last_run } = match outcome.await.map_err(io::Error::other)? {
            Ok(outcome) => outcome,
            Err(SubscriptionLimit(limit)) => {
                let message = format!("over the limit of {limit} bytes of subscriptions (CAUSEWAY_MAX_PUBSUB_BYTES)");
                replies.push_error(&command.attribute(refusal("OOM", message).by_limit("CAUSEWAY_MAX_PUBSUB_BYTES")));
                return Ok(replies);
            }
        };
        self.send_through(last_run, socket, session).await?;
        let nameless = confirmations.is_empty().then_some((None, session.subscriptions));
        for (name, counts) in confirmations.into_iter().map(|(name, counts)| (Some(name), counts)).chain(nameless) {
            let [channels, patterns, shard_channels] = counts;
            let count = if topic == Topic::ShardChannel { shard_channels } else { channels + patterns };
            replies.begin_push(3, session.resp);
            for item in [spec.name.into(), name.into(), count.into()] {
                replies.push(&item, session.resp);
            }
            session.subscriptions = counts;
        }
        Ok(replies)
    }

    /// Ends all subscriptions, and returns when other clients no longer see them.
    pub(crate) async fn end(self) {
        let broker = &self.server.broker;
        drop(self);
        broker.until_dispatched().await;
    }

    /// Sends the subscriber all its messages that have become visible at this node so far. The output then ends with a whole
    /// message, so the caller may append a reply.
    pub(crate) async fn send_arrived(&self, socket: &mut Socket<'_>, session: &ClientSession) -> io::Result<()> {
        if self.server.broker.queue.used() > 0 {
            self.server.broker.until_dispatched().await;
        }
        let Some((_, last)) = self.waiting(session)? else { return Ok(()) };
        self.send_through(last, socket, session).await
    }

    async fn send_through(&self, last_run: u64, socket: &mut Socket<'_>, session: &ClientSession) -> io::Result<()> {
        while self.waiting(session)?.is_some_and(|(first, _)| first <= last_run) {
            tokio::select! {
                biased;
                written = socket.until(|socket| socket.output.is_empty()) => written?,
                () = self.mailbox.changed.notified() => continue,
            }
            self.send_piece(last_run, socket, session);
        }
        Ok(())
    }

    fn send_piece(&self, last_run: u64, socket: &mut Socket<'_>, session: &ClientSession) {
        let (bytes, is_inside_message) = self.mailbox.take(last_run, session.resp);
        socket.output.push(bytes);
        socket.is_inside_message = is_inside_message;
    }

    /// Sends messages as they arrive, until the client sends something or ends. Is cancel safe.
    pub(crate) async fn send_until_input(&self, socket: &mut Socket<'_>, session: &ClientSession) -> io::Result<()> {
        while !socket.has_input().await? && !socket.has_ended {
            if self.waiting(session)?.is_some() && socket.output.is_empty() {
                self.send_piece(u64::MAX, socket, session);
            }
            let has_more = self.waiting(session)?.is_some();
            tokio::select! {
                biased;
                moved = socket.until(|it| it.has_ended || !it.input.is_empty() || (has_more && it.output.is_empty())) => moved?,
                () = self.mailbox.changed.notified() => {}
            }
        }
        Ok(())
    }

    /// Returns the sequence numbers of the first and the last `MessageRun` (consecutive messages of one channel) in the mailbox.
    /// Fails if the connection must end: it has missed messages, or the mailbox has messages and the token that allowed the
    /// subscriptions was replaced or revoked.
    fn waiting(&self, session: &ClientSession) -> io::Result<Option<(u64, u64)>> {
        let stands = |grant: &Arc<Grant>| self.server.options.clients.stands(grant);
        let is_allowed = || self.grant == session.grant && self.grant.as_ref().is_none_or(stands);
        let numbers = self.mailbox.numbers().ok().filter(|numbers| numbers.is_none() || is_allowed());
        numbers.ok_or_else(|| io::ErrorKind::ConnectionAborted.into())
    }
}

impl Drop for Subscriber<'_> {
    fn drop(&mut self) {
        self.mailbox.close();
        self.server.broker.send(Job::Leave(self.mailbox.id));
    }
}
