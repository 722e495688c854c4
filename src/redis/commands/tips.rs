//! The *tips* in `COMMAND INFO`, as Redis has them. They tell a client of Redis Cluster to which shards it must send a command, and how
//! to combine the replies.

/// Each tip, with the commands and the subcommands that have it.
const TIPS: [(&str, &str); 12] = [
    (
        "request_policy:all_nodes",
        "client|setinfo client|setname config|set latency|histogram latency|history latency|latest latency|reset script|flush \
         script|load slowlog|get slowlog|len slowlog|reset",
    ),
    (
        "request_policy:all_shards",
        "dbsize flushall flushdb info keys ping randomkey script|exists script|kill wait waitaof",
    ),
    ("request_policy:multi_shard", "del exists mget mset msetex touch unlink"),
    ("request_policy:special", "scan"),
    ("response_policy:agg_logical_and", "script|exists"),
    ("response_policy:agg_min", "wait waitaof"),
    ("response_policy:agg_sum", "dbsize del exists latency|reset slowlog|len touch unlink"),
    (
        "response_policy:all_succeeded",
        "client|setinfo client|setname config|set flushall flushdb mset msetex ping script|flush script|load slowlog|reset",
    ),
    ("response_policy:one_succeeded", "script|kill"),
    ("response_policy:special", "info latency|histogram latency|history latency|latest randomkey scan"),
    (
        "nondeterministic_output",
        "dump hrandfield hscan info latency|histogram latency|history latency|latest object|encoding pttl randomkey scan slowlog|get \
         slowlog|len spop srandmember sscan time ttl xadd xautoclaim xclaim xinfo|consumers xpending xtrim zrandmember zscan",
    ),
    ("nondeterministic_output_order", "command hgetall hkeys hvals keys sdiff sinter smembers sunion"),
];

pub(super) fn tips_of(command: &str) -> impl Iterator<Item = &'static str> {
    TIPS.into_iter().filter(move |(_, commands)| commands.split(' ').any(|name| name == command)).map(|(tip, _)| tip)
}
