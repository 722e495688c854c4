//! Decides whether a server still has the data that the command has seen there.
//!
//! `INFO` has the id of the process (`run_id`), the *replication id* of its data (`master_replid`), and the server's replication
//! offset (`master_repl_offset`). A Redis gets a new replication id when it is promoted to master, for example. It then also reports
//! its previous id, and the offset at which it *left* that id: it has the old id's writes only below that offset. For a Causeway
//! node, the replication id identifies its log.
//!
//! In this table, a and b are replication ids, the numbers are offsets, and the verdict is a [`Continuity`].
//!
//! | before | now | cause | verdict |
//! |---|---|---|---|
//! | id a, at offset 70 | a, at 90 | writes; a node has restarted with its directory | whole |
//! | a, at 70 | b, which left a at 71 | a failover | whole |
//! | a, at 70 | b, which left a at 51 | a master has loaded an old snapshot, or a lagging replica was promoted | broken |
//! | a, at 70 | b | the server, or its master, has restarted empty | broken |
//! | a master, in a | the same process, a master in b | Redis has got its first replica, or has long had none | whole |
//! | a, at 70 | a replica, in a at 50 | the address leads to a lagging replica | pending |
//! | a node | another log of the same cluster | a failover, or a new disk | whole, because peers pass on all writes |
//!
//! After some failovers, such as `SENTINEL FAILOVER`, the other servers do a full sync from the new master, and `INFO` then
//! names no earlier replication id. The same happens when a master restarts empty. [`SourceState::suggests_failover`] tries
//! to tell the two cases apart.

use std::cell::RefCell;
use std::rc::Rc;

use super::info::ServerInfo;
use super::separation::ServerRelation;
use super::source::listed;
use crate::failure::CliError;
use crate::output;

const REMEDY: &str = "If the data of FROM is complete, copy again; --follow then needs --take-over";

/// How the data of a server relates to the data that an earlier `INFO` has described.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Continuity {
    /// The server has the earlier data, with any later writes.
    Whole,
    /// The server lacks the earlier data now, but may still receive it from its master. The text explains this to the user.
    Pending(&'static str),
    /// The server may have lost writes.
    Broken,
}

impl Continuity {
    pub(super) fn of(before: &ServerInfo, now: &ServerInfo) -> Self {
        if now.process().is_none() {
            Self::Pending("it does not respond to INFO")
        } else if before.is_node() != now.is_node() {
            Self::Broken
        } else if now.is_node() {
            Self::of_node(before, now)
        } else {
            Self::of_redis(before, now)
        }
    }

    fn of_node(before: &ServerInfo, now: &ServerInfo) -> Self {
        let has_log = before.replication_id() == now.replication_id() && before.offset() <= now.offset();
        if has_log || before.process() == now.process() || ServerRelation::of(before, now) == ServerRelation::OneCluster
        {
            Self::Whole
        } else if now.get("causeway_peers").is_some_and(|peers| peers.contains('?')) {
            Self::Pending("its data has been replaced, and it has not heard from a peer yet")
        } else {
            Self::Broken
        }
    }

    fn of_redis(before: &ServerInfo, now: &ServerInfo) -> Self {
        let is_same_process = before.process() == now.process();
        // A replica that has dropped its keys for a full sync keeps its old replication id until the sync has succeeded. So the id
        // does not reveal the loss. But the replica also frees its replication backlog, and `INFO` shows that.
        let may_be_emptied =
            |info: &ServerInfo| info.has("master_link_status", "down") && info.has("repl_backlog_active", "0");
        if may_be_emptied(now) && !may_be_emptied(before) {
            return Self::Pending("it is a replica that has not loaded the data of its master yet");
        }
        let is_whole = if now.replication_id().is_none() {
            is_same_process
        } else if now.replication_id() == before.replication_id() {
            if now.is_replica() && now.offset() < before.offset() {
                return Self::Pending("it is a replica that lacks writes which the command has seen");
            }
            before.offset() <= now.offset()
        } else if let Some(first_lacking) = now.number("second_repl_offset") {
            now.get("master_replid2") == before.replication_id() && before.offset() < Some(first_lacking)
        } else {
            is_same_process && !before.is_replica() && !now.is_replica()
        };
        if is_whole { Self::Whole } else { Self::Broken }
    }
}

/// What the source reported in the last `INFO` that passed the check for lost data.
struct SourceState {
    info: ServerInfo,
    /// The address of the master from which the source has its data. `None` if the source is a master.
    master: Option<String>,
}

impl SourceState {
    fn accept(&mut self, info: ServerInfo) {
        if !info.has("master_link_status", "down") {
            self.master = master_of(&info);
        }
        self.info = info;
    }

    /// Whether the source now replicates from another master, and still has at least half of its earlier key count and offset. That
    /// suggests a failover, because a promoted replica has about as many keys as its old master, and continues the master's offset.
    /// This is only a heuristic.
    fn suggests_failover(&self, now: &ServerInfo) -> bool {
        let keys = |info| listed(info).iter().filter_map(|database| database.keys).sum::<u64>();
        self.info.process() == now.process()
            && now.is_replica()
            && master_of(now) != self.master
            && now.offset() >= self.info.offset().map(|offset| offset / 2)
            && keys(now) >= keys(&self.info).div_ceil(2)
    }

    fn require_whole(&self, now: &ServerInfo) -> Result<(), CliError> {
        let event = if self.info.process() == now.process() {
            "has loaded other data from its master"
        } else {
            "has restarted, or is another server"
        };
        match Continuity::of(&self.info, now) {
            Continuity::Whole => Ok(()),
            Continuity::Pending(why) => Err(CliError::Failed(format!("FROM may lack writes: {why}"))),
            Continuity::Broken if self.suggests_failover(now) => {
                Err(CliError::Failed("FROM has loaded all keys from a new master".to_owned()))
            }
            Continuity::Broken => Err(CliError::Negative(format!(
                "FROM {event}, and may have lost keys that TO has. TO keeps them. {REMEDY}"
            ))),
        }
    }
}

fn master_of(info: &ServerInfo) -> Option<String> {
    Some(format!("{}:{}", info.get("master_host")?, info.get("master_port")?))
}

/// Detects that the source may have lost data, by comparing each new `INFO` with the last one that passed this check. Clones share
/// that last `INFO`, so it survives a reconnect.
///
/// A Redis replica can replace all its data in a full sync at any moment, without closing its connections. So a
/// [client](super::connection::RedisClient) with a watch ends each pipeline with `INFO`, and returns the replies only if that `INFO`
/// passes the check. Replies that were read after a loss of data therefore never reach the target.
#[derive(Clone)]
pub(super) struct ReplicationIdWatch(Rc<RefCell<SourceState>>);

impl ReplicationIdWatch {
    /// Returns `None` if the source's `INFO` has no process id (`run_id`).
    pub(super) fn new(info: &ServerInfo) -> Option<Self> {
        info.process().map(|_| Self(Rc::new(RefCell::new(SourceState { info: info.clone(), master: master_of(info) }))))
    }

    /// Returns the sections of `INFO` that are needed to check the source for lost data.
    pub(super) fn sections(&self) -> &'static [&'static [u8]] {
        if self.0.borrow().info.is_node() {
            &[b"server", b"replication"]
        } else {
            &[b"server", b"replication", b"keyspace"]
        }
    }

    /// After a reconnect, which may have reached another process: fails if the source's `INFO` (`now`) shows that it may have lost
    /// data, and otherwise records that `INFO`. A likely failover only causes a warning. The caller must then compare all keys.
    pub(super) fn resume(watch: Option<&Self>, now: &ServerInfo) -> Result<(), CliError> {
        let unknown = || {
            CliError::Negative(format!("FROM hides INFO, so it may have restarted and lost keys that TO has. {REMEDY}"))
        };
        let mut state = watch.ok_or_else(unknown)?.0.borrow_mut();
        if Continuity::of(&state.info, now) == Continuity::Broken && state.suggests_failover(now) {
            output::note("FROM has a new master: if the failover has lost writes, TO loses them, too");
        } else {
            state.require_whole(now)?;
        }
        state.accept(now.clone());
        Ok(())
    }

    /// After a pipeline: fails if the source's `INFO` (`now`) comes from another process, or shows that the source may have lost
    /// data. Otherwise records that `INFO` for the next check.
    pub(super) fn advance(&self, now: ServerInfo) -> Result<(), CliError> {
        let mut state = self.0.borrow_mut();
        state.require_whole(&now)?;
        if state.info.process() != now.process() {
            return Err(CliError::Failed("another server responds at the address of FROM".to_owned()));
        }
        state.accept(now);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn info(names: &str, words: &str) -> String {
        let fields = names.split(' ').zip(words.split(' ')).filter(|(_, value)| *value != "-");
        Vec::from_iter(fields.map(|(name, value)| format!("{name}:{value}"))).join("\r\n")
    }

    fn verdict(before: &str, now: &str) -> &'static str {
        match Continuity::of(&ServerInfo::new(before.as_bytes()), &ServerInfo::new(now.as_bytes())) {
            Continuity::Whole => "whole",
            Continuity::Pending(_) => "pending",
            Continuity::Broken => "broken",
        }
    }

    #[test]
    fn redis_is_whole_if_it_continues_the_replication_id() {
        let names = "run_id master_replid master_repl_offset master_replid2 second_repl_offset master_link_status repl_backlog_active";
        for (before, now, expected) in [
            ("p a 70", "p a 90", "whole"),
            ("p a 70", "q b 70 a 71", "whole"),
            ("p a 70", "q b 90 a 70", "broken"),
            ("p a 70", "p c 90 b 81", "broken"),
            ("p a 0", "p b 0 0 -1", "whole"),
            ("p a 0", "q b 0 0 -1", "broken"),
            ("p a 0 0 -1 up 1", "p b 0 0 -1 up 1", "broken"),
            ("p a 70 0 -1 up 1", "p a 70 0 -1 down 1", "whole"),
            ("p a 70 0 -1 up 1", "p a 70 0 -1 down 0", "pending"),
            ("p a 70", "q a 50 0 -1 up 1", "pending"),
            ("p", "p", "whole"),
            ("p", "q", "broken"),
            ("p", "-", "pending"),
        ] {
            assert_eq!(verdict(&info(names, before), &info(names, now)), expected, "from {before} to {now}");
        }
    }

    #[test]
    fn node_is_whole_with_its_log_or_its_peers() {
        let names = "server_name causeway_cluster causeway_node run_id causeway_boot master_replid master_repl_offset causeway_peers";
        let node = |words: &str| info(names, &format!("causeway shop {words}"));
        for (before, now, expected) in [
            ("0 p p a 7 ", "0 q q a 7 ", "whole"),
            ("0 p p a 7 ", "0 q q a 5 ", "broken"),
            ("0 p p a 7 ", "0 q q b 9 ", "broken"),
            ("0 p p a 7 1=r", "1 r r b 5 0=p", "whole"),
            ("0 p p a 7 1=r", "0 q q b 0 1=?", "pending"),
            ("0 p p a 7 1=r", "0 q q b 0 1=s", "broken"),
        ] {
            assert_eq!(verdict(&node(before), &node(now)), expected, "from {before} to {now}");
        }
    }
}
