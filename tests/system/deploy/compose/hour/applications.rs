//! Sessions, a cache, limiters and a leaderboard. A command without a reply is *in doubt*: it may take effect at any later time.

use std::collections::{BTreeMap, BTreeSet};

use causeway_testkit::Random;
use parking_lot::Mutex;
use redis::{RedisResult, pipe};

use super::site::SiteClient;

/// How many users a step serves. Their commands share pipelines.
pub(super) const USERS_PER_STEP: usize = 10;

pub(super) trait Application: Send + Sync {
    fn prepare(&self, _client: &mut SiteClient) -> RedisResult<()> {
        Ok(())
    }

    fn step(&self, client: &mut SiteClient, random: &mut Random) -> RedisResult<()>;

    /// Compares a node that has all writes with the application's own record of acknowledged writes.
    fn audit(&self, client: &mut SiteClient) -> RedisResult<()>;
}

/// Returns different names for one step, out of `count`.
fn pick(prefix: &str, count: u64, random: &mut Random) -> BTreeSet<String> {
    (0..USERS_PER_STEP).map(|_| format!("{prefix}:{}", random.below(count))).collect()
}

/// Each session is a hash, and belongs to one site.
#[derive(Default)]
pub(super) struct Sessions(Mutex<BTreeMap<String, SessionAccount>>);

/// The versions of a session; `None` after a log-out.
#[derive(Debug, Default)]
struct SessionAccount {
    acknowledged: Option<u64>,
    in_doubt: Vec<Option<u64>>,
}

impl Sessions {
    fn check(&self, client: &mut SiteClient, keys: &BTreeSet<String>) -> RedisResult<()> {
        let mut reads = pipe();
        for key in keys {
            reads.hget(key, "version");
        }
        let versions: Vec<Option<u64>> = client.send(&reads)?;
        let mut accounts = self.0.lock();
        for (key, version) in keys.iter().zip(versions) {
            let account = accounts.entry(key.clone()).or_default();
            let is_right = version == account.acknowledged || account.in_doubt.contains(&version);
            assert!(is_right, "{}: {key} has {version:?}, against {account:?}", client.place);
        }
        Ok(())
    }
}

impl Application for Sessions {
    fn step(&self, client: &mut SiteClient, random: &mut Random) -> RedisResult<()> {
        let keys = pick(&format!("session:{}", client.node()), 10_000, random);
        self.check(client, &keys)?;
        let versions = Vec::from_iter(keys.iter().map(|_| random.percent(90).then(|| random.number())));
        let mut writes = pipe();
        for (key, version) in keys.iter().zip(&versions) {
            match version.map(|version| version.to_string()) {
                Some(version) => {
                    writes.hset_multiple(key, &[("cart", version.repeat(15)), ("version", version)]).expire(key, 86_400)
                }
                None => writes.del(key),
            };
        }
        // A visitor who never returns.
        let visitor = format!("visitor:{}", random.number());
        let outcome = client.send(writes.hset(&visitor, "page", "/").expire(&visitor, 30).atomic());
        let mut accounts = self.0.lock();
        for (key, version) in keys.into_iter().zip(versions) {
            let account = accounts.entry(key).or_default();
            match outcome {
                Ok(()) => account.acknowledged = version,
                Err(_) => account.in_doubt.push(version),
            }
        }
        outcome
    }

    fn audit(&self, client: &mut SiteClient) -> RedisResult<()> {
        let keys = Vec::from_iter(self.0.lock().keys().cloned());
        assert!(!keys.is_empty());
        keys.chunks(1_000).try_for_each(|keys| self.check(client, &keys.iter().cloned().collect()))
    }
}

/// A page may be missing, but never wrong.
pub(super) struct Cache;

impl Cache {
    fn page(key: &str) -> String {
        key.repeat(200)
    }

    fn misses(client: &mut SiteClient, keys: Vec<String>) -> RedisResult<Vec<String>> {
        let pages: Vec<Option<String>> = client.call(&format!("MGET {}", keys.join(" ")))?;
        let mut misses = Vec::new();
        for (key, page) in keys.into_iter().zip(pages) {
            match page {
                Some(page) => assert_eq!(page, Self::page(&key), "{}", client.place),
                None => misses.push(key),
            }
        }
        Ok(misses)
    }
}

impl Application for Cache {
    fn step(&self, client: &mut SiteClient, random: &mut Random) -> RedisResult<()> {
        let mut writes = pipe();
        for key in Self::misses(client, Vec::from_iter(pick("page", 30_000, random)))? {
            writes.set_ex(&key, Self::page(&key), 120);
        }
        if writes.is_empty() { Ok(()) } else { client.send(&writes) }
    }

    fn audit(&self, client: &mut SiteClient) -> RedisResult<()> {
        let keys: Vec<String> = client.call("KEYS *")?;
        assert!(!keys.is_empty());
        keys.chunks(100).try_for_each(|keys| Self::misses(client, keys.to_vec()).map(drop))
    }
}

/// The increments of all sites, by name.
#[derive(Default)]
struct IncrementAccounts(Mutex<BTreeMap<String, IncrementAccount>>);

#[derive(Debug, Default)]
struct IncrementAccount {
    acknowledged: u64,
    sent: u64,
}

impl IncrementAccounts {
    fn record(&self, names: BTreeSet<String>, outcome: RedisResult<()>) -> RedisResult<()> {
        let mut accounts = self.0.lock();
        for name in names {
            let account = accounts.entry(name).or_default();
            account.sent += 1;
            account.acknowledged += u64::from(outcome.is_ok());
        }
        outcome
    }

    /// `listing` is a command that returns all names with their sums.
    fn audit(&self, client: &mut SiteClient, listing: &str) -> RedisResult<()> {
        let sums: BTreeMap<String, u64> = client.call(listing)?;
        assert!(!sums.is_empty());
        for (name, account) in self.0.lock().iter() {
            let sum = sums.get(name).copied().unwrap_or(0);
            let is_right = (account.acknowledged..=account.sent).contains(&sum);
            assert!(is_right, "{}: {name} is {sum}, against {account:?}", client.place);
        }
        Ok(())
    }
}

/// A script counts each request in a window of ten seconds, and for the bill.
#[derive(Default)]
pub(super) struct Limiters(IncrementAccounts);

impl Application for Limiters {
    fn step(&self, client: &mut SiteClient, random: &mut Random) -> RedisResult<()> {
        const SCRIPT: &str = "if redis.call('INCR', KEYS[1]) == 1 then redis.call('EXPIRE', KEYS[1], 10) end
            return redis.call('HINCRBY', KEYS[2], KEYS[1], 1)";
        let customers = pick("customer", 2_000, random);
        let mut scripts = pipe();
        for customer in &customers {
            scripts.cmd("EVAL").arg((SCRIPT, 2, customer, "bills"));
        }
        self.0.record(customers, client.send(&scripts))
    }

    fn audit(&self, client: &mut SiteClient) -> RedisResult<()> {
        self.0.audit(client, "HGETALL bills")
    }
}

#[derive(Default)]
pub(super) struct Leaderboard(IncrementAccounts);

impl Application for Leaderboard {
    fn step(&self, client: &mut SiteClient, random: &mut Random) -> RedisResult<()> {
        let top: Vec<(String, u64)> = client.call("ZRANGE board 0 99 REV WITHSCORES")?;
        assert!(top.is_sorted_by(|(_, higher), (_, lower)| higher >= lower), "{}: {top:?}", client.place);
        let players = pick("player", 5_000, random);
        let mut increments = pipe();
        for player in &players {
            increments.zincr("board", player, 1);
        }
        self.0.record(players, client.send(&increments))
    }

    fn audit(&self, client: &mut SiteClient) -> RedisResult<()> {
        self.0.audit(client, "ZRANGE board 0 -1 WITHSCORES")
    }
}
