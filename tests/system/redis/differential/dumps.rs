//! `RESTORE`, with each server's own payloads.

use causeway_testkit::Random;
use causeway_testkit::redis::Generator;

use super::{Servers, compare};

#[tokio::test]
#[ignore = "needs redis-server 7.2"]
async fn restores_get_the_replies_of_redis() {
    const SCRIPT: &str = "local payload = redis.call('DUMP', KEYS[1]) \
        return payload and redis.pcall('RESTORE', KEYS[2], ARGV[1], payload, unpack(ARGV, 2))";
    const FORMS: &str = "set K V, set K V ex S, hset K F V, sadd K E, zadd K 1|2 E, rpush K E, del|dump|type|ttl K, get|hgetall|smembers K, \
        lrange|zrange K 0 -1";
    const RESTORES: &str = "2 K K 0|0|-1|x|9000000 [replace|replace|idletime+I|freq+N|freq|x], \
        2 K K 0|1|9000000000000 absttl [replace]";
    let servers = Servers::start().await;
    let mut clients = servers.clients();
    let [script, _] = clients.each_mut().map(|client| client.ask(&[b"SCRIPT", b"LOAD", SCRIPT.as_bytes()]));
    let mut generator = Generator::new(Random::seed("restores"));
    for _ in 0..3_000 {
        let restore = format!("evalsha {} {}", script.as_str().unwrap(), generator.one_of(RESTORES));
        compare(&mut clients, &[generator.one_of(FORMS), restore, generator.one_of(FORMS)], false).unwrap();
    }
}
