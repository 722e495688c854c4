//! The waits of a connection between its batches: for input, for memory, and for the events that blocking commands
//! await.

use std::io;
use std::pin::pin;
use std::time::Duration;

use tokio::time::{Instant, sleep_until, timeout_at};

use super::client_retries::PipelineWrites;
use super::{CLOSING, RedisConnection};
use crate::clients::Unblocking;
use crate::clients::session::{BlockedPop, UnfinishedCommand};
use crate::commands::{CommandSpec, Flag, Invocation, Step, wait_for_peers, wait_for_primary};
use crate::error::{CommandError, coded};
use crate::limits::memory::ALLOWANCE_BYTES;

/// How long a client may take to authenticate, or to send more while its incomplete commands or its watched keys take more memory
/// than a small allowance. Other connections may be idle forever, as connection pools expect.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);

const UNBLOCKED: CommandError = coded("UNBLOCKED", "client unblocked via CLIENT UNBLOCK");

/// Why a step stops waiting.
pub(super) enum Wakeup {
    /// The step can run. For a blocked pop, an element may have arrived.
    Ready,
    Timeout,
    Failure(CommandError),
    /// The client has disconnected or lost its token, or the node closes the connection.
    End,
}

fn waits_for_peers(spec: &CommandSpec) -> bool {
    spec.has(Flag::WaitsForPeers) || spec.has(Flag::WaitsForDisks)
}

impl RedisConnection<'_> {
    /// Waits until input arrives or ends, and then for the memory to parse it. Returns `false` if the client has
    /// stalled. Is cancel safe.
    pub(super) async fn until_commands(&mut self) -> io::Result<bool> {
        self.socket.is_trusted = self.session.is_authenticated;
        self.count_memory(&[]);
        let watches_little = self.session.watched.as_ref().is_none_or(|it| it.memory_bytes <= ALLOWANCE_BYTES);
        let may_idle = self.session.is_authenticated && self.memory.is_within_allowance() && watches_little;
        self.deadline = (!may_idle).then(|| self.deadline.unwrap_or_else(|| Instant::now() + STALL_TIMEOUT));
        match self.deadline {
            None => self.until_input().await?,
            Some(deadline) => match Box::pin(timeout_at(deadline, self.until_input())).await {
                Ok(arrived) => arrived?,
                Err(_) => return Ok(false),
            },
        }
        let bytes = self.pipeline.memory_bytes() + self.pipeline.announced_bytes();
        if !self.socket.input.is_empty() && !self.memory.admit(bytes) {
            Box::pin(self.until_command_capacity(bytes)).await?;
        }
        Ok(true)
    }

    async fn until_input(&mut self) -> io::Result<()> {
        match &self.subscriber {
            None => self.socket.until(|socket| socket.has_ended || !socket.input.is_empty()).await,
            Some(subscriber) => Box::pin(subscriber.send_until_input(&mut self.socket, &self.session)).await,
        }
    }

    async fn until_command_capacity(&mut self, bytes: usize) -> io::Result<()> {
        self.server.options.metrics.shared.delayed_bodies.inc();
        let began = Instant::now();
        self.socket.drive_during(self.memory.wait_for(bytes)).await?;
        // Extend the client's deadline, because the wait for memory is not the client's fault.
        self.deadline = self.deadline.map(|deadline| deadline + began.elapsed());
        Ok(())
    }

    /// Whether [`wait_before`](Self::wait_before) has anything to do.
    pub(super) fn must_wait_before(&self, step: &Step) -> bool {
        let waits = |spec: &CommandSpec| waits_for_peers(spec) || spec.has(Flag::WaitsForPrimary);
        self.subscriber.is_some()
            || self.session.unfinished.is_some()
            || !self.socket.output.is_empty()
            || step.has(waits)
    }

    /// Sends the earlier messages and replies, and waits until the step can run or has timed out.
    pub(super) async fn wait_before(&mut self, step: &Step) -> io::Result<Wakeup> {
        self.send_messages().await?;
        let client = self.client;
        if let Some(UnfinishedCommand::Pop(pop)) = self.session.unfinished.clone() {
            let wakeup = match Box::pin(client.blocked(self.wait_for_element(&pop))).await {
                // Reply with an error instead of closing. After a lost connection, client libraries would send the pipeline again,
                // including the writes that have already run.
                Ok(Ok(Wakeup::End)) if self.writes == PipelineWrites::Ran && !self.socket.has_ended => {
                    Wakeup::Failure(CLOSING)
                }
                Ok(wakeup) => wakeup?,
                Err(Unblocking::Timeout) => Wakeup::Timeout,
                Err(Unblocking::Error) => Wakeup::Failure(UNBLOCKED),
            };
            if let Wakeup::End = wakeup {
                pop.waiter.leave();
            } else {
                // The wait may have ended while a pub/sub message was only partly sent. Finish it before the reply.
                self.send_messages().await?;
            }
            return Ok(wakeup);
        }
        self.socket.until_reply_capacity().await?;
        match step {
            Step::Command(command) if waits_for_peers(command.spec) => {
                match Box::pin(client.blocked(self.wait_for_peers(command))).await {
                    Ok(wakeup) => wakeup,
                    Err(Unblocking::Timeout) => Ok(Wakeup::Ready),
                    Err(Unblocking::Error) => Ok(Wakeup::Failure(UNBLOCKED)),
                }
            }
            Step::Command(command) if command.spec.has(Flag::WaitsForPrimary) => {
                self.socket.drive_during(Box::pin(wait_for_primary(self.server, command.raw.words()))).await?;
                Ok(Wakeup::Ready)
            }
            _ => Ok(Wakeup::Ready),
        }
    }

    async fn send_messages(&mut self) -> io::Result<()> {
        let Some(subscriber) = &self.subscriber else { return Ok(()) };
        Box::pin(subscriber.send_arrived(&mut self.socket, &self.session)).await
    }

    async fn wait_for_peers(&mut self, command: &Invocation) -> io::Result<Wakeup> {
        tokio::select! {
            biased;
            () = wait_for_peers(&self.server.node, &self.session, command) => Ok(Wakeup::Ready),
            ended = self.socket.until(|socket| socket.has_ended || socket.is_closing()) => {
                ended.map(|()| if self.socket.has_ended { Wakeup::Ready } else { Wakeup::Failure(CLOSING) })
            }
        }
    }

    async fn wait_for_element(&mut self, pop: &BlockedPop) -> io::Result<Wakeup> {
        let client = self.client;
        let wakeup = {
            let until_gone = pin!(async {
                if let Some(subscriber) = &self.subscriber {
                    subscriber.send_until_input(&mut self.socket, &self.session).await?;
                }
                self.socket.until(|socket| socket.has_ended).await
            });
            // Poll the socket first, so that a client that has disconnected does not pop an element.
            tokio::select! {
                biased;
                gone = client.unless_closing(until_gone) => gone.transpose().map(|_| Wakeup::End),
                () = sleep_until(pop.deadline) => Ok(Wakeup::Timeout),
                () = pop.waiter.woken() => Ok(Wakeup::Ready),
            }
        };
        if self.has_lost_token() { Ok(Wakeup::End) } else { wakeup }
    }
}
