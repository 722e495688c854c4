//! The measured uses. A *use* is a command, or a few that programs send together.

use fastrand::Rng;

use self::UseKind::{Delete, LargeWrite, Pop, Read, Rename, Scan, SmallWrite};
use super::data::{Dataset, WRITTEN_KEYS, point};
use crate::answers::AnswerCheck::{self, Length, Same, Success, Unordered};

/// Adds a job, takes it and finishes it, as the scripts of job queues do.
pub(super) const JOB_SCRIPT: &str = "
    local id = redis.call('INCR', KEYS[1])
    redis.call('HSET', KEYS[2], 'name', 'mail', 'data', ARGV[1], 'attempts', 0)
    redis.call('LPUSH', KEYS[3], id)
    redis.call('RPOPLPUSH', KEYS[3], KEYS[4])
    redis.call('HINCRBY', KEYS[2], 'attempts', 1)
    local data = redis.call('HGET', KEYS[2], 'data')
    redis.call('LREM', KEYS[4], 1, id)
    redis.call('ZADD', KEYS[5], id, id)
    redis.call('EXPIRE', KEYS[2], 3600)
    return {data, redis.call('ZCARD', KEYS[5])}";
const JOB_SHA: &str = "28451747224845426c2ff6056d5a931ac81551ca";
const JOB: &str = "EVALSHA {job} 5 ids job:{n} waiting active finished {value}";
const LIMITER: &str = "MULTI; ZREMRANGEBYSCORE hits:{key} -inf {window}; ZADD hits:{key} {n} {n}; ZCARD hits:{key}; \
    EXPIRE hits:{key} 3600; EXEC";
const NEAREST: &str = "GEOSEARCH places:{copy} FROMLONLAT {point} BYRADIUS 2 km ASC COUNT 20";

/// Decides how a use is sent and measured.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum UseKind {
    Read,
    /// A whole `SCAN`, page by page. The template holds only the options of the command.
    Scan,
    SmallWrite,
    /// A small write that removes members. Its repetitions are limited, so that most of the set stays.
    Pop,
    LargeWrite,
    Delete,
    Rename,
}

pub(super) struct CollectionUse {
    pub(super) name: &'static str,
    pub(super) kind: UseKind,
    pub(super) check: AnswerCheck,
    /// Commands as for the kit's client, with [placeholders](placeholder) in braces.
    pub(super) template: &'static str,
}

const USES: [(&str, UseKind, AnswerCheck, &str); 24] = [
    ("HGETALL of 100", Read, Unordered, "HGETALL profile:{copy}"),
    ("HGETALL of 5000", Read, Unordered, "HGETALL catalog:{copy}"),
    ("HMGET of 100 among 5000", Read, Same, "HMGET catalog:{copy} {100 of 5000}"),
    ("SMEMBERS of 1000", Read, Unordered, "SMEMBERS friends:{copy}"),
    ("LRANGE, 100 of 1000", Read, Same, "LRANGE timeline:{copy} 0 {99}"),
    ("ZREVRANGE, the top 100 of 100000", Read, Same, "ZREVRANGE scores:{copy} 0 {99} WITHSCORES"),
    ("GEOSEARCH, the nearest 20 of 50000", Read, Same, NEAREST),
    ("SINTER of two times 1000", Read, Unordered, "SINTER friends:{copy} followers:{copy}"),
    // Kvrocks puts the member into an array, so these two uses check only that the answer is no error.
    ("SRANDMEMBER of 100", Read, Success, "SRANDMEMBER tags:{copy}"),
    ("SRANDMEMBER of 50000", Read, Success, "SRANDMEMBER users:{copy}"),
    ("ZRANK among 100000", Read, Same, "ZRANK scores:{copy} {1 of 100000}"),
    ("SCAN MATCH through 100000 keys", Scan, Length, "MATCH *session:*00 COUNT 1000"),
    ("SPOP of 50000", Pop, Length, "SPOP pool:0"),
    ("HSET of 100 new fields", SmallWrite, Same, "HSET new:{n} {100 fields}"),
    ("HSET of 100 existing fields", SmallWrite, Same, "HSET settings:{key} {100 fields}"),
    ("RPUSH of 100 values", SmallWrite, Same, "RPUSH batch:{n} {100 of 5000}"),
    ("LPUSH with LTRIM", SmallWrite, Same, "LPUSH feed:{key} {value}; LTRIM feed:{key} 0 {99}"),
    ("a sliding-window limiter", SmallWrite, Same, LIMITER),
    ("a job's script of ten calls", SmallWrite, Same, JOB),
    ("SUNIONSTORE of two times 1000", LargeWrite, Same, "SUNIONSTORE contacts friends:{copy} followers:{copy}"),
    ("ZUNIONSTORE of two times 1000", LargeWrite, Same, "ZUNIONSTORE week 2 monday:{copy} tuesday:{copy}"),
    ("DEL of 5000 members", Delete, Same, "DEL small:{n}"),
    ("DEL of 50000 members", Delete, Same, "DEL large:{n}"),
    ("RENAME of 50000 members", Rename, Same, "RENAME moved:{n} moved:{n+1}; SCARD moved:{n+1}"),
];

impl CollectionUse {
    pub(super) fn all() -> impl Iterator<Item = Self> {
        USES.into_iter().map(|(name, kind, check, template)| Self { name, kind, check, template })
    }

    /// Returns the commands for repetition `number` of this use. All servers get the same commands.
    pub(super) fn commands(&self, data: &Dataset, number: u64) -> String {
        let fill = |part: &str| match part.split_once('}') {
            Some((name, rest)) => placeholder(name, data, number) + rest,
            None => part.to_owned(),
        };
        self.template.split('{').map(fill).collect()
    }
}

fn placeholder(name: &str, data: &Dataset, number: u64) -> String {
    let mut random = Rng::with_seed(number);
    let hundred = 0..data.scaled(100);
    match name {
        "n" => number.to_string(),
        "n+1" => (number + 1).to_string(),
        "copy" => (number % data.copies).to_string(),
        "key" => (number % WRITTEN_KEYS).to_string(),
        // The start of the rate limiter's sliding window, chosen so that each key keeps ten hits.
        "window" => number.saturating_sub(10 * WRITTEN_KEYS).to_string(),
        "99" => (hundred.end - 1).to_string(),
        "value" => data.value(number),
        "point" => point(&mut random),
        "job" => JOB_SHA.to_owned(),
        "1 of 100000" => data.name(random.u64(..data.scaled(100_000))),
        "100 of 5000" => Vec::from_iter(hundred.map(|_| data.name(random.u64(..data.scaled(5_000))))).join(" "),
        "100 fields" => {
            let value = data.value(number);
            Vec::from_iter(hundred.map(|index| format!("{} {value}", data.name(index)))).join(" ")
        }
        _ => panic!("there is no placeholder '{name}'"),
    }
}
