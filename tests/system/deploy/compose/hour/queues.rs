//! Queues with a producer and a worker at each site. Each acknowledged job must reach a worker, or still be stored.

use std::collections::{BTreeMap, BTreeSet};

use causeway_testkit::Random;
use parking_lot::Mutex;
use redis::{Direction, Pipeline, RedisResult, pipe};

use super::super::cluster::ALL;
use super::applications::{Application, USERS_PER_STEP};
use super::site::SiteClient;

/// In a local database, all workers may take the same jobs. So each must take more than all sites produce.
const TAKEN_PER_STEP: usize = (ALL.len() + 1) * USERS_PER_STEP;
/// The stream has capacity for the jobs of five minutes.
const STREAM_CAP: usize = 45_000;
const AUDITED_PER_READ: usize = 5_000;

#[derive(Default)]
struct JobAccount {
    acknowledged: Mutex<Vec<u64>>,
    done: Mutex<BTreeSet<u64>>,
}

impl JobAccount {
    fn produce(
        &self,
        client: &mut SiteClient,
        random: &mut Random,
        add: fn(&mut Pipeline, u64) -> &mut Pipeline,
    ) -> RedisResult<()> {
        let jobs = [(); USERS_PER_STEP].map(|()| random.number());
        let mut commands = pipe();
        for job in jobs {
            add(&mut commands, job);
        }
        client.send::<()>(&commands)?;
        self.acknowledged.lock().extend(jobs);
        Ok(())
    }

    fn audit(&self, client: &SiteClient, stored: &BTreeSet<u64>) {
        let acknowledged = self.acknowledged.lock();
        let done = self.done.lock();
        assert!(!acknowledged.is_empty());
        let lost = acknowledged.iter().filter(|job| !done.contains(job) && !stored.contains(job)).count();
        assert_eq!(lost, 0, "{}: of {} jobs, some are lost", client.place, acknowledged.len());
    }
}

/// A worker moves jobs to a list of its own, and removes them when they are done.
#[derive(Default)]
pub(super) struct ListQueue(JobAccount);

impl Application for ListQueue {
    fn step(&self, client: &mut SiteClient, random: &mut Random) -> RedisResult<()> {
        self.0.produce(client, random, |commands, job| commands.lpush("jobs", job))?;
        let own = format!("jobs:{}", client.node());
        let mut moves = pipe();
        for _ in 0..TAKEN_PER_STEP {
            moves.lmove("jobs", &own, Direction::Right, Direction::Left).ignore();
        }
        let (jobs,): (Vec<u64>,) = client.send(moves.lrange(&own, 0, -1))?;
        self.0.done.lock().extend(&jobs);
        let mut deletes = pipe();
        for job in jobs {
            deletes.lrem(&own, 1, job);
        }
        if deletes.is_empty() { Ok(()) } else { client.send(&deletes) }
    }

    fn audit(&self, client: &mut SiteClient) -> RedisResult<()> {
        let mut stored: BTreeSet<u64> = client.call("LRANGE jobs 0 -1")?;
        for node in ALL {
            stored.append(&mut client.call(&format!("LRANGE jobs:{node} 0 -1"))?);
        }
        self.0.audit(client, &stored);
        Ok(())
    }
}

/// A capped stream with one group.
#[derive(Default)]
pub(super) struct StreamQueue(JobAccount);

/// For each stream, its key and its entries: their ids and fields.
type StreamReply = Vec<(String, Vec<(String, BTreeMap<String, u64>)>)>;

impl StreamQueue {
    /// Does the pending jobs of a worker, and up to `count` new ones.
    fn work(&self, client: &mut SiteClient, worker: usize, count: usize) -> RedisResult<()> {
        for start in ["0", ">"] {
            let streams: StreamReply =
                client.call(&format!("XREADGROUP GROUP workers {worker} COUNT {count} STREAMS events {start}"))?;
            let mut ids = Vec::new();
            for (id, fields) in streams.into_iter().flat_map(|(_, entries)| entries) {
                self.0.done.lock().extend(fields.values());
                ids.push(id);
            }
            if !ids.is_empty() {
                client.call::<()>(&format!("XACK events workers {}", ids.join(" ")))?;
            }
        }
        Ok(())
    }
}

impl Application for StreamQueue {
    fn prepare(&self, client: &mut SiteClient) -> RedisResult<()> {
        client.call("XGROUP CREATE events workers 0 MKSTREAM")
    }

    fn step(&self, client: &mut SiteClient, random: &mut Random) -> RedisResult<()> {
        self.0.produce(client, random, |commands, job| {
            commands.cmd("XADD").arg(("events", "MAXLEN", "~", STREAM_CAP, "*", "job", job))
        })?;
        self.work(client, client.node(), TAKEN_PER_STEP)
    }

    fn audit(&self, client: &mut SiteClient) -> RedisResult<()> {
        let length: usize = client.call("XLEN events")?;
        for _ in 0..length.div_ceil(AUDITED_PER_READ) {
            ALL.into_iter().try_for_each(|worker| self.work(client, worker, AUDITED_PER_READ))?;
        }
        // An entry that is stored, but that the group does not deliver, counts as lost.
        self.0.audit(client, &BTreeSet::new());
        Ok(())
    }
}
