//! One connection: waits for commands, runs them batch by batch, and sends the replies in order.

use std::io;
use std::ops::Range;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::maybe_done;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::task::yield_now;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::ServerState;
use super::batch::{self, BatchOutcome, CommandBatch};
use super::call::{ClientSession, Unfinished};
use super::clients::ClientEntry;
use super::commands::{BlockedPop, Flag, wait_for_peers};
use super::error::{CommandError, Reach, Result, Shortage, coded, error};
use super::memory::{ALLOWANCE_BYTES, CommandMemory, ReplyMemory};
use super::pipeline::{Pipeline, Step};
use super::pubsub::Subscriber;
use super::repeats::PipelineWrites;
use super::reply::{Reply, ReplyBuffer};
use super::socket::Socket;
use super::telemetry::BatchTelemetry;
use crate::replica::TraceContext;

/// How long a client may take to authenticate, or to go on while its unfinished commands exceed their allowance. Other
/// connections may be idle for ever, as pools expect.
const PATIENCE: Duration = Duration::from_secs(30);
/// How long a closing connection goes on with a pipeline that has written. The listener waits a little longer.
const CLOSING_PATIENCE: Duration = Duration::from_secs(2);

const LOST_TOKEN: &str = "the token was removed or changed: connect again";

/// Why a blocked pop stops waiting.
enum Wakeup {
    /// An element may be there.
    Turn,
    Timeout,
    /// The client has gone or lost its token, or the node closes the connection.
    End,
}

pub(super) struct RedisConnection<'a, S> {
    server: &'a Arc<ServerState>,
    client: &'a ClientEntry,
    socket: Socket<'a, S>,
    pipeline: Pipeline,
    writes: PipelineWrites,
    session: ClientSession,
    /// While the session has subscriptions.
    subscriber: Option<Subscriber<'a>>,
    /// Counts the pipeline and its steps.
    memory: CommandMemory<'a>,
    deadline: Option<Instant>,
}

impl<'a, S: AsyncRead + AsyncWrite + Unpin> RedisConnection<'a, S> {
    pub(super) fn new(server: &'a Arc<ServerState>, client: &'a ClientEntry, stream: S) -> Self {
        Self {
            server,
            client,
            socket: Socket::new(server, client, stream),
            pipeline: Pipeline::new(server.options.limits.request_bytes),
            writes: PipelineWrites::None,
            session: ClientSession::new(client.id, server),
            subscriber: None,
            memory: CommandMemory::new(&server.options),
            deadline: None,
        }
    }

    pub(super) async fn serve(mut self, closing: impl Future<Output = ()>) -> io::Result<()> {
        let mut closing = pin!(maybe_done(closing));
        self.server.node.wait_for_catch_up().await;
        while !self.pipeline.has_ended {
            let steps = tokio::select! {
                biased;
                () = &mut closing => break,
                steps = self.next_steps() => steps?,
            };
            self.run(Arc::new(steps), closing.as_mut()).await?;
        }
        let last_moment = Instant::now() + CLOSING_PATIENCE;
        while !self.pipeline.has_ended && self.writes == PipelineWrites::Ran && Instant::now() < last_moment {
            let Ok(steps) = timeout_at(last_moment, self.next_steps()).await else { break };
            self.run(Arc::new(steps?), closing.as_mut()).await?;
        }
        self.socket.flush().await
    }

    /// Waits for bytes, and returns the steps that they complete. Can be cancelled without loss.
    async fn next_steps(&mut self) -> io::Result<Vec<Step>> {
        let is_authenticated = self.session.is_authenticated;
        self.socket.is_trusted = is_authenticated;
        self.count_memory(&[]);
        if !self.until_input().await? {
            return Ok(vec![self.pipeline.end(error("the client took too long for AUTH or for a command"))]);
        }
        self.until_room_for_commands().await?;
        let (bodies, has_lost_token) = (&self.server.options.bodies, self.has_lost_token());
        if has_lost_token && self.writes != PipelineWrites::Ran {
            // Libraries authenticate only when they connect.
            return Ok(vec![self.pipeline.end(coded("NOAUTH", LOST_TOKEN))]);
        }
        let mut steps = self.pipeline.steps(&mut self.socket.input, is_authenticated, bodies.is_half_free());
        if has_lost_token {
            steps.fill_with(|| Step::Fail(coded("NOPERM", LOST_TOKEN)));
        }
        self.pipeline.has_ended |= self.socket.has_ended && self.socket.input.is_empty();
        self.deadline.take_if(|_| is_authenticated && !steps.is_empty());
        self.count_memory(&steps);
        Ok(steps)
    }

    /// Counts the pipeline and the steps that will run, in the budget and for `CLIENT LIST`.
    fn count_memory(&mut self, steps: &[Step]) {
        let running = steps.iter().map(Step::memory_bytes).sum();
        self.memory.resize(self.pipeline.memory_bytes() + running);
        let mut activity = self.client.activity();
        self.pipeline.describe(&mut activity);
        activity.buffers.running = running;
        if !steps.is_empty() {
            activity.active = Instant::now().into_std();
        }
    }

    /// Returns whether the client has sent something, or has ended, in time.
    async fn until_input(&mut self) -> io::Result<bool> {
        let watches_little = self.session.watched.as_ref().is_none_or(|it| it.memory_bytes <= ALLOWANCE_BYTES);
        let may_idle = self.session.is_authenticated && self.memory.is_within_allowance() && watches_little;
        self.deadline = (!may_idle).then(|| self.deadline.unwrap_or_else(|| Instant::now() + PATIENCE));
        let arrival = async {
            match &self.subscriber {
                None => self.socket.until(|socket| socket.has_ended || !socket.input.is_empty()).await,
                Some(subscriber) => Box::pin(subscriber.send_until_input(&mut self.socket, &self.session)).await,
            }
        };
        match self.deadline {
            None => arrival.await.map(|()| true),
            Some(deadline) => timeout_at(deadline, arrival).await.map_or(Ok(false), |arrived| arrived.map(|()| true)),
        }
    }

    async fn until_room_for_commands(&mut self) -> io::Result<()> {
        let bytes = self.pipeline.memory_bytes() + self.pipeline.announced_bytes();
        if !self.socket.input.is_empty() && !self.memory.admit(bytes) {
            self.server.options.metrics.shared.refused_bodies.inc();
            let began = Instant::now();
            self.socket.beside(self.memory.wait_for(bytes, &self.server.waitlists)).await?;
            // This wait is not the client's fault.
            self.deadline = self.deadline.map(|deadline| deadline + began.elapsed());
        }
        Ok(())
    }

    async fn run(&mut self, steps: Arc<Vec<Step>>, mut closing: Pin<&mut impl Future<Output = ()>>) -> io::Result<()> {
        let (mut next, mut singly_until) = (0, 0);
        while next < steps.len() {
            if let Some(subscriber) = &self.subscriber {
                Box::pin(subscriber.send_arrived(&mut self.socket, &self.session)).await?;
            }
            if let Some(Unfinished::Pop(pop)) = self.session.unfinished.clone() {
                match Box::pin(self.wait_for_turn(&pop, closing.as_mut())).await? {
                    Wakeup::Turn => {}
                    Wakeup::Timeout => {
                        self.time_out(&steps[next..=next]);
                        next += 1;
                        continue;
                    }
                    // Like Redis, the node neither answers nor runs the later commands. Libraries then connect again.
                    Wakeup::End => {
                        pop.waiter.leave();
                        self.pipeline.has_ended = true;
                        return Ok(());
                    }
                }
            } else {
                self.socket.until_room_for_replies().await?;
            }
            if !self.wait_before(&steps[next], closing.as_mut()).await? {
                self.refuse(&steps[next..=next], error("the node closes this connection, and has stopped waiting"));
                next += 1;
                continue;
            }
            let end = next + if next < singly_until { 1 } else { batch::length(&steps[next..]) };
            match self.run_batch(&steps, next..end).await? {
                Ok(finished) => next += finished,
                // Run the steps again one by one, so that only those fail that the refusal is about.
                Err(error) if error.reach == Reach::Batch && end > next + 1 => singly_until = end,
                Err(error) => {
                    self.refuse(&steps[next..end], error);
                    next = end;
                }
            }
            if next < steps.len() {
                yield_now().await;
            }
        }
        if self.writes != PipelineWrites::None && !self.pipeline.is_unfinished() && !self.socket.has_input().await? {
            self.writes = PipelineWrites::None;
        }
        if !self.socket.input.is_empty() {
            yield_now().await;
        }
        Ok(())
    }

    /// Waits for what the step asks for. Returns `false` if the connection is closing first.
    async fn wait_before(&mut self, step: &Step, closing: Pin<&mut impl Future<Output = ()>>) -> io::Result<bool> {
        let Step::Command(command) = step else { return Ok(true) };
        if !command.spec.has(Flag::WaitsForPeers) {
            return Ok(true);
        }
        self.client.activity().is_blocked = true;
        let goes_on = tokio::select! {
            biased;
            () = wait_for_peers(&self.server.node, &self.session, command.raw.words()) => Ok(true),
            ended = self.socket.until(|socket| socket.has_ended) => ended.map(|()| true),
            () = closing => Ok(false),
        };
        self.client.activity().is_blocked = false;
        goes_on
    }

    async fn wait_for_turn(
        &mut self,
        pop: &BlockedPop,
        closing: Pin<&mut impl Future<Output = ()>>,
    ) -> io::Result<Wakeup> {
        self.client.activity().is_blocked = true;
        let until_gone = async {
            if let Some(subscriber) = &self.subscriber {
                subscriber.send_until_input(&mut self.socket, &self.session).await?;
            }
            self.socket.until(|socket| socket.has_ended).await
        };
        // The socket comes first, so that a client that has gone takes no element.
        let wakeup = tokio::select! {
            biased;
            gone = until_gone => gone.map(|()| Wakeup::End),
            () = closing => Ok(Wakeup::End),
            () = sleep_until(pop.deadline) => Ok(Wakeup::Timeout),
            () = pop.waiter.woken() => Ok(Wakeup::Turn),
        };
        self.client.activity().is_blocked = false;
        if self.has_lost_token() { Ok(Wakeup::End) } else { wakeup }
    }

    fn time_out(&mut self, step: &[Step]) {
        let mut replies = ReplyBuffer::new(usize::MAX);
        replies.push(&Reply::NullArray, self.session.resp).expect("the buffer has no limit");
        self.session.unfinished = None;
        self.send(step, replies);
    }

    fn has_lost_token(&self) -> bool {
        self.session.grant.as_ref().is_some_and(|grant| !self.server.options.clients.stands(grant))
    }

    /// Returns how many of the steps are finished.
    async fn run_batch(&mut self, steps: &Arc<Vec<Step>>, range: Range<usize>) -> io::Result<Result<usize>> {
        let own = &steps[range.clone()];
        let telemetry = BatchTelemetry::begin(&self.server.options, own, self.session.database);
        let outcome = match self.writes.standing_refusal().filter(|_| batch::writes(own)) {
            Some(refusal) => Err(refusal),
            None => self.submit(steps, range, telemetry.trace()).await?,
        };
        telemetry.end(&outcome);
        let BatchOutcome { finished, mut replies, session, dot, .. } = match outcome {
            Ok(outcome) => outcome,
            Err(error) => return Ok(Err(error)),
        };
        self.session = ClientSession { last_write: dot.or(session.last_write), ..session };
        if dot.is_some() {
            self.writes = PipelineWrites::Ran;
        }
        if let [Step::Command(command)] = own
            && command.spec.has(Flag::Subscribes)
            && replies.errors.is_empty()
        {
            let subscriber = self.subscriber.get_or_insert_with(|| Subscriber::new(self.server, &self.session));
            replies = Box::pin(subscriber.change(command, &mut self.socket, &mut self.session)).await?;
        }
        if let Some(subscriber) = self.subscriber.take_if(|_| !self.session.is_subscribed()) {
            subscriber.end().await;
        }
        self.pipeline.only_listens = self.session.only_listens();
        self.send(&own[..finished], replies);
        Ok(Ok(finished))
    }

    /// Runs a batch. If it finds that it lacks room, it waits for that room and runs again.
    async fn submit(
        &mut self,
        steps: &Arc<Vec<Step>>,
        range: Range<usize>,
        trace: Option<TraceContext>,
    ) -> io::Result<Result<BatchOutcome>> {
        if batch::writes(&steps[range.clone()]) {
            self.server.broker.until_room().await;
        }
        let (mut reply_memory, mut op_bytes, mut is_long) = (ReplyMemory::default(), 0, false);
        loop {
            let (server, session) = (self.server.clone(), self.session.clone());
            let batch =
                CommandBatch { server, steps: steps.clone(), range: range.clone(), session, reply_memory, is_long };
            reply_memory = match batch.submit(self.server, op_bytes, trace).await {
                Err(CommandError { reach: Reach::Shortage(Shortage::Admission(bytes)), .. }) => {
                    op_bytes = bytes;
                    ReplyMemory::default()
                }
                Err(CommandError { reach: Reach::Shortage(Shortage::Thread), .. }) => {
                    is_long = true;
                    ReplyMemory::default()
                }
                Err(CommandError { reach: Reach::Shortage(Shortage::Replies(bytes)), .. }) => {
                    // Its own unread replies must not keep a connection first on the list.
                    self.socket.until_room_for_replies().await?;
                    self.socket.beside(self.server.waitlists.room_for_reply(&self.server.options, bytes)).await?
                }
                outcome => return Ok(outcome),
            };
        }
    }

    fn refuse(&mut self, steps: &[Step], error: CommandError) {
        let (error, mut replies) = (self.writes.refuse(error), ReplyBuffer::new(usize::MAX));
        for step in steps {
            replies.push_error(&error);
            self.session.watched.take_if(|_| matches!(step, Step::Exec(_)));
        }
        self.session.unfinished = None;
        self.send(steps, replies);
    }

    fn send(&mut self, steps: &[Step], replies: ReplyBuffer) {
        self.client.activity().session.clone_from(&self.session);
        self.server.options.metrics.answered(steps, &replies.errors);
        self.socket.output.push(replies.bytes);
    }
}
