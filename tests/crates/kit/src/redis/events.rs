//! Keyspace events: a listener, and the events of each command.

use crate::redis::client::{Client, next_message};

/// Commands in their order, each with its events, and with those of Redis if they differ.
pub const CASES: &[(&str, &str, Option<&str>)] = &[
    ("SET a 1", "new a, set a", None),
    ("SET a 1", "set a", None),
    ("SET a 2 NX", "", None),
    ("SET a 2 EX 1000", "set a, expire a", None),
    ("SET a 2 EX 1000", "set a, expire a", None),
    ("SET a 3 KEEPTTL", "set a", None),
    ("INCR a", "incrby a", None),
    ("DECRBY a 0", "incrby a", None),
    ("PERSIST a", "persist a", None),
    ("PERSIST a", "", None),
    ("EXPIREAT a 9000000000", "expire a", None),
    ("EXPIREAT a 9000000000", "expire a", None),
    ("GETSET a 1", "set a", None),
    ("INCRBYFLOAT a 0.5", "incrbyfloat a", None),
    ("INCRBYFLOAT a 0.5", "incrbyfloat a", None),
    ("INCR a", "incrby a", None),
    ("INCRBYFLOAT a 1e20", "incrbyfloat a", None),
    ("APPEND a x", "append a", None),
    ("SETRANGE a 1 x", "setrange a", None),
    ("SETBIT a 0 1", "setbit a", None),
    ("SETBIT a 0 1", "", None),
    ("BITFIELD a INCRBY u8 0 1", "setbit a", None),
    ("BITOP NOT a a", "set a", None),
    ("GETEX a EX 1000", "expire a", None),
    ("RENAME a b", "rename_from a, new b, rename_to b", Some("new b, rename_from a, rename_to b")),
    ("EXPIRE b -1", "del b", None),
    ("DEL a b", "", None),
    ("EXPIRE a 1000", "", None),
    ("MSET b 1 a 1", "new b, set b, new a, set a", None),
    ("GETDEL a", "del a", None),
    ("UNLINK b", "del b", None),
    ("INCR n", "new n, incrby n", None),
    ("MULTI; INCR n; INCR n; EXPIRE n 1000; EXEC", "incrby n, expire n", Some("incrby n, incrby n, expire n")),
    ("DEL n", "del n", None),
    ("DEL n", "", None),
    ("MULTI; SET a 1; DEL a; EXEC", "", Some("new a, set a, del a")),
    ("HSET h a 1 b 1 c 1", "new h, hset h", None),
    ("HSET h a 1", "hset h", None),
    ("HSETNX h a 2", "", None),
    ("PEXPIRE h 1000000", "expire h", None),
    ("HINCRBYFLOAT h a 1", "hincrbyfloat h", None),
    ("HINCRBY h a 1", "hincrby h", None),
    ("HINCRBY h d 1", "hincrby h", None),
    ("HDEL h a b", "hdel h", None),
    ("HDEL h a", "", None),
    ("PERSIST h", "persist h", None),
    ("HDEL h c d", "hdel h, del h", None),
    ("SADD s a b c", "new s, sadd s", None),
    ("SADD s a", "", None),
    ("SREM s a", "srem s", None),
    ("SREM s a", "", None),
    ("SMOVE s t b", "srem s, new t, sadd t", None),
    ("SUNIONSTORE u s t", "new u, sunionstore u", None),
    ("SPOP u", "spop u", None),
    ("SORT t ALPHA STORE u", "sortstore u", None),
    ("SET u 1", "set u", None),
    ("DEL s t", "del s, del t", None),
    ("PFADD p a", "new p, pfadd p", None),
    ("EXPIRE p 1000", "expire p", None),
    ("PFADD p a", "", None),
    ("PFADD p b", "pfadd p", None),
    ("PFCOUNT p", "", None),
    ("PFMERGE p", "pfadd p", None),
    ("BITOP OR p p", "set p", None),
    ("DEL p", "del p", None),
    ("RPUSH l a b c d e", "new l, rpush l", None),
    ("LPUSH l f", "lpush l", None),
    ("LINSERT l AFTER a g", "linsert l", None),
    ("LSET l 0 h", "lset l", None),
    ("LPOP l", "lpop l", None),
    ("BRPOP l 0", "rpop l", None),
    ("LREM l 0 g", "lrem l", None),
    ("MULTI; LPUSH l i; LTRIM l 0 2; EXEC", "lpush l, ltrim l", None),
    ("LTRIM l 0 9", "", Some("ltrim l")),
    ("LMOVE l m LEFT RIGHT", "lpop l, new m, rpush m", Some("new m, rpush m, lpop l")),
    ("LPOP m", "lpop m, del m", None),
    ("ZADD z 1 a 2 b 3 c 4 d 5 e", "new z, zadd z", None),
    ("ZADD z 1 a", "", None),
    ("ZADD z GT 0 a", "", None),
    ("ZINCRBY z 0.5 a", "zincr z", None),
    ("ZPOPMIN z", "zpopmin z", None),
    ("ZPOPMAX z", "zpopmax z", None),
    ("ZREM z b", "zrem z", None),
    ("ZREMRANGEBYSCORE z 0 3", "zremrangebyscore z", None),
    ("DEL l z", "del l, del z", None),
    ("XGROUP CREATE x g 0 MKSTREAM", "new x, xgroup-create x", None),
    ("XADD x 1 f v", "xadd x", None),
    ("XADD x MAXLEN 1 2 f v", "xadd x, xtrim x", None),
    ("XREADGROUP GROUP g c STREAMS x >", "xgroup-createconsumer x", None),
    ("XCLAIM x g d 0 2", "xgroup-createconsumer x", None),
    ("XACK x g 2", "", None),
    ("XGROUP SETID x g 0", "xgroup-setid x", None),
    ("XGROUP DELCONSUMER x g c", "xgroup-delconsumer x", None),
    ("XGROUP DESTROY x g", "xgroup-destroy x", None),
    ("XDEL x 2", "xdel x", None),
    ("XTRIM x MAXLEN 0", "", None),
    ("XSETID x 5", "xsetid x", None),
    ("DEL x", "del x", None),
    ("SETEX b 1000 up", "new b, set b, expire b", None),
    ("SETEX b 1000 up", "set b, expire b", None),
    ("EVAL redis.call('PSETEX','b',1000000,'up') 0", "set b, expire b", None),
    ("COPY b a", "new a, copy_to a", None),
    ("RENAME b a", "rename_from b, rename_to a", Some("new a, rename_from b, rename_to a")),
    ("MULTI; SET a 1; APPEND a 2; EXEC", "set a", Some("set a, append a")),
    ("MOVE a 1", "move_from a", None),
    ("SELECT 1; MOVE a 0; SELECT 0", "new a, move_to a", None),
    ("HINCRBYFLOAT h a 1e20", "new h, hincrbyfloat h", None),
    ("SADD s a b", "new s, sadd s", None),
    ("SINTERSTORE t s", "new t, sinterstore t", None),
    ("SDIFFSTORE t s", "sdiffstore t", None),
    ("SDIFFSTORE t s s", "del t", None),
    ("ZUNIONSTORE z 1 s", "new z, zunionstore z", None),
    ("ZINTERSTORE z 1 s", "zinterstore z", None),
    ("ZDIFFSTORE z 1 s", "zdiffstore z", None),
    ("ZRANGESTORE y z 0 -1", "new y, zrangestore y", None),
    ("ZINCRBY z 0 a", "", None),
    ("ZADD z 1 a 2 b", "zadd z", None),
    ("ZREMRANGEBYRANK z 0 0", "zremrangebyrank z", None),
    ("ZPOPMAX z", "zpopmax z, del z", None),
    ("ZREMRANGEBYLEX y - +", "zremrangebylex y, del y", None),
    ("SPOP s 2", "spop s, del s", None),
    ("RPUSH l a b", "new l, rpush l", None),
    ("LTRIM l 1 0", "ltrim l, del l", None),
    ("FLUSHDB", "", None),
];

/// A subscriber to all events of database 0, and a client of the same server.
pub struct Listener {
    pub subscriber: Client,
    pub client: Client,
}

impl Listener {
    pub fn connect(port: u16) -> Self {
        let [mut subscriber, client] = [port; 2].map(Client::connect);
        subscriber.call("PSUBSCRIBE __keyevent@0__:*");
        subscriber.call("SUBSCRIBE end");
        Self { subscriber, client }
    }

    /// Returns the next event and its key, or `None` for a message.
    pub fn next_event(&mut self) -> Option<String> {
        let message = next_message(&mut self.subscriber);
        Some(format!("{} {}", message[0].as_str()?.strip_prefix("__keyevent@0__:")?, message[1].as_str()?))
    }

    #[track_caller]
    pub fn expect(&mut self, events: &str) {
        events.split(", ").for_each(|event| assert_eq!(self.next_event().as_deref(), Some(event), "of {events}"));
    }

    /// Returns the events before the next message.
    pub fn until_message(&mut self) -> String {
        Vec::from_iter(std::iter::from_fn(|| self.next_event())).join(", ")
    }

    /// Runs commands, and returns all events since the last call.
    pub fn events_of(&mut self, commands: &str) -> String {
        self.client.call(commands);
        self.client.call("PUBLISH end .");
        self.until_message()
    }
}
