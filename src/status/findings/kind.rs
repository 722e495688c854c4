//! The table of all kinds of findings. `docs/help/troubleshooting.md` lists them in the same order.

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Clients get errors or wrong results.
    Critical,
    Warning,
}

impl Severity {
    pub fn name(self) -> &'static str {
        match self {
            Self::Critical => "critical",
            Self::Warning => "warning",
        }
    }
}

macro_rules! kinds {
    ($($kind:ident $name:literal $severity:ident $effect:literal $remedy:literal)*) => {
        /// Findings are sorted by severity, and then in the order of these variants. So list a cause before its consequences.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum FindingKind {
            $($kind),*
        }

        impl FindingKind {
            pub const ALL: &[Self] = &[$(Self::$kind),*];

            /// Returns the name in the API and in node reports. It never changes.
            pub fn name(self) -> &'static str {
                match self { $(Self::$kind => $name),* }
            }

            pub fn severity(self) -> Severity {
                match self { $(Self::$kind => Severity::$severity),* }
            }

            /// Returns what the fault does to clients.
            pub fn effect(self) -> &'static str {
                match self { $(Self::$kind => $effect),* }
            }

            fn remedy(self) -> &'static str {
                match self { $(Self::$kind => $remedy),* }
            }
        }
    };
}

kinds! {
    Removed "removed" Critical
        "The node rejects all writes, and receives none from its peers."
        "Stop it. Or start each node that it waits for, with its id in CAUSEWAY_PEERS and not in CAUSEWAY_REMOVED. If such a node is permanently lost, remove it on all nodes."
    RemovedSender "removed-sender" Critical
        "Clients of the removed node read stale data. If it still acknowledges writes, the cluster rejects them."
        "Stop the removed node. To keep its writes, move its id from CAUSEWAY_REMOVED back to CAUSEWAY_PEERS on all other nodes."
    ReadOnly "read-only" Critical
        "The node rejects all writes, and still serves reads."
        "Find the cause in its log. If its data directory is gone, take a backup first. Then fix the cause, and restart the node."
    DiskStalled "disk-stalled" Critical
        "Writes at the node wait, and its reads get stale. Redis clients are sent to a peer, if one is available."
        "Check the disk, its mount and the kernel's log. The node recovers by itself."
    DiskFull "disk-full" Critical
        "The node rejects writes. Reads and deletes still work."
        "Delete keys or other files, or enlarge the disk. The node recovers by itself."
    Damage "damage" Critical
        "Reads of damaged keys fail at that node until a peer has sent a good copy."
        "Start or connect a peer without damage. If there is none, restore a backup."
    OrderedSettingMissing "ordered-setting-missing" Critical
        "Ids, locks and jobs can repeat in a partition."
        "Set CAUSEWAY_REDIS_ORDERED, CAUSEWAY_REDIS_ORDERED_MAJORITY, CAUSEWAY_REDIS_CACHE and CAUSEWAY_REDIS_SESSIONS as they were, and restart the node. With Compose, put them in docker-compose.override.yml and run docker compose up -d. If no write should require a quorum, set CAUSEWAY_REDIS_ORDERED=all."
    ShardMapsDiffer "shard-maps-differ" Critical
        "Clients are sent to different addresses. If the slots differ, keys can land in the wrong shard."
        "Give all nodes of all shards the same CAUSEWAY_REDIS_SHARDS, and restart them one at a time. Wipe a node that rejects the right map."
    SlotsDiffer "slots-differ" Critical
        "The node rejects all writes, and is not ready."
        "Stop the node whose CAUSEWAY_REDIS_SHARDS is wrong. Start it with the right map and an empty data directory."
    ClusterIdsDiffer "cluster-ids-differ" Critical
        "These nodes exchange no data. A node that has never caught up on its data directory is not ready."
        "Correct CAUSEWAY_PEERS. Or give the node with the wrong data an empty directory, or restore the right backup. To merge its data into the other cluster, stop it, and run 'causeway reset-cluster-id'."
    Loading "loading" Critical
        "The node rejects most requests. It accepts HTTP writes that set values, and serves its caches and the strings that it has."
        "Start or connect a node that has the data. If a new cluster must start without some of its hosts, run 'causeway bootstrap' at one node."
    Unreachable "unreachable" Critical
        "Replication waits, unless another node can relay writes. Keys that clients write on both sides can get conflicting values. Unless writes require a quorum, ids, locks and jobs can repeat."
        "Start the peer, or repair the network, the address, the secret or the certificate. Remove a node that is permanently lost."
    GroupBlocked "group-blocked" Critical
        "The node does not vote, or finds no primary for the ordered databases, even if all links work."
        "Follow the instructions in the message."
    NoMajority "no-majority" Critical
        "The node rejects writes to ordered databases. Reads, HTTP and the other databases require no quorum."
        "Start or connect nodes until a quorum of voters can reach each other. If half of them or more are permanently lost, follow docs/redis/recovery.md."
    ConcurrentOrderedWrites "concurrent-ordered-writes" Critical
        "An id, a lock or a job may have been given out twice."
        "Check the keys that this finding names. To reject writes without a quorum, set CAUSEWAY_REDIS_ORDERED_MAJORITY=1 together with CAUSEWAY_REDIS_ORDERED on all nodes. If they have it, two Raft groups have written: keep removed hosts from starting."
    DuplicateDeliveries "double-pops" Critical
        "Jobs may have run twice."
        "Keep queues in an ordered database, which is the default. To prevent this in a partition, too, set CAUSEWAY_REDIS_ORDERED_MAJORITY=1 together with CAUSEWAY_REDIS_ORDERED on all nodes."
    LostUpdates "lost-updates" Critical
        "Readers see only one of the changes, or a mixture of two collections."
        "Keep such a key in an ordered database, which is the default, or write it at one node. To prevent this in a partition, too, set CAUSEWAY_REDIS_ORDERED_MAJORITY=1 together with CAUSEWAY_REDIS_ORDERED on all nodes."
    DuplicateId "duplicate-id" Warning
        "The writes of both processes are kept, but clients of one of them may read stale data."
        "Stop one of them. To run it again, give it a new id and an empty data directory."
    MembersDiffer "members-differ" Warning
        "A node sends no writes to nodes that it does not list, and computes quorums from its own list."
        "Give all nodes the same CAUSEWAY_PEERS and CAUSEWAY_REMOVED, and stop those that are not members."
    SettingsDiffer "settings-differ" Warning
        "The same command has different results or guarantees at different nodes."
        "Give all nodes the same value, and restart them one at a time. The defaults of some limits follow CAUSEWAY_MEMORY_BYTES."
    VersionsDiffer "versions-differ" Warning
        "Some features of the newer release wait for the last node, and older nodes report fewer findings."
        "Finish the upgrade."
    NoReport "no-report" Warning
        "The node's state is unknown, so it may have further findings."
        "Check that it runs and is not overloaded."
    Restarts "restarts" Warning
        "Its clients lose their connections at each restart."
        "Unless you have restarted it, read its log before each start, and check its memory limit."
    Draining "draining" Warning
        "The node rejects all writes."
        "Stop and remove it, or run 'causeway drain --undo'."
    Fenced "fenced" Warning
        "The node rejects all writes, also after a restart."
        "Switch the applications to the new cluster, or run 'causeway fence --undo'."
    CatchUpStalled "catch-up-stalled" Warning
        "Reads at the node lack older writes. A new node does not become ready."
        "Add the node to CAUSEWAY_PEERS of the other nodes, or let them reach its port."
    DiskSlow "disk-slow" Warning
        "Writes at the node wait for seconds, and its reads get stale. Its peers may consider it unreachable."
        "Check the disk's load, its limits and the kernel's log. Or move the node to a faster disk."
    CatchUpTooSlow "catch-up-too-slow" Warning
        "The peer falls further behind, and state transfers may repeat."
        "Write less until the peer has caught up. Or give it a faster link or disk, raise CAUSEWAY_STATE_MAX_BYTES_PER_SECOND, or enlarge the disk that the message names."
    CatchingUp "catching-up" Warning
        "Reads at the node lack older writes until the transfer ends."
        "Wait. If the node can't catch up, the finding catch-up-too-slow says why."
    ReplicationLags "replication-lags" Warning
        "Reads at the node are stale, and writes that wait for it time out. Ordered writes can wait at both ends of the link."
        "Check the disk of the node that lacks the writes, and the network to it. Or write less."
    ExpiryForced "expiry-forced" Warning
        "Renewals that an unreachable member has accepted may be lost, and their users logged out."
        "Connect the member, or remove it if it is permanently lost. Or enlarge the disk."
    ExpiryWaits "expiry-waits" Warning
        "Expired values keep their disk space. If disk space gets low, the node removes the oldest, and renewals at that member may be lost."
        "Let the node and the member reach each other in both directions, or remove the member if it is permanently lost."
    SessionsUnprotected "sessions-unprotected" Warning
        "A page view at another site can undo a logout."
        "Give all nodes the same CAUSEWAY_REDIS_SESSIONS, and let them reach each other once."
    DeliveryBufferFull "delivery-buffer-full" Warning
        "Reads at the node are stale. Its peers send the writes again later."
        "Connect the node to a peer that has the missing writes."
    Unordered "unordered" Warning
        "Ids, locks and jobs can repeat."
        "Finish the upgrade, if one is in progress. Otherwise give all nodes with a Redis port the same CAUSEWAY_REDIS_ORDERED."
    WritingWithoutQuorum "writing-apart" Warning
        "Ids, locks and jobs can repeat."
        "Check the links and the disks of the nodes. If half of them or more are permanently lost, follow docs/redis/recovery.md. To reject such writes, set CAUSEWAY_REDIS_ORDERED_MAJORITY=1 together with CAUSEWAY_REDIS_ORDERED on all nodes."
    TwoPrimaries "two-primaries" Warning
        "Clients of different primaries can get the same id, lock or job."
        "Repair the links between these nodes. One primary then remains."
    WroteWithoutQuorum "wrote-apart" Warning
        "An id, a lock or a job may have been given out twice."
        "Check the ids, locks and jobs from the time of the partition. To reject writes without a quorum, set CAUSEWAY_REDIS_ORDERED_MAJORITY=1 together with CAUSEWAY_REDIS_ORDERED on all nodes."
    HttpWriteToOrdered "http-write-to-ordered" Warning
        "HTTP writes bypass the order, so they can take a held lock or repeat an id."
        "Write these keys over the Redis protocol. Keep the keys of HTTP clients in a database that does not require a quorum."
    VoterLags "voter-lags" Warning
        "Ordered writes at that node can wait or fail. At the other nodes they continue, but the cluster tolerates fewer failures."
        "After a partition, wait until the nodes have exchanged their writes. Otherwise check the node's links, disk and log. Replace it if it is permanently lost."
    GroupAtRisk "group-at-risk" Warning
        "Ordered writes can pause, or locks can expire at the wrong time."
        "Synchronize the clocks, or reduce the latency between the nodes, as the message says."
    WrongClock "wrong-clock" Warning
        "The faster clock wins among concurrent values. Unless most clocks agree, values expire at wrong times and keep their space."
        "Repair the time synchronization of the host."
    ClockSkew "clock-skew" Warning
        "The faster clock wins among concurrent values."
        "Repair the time synchronization of the host."
    BackupStale "backup-stale" Warning
        "Newer writes may be in no backup, so a restore can lack them, and a flush may be irreversible."
        "Start 'causeway backup --follow', or read its output and check its disk. If you want no continuous backup, unset CAUSEWAY_BACKUP_MAX_AGE_MS on all nodes."
    DiskLow "disk-low" Warning
        "The node will reject writes when that space is used up."
        "Delete keys or other files, or enlarge the disk."
    CacheDisk "cache-disk" Warning
        "The caches of all nodes hold less, and writes to them can wait or be rejected."
        "Enlarge the disk, or lower CAUSEWAY_REDIS_CACHE_MAX_BYTES."
    CacheExcess "cache-excess" Warning
        "Many keys are evicted at once."
        "Check CAUSEWAY_REDIS_CACHE and CAUSEWAY_REDIS_CACHE_MAX_BYTES."
    DamageFound "damage-found" Warning
        "The node repairs its data from a peer, but the cause remains."
        "Check the host's disk and memory, and the kernel's log."
    Overloaded "overloaded" Warning
        "Clients get errors, and must try again."
        "Send fewer concurrent requests, spread the clients over more nodes, or check whether the disk is slow."
    LimitRefusals "limit-refusals" Warning
        "Many libraries hide that error, so a queue can stall or a cache stay stale."
        "Raise the setting on all nodes, or send smaller commands. The log names the command."
    PublishRejected "publish-rejected" Warning
        "No subscriber gets these messages. Many libraries hide that error."
        "Use SPUBLISH and SSUBSCRIBE, or a cluster without shards for pub/sub."
    CertificateExpires "certificate-expires" Warning
        "Clients and peers reject new connections once it has expired."
        "Replace the certificate, which the log names."
    InvalidFile "invalid-file" Warning
        "The node keeps the previous content, so a deleted token stays valid. It can't restart with this file."
        "Correct the file. The log names the reason."
    PeersRefused "peers-refused" Warning
        "The sender can't replicate with this node."
        "Give all nodes the same secret. If they have it, close the peer port to other hosts."
    LogLinesLost "log-lines-lost" Warning
        "The log has a gap. Clients are not affected."
        "Check the process or the file that receives the node's standard error, or lower the level in CAUSEWAY_LOG."
    SpansLost "spans-lost" Warning
        "Some traces are incomplete. Clients are not affected."
        "Start the trace collector, or sample fewer requests (OTEL_TRACES_SAMPLER)."
    Conflicts "conflicts" Warning
        "All values are kept, but a plain HTTP read shows only one, which can differ between nodes."
        "Redis clients already see the newest value at every node, and need nothing. For HTTP clients, resolve the conflict in the console, or write the key again. If the key is an id or a lock of Redis clients, write it with a Redis client."
}

impl FindingKind {
    /// Returns the remedy for a cluster of `members` nodes. A node that requires a quorum does not start with fewer than three
    /// members. So this appends a warning in two cases: the remedy suggests requiring a quorum in a smaller cluster, or it suggests
    /// removing one of three members while a quorum is required.
    pub(super) fn remedy_in(self, members: usize, needs_majority: bool) -> String {
        let condition = match self {
            Self::WritingWithoutQuorum
            | Self::WroteWithoutQuorum
            | Self::ConcurrentOrderedWrites
            | Self::DuplicateDeliveries
            | Self::LostUpdates
                if members < 3 =>
            {
                " Requiring a quorum takes three nodes, so add a third one first."
            }
            Self::Removed | Self::Unreachable | Self::GroupBlocked | Self::Draining
                if members == 3 && needs_majority =>
            {
                " Requiring a quorum takes three nodes, so list a new node for each that you remove."
            }
            _ => "",
        };
        [self.remedy(), condition].concat()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn manual_lists_each_kind() {
        let page = include_str!("../../../docs/help/troubleshooting.md");
        let table = page.lines().skip_while(|line| !line.starts_with("| kind |")).skip(2);
        let rows = table.take_while(|line| line.starts_with('|'));
        let listed = Vec::from_iter(rows.filter_map(|row| row.split('`').nth(1)));
        assert_eq!(listed, Vec::from_iter(FindingKind::ALL.iter().map(|kind| kind.name())));
    }
}
