//! One connection: waits for commands, runs them batch by batch, and sends the replies in order.

use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::maybe_done;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::batch::{self, BatchResult};
use super::call::{ClientSession, UnfinishedCommand};
use super::clients::{ClientEntry, Unblocking};
use super::commands::{BlockedPop, Flag, wait_for_peers, wait_for_primary};
use super::error::{CommandError, ErrorScope, coded, error};
use super::executor::{Executor, Submission};
use super::memory::{ALLOWANCE_BYTES, CommandMemory, has_room_for_pipelines};
use super::monitor::{self, Monitoring};
use super::pipeline::{Invocation, Pipeline, Step};
use super::pubsub::Subscriber;
use super::repeats::PipelineWrites;
use super::reply::{Reply, ReplyBuffer};
use super::socket::{ClientStream, Socket};
use super::tracking::Tracking;
use super::{RedisOptions, ServerState};

/// How long a client may take to authenticate, or to go on while its unfinished commands exceed their allowance. Other
/// connections may be idle for ever, as pools expect.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a closing connection goes on with a pipeline that has written. The listener waits a little longer.
const CLOSING_TIMEOUT: Duration = Duration::from_secs(2);

const LOST_TOKEN: &str = "the token was removed or changed: connect again";
const CLOSING: CommandError = error("the node closes this connection, and has stopped waiting");
const UNBLOCKED: CommandError = coded("UNBLOCKED", "client unblocked via CLIENT UNBLOCK");

/// Why a step stops waiting.
enum Wakeup {
    /// It can run. For a blocked pop, an element may be there.
    Turn,
    Timeout,
    Failure(CommandError),
    /// The client has gone or lost its token, or the node closes the connection.
    End,
}

pub(super) struct RedisConnection<'a, S> {
    server: &'a Arc<ServerState>,
    client: &'a Arc<ClientEntry>,
    socket: Socket<'a, S>,
    pipeline: Pipeline,
    writes: PipelineWrites,
    session: ClientSession,
    /// While the session has subscriptions.
    subscriber: Option<Subscriber<'a>>,
    tracking: Option<Tracking<'a>>,
    monitoring: Option<Monitoring<'a>>,
    /// Counts the pipeline and its steps.
    memory: CommandMemory,
    deadline: Option<Instant>,
}

impl<'a, S: ClientStream> RedisConnection<'a, S> {
    pub(super) fn new(server: &'a Arc<ServerState>, client: &'a Arc<ClientEntry>, stream: S) -> Self {
        let RedisOptions { limits, only_sentinel, .. } = server.options;
        Self {
            server,
            client,
            socket: Socket::new(server, client, stream),
            pipeline: Pipeline::new(limits.request_bytes, only_sentinel, server.missing.clone()),
            writes: PipelineWrites::None,
            session: ClientSession::new(client.id, server),
            subscriber: None,
            tracking: None,
            monitoring: None,
            memory: CommandMemory::new(&server.options.bodies),
            deadline: None,
        }
    }

    pub(super) async fn serve(mut self, closing: impl Future<Output = ()> + Send) -> io::Result<()> {
        let mut closing = pin!(maybe_done(closing));
        self.server.node.health().wait_for_catch_up().await;
        while !self.pipeline.has_ended {
            let steps = tokio::select! {
                biased;
                () = &mut closing => break,
                steps = self.next_steps() => steps?,
            };
            self.run(steps, closing.as_mut()).await?;
        }
        let last_moment = Instant::now() + CLOSING_TIMEOUT;
        while !self.pipeline.has_ended && self.writes == PipelineWrites::Ran && Instant::now() < last_moment {
            let Ok(steps) = timeout_at(last_moment, self.next_steps()).await else { break };
            self.run(steps?, closing.as_mut()).await?;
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
        let mut steps = self.pipeline.steps(&mut self.socket.input, is_authenticated, has_room_for_pipelines(bodies));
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
        self.deadline = (!may_idle).then(|| self.deadline.unwrap_or_else(|| Instant::now() + STALL_TIMEOUT));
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
            self.server.options.metrics.shared.delayed_bodies.inc();
            let began = Instant::now();
            Box::pin(self.socket.beside(self.memory.wait_for(bytes))).await?;
            // This wait is not the client's fault.
            self.deadline = self.deadline.map(|deadline| deadline + began.elapsed());
        }
        Ok(())
    }

    async fn run(
        &mut self,
        steps: Vec<Step>,
        mut closing: Pin<&mut (impl Future<Output = ()> + Send)>,
    ) -> io::Result<()> {
        let mut executor = Executor::new(self.server, steps);
        let (mut next, mut monitored) = (0, 0);
        while let Some(step) = executor.steps.get(next..=next) {
            if next >= monitored && self.server.monitors.is_any() {
                monitored = next + self.show_to_monitors(&executor.steps[next..]);
            }
            next += match self.wait_before(&step[0], closing.as_mut()).await? {
                Wakeup::Turn => self.run_batch(&mut executor, next, closing.as_mut()).await?,
                Wakeup::Timeout => self.time_out(step),
                Wakeup::Failure(error) => self.refuse(step, error),
                Wakeup::End => break,
            };
            if self.session.is_killed {
                break;
            }
            if next < executor.steps.len() {
                yield_now().await;
            }
        }
        // Like Redis, the node neither answers nor runs the later commands. Libraries then connect again.
        if next < executor.steps.len() || self.session.is_killed {
            self.pipeline.has_ended = true;
            return Ok(());
        }
        if self.writes != PipelineWrites::None && !self.pipeline.is_unfinished() && !self.socket.has_input().await? {
            self.writes = PipelineWrites::None;
        }
        if !self.socket.input.is_empty() {
            yield_now().await;
        }
        Ok(())
    }

    /// Shows the first steps, which all have the present database. Returns their number.
    fn show_to_monitors(&self, steps: &[Step]) -> usize {
        let steps = &steps[..batch::length(steps)];
        steps.iter().for_each(|step| monitor::show(self.server, self.client, self.session.database, step));
        steps.len()
    }

    /// Waits for what the step asks for.
    async fn wait_before(&mut self, step: &Step, closing: Pin<&mut impl Future<Output = ()>>) -> io::Result<Wakeup> {
        if let Some(subscriber) = &self.subscriber {
            Box::pin(subscriber.send_arrived(&mut self.socket, &self.session)).await?;
        }
        let client = self.client;
        if let Some(UnfinishedCommand::Pop(pop)) = self.session.unfinished.clone() {
            let wakeup = match Box::pin(client.blocked(self.wait_for_element(&pop, closing))).await {
                Ok(wakeup) => wakeup?,
                Err(Unblocking::Timeout) => Wakeup::Timeout,
                Err(Unblocking::Error) => Wakeup::Failure(UNBLOCKED),
            };
            if let Wakeup::End = wakeup {
                pop.waiter.leave();
            } else if let Some(subscriber) = &self.subscriber {
                // The wait may have ended in the middle of a message.
                Box::pin(subscriber.send_arrived(&mut self.socket, &self.session)).await?;
            }
            return Ok(wakeup);
        }
        self.socket.until_room_for_replies().await?;
        match step {
            Step::Command(command) if command.spec.has(Flag::WaitsForPeers) => {
                match Box::pin(client.blocked(self.wait_for_peers(command, closing))).await {
                    Ok(wakeup) => wakeup,
                    Err(Unblocking::Timeout) => Ok(Wakeup::Turn),
                    Err(Unblocking::Error) => Ok(Wakeup::Failure(UNBLOCKED)),
                }
            }
            Step::Command(command) if command.spec.has(Flag::WaitsForPrimary) => {
                self.socket.beside(Box::pin(wait_for_primary(self.server, command.raw.words()))).await?;
                Ok(Wakeup::Turn)
            }
            _ => Ok(Wakeup::Turn),
        }
    }

    async fn wait_for_peers(
        &mut self,
        command: &Invocation,
        closing: Pin<&mut impl Future<Output = ()>>,
    ) -> io::Result<Wakeup> {
        tokio::select! {
            biased;
            () = wait_for_peers(&self.server.node, &self.session, command.raw.words()) => Ok(Wakeup::Turn),
            ended = self.socket.until(|socket| socket.has_ended) => ended.map(|()| Wakeup::Turn),
            () = closing => Ok(Wakeup::Failure(CLOSING)),
        }
    }

    async fn wait_for_element(
        &mut self,
        pop: &BlockedPop,
        closing: Pin<&mut impl Future<Output = ()>>,
    ) -> io::Result<Wakeup> {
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
        if self.has_lost_token() { Ok(Wakeup::End) } else { wakeup }
    }

    fn has_lost_token(&self) -> bool {
        self.session.grant.as_ref().is_some_and(|grant| !self.server.options.clients.stands(grant))
    }

    /// This method and the following ones return how many steps are finished.
    async fn run_batch(
        &mut self,
        executor: &mut Executor<'_>,
        first: usize,
        closing: Pin<&mut (impl Future<Output = ()> + Send)>,
    ) -> io::Result<usize> {
        let most_steps = self.tracking.as_ref().map_or(0, |_| batch::length(&executor.steps[first..]));
        if let Some(tracking) = &self.tracking {
            tracking.before_batch(&executor.steps[first..][..most_steps], &self.session);
        }
        let standing_refusal = self.writes.standing_refusal();
        let submission = Submission { socket: &mut self.socket, session: &self.session, standing_refusal, closing };
        let outcome = executor.execute(first, submission).await?;
        if let Some(tracking) = &self.tracking {
            let own = outcome.as_ref().ok().and_then(|result| result.dot);
            Box::pin(tracking.before_replies(&executor.steps[first..][..most_steps], own)).await;
        }
        self.socket.send_notices()?;
        let finished = match outcome {
            Ok(result) => self.answer(&executor.steps[first..][..result.finished], result).await?,
            Err(error) => self.refuse(executor.refused_steps(&error), error),
        };
        self.tracking.iter().for_each(Tracking::after_replies);
        self.follow_session();
        Ok(finished)
    }

    /// Begins or ends what the client has asked for.
    fn follow_session(&mut self) {
        Tracking::follow(&mut self.tracking, self.server, self.client, &self.session);
        if self.session.is_monitor != self.monitoring.is_some() {
            self.monitoring = self.session.is_monitor.then(|| self.server.monitors.add(self.client));
        }
    }

    async fn answer(&mut self, steps: &[Step], result: BatchResult) -> io::Result<usize> {
        let BatchResult { mut replies, mut reply_memory, session, dot, .. } = result;
        self.session = ClientSession { last_write: dot.or(session.last_write), ..session };
        if dot.is_some() {
            self.writes = PipelineWrites::Ran;
        }
        if let [Step::Command(command)] = steps
            && command.spec.has(Flag::Subscribes)
            && replies.errors.is_empty()
        {
            let subscriber = self.subscriber.get_or_insert_with(|| Subscriber::new(self.server, &self.session));
            replies = Box::pin(subscriber.change(command, &mut self.socket, &mut self.session)).await?;
            // Like messages, these are sent in every reply mode.
            self.socket.output.push(std::mem::take(&mut replies.bytes));
        }
        if let Some(subscriber) = self.subscriber.take_if(|_| !self.session.is_subscribed()) {
            subscriber.end().await;
        }
        self.pipeline.only_listens = self.session.only_listens();
        self.socket.output.large_lease = reply_memory.take_large_lease();
        Ok(self.send(steps, replies))
    }

    fn time_out(&mut self, step: &[Step]) -> usize {
        let mut replies = ReplyBuffer::new();
        replies.push(&Reply::NullArray, self.session.resp);
        self.session.unfinished = None;
        self.send(step, replies)
    }

    fn refuse(&mut self, steps: &[Step], error: CommandError) -> usize {
        let error = match error.scope {
            // After a lost connection, libraries would repeat the earlier writes of the pipeline.
            ErrorScope::Abandoned if self.writes == PipelineWrites::Ran && !self.socket.has_ended => CLOSING,
            ErrorScope::Abandoned | ErrorScope::InDoubt => {
                (self.session.is_killed, self.session.unfinished) = (true, None);
                return self.send(&[], ReplyBuffer::new());
            }
            _ => self.writes.refuse(error),
        };
        let BatchResult { replies, session, .. } = BatchResult::refusal(steps, &error, self.session.clone());
        self.session = session;
        self.send(steps, replies)
    }

    fn send(&mut self, steps: &[Step], replies: ReplyBuffer) -> usize {
        self.session.has_chosen_caching &= steps.iter().all(Step::keeps_choice_of_caching);
        self.client.activity().session.clone_from(&self.session);
        self.server.options.metrics.answered(steps, &replies);
        let is_wanted = !steps.is_empty() && self.session.take_replies();
        self.socket.output.push(if is_wanted { replies.bytes } else { Vec::new() });
        steps.len()
    }
}
