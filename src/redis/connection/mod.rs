//! One connection: waits for commands, runs them batch by batch, and sends the replies in order.

mod client_retries;
mod monitor;
mod pipeline;
mod subscriber;
mod tracking;
mod waits;

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use causeway_net::listen::LastRequest;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::task::yield_now;
use tokio::time::{Instant, timeout_at};

use self::client_retries::PipelineWrites;
use self::pipeline::Pipeline;
use self::subscriber::Subscriber;
use self::tracking::Tracking;
use self::waits::Wakeup;
use crate::clients::ClientEntry;
use crate::clients::monitors::Monitoring;
use crate::clients::session::{ClientSession, ReplyMode, SharedSession};
use crate::commands::{CommandSpec, Invocation, Step};
use crate::error::{CommandError, ErrorScope, coded, error};
use crate::exec::Executor;
use crate::exec::batch::{self, BatchResult};
use crate::exec::telemetry::{BatchTelemetry, record_replies};
use crate::forwarding::ClientRequester;
use crate::limits::memory::{CommandMemory, has_pipeline_capacity};
use crate::server::ServerState;
use crate::socket::{ClientStream, Socket};
use crate::wire::reply::{Reply, ReplyBuffer};

/// How long a closing connection keeps serving a pipeline that has already run a write. The listener waits a little longer than
/// this for its connections to end.
const CLOSING_TIMEOUT: Duration = Duration::from_secs(2);

const LOST_TOKEN: &str = "the token was removed or changed: connect again";
const CLOSING: CommandError = error("the node closes this connection, and has stopped waiting");

struct RedisConnection<'a> {
    server: &'a Arc<ServerState>,
    client: &'a Arc<ClientEntry>,
    socket: Socket<'a>,
    pipeline: Pipeline,
    writes: PipelineWrites,
    session: SharedSession,
    /// Set while the session has subscriptions.
    subscriber: Option<Subscriber<'a>>,
    tracking: Option<Tracking<'a>>,
    monitoring: Option<Monitoring<'a>>,
    /// Counts the memory of the pipeline and its steps.
    memory: CommandMemory,
    deadline: Option<Instant>,
    last_request: LastRequest,
}

/// Serves a connection until its client ends it, or the node [closes](ClientEntry::close) it.
pub(crate) fn serve<'a>(
    server: &'a Arc<ServerState>,
    client: &'a Arc<ClientEntry>,
    stream: &'a mut dyn ClientStream,
) -> BoxFuture<'a, io::Result<()>> {
    let mut connection = RedisConnection {
        server,
        client,
        socket: Socket::new(server, client, stream),
        pipeline: Pipeline::new(&server.options, server.missing.clone()),
        writes: PipelineWrites::None,
        session: ClientSession::new(client.id, &server.options.clients).into(),
        subscriber: None,
        tracking: None,
        monitoring: None,
        memory: CommandMemory::new(&server.options.bodies),
        deadline: None,
        last_request: LastRequest::default(),
    };
    async move { connection.keep_serving().await }.boxed()
}

impl RedisConnection<'_> {
    async fn keep_serving(&mut self) -> io::Result<()> {
        let client = self.client;
        let mut executor = Executor::new(self.server, Vec::new(), None);
        self.server.node.health().wait_for_catch_up().await;
        while !self.pipeline.has_ended {
            let Some(is_in_time) = client.unless_closing(pin!(self.until_commands())).await else { break };
            self.parse(executor.clear(), is_in_time?);
            self.run(&mut executor).await?;
        }
        let last_moment = Instant::now() + CLOSING_TIMEOUT;
        while !self.pipeline.has_ended && self.writes == PipelineWrites::Ran && Instant::now() < last_moment {
            let Ok(is_in_time) = timeout_at(last_moment, self.until_commands()).await else { break };
            self.parse(executor.clear(), is_in_time?);
            self.run(&mut executor).await?;
        }
        self.socket.flush().await
    }

    /// Turns the bytes that have arrived into steps.
    fn parse(&mut self, steps: &mut Vec<Step>, is_in_time: bool) {
        if !is_in_time {
            return steps.push(self.pipeline.end(error("the client took too long for AUTH or for a command")));
        }
        let has_lost_token = self.has_lost_token();
        if has_lost_token && self.writes != PipelineWrites::Ran {
            // End the connection: client libraries authenticate only when they connect, so the client must connect again.
            return steps.push(self.pipeline.end(coded("NOAUTH", LOST_TOKEN)));
        }
        let is_authenticated = self.session.is_authenticated;
        let has_capacity = has_pipeline_capacity(&self.server.options.bodies);
        self.pipeline.parse(&mut self.socket.input, steps, is_authenticated, has_capacity);
        if has_lost_token {
            steps.fill_with(|| Step::Fail(coded("NOPERM", LOST_TOKEN)));
        }
        self.pipeline.has_ended |= self.socket.has_ended && self.socket.input.is_empty();
        self.deadline.take_if(|_| is_authenticated && !steps.is_empty());
        self.count_memory(steps);
    }

    /// Charges the memory of the pipeline and of `steps` to the budget, and records it for `CLIENT LIST`.
    fn count_memory(&mut self, steps: &[Step]) {
        let running = steps.iter().map(Step::memory_bytes).sum();
        self.memory.resize(self.pipeline.memory_bytes() + running);
        let mut activity = self.client.activity();
        self.pipeline.describe(&mut activity);
        activity.buffers.running = running;
        if !steps.is_empty() {
            activity.active = std::time::Instant::now();
        }
    }

    fn has_lost_token(&self) -> bool {
        self.session.grant.as_ref().is_some_and(|grant| !self.server.options.clients.stands(grant))
    }

    /// Runs the executor's steps, and drops them.
    async fn run(&mut self, executor: &mut Executor<'_>) -> io::Result<()> {
        let mut next = 0;
        let mut monitored = 0;
        while let Some(step) = executor.steps.get(next..=next).filter(|_| !self.session.is_killed) {
            if next >= monitored && self.server.monitors.is_any() {
                monitored = next + self.show_to_monitors(&executor.steps[next..]);
            }
            let must_wait = self.must_wait_before(&step[0]);
            next += match if must_wait { Box::pin(self.wait_before(&step[0])).await? } else { Wakeup::Ready } {
                Wakeup::Ready => self.run_batch(executor, next).await?,
                Wakeup::Timeout => self.time_out(step),
                Wakeup::Failure(error) => self.refuse(step, error),
                Wakeup::End => break,
            };
            if next < executor.steps.len() && !self.session.is_killed {
                yield_now().await;
            }
        }
        // If the loop has ended early, the node neither runs nor answers the remaining commands, like Redis. It closes the
        // connection, and client libraries connect again.
        let has_ended = next < executor.steps.len() || self.session.is_killed;
        executor.clear();
        if has_ended {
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

    /// Shows the steps of the next batch to the clients of `MONITOR`, and returns their number. It shows no later steps yet,
    /// because this batch may select another database for them.
    fn show_to_monitors(&self, steps: &[Step]) -> usize {
        let steps = &steps[..batch::length(steps)];
        steps.iter().for_each(|step| monitor::show(self.server, self.client, self.session.database, step));
        steps.len()
    }

    /// Runs the batch that begins at step `first`, and queues its replies. Returns the number of finished steps, as
    /// `time_out`, `refuse` and `send` do.
    async fn run_batch(&mut self, executor: &mut Executor<'_>, first: usize) -> io::Result<usize> {
        executor.begin(first, &self.session);
        executor.spare_bytes = self.socket.output.take_spare();
        let planned = executor.plan.range.clone();
        let telemetry = BatchTelemetry::begin(
            &self.server.options,
            executor.planned(),
            self.session.database,
            &mut self.last_request,
        );
        executor.plan.trace = telemetry.trace();
        if let Some(tracking) = &mut self.tracking {
            tracking.before_batch(executor.planned(), &self.session);
        }
        let mut outcome = match executor.try_inline(&self.session) {
            Some(outcome) => outcome,
            None => {
                let mut requester = ClientRequester::new(self.server, &mut self.socket);
                executor.finish(&self.session, self.writes.sticky_refusal(), &mut requester).await?
            }
        };
        let own_op = outcome.as_ref().ok().and_then(|result| result.dot);
        telemetry.end(outcome.as_ref().map(|_| own_op));
        if let Some(tracking) = &mut self.tracking {
            Box::pin(tracking.before_replies(&executor.steps[planned], own_op)).await;
        }
        self.socket.send_notices()?;
        let finished = match &mut outcome {
            Ok(result) => {
                let steps = &executor.steps[first..][..result.finished];
                self.apply_result(steps, result);
                if self.changes_subscriptions(steps, result) {
                    Box::pin(self.change_subscriptions(steps, &mut result.replies)).await?;
                }
                self.send(steps, &mut result.replies)
            }
            Err(error) => self.refuse(executor.refused_steps(error), error.clone()),
        };
        self.apply_session()?;
        Ok(finished)
    }

    /// Takes over the session of a finished batch, and the reservation for its replies.
    fn apply_result(&mut self, steps: &[Step], result: &mut BatchResult) {
        std::mem::swap(&mut self.session, &mut result.session);
        if let Some(dot) = result.dot {
            self.writes = PipelineWrites::Ran;
            self.session.last_write = [dot].into();
        } else if steps.iter().any(|step| step.has(CommandSpec::writes_keys)) {
            // A write that changed nothing depends on what it read, such as another client's delete. `WAIT` must cover those ops.
            self.session.last_write = self.server.node.view().vector.entries().collect();
        }
        self.socket.output.large_reply_reservation = result.reply_memory.take_large_reply_reservation();
    }

    fn changes_subscriptions(&self, steps: &[Step], result: &BatchResult) -> bool {
        let has_ended_all = self.subscriber.is_some() && !self.session.is_subscribed();
        has_ended_all || subscribing(steps, &result.replies).is_some()
    }

    async fn change_subscriptions(&mut self, steps: &[Step], replies: &mut ReplyBuffer) -> io::Result<()> {
        if let Some(command) = subscribing(steps, replies) {
            let subscriber = self.subscriber.get_or_insert_with(|| Subscriber::new(self.server, &self.session));
            *replies = subscriber.change(command, &mut self.socket, &mut self.session).await?;
            // Like pub/sub messages, the confirmations of subscriptions are sent even if `CLIENT REPLY` has turned replies off.
            self.socket.output.push(std::mem::take(&mut replies.bytes));
        }
        if let Some(subscriber) = self.subscriber.take_if(|_| !self.session.is_subscribed()) {
            subscriber.end().await;
        }
        Ok(())
    }

    /// Applies the session's settings to the pipeline, to tracking and to monitoring. Call it after the replies of a batch.
    fn apply_session(&mut self) -> io::Result<()> {
        self.pipeline.is_in_subscriber_mode = self.session.is_in_subscriber_mode();
        if let Some(tracking) = &self.tracking {
            tracking.after_replies();
            // Queue the invalidations now, so that they leave in the same packet as the replies.
            self.socket.send_notices()?;
        }
        Tracking::update(&mut self.tracking, self.server, self.client, &self.session);
        if self.session.is_monitor != self.monitoring.is_some() {
            self.monitoring = self.session.is_monitor.then(|| self.server.monitors.add(self.client));
        }
        Ok(())
    }

    fn time_out(&mut self, step: &[Step]) -> usize {
        let mut replies = ReplyBuffer::new();
        replies.push(&Reply::NullArray, self.session.resp);
        self.session.unfinished = None;
        self.send(step, &mut replies)
    }

    fn refuse(&mut self, steps: &[Step], error: CommandError) -> usize {
        let error = match error.scope {
            // Reply with an error instead of closing. After a lost connection, client libraries would send the pipeline again,
            // including the writes that have already run.
            ErrorScope::Abandoned if self.writes == PipelineWrites::Ran && !self.socket.has_ended => CLOSING,
            ErrorScope::Abandoned | ErrorScope::InDoubt => {
                self.session.is_killed = true;
                self.session.unfinished = None;
                return self.send(&[], &mut ReplyBuffer::default());
            }
            _ => self.writes.refuse(error),
        };
        let BatchResult { mut replies, session, .. } = BatchResult::refusal(steps, &error, self.session.clone());
        self.session = session;
        self.send(steps, &mut replies)
    }

    fn send(&mut self, steps: &[Step], replies: &mut ReplyBuffer) -> usize {
        if self.session.has_chosen_caching && !steps.iter().all(Step::keeps_caching_choice) {
            self.session.has_chosen_caching = false;
        }
        record_replies(self.server, steps, replies);
        let mut bytes = std::mem::take(&mut replies.bytes);
        if steps.is_empty() {
            bytes.clear();
        } else if self.session.reply_mode != ReplyMode::On {
            self.session.record_skipped_replies();
            bytes.clear();
        }
        self.socket.output.push(bytes);
        let mut activity = self.client.activity();
        if !activity.session.is(&self.session) {
            activity.session = self.session.clone();
        }
        steps.len()
    }
}

/// If the batch is a single command that changes subscriptions, such as `SUBSCRIBE`, and its arguments are valid, returns that
/// command.
fn subscribing<'s>(steps: &'s [Step], replies: &ReplyBuffer) -> Option<&'s Invocation> {
    let [Step::Command(command)] = steps else { return None };
    (command.spec.subscription.is_some() && replies.errors.is_empty()).then_some(command)
}
