//! Commands and replies with very many keys or elements.

use std::io::{BufRead, BufReader};

use serde_json::json;

use crate::redis::client::Client;

/// A Lua script that deletes all keys with the prefix `cache:`, in the way that the object cache of WordPress flushes.
pub const DELETE_SCANNED: &str = "
    local cursor, deleted = 0, 0
    repeat
        local page = redis.call('SCAN', cursor, 'MATCH', 'cache:*')
        for _, key in ipairs(page[2]) do deleted = deleted + redis.call('DEL', key) end
        cursor = tonumber(page[1])
    until cursor == 0
    return deleted";

pub fn names(count: usize) -> impl Iterator<Item = String> {
    (0..count).map(|number| format!("e{number:05}"))
}

/// Sends a command for each number below `count`, in batches. In `item`, `#` stands for the number, with 12 digits.
pub fn fill(client: &mut Client, command: &str, item: &str, count: usize) {
    client.call_in_batches(command, (0..count).map(|number| item.replace('#', &format!("{number:012}"))));
}

/// Reads an array that is too long for [`Client::reply`], and returns its length. Its strings must have no line breaks.
pub fn read_long_array(client: &mut Client) -> usize {
    let mut lines = BufReader::new(&client.stream).lines().map(Result::unwrap);
    let head = lines.next().unwrap();
    let count = head.strip_prefix('*').expect(&head).parse().unwrap();
    for _ in 0..count {
        let length = lines.next().unwrap();
        assert_eq!(length, format!("${}", lines.next().unwrap().len()));
    }
    count
}

/// Writes sessions as a web framework does: JSON with a few random fields, under random keys.
pub fn write_sessions(client: &mut Client, count: usize) {
    let session = |_| {
        let user = fastrand::u32(..1_000_000);
        let value = json!({
            "cookie": {"originalMaxAge": 86_400_000, "secure": true, "httpOnly": true, "path": "/", "sameSite": "lax"},
            "user": {"id": user, "email": format!("user{user}@example.com"), "roles": ["customer"], "locale": "en-US"},
            "csrf": format!("{:032x}", fastrand::u128(..)),
            "cart": [{"item": fastrand::u16(..), "count": fastrand::u8(1..5)}],
        });
        format!("SET session:{:032x} {value} EX 86400", fastrand::u128(..))
    };
    for _ in 0..count.div_ceil(100) {
        client.call(&Vec::from_iter((0..100).map(session)).join("; "));
    }
}
