//! Checks the two servers of `causeway copy`: whether the source has all writes of its peers or its master, and whether the target
//! still has the keys that were copied to it.

use std::time::{Duration, Instant};

use tokio::time::sleep;

use super::info::ServerInfo;
use super::replication_id::Continuity;
use super::source::staleness;
use super::transfer::Transfer;
use crate::clock;
use crate::failure::CliError;

/// How long to wait for replication between the source or the target and its peers.
pub(super) const PEER_WAIT: Duration = Duration::from_secs(10);
/// By default, a Redis pings its replicas at this interval.
pub(super) const MASTER_PING_INTERVAL: Duration = Duration::from_secs(10);
const MASTER_WAIT: Duration = MASTER_PING_INTERVAL.saturating_mul(2);
const POLL_PAUSE: Duration = Duration::from_millis(50);

impl Transfer {
    /// Waits until the source has caught up with its peers or its master, if it has any. If the source may still lack
    /// writes, returns the reason.
    pub(super) async fn wait_for_upstream(&mut self) -> Result<Option<&'static str>, CliError> {
        if self.source_is_node { self.wait_for_peers().await } else { self.wait_for_master().await }
    }

    /// If the source is a Causeway node, waits until it has the writes that its peers have at this moment. If the source may still
    /// lack writes, returns the reason.
    pub(super) async fn wait_for_peers(&mut self) -> Result<Option<&'static str>, CliError> {
        let began = Instant::now();
        let mut info = ServerInfo::of(&mut self.source).await?;
        let moment = info.time_ms();
        let mut waited = Duration::ZERO;
        // The node's *horizon* is the time up to which it has all writes of its peers. Wait until the horizon has reached the time
        // at which this call began, by the node's clock. That clock may jump forward or back meanwhile. So the horizon must reach
        // two estimates of that time: the clock's reading at the start of the call, and its current reading minus the time waited.
        while let Some(horizon) = info.number("causeway_complete_ms").filter(|_| info.peers() > 0)
            && (Some(horizon) < moment || Some(horizon + waited.as_millis() as u64) < info.time_ms())
        {
            if waited > PEER_WAIT {
                return Ok(
                    staleness(&info).or(Some("it lacks the latest writes of one of its peers, or can't reach one"))
                );
            }
            self.pause().await?;
            waited = began.elapsed();
            info = ServerInfo::of(&mut self.source).await?;
        }
        Ok(staleness(&info))
    }

    /// If the source is a Redis replica, waits until it gets a write or a ping from its master. If the source may still lack writes,
    /// returns the reason. A replica reports a silent link as `up` for a minute, so only a growing offset shows that the link works.
    async fn wait_for_master(&mut self) -> Result<Option<&'static str>, CliError> {
        let began = Instant::now();
        let mut info = ServerInfo::of(&mut self.source).await?;
        let offset = info.offset();
        while info.is_replica() && info.has("master_link_status", "up") && info.offset() <= offset {
            if began.elapsed() > MASTER_WAIT {
                return Ok(Some("it is a replica that receives nothing from its master; copy from the master"));
            }
            self.pause().await?;
            info = ServerInfo::of(&mut self.source).await?;
        }
        Ok(staleness(&info))
    }

    /// Sleeps briefly, and then pings both servers, because a server may close an idle connection.
    pub(super) async fn pause(&mut self) -> Result<(), CliError> {
        sleep(POLL_PAUSE).await;
        for side in [&mut self.source, &mut self.target] {
            // Any reply is fine, even an error.
            let _ = side.try_command(&[b"PING"]).await?;
        }
        Ok(())
    }

    /// Fails if the target may have lost writes since the last check. Returns whether the target's clock has jumped relative to the
    /// source's clock, in which case keys may have expired too early.
    pub(super) async fn check_target(&mut self) -> Result<bool, CliError> {
        let began = Instant::now();
        let info = ServerInfo::of(&mut self.target).await?;
        let before = &self.last_target_info;
        let is_intact = before.process() == info.process()
            && before.is_replica() == info.is_replica()
            && (info.process().is_none() || Continuity::of(before, &info) == Continuity::Whole);
        if !is_intact {
            return Err(CliError::Failed(
                "TO has restarted or failed over, and may have lost keys of the copy".to_owned(),
            ));
        }
        // If the source lacks `PEXPIRETIME`, the copy computes each expiry from the key's TTL and this machine's clock. So in that
        // case, compare the target's clock with this machine's.
        let source_ms = match self.source.tells_expiry_time {
            true => ServerInfo::of(&mut self.source).await?.time_ms(),
            false => Some(clock::now().0),
        };
        let times = source_ms.zip(info.time_ms());
        self.last_target_info = info;
        Ok(times.is_some_and(|(source_ms, target_ms)| self.skew.measure(source_ms, target_ms, began)))
    }
}
