//! The views that the owner publishes. Requests read the latest, or wait for a causal context, for acknowledgements, or
//! for the next op.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use causeway_protocol::causality::{Dot, NodeId, VersionVector, WallMs};
use causeway_protocol::replica::{BEAT_MS, Effect, Input, LinkId, LinkView, MonoMs, View};
use tokio::sync::Notify;
use tokio::sync::watch::{self, error::RecvError};
use tokio::time::{Instant, sleep, timeout_at};

use super::inbox::Inbox;

/// A task that waits for a condition on the view first checks it after every commit. After this many checks, it checks at most once
/// in [`CHECK_INTERVAL`]. Thousands of tasks whose condition never comes true must not slow down every commit.
const MAX_EAGER_CHECKS: u32 = 64;
const CHECK_INTERVAL: Duration = Duration::from_millis(10);

/// The pauses between a request's attempts to ask the peers whether they have an op. After the last pause, the request stops
/// asking, and relies on the version vectors that the nodes exchange in their periodic digests.
const ASK_PAUSES_MS: [u64; 8] = [2, 4, 8, 16, 32, 64, 128, 256];

/// Requests may wait for the first contact with the peers only during this time after the node's start.
const START_WAIT: Duration = Duration::from_secs(2);

/// This node did not reach a causal context in time.
#[derive(Debug, Clone, thiserror::Error)]
#[error("this node lacks ops that the context includes")]
pub struct ContextNotReached {
    /// What the node lacks, in one entry per origin.
    pub lacking: Vec<OriginGap>,
}

/// The ops of one origin that a node lacks.
#[derive(Debug, Clone)]
pub struct OriginGap {
    /// The last op that the context includes.
    pub wanted: Dot,
    /// The counter up to which this node has the origin's ops.
    pub have: u64,
    /// Whether another member may still supply the op: that member is known to have the op, or this node has not heard from it. If
    /// `false`, all members have reported and none has the op, because the node that wrote the op restarted without it.
    pub obtainable: bool,
}

pub struct Views {
    own: NodeId,
    published: watch::Receiver<Arc<View>>,
    inbox: Arc<Inbox>,
    /// The zero of the replica's monotonic time.
    epoch: std::time::Instant,
    /// When the replica was last told to push ops without delay ([`Input::Hurry`]), as the monotonic time divided by [`BEAT_MS`].
    /// One such input in each interval of that length is enough.
    hurried_beat: AtomicU64,
    /// Wakes the worker that syncs the log.
    pub(crate) sync_requests: Arc<Notify>,
}

impl Views {
    pub(crate) fn new(
        own: NodeId,
        published: watch::Receiver<Arc<View>>,
        inbox: Arc<Inbox>,
        epoch: std::time::Instant,
    ) -> Self {
        Self { own, published, inbox, epoch, hurried_beat: u64::MAX.into(), sync_requests: Arc::default() }
    }

    /// Borrows the latest view. The owner can't publish until the borrow is dropped.
    pub(crate) fn latest(&self) -> watch::Ref<'_, Arc<View>> {
        self.published.borrow()
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Arc<View>> {
        self.published.clone()
    }

    /// Returns the replica's monotonic time.
    pub(crate) fn mono_time(&self) -> MonoMs {
        MonoMs(self.epoch.elapsed().as_millis() as u64)
    }

    pub(crate) fn cluster_time(&self) -> WallMs {
        self.latest().time.at(self.mono_time())
    }

    /// Returns the time up to which the node may send `expired` events. That is the current cluster time, or an earlier time while
    /// this node [may be behind](View::present).
    pub(crate) fn present(&self) -> WallMs {
        self.latest().present(self.mono_time())
    }

    pub(crate) fn may_be_behind(&self) -> bool {
        self.latest().may_be_behind(self.mono_time())
    }

    /// Returns how much longer requests may wait for the first contact with the peers; `None` once [`START_WAIT`] has passed since
    /// the node's start.
    pub(crate) fn start_wait_left(&self) -> Option<Duration> {
        START_WAIT.checked_sub(self.epoch.elapsed())
    }

    /// Whether the node has ended: nothing changes any more.
    pub fn has_ended(&self) -> bool {
        self.published.has_changed().is_err()
    }

    /// Waits until an op after this position of the log is visible; `None` if the node has ended.
    pub async fn advanced(&self, position: u64) -> Option<Arc<View>> {
        let mut view = self.subscribe();
        let advanced = view.wait_for(|view| view.position > position).await;
        advanced.ok().map(|view| view.clone())
    }

    /// Waits until this node includes all of `vector`.
    pub async fn reached(&self, vector: &VersionVector, wait: Duration) -> Result<(), ContextNotReached> {
        let asked = self.latest().clone();
        if self.until(wait, |view| view.includes(vector)).await {
            return Ok(());
        }
        let view = self.latest().clone();
        let lacking = vector.entries().filter(|wanted| !view.is_visible(*wanted));
        let gap = |wanted: Dot| OriginGap {
            wanted,
            have: view.ancestry.covered_up_to(&view.vector, wanted.origin),
            obtainable: obtainable(&asked, &view, wanted),
        };
        Err(ContextNotReached { lacking: lacking.map(gap).collect() })
    }

    /// Waits until the published view includes the op at this log position. Snapshots of the store include the op a moment earlier.
    pub async fn until_published(&self, position: u64) {
        if self.latest().position < position {
            // An error means that the node has ended.
            let _ = self.subscribe().wait_for(|view| view.position >= position || view.read_only).await;
        }
    }

    pub(crate) fn request_sync(&self) {
        self.sync_requests.notify_one();
    }

    /// Waits until the ops up to this position are on the disk, or the disk has failed.
    pub async fn until_synced(&self, position: u64) {
        self.until_published(position).await;
        let is_over = |view: &Arc<View>| view.synced_position() >= position || view.read_only;
        if !is_over(&self.latest()) {
            self.request_sync();
            let _ = self.subscribe().wait_for(is_over).await;
        }
    }

    /// Tells the replica to push ops at once for a while, instead of delaying them to batch more. Call this when a client waits
    /// until a peer has the ops that are visible here.
    pub(crate) fn hurry(&self) {
        let beat = self.mono_time().0 / BEAT_MS;
        if self.hurried_beat.swap(beat, Ordering::Relaxed) != beat {
            self.inbox.feed(Input::Hurry);
        }
    }

    /// Waits until `count` nodes have the op on disk. Returns all nodes that have it when the wait ends.
    pub async fn durable_on(&self, dot: Dot, count: usize, wait: Duration) -> BTreeSet<NodeId> {
        self.hurry();
        self.until(wait, |view| holders(view, self.own, dot).len() >= count).await;
        holders(&self.latest(), self.own, dot)
    }

    /// Returns how many peers have the ops on disk. If `ops` is empty, returns how many peers are reachable.
    pub fn peers_with(view: &View, ops: &[Dot]) -> usize {
        let has = |link: &&LinkView| match &link.vector {
            Some(_) if ops.is_empty() => link.unreachable_since.is_none(),
            Some(vector) => covers_all(view, vector, ops),
            None => false,
        };
        view.links.iter().filter(has).count()
    }

    /// Waits until [`Self::peers_with`] is at least `count`.
    pub async fn until_peers_have(&self, ops: &[Dot], count: usize, wait: Duration) {
        let deadline = Instant::now() + wait;
        let left = || deadline.saturating_duration_since(Instant::now());
        let is_reached = |view: &View| Self::peers_with(view, ops) >= count;
        self.hurry();
        // A peer acknowledges an op only to the node that pushes it, usually its writer. So for another node's op, this node must
        // ask the peers whether they have it.
        if ops.iter().any(|dot| dot.origin.node != self.own) {
            for pause in ASK_PAUSES_MS.map(Duration::from_millis) {
                if is_reached(&self.latest()) || left().is_zero() {
                    return;
                }
                self.ask_peers_without(ops);
                self.until(pause.min(left()), is_reached).await;
            }
        }
        self.until(left(), is_reached).await;
    }

    fn ask_peers_without(&self, ops: &[Dot]) {
        let view = self.latest().clone();
        for (index, link) in view.links.iter().enumerate() {
            if link.vector.as_ref().is_some_and(|vector| !covers_all(&view, vector, ops)) {
                self.inbox.feed(Input::Ask { link: LinkId(index) });
            }
        }
    }

    /// Waits for a condition on the view. Returns whether it came true in time.
    pub async fn until(&self, wait: Duration, condition: impl Fn(&View) -> bool) -> bool {
        let deadline = Instant::now() + wait;
        let mut view = self.subscribe();
        let reached = async {
            let mut checks = 0;
            while !condition(&view.borrow_and_update()) {
                checks += 1;
                if checks > MAX_EAGER_CHECKS {
                    sleep(CHECK_INTERVAL).await;
                }
                view.changed().await?;
            }
            Ok::<(), RecvError>(())
        };
        matches!(timeout_at(deadline, reached).await, Ok(Ok(())))
    }
}

/// Whether the owner may carry out the effect while `view` is the published view. A response or a push may mention only ops that
/// are in that view, and no op may be staged after a failed commit.
pub(crate) fn allows(view: &View, effect: &Effect) -> bool {
    let is_published = |dot| view.is_visible(dot);
    match effect {
        Effect::Append(_) => !view.read_only,
        Effect::Written { outcome: Ok(accepted), .. } => is_published(accepted.dot),
        Effect::Visible(visible) => is_published(visible.op.dot),
        Effect::Pushed { outcome: Ok(answer), .. } => answer.receiver.vector == view.vector,
        Effect::Send(order) => order.push.sender.vector == view.vector,
        _ => true,
    }
}

fn covers_all(view: &View, vector: &VersionVector, ops: &[Dot]) -> bool {
    ops.iter().all(|dot| view.ancestry.covers(vector, *dot))
}

fn holders(view: &View, own: NodeId, dot: Dot) -> BTreeSet<NodeId> {
    let has = |vector: &VersionVector| view.ancestry.covers(vector, dot);
    let peers = view.links.iter().filter(|link| link.vector.as_ref().is_some_and(has)).filter_map(|link| link.node);
    peers.chain(has(view.synced_vector()).then_some(own)).collect()
}

/// Whether some peer may still supply the op `dot`. `asked` is the view from when the request began. A peer is ruled out only if:
///
/// - this node has heard from it since the request began, because older information may predate the op;
/// - its version vector lacks the op; and
/// - this node has all of the peer's ops from the node that wrote `dot`. One that is missing here might depend on `dot`.
fn obtainable(asked: &View, view: &View, dot: Dot) -> bool {
    asked.links.iter().zip(&view.links).any(|(before, link)| match &link.vector {
        Some(vector) => {
            let unheard = link.unreachable_since.is_some() || link.heard == before.heard;
            let mut lives = vector.entries_of(dot.origin.node);
            unheard || lives.any(|last| !view.is_visible(last)) || view.ancestry.covers(vector, dot)
        }
        None => true,
    })
}

#[cfg(test)]
mod tests {
    use causeway_protocol::causality::{Incarnation, Origin};

    use super::*;

    fn view_of_peer(heard: u64, vector: &[Dot]) -> View {
        let vector = Some(vector.iter().copied().collect());
        let link = LinkView { node: Some(NodeId(1)), heard: Some(WallMs(heard)), vector, ..LinkView::default() };
        View { links: vec![link], ..View::default() }
    }

    const LOST: Dot = Dot { origin: Origin { node: NodeId(0), incarnation: Incarnation(1) }, counter: 9 };

    #[test]
    fn op_is_obtainable_while_peer_progress_is_stale() {
        let asked = view_of_peer(1_000, &[]);
        assert!(obtainable(&asked, &asked, LOST), "the op may be younger than what is known of the peer");
        assert!(!obtainable(&asked, &view_of_peer(1_500, &[]), LOST));
    }

    #[test]
    fn op_is_obtainable_from_peer_with_unknown_incarnation() {
        let asked = view_of_peer(1_000, &[]);
        let later = Origin::new(LOST.origin.node, Incarnation(2)).dot(1);
        assert!(obtainable(&asked, &view_of_peer(1_500, &[later]), LOST));
    }
}
