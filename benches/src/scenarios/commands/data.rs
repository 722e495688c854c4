//! The keys and collections on which the cases run.

use super::cases::CommandCase;
use super::servers::ComparedServers;

/// The elements of one command.
const BATCH: u64 = 2_000;

/// Key, command, and the number of elements in percent of the size.
const COLLECTIONS: [(&str, &str, u64); 10] = [
    ("hash", "HSET", 100),
    ("set", "SADD", 100),
    ("zset", "ZADD", 100),
    ("names", "ZADD", 100),
    ("list", "RPUSH", 100),
    ("hash30", "HSET", 30),
    ("set30", "SADD", 30),
    ("zset30", "ZADD", 30),
    ("list30", "RPUSH", 30),
    ("list5", "RPUSH", 5),
];

/// Returns the name of a key or an element. Names have the order of their indexes.
pub(super) fn name(index: u64) -> String {
    format!("m{index:07}")
}

/// Writes `size` keys, and the collections that the cases use.
pub(super) fn load(servers: &ComparedServers, cases: &[&CommandCase], size: u64) {
    let with_value: fn(u64) -> String = |index| format!(" {} {index}", name(index));
    fill(servers, "MSET", size, with_value);
    for (key, command, percent) in COLLECTIONS {
        let words = match command {
            "HSET" => with_value,
            "ZADD" if key == "names" => |index| format!(" 0 {}", name(index)),
            "ZADD" => |index| format!(" {index} {}", name(index)),
            _ => |index| format!(" {}", name(index)),
        };
        if cases.iter().any(|case| case.uses(key)) {
            fill(servers, &format!("{command} {key}"), size * percent / 100, words);
        }
    }
    if cases.iter().any(|case| case.uses("stream")) {
        fill_stream(servers, size);
    }
    servers.settle();
}

fn fill_stream(servers: &ComparedServers, size: u64) {
    for server in [servers.node, servers.valkey] {
        let mut client = server.connect();
        client.call("XGROUP CREATE stream busy 0 MKSTREAM");
        client.call("XGROUP CREATE stream fresh 0");
        for first in (0..size).step_by(BATCH as usize) {
            let add = |index| format!("XADD stream {index}-1 name {}", name(index));
            client.call(&Vec::from_iter((first..size.min(first + BATCH)).map(add)).join("; "));
            client.call("XREADGROUP GROUP busy owner STREAMS stream >");
        }
    }
}

fn fill(servers: &ComparedServers, command: &str, count: u64, words: fn(u64) -> String) {
    for server in [servers.node, servers.valkey] {
        let mut client = server.connect();
        for first in (0..count).step_by(BATCH as usize) {
            let arguments = String::from_iter((first..count.min(first + BATCH)).map(words));
            client.call(&format!("{command}{arguments}"));
        }
    }
}
