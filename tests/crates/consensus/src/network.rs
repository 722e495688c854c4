//! Calls between processes: those of the group, pushes and role reports. All meet the same delays and faults.
//!
//! A request is a task in the receiver's runtime. So it outlives a crash of its sender, and waits while its receiver is frozen.

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use causeway_consensus::CallFailure;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::runtime::Runtime;
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::cluster::ROUND_MS;
use crate::process::Process;
use crate::recorder::{Millis, count, count_if, now, say, sleep, sleep_until};
use crate::schedule::{MACHINES, NodeSet};

/// A link that loses large packets loses each message of more bytes.
pub(crate) const PACKET_BYTES: usize = 1_400;
/// The longest delay that a flaky link adds.
pub(crate) const FLAKY_MS: Millis = 3_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LinkFault {
    /// Requests and answers are lost.
    Packets,
    /// Connections are refused or reset at once.
    Refused,
    /// Only requests are lost, as at a firewall.
    Calls,
    Answers,
    Large,
    /// Only pushes are lost, as if the thread for replication were stuck.
    Pushes,
    /// Some messages are lost, and some take seconds.
    Flaky,
    /// Each message takes so much longer.
    Delay(Millis),
    /// The link carries all messages for a while, and then none.
    Flapping {
        up_ms: Millis,
        down_ms: Millis,
    },
}

pub(crate) struct Cut {
    pub(crate) fault: LinkFault,
    /// For each sender, the receivers.
    pub(crate) links: [NodeSet; MACHINES],
    pub(crate) until: Millis,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum MessageKind {
    Request,
    Push,
    Answer,
}

#[derive(Clone, Copy)]
pub(crate) struct Message {
    pub(crate) from: usize,
    pub(crate) to: usize,
    pub(crate) kind: MessageKind,
    pub(crate) bytes: usize,
}

enum MessageOutcome {
    Arrives(Millis),
    Reset,
    Lost,
}

/// An answer and its bytes; `None` closes the connection.
pub(crate) type Serving<T> = BoxFuture<'static, Option<(T, usize)>>;

/// One end of a call. Dropping it wakes the other end.
struct CallEnd<T: Send + 'static> {
    network: Arc<Network>,
    call: u64,
    channel: Option<T>,
}

impl<T: Send + 'static> CallEnd<T> {
    fn channel(&mut self) -> &mut T {
        self.channel.as_mut().expect("the call is open")
    }
}

impl<T: Send + 'static> Drop for CallEnd<T> {
    fn drop(&mut self) {
        if let Some(closing) = &mut *self.network.closing.lock() {
            closing.insert(self.call, Box::new(self.channel.take()));
        }
    }
}

pub(crate) struct Network {
    calls: AtomicU64,
    /// While a process ends: the ends of its calls.
    closing: Mutex<Option<BTreeMap<u64, Box<dyn Send>>>>,
    usual_ms: Millis,
    pub(crate) cuts: Mutex<Vec<Cut>>,
    pub(crate) listeners: Mutex<[Option<Arc<Process>>; MACHINES]>,
}

impl Network {
    pub(crate) fn new(usual_ms: Millis) -> Self {
        let (calls, closing, cuts, listeners) = Default::default();
        Self { calls, closing, usual_ms, cuts, listeners }
    }

    /// Drops the runtime of a node, and then closes its calls in their order. Tokio drops tasks in the order of ids that all runs share.
    pub(crate) fn end_process(&self, node: usize, runtime: Runtime) {
        self.listeners.lock()[node] = None;
        *self.closing.lock() = Some(BTreeMap::new());
        drop(runtime);
        drop(self.closing.lock().take());
    }

    /// Whether two nodes can exchange all messages, each round trip within `max_round_trip_ms`.
    pub(crate) fn is_link_sound(&self, one: usize, other: usize, max_round_trip_ms: Millis) -> bool {
        let mut round_trip_ms = 2 * (self.usual_ms + ROUND_MS);
        for (from, to) in [(one, other), (other, one)] {
            for cut in self.cuts.lock().iter().filter(|cut| cut.links[from].has(to)) {
                let LinkFault::Delay(delay_ms) = cut.fault else { return false };
                round_trip_ms += delay_ms;
            }
        }
        round_trip_ms <= max_round_trip_ms
    }

    fn outcome(&self, Message { from, to, kind, bytes }: Message) -> MessageOutcome {
        let (now, is_answer) = (now(), kind == MessageKind::Answer);
        let mut takes = fastrand::u64(1..=self.usual_ms);
        for cut in self.cuts.lock().iter().filter(|cut| cut.links[from].has(to)) {
            let is_lost = match cut.fault {
                LinkFault::Packets => true,
                LinkFault::Refused => return MessageOutcome::Reset,
                LinkFault::Calls => !is_answer,
                LinkFault::Answers => is_answer,
                LinkFault::Large => bytes > PACKET_BYTES,
                LinkFault::Pushes => kind == MessageKind::Push,
                LinkFault::Flapping { up_ms, down_ms } => now % (up_ms + down_ms) >= up_ms,
                LinkFault::Delay(delay_ms) => {
                    takes += delay_ms;
                    false
                }
                LinkFault::Flaky => {
                    takes += fastrand::u64(..=[0, 50, 300, FLAKY_MS][fastrand::usize(..4)]);
                    fastrand::u32(..8) == 0
                }
            };
            if is_lost {
                count_if(cut.fault == LinkFault::Large, "large message lost");
                count(if is_answer { "answer lost" } else { "request lost" });
                return MessageOutcome::Lost;
            }
        }
        MessageOutcome::Arrives(now + takes)
    }

    /// Lets the receiver `serve` a request, at most once.
    pub(crate) async fn call<T: Send + 'static>(
        self: Arc<Self>,
        request: Message,
        limit: Duration,
        serve: impl FnOnce(Arc<Process>) -> Serving<T> + Send + 'static,
    ) -> Result<T, CallFailure> {
        let listener = self.listeners.lock()[request.to].clone();
        let (arrival, receiver) = match (self.outcome(request), listener) {
            (MessageOutcome::Arrives(arrival), Some(receiver)) => (arrival, receiver),
            (outcome, _) => {
                say(|| format!("can't deliver {} bytes to node{}", request.bytes, request.to));
                sleep(if matches!(outcome, MessageOutcome::Lost) { (limit.as_millis() as u64).min(3_000) } else { 1 })
                    .await;
                // Only a caller that has failed to connect knows that nothing has arrived.
                let is_sure =
                    fastrand::bool() && (request.bytes <= PACKET_BYTES || !matches!(outcome, MessageOutcome::Lost));
                return Err(if is_sure { CallFailure::NotDelivered } else { CallFailure::Unanswered });
            }
        };
        let ((reply, answer), call) = (oneshot::channel(), self.calls.fetch_add(1, Ordering::Relaxed));
        let mut reply = CallEnd { network: self.clone(), call, channel: Some(reply) };
        let mut answer = CallEnd { network: self.clone(), call, channel: Some(answer) };
        receiver.runtime.clone().spawn(async move {
            sleep_until(arrival).await;
            count_if(reply.channel().is_closed(), "request arrives after its timeout");
            // A server may notice that the connection is closed, and drop the request's handler.
            let notices_close = fastrand::bool();
            let served = tokio::select! {
                biased;
                served = serve(receiver) => served,
                () = reply.channel().closed(), if notices_close => return count("call ends with its caller"),
            };
            let Some((answer, bytes)) = served else { return };
            let back = Message { from: request.to, to: request.from, kind: MessageKind::Answer, bytes };
            let _ = reply.channel.take().map(|reply| reply.send((answer, self.outcome(back))));
        });
        let answered = async {
            match answer.channel().await {
                Ok((answer, MessageOutcome::Arrives(arrival))) => {
                    sleep_until(arrival).await;
                    Some(answer)
                }
                Ok((_, MessageOutcome::Reset)) => None,
                Err(_) if fastrand::bool() => None,
                // The keepalive of TCP ends even a call that may take an hour.
                _ => timeout(Duration::from_secs(3), pending()).await.ok(),
            }
        };
        timeout(limit, answered).await.ok().flatten().ok_or(CallFailure::Unanswered)
    }
}
