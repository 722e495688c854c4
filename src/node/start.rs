//! Starting a node, and stopping it.

use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Instant;

use causeway_protocol::causality::{MAX_INCARNATIONS, NodeId};
use causeway_protocol::replica::{MonoMs, Now, Recovered, Replica, ReplicaOptions, Seed, SendOrder, View};
use causeway_storage::Storage;
use tokio::sync::{mpsc, oneshot, watch};

use super::admission::{Admission, AdmissionLimit};
use super::catch_up::CatchUpTracker;
use super::command::Command;
use super::committer::Committer;
use super::disk_reserve::DiskReserve;
use super::handle::{ConfiguredMembers, HandleShared, NodeHandle};
use super::history::History;
use super::inbox::Inbox;
use super::keyspace_events::KeyspaceEvents;
use super::messages::SinkSlot;
use super::observer::Observer;
use super::ordering::OrderedWrites;
use super::owner::{InProgress, Owner};
use super::peer_reports::{MAX_REPORT_REQUESTS, PeerReports, PendingReport};
use super::roles::Roles;
use super::state_transfer::{TransferReceiver, Transfers};
use super::trimming::Trimming;
use super::versions::PeerVersions;
use super::wall_now;
use super::writers::Writers;

#[derive(Clone, Debug)]
pub struct NodeOptions {
    pub replica: ReplicaOptions,
    pub seed: Seed,
    pub admission: AdmissionLimit,
    /// The addresses of the peers, in the order of `replica.peers`, for people to see.
    pub addresses: Vec<String>,
    /// The disk reserve: with fewer free bytes the node takes only deletes from clients. 0: there is none.
    pub min_free_bytes: u64,
    /// About how many bytes the log may take, even if a peer still lacks some of its ops.
    pub max_log_bytes: u64,
}

pub struct RunningNode {
    /// The interface for other modules.
    pub handle: NodeHandle,
    /// What to send to each peer, in the order of `ReplicaOptions::peers`. Each order must end with a call of
    /// `NodeHandle::answered`, `chunk_answered` or `send_failed`, the oldest first.
    pub orders: Vec<mpsc::Receiver<SendOrder>>,
    /// Report requests to each peer, in the same order. Answer each, or drop it if there is no answer.
    pub report_requests: Vec<mpsc::Receiver<PendingReport>>,
    /// Resolves when the writer threads have ended, for whatever reason.
    pub ended: oneshot::Receiver<()>,
    writers: JoinHandle<()>,
}

impl RunningNode {
    /// Finishes the accepted work and ends the node's threads. Blocks until they have ended.
    pub fn stop(self) {
        // If the threads have already ended, there is nothing to stop.
        let _ = self.handle.shared.commands.send(Command::Stop);
        if self.writers.join().is_err() {
            tracing::error!("a writer thread had panicked");
        }
    }
}

/// Starts a node from the contents of its storage.
pub fn start(
    options: NodeOptions,
    storage: Arc<dyn Storage>,
    recovered: Recovered,
    observer: Arc<dyn Observer>,
) -> io::Result<RunningNode> {
    let NodeOptions { replica: replica_options, seed, admission, addresses, min_free_bytes, max_log_bytes } = options;
    let members = members(&replica_options, addresses);
    let began_new = storage.disk().is_new();
    let (request_senders, report_requests) = channel_per_peer(&replica_options, MAX_REPORT_REQUESTS);
    let history = Arc::new(History::behind(recovered.checkpoint.position));
    let (order_senders, orders) = channel_per_peer(&replica_options, replica_options.max_in_flight);
    let (replica, epoch) = start_replica(replica_options, seed, recovered);
    let (view_sender, view) = watch::channel(Arc::new(replica.view()));
    let (commands, sink) = (Arc::new(Inbox::default()), SinkSlot::default());
    let events = Arc::new(KeyspaceEvents::new(sink.clone(), view.clone(), epoch));
    let (ended_sender, ended) = oneshot::channel();
    let transfers = Arc::new(Transfers::new(orders.len()));
    let transfer_receiver = Arc::new(TransferReceiver::new(transfers.clone()));
    let (writes, pushes) = (Admission::new(admission), Admission::new(admission));
    let disk_reserve = disk_reserve(min_free_bytes, storage.clone(), [&writes, &pushes], transfers.clone());
    let committer = Committer { storage: storage.clone(), observer: observer.clone(), events: events.clone() };
    let owner = Owner {
        own: members.own,
        replica,
        storage: storage.clone(),
        observer,
        started: epoch,
        history: history.clone(),
        transfer_receiver: transfer_receiver.clone(),
        trimming: Trimming::new(max_log_bytes),
        disk_reserve: disk_reserve.clone(),
        peer_versions: PeerVersions::new(members.addresses.clone(), storage.disk().versions()),
        catch_up: CatchUpTracker::new(members.own, orders.len(), began_new),
        orders: order_senders,
        sink: sink.clone(),
        events: events.clone(),
        waiters: Arc::default(),
        view: view_sender,
        waiting: InProgress::default(),
    };
    let (catch_up, waiters) = (owner.catch_up.subscribe(), owner.waiters.clone());
    let writers = Writers { owner: owner.into(), committer, inbox: commands.clone() }.spawn(ended_sender)?;
    let shared = HandleShared {
        roles: Roles::new(members.own, orders.len()),
        ordering: OrderedWrites::default(),
        members,
        commands,
        view,
        catch_up,
        began_new,
        disk_reserve,
        storage,
        writes,
        pushes,
        gate: Arc::default(),
        history,
        transfers,
        transfer_receiver,
        peers: PeerReports::new(request_senders, seed.boot),
        sink,
        events,
        waiters,
        started: wall_now(),
        epoch,
        hurried_beat: u64::MAX.into(),
        held_protocol: (causeway_protocol::types::MinProtocol::V1 as u32).into(),
    };
    Ok(RunningNode { handle: NodeHandle { shared: shared.into() }, orders, report_requests, ended, writers })
}

fn channel_per_peer<T>(options: &ReplicaOptions, capacity: usize) -> (Vec<mpsc::Sender<T>>, Vec<mpsc::Receiver<T>>) {
    options.peers.iter().map(|_| mpsc::channel(capacity)).unzip()
}

/// Also returns the zero of the replica's monotonic time.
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
    waiting: [&Arc<Admission>; 2],
    transfers: Arc<Transfers>,
) -> Arc<DiskReserve> {
    let waiting = waiting.map(Arc::clone);
    Arc::new(DiskReserve::new(min_free_bytes, move || {
        // If the disk does not answer, everything is admitted; a commit will then show what is wrong.
        let free = storage.disk_space().map_or(u64::MAX, |space| space.free);
        let waiting: u64 = waiting.iter().map(|admission| admission.bytes() as u64).sum();
        free.saturating_sub(waiting + transfers.unflushed_bytes())
    }))
}

fn members(options: &ReplicaOptions, addresses: Vec<String>) -> ConfiguredMembers {
    ConfiguredMembers {
        cluster: options.cluster.clone(),
        own: options.node,
        count: options.peers.len() + 1,
        addresses: addresses.into(),
        removed: Arc::new(options.removed.clone()),
    }
}

/// Logs when this node's id has few incarnations left, or none: then the node takes no writes.
fn warn_of_incarnations(view: &View, own: NodeId) {
    let had = view.ancestry.incarnations(&view.vector, own);
    if view.out_of_incarnations {
        tracing::error!(
            had,
            limit = MAX_INCARNATIONS,
            "this node's id has used all its incarnations: it takes NO WRITES; replace it with a node that has another id"
        );
    } else if had >= MAX_INCARNATIONS / 10 * 9 {
        tracing::warn!(
            had,
            limit = MAX_INCARNATIONS,
            "this node was restarted very often: when it has had its last incarnation it takes no writes; put one with \
             another id in its place"
        );
    }
}
