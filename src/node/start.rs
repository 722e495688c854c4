//! Starting a node, and stopping it.

use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Instant;

use causeway_protocol::causality::{MAX_INCARNATIONS, NodeId};
use causeway_protocol::replica::{ClusterId, MonoMs, Now, Recovered, Replica, ReplicaOptions, Seed, SendOrder, View};
use causeway_storage::Marker;
use causeway_storage::Storage;
use causeway_util::budget::MemoryPool;
use tokio::sync::{mpsc, oneshot, watch};

use crate::admission::Admission;
use crate::caches::Caches;
use crate::channels::command::Command;
use crate::channels::inbox::Inbox;
use crate::channels::views::Views;
use crate::clock::wall_now;
use crate::events::keyspace_events::KeyspaceEvents;
use crate::events::messages::MessageOutlet;
use crate::events::recent_deletes::RecentDeletes;
use crate::handle::key_counts::KeyCounter;
use crate::handle::{ConfiguredMembers, NodeComponents, NodeHandle};
use crate::limits::disk_reads::DiskReads;
use crate::limits::disk_reserve::{DiskReserve, SpaceWatch};
use crate::limits::permits::{AdmissionLimit, RequestQueue};
use crate::observer::Observer;
use crate::owner::committer::Committer;
use crate::owner::key_warnings::KeyWarnings;
use crate::owner::membership::StoredMembership;
use crate::owner::trimming::TrimPolicy;
use crate::owner::writers::Writers;
use crate::owner::{Owner, OwnerState};
use crate::peers::catch_up::CatchUpTracker;
use crate::peers::contacts::Contacts;
use crate::peers::removed_nodes::RemovedNodes;
use crate::peers::state_transfer::{TransferReceiver, Transfers};
use crate::peers::versions::{PeerVersions, VersionCheck};
use crate::service::draining::Drain;
use crate::service::health::NodeHealth;
use crate::service::ordering::OrderedWrites;
use crate::service::roles::Roles;

#[derive(Clone, Debug)]
pub struct NodeOptions {
    pub replica: ReplicaOptions,
    pub seed: Seed,
    pub admission: AdmissionLimit,
    pub memory_pool: Arc<MemoryPool>,
    /// The addresses of the peers, in the order of `replica.peers`, for messages and reports.
    pub addresses: Vec<String>,
    /// The disk reserve: with fewer free bytes, the node accepts only deletes from clients. 0 turns the reserve off.
    pub min_free_bytes: u64,
    /// About how many bytes the log may take, even if a peer still lacks some of its ops.
    pub max_log_bytes: u64,
}

impl NodeOptions {
    /// Returns default options: no peer addresses, no disk reserve, no memory limit, and a log of at most 1 GiB.
    pub fn new(replica: ReplicaOptions, seed: Seed, admission: AdmissionLimit) -> Self {
        let memory_pool = MemoryPool::unlimited();
        Self { replica, seed, admission, memory_pool, addresses: Vec::new(), min_free_bytes: 0, max_log_bytes: 1 << 30 }
    }
}

pub struct RunningNode {
    /// The interface for other modules.
    pub handle: NodeHandle,
    /// The send orders for each peer, in the order of `ReplicaOptions::peers`. The caller must complete each order, the oldest
    /// first, with a call of `NodeHandle::answered`, `chunk_answered` or `send_failed`.
    pub orders: Vec<mpsc::Receiver<SendOrder>>,
    /// Resolves when the writer threads have ended, for whatever reason.
    pub ended: oneshot::Receiver<()>,
    writers: JoinHandle<()>,
    space_watch: SpaceWatch,
}

impl RunningNode {
    /// Finishes the accepted work and ends the node's threads. Blocks until they have ended.
    pub fn stop(self) {
        // If the threads have already ended, there is nothing to stop.
        let _ = self.handle.shared.inbox.send(Command::Stop);
        if self.writers.join().is_err() {
            tracing::error!("a writer thread had panicked");
        }
        self.space_watch.stop();
    }
}

/// Starts a node from the contents of its storage.
pub fn start(
    options: NodeOptions,
    storage: Arc<dyn Storage>,
    recovered: Recovered,
    observer: Arc<dyn Observer>,
) -> io::Result<RunningNode> {
    let own = options.replica.node;
    let (order_senders, orders): (Vec<_>, Vec<_>) =
        options.replica.peers.iter().map(|_| mpsc::channel(options.replica.max_in_flight)).unzip();
    let addresses: Arc<[String]> = options.addresses.clone().into();
    let removed_nodes = RemovedNodes::at_start(addresses.clone(), storage.disk().agreed_removals());
    let membership = StoredMembership::at_start(storage.disk(), ClusterId(options.seed.random));
    let replica_options =
        ReplicaOptions { agreed_removals: removed_nodes.stored.clone(), ..with_stored_identity(&options, &*storage) };
    let (replica, epoch) = start_replica(replica_options, options.seed, recovered);
    let (view, published) = watch::channel(Arc::new(replica.view()));
    let catch_up = CatchUpTracker::new(orders.len(), storage.disk().is_new());
    let components = components(&options, storage.clone(), published, epoch, &catch_up);
    let committer = Committer {
        storage: storage.clone(),
        observer: observer.clone(),
        events: components.events.clone(),
        caches: components.admission.caches.clone(),
        unstored: Default::default(),
    };
    let owner = Owner {
        own,
        replica,
        peer_versions: PeerVersions::new(addresses, storage.disk().versions()),
        storage,
        observer: observer.clone(),
        started: epoch,
        stored_position: components.views.latest().position,
        transfer_receiver: components.transfer_receiver.clone(),
        trimming: TrimPolicy::new(options.max_log_bytes),
        disk_reserve: components.admission.disk_reserve.clone(),
        caches: components.admission.caches.clone(),
        sync_requests: components.views.sync_requests.clone(),
        catch_up,
        removed_nodes,
        membership,
        recent_deletes: components.recent_deletes.clone(),
        orders: order_senders,
        messages: components.messages.clone(),
        events: components.events.clone(),
        waiters: components.waiters.clone(),
        tombstones: components.tombstones.clone(),
        warnings: KeyWarnings::new(observer, components.ordering.without_quorum.clone()),
        view,
        state: OwnerState::default(),
    };
    let space_watch = SpaceWatch::start(components.admission.disk_reserve.clone())?;
    let (ended_sender, ended) = oneshot::channel();
    let writers = Writers { owner: owner.into(), committer, inbox: components.inbox.clone() }.spawn(ended_sender)?;
    Ok(RunningNode { handle: NodeHandle { shared: components.into() }, orders, ended, writers, space_watch })
}

/// Returns the replica's options, completed with what the data directory stores about this node and its peers.
fn with_stored_identity(options: &NodeOptions, storage: &dyn Storage) -> ReplicaOptions {
    let caches = storage.disk().peer_caches();
    let sessions = storage.disk().peer_sessions();
    let addresses = || options.addresses.iter();
    ReplicaOptions {
        caches_of_peers: addresses().map(|address| caches.get(address).copied()).collect(),
        sessions_of_peers: addresses().map(|address| sessions.get(address).copied().unwrap_or_default()).collect(),
        is_loading: storage.disk().is_loading(),
        cluster_id: storage.disk().cluster_id(),
        is_restored: storage.disk().is_restored(),
        ..options.replica.clone()
    }
}

fn components(
    options: &NodeOptions,
    storage: Arc<dyn Storage>,
    published: watch::Receiver<Arc<View>>,
    epoch: Instant,
    catch_up: &CatchUpTracker,
) -> NodeComponents {
    let ReplicaOptions { cluster, node: own, peers, removed, .. } = options.replica.clone();
    let addresses: Arc<[String]> = options.addresses.clone().into();
    let recent_deletes = Arc::new(RecentDeletes::new(published.borrow().vector.clone()));
    let inbox = Arc::new(Inbox::default());
    let messages = Arc::new(MessageOutlet::default());
    let views = Arc::new(Views::new(own, published, inbox.clone(), epoch));
    let transfers = Arc::new(Transfers::new(peers.len()));
    let writes = RequestQueue::new(options.admission);
    let pushes = RequestQueue::new(options.admission);
    let disk_reserve = disk_reserve(options.min_free_bytes, storage.clone(), [&writes, &pushes], transfers.clone());
    let admission = Arc::new(Admission {
        views: views.clone(),
        versions: VersionCheck::new(storage.clone(), views.clone(), addresses.clone()),
        caches: Arc::new(Caches::new(own, peers.len() + 1, options.replica.caches, views.clone())),
        disk_reads: DiskReads::new(storage.clone()),
        memory_pool: options.memory_pool.clone(),
        writes,
        pushes,
        disk_reserve,
        is_draining: false.into(),
        is_fenced: storage.disk().has_marker(Marker::Fenced).into(),
        slots_differ: storage.disk().has_marker(Marker::SlotsDiffer).into(),
    });
    let health = Arc::new(NodeHealth {
        views: views.clone(),
        admission: admission.clone(),
        disk_waits: storage.disk().waits().clone(),
        catch_up: catch_up.subscribe(),
        transfers: transfers.clone(),
        awaits_group: false.into(),
        awaits_peer_check: false.into(),
        has_loaded: false.into(),
        recoveries: watch::Sender::default(),
        has_recovered: false.into(),
        addresses: addresses.clone(),
    });
    let roles = Arc::new(Roles::new(own, peers.len(), views.clone(), health.clone()));
    NodeComponents {
        members: ConfiguredMembers { cluster, own, count: peers.len() + 1, addresses, removed: removed.into() },
        max_log_bytes: options.max_log_bytes,
        ordering: OrderedWrites::new(views.clone(), health.clone(), roles.clone()),
        transfer_receiver: Arc::new(TransferReceiver::new(transfers.clone(), &options.memory_pool)),
        events: Arc::new(KeyspaceEvents::new(storage.clone(), views.clone(), messages.clone())),
        drain: Drain::default(),
        waiters: Arc::default(),
        tombstones: Arc::default(),
        key_counter: KeyCounter { storage: storage.clone(), views: views.clone() },
        contacts: Contacts::new(options.seed.boot, peers.len()),
        inbox,
        storage,
        admission,
        views,
        health,
        roles,
        transfers,
        messages,
        recent_deletes,
    }
}

/// Returns the new replica, and the instant at which its monotonic time is zero.
fn start_replica(options: ReplicaOptions, seed: Seed, recovered: Recovered) -> (Replica, Instant) {
    let own = options.node;
    let mut replica = Replica::new(options, seed, recovered);
    let epoch = Instant::now();
    replica.set_time(Now { mono: MonoMs(0), wall: wall_now() });
    warn_of_incarnations(&replica.view(), own);
    (replica, epoch)
}

fn disk_reserve(
    min_free_bytes: u64,
    storage: Arc<dyn Storage>,
    waiting: [&Arc<RequestQueue>; 2],
    transfers: Arc<Transfers>,
) -> Arc<DiskReserve> {
    let waiting = waiting.map(Arc::clone);
    Arc::new(DiskReserve::new(min_free_bytes, move || {
        // If the query for the free space fails, everything is admitted; a commit will then show what is wrong.
        let free = storage.disk_space().map_or(u64::MAX, |space| space.free);
        let waiting: u64 = waiting.iter().map(|queue| queue.bytes() as u64).sum();
        free.saturating_sub(waiting + transfers.unflushed_bytes())
    }))
}

/// Logs when this node's id has used nearly all, or all, of its [`MAX_INCARNATIONS`]. With none left, the node accepts no writes.
fn warn_of_incarnations(view: &View, own: NodeId) {
    let had = view.ancestry.incarnations(&view.vector, own);
    if view.out_of_incarnations {
        tracing::error!(
            had,
            limit = MAX_INCARNATIONS,
            "this node's id has used all its incarnations: it REJECTS ALL WRITES; replace it with a node that has another id"
        );
    } else if had >= MAX_INCARNATIONS / 10 * 9 {
        tracing::warn!(
            had,
            limit = MAX_INCARNATIONS,
            "this node was restarted very often: after its last incarnation it rejects writes; replace it with a node \
             that has another id"
        );
    }
}
