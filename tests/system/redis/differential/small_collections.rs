//! While Redis keeps a collection in its compact encoding, the replies are equal in their order, too.

use causeway_testkit::Random;
use causeway_testkit::redis::Generator;

use super::Servers;

/// `#` is a hash, `%` a set, and `&` a name.
const FORMS: &str = "
    hset # & 1, hset # & 2 & 3 & 4, hsetnx # & 5, hincrby|hincrbyfloat # & 2, hdel # & [&], expire # 9000,
    hgetall|hkeys|hvals #, hgetall #, hscan # 0 [match+1*|count+1], hrandfield # 99, hrandfield # 99 withvalues,
    rename|renamenx|del # #, copy # # replace,
    sadd % & & [&], sadd % & & [&], srem % &, smove % % &, smembers %, sscan % 0 [match+1*|count+1],
    sinter|sunion|sdiff % [%], sinterstore|sunionstore|sdiffstore % % [%], srandmember|srandmember|spop % 99,
    zadd 5 1|2|3 &, zrem 5 &, zscan 5 0, zrandmember 5 99";
const NAMES: &str = "0|1|2|9|10|11|100|-1|-2|-10|9223372036854775807|-9223372036854775808";

#[tokio::test]
#[ignore = "needs redis-server 7.2"]
async fn small_collections_have_the_order_of_redis() {
    let servers = Servers::start().await;
    let [mut node, mut redis] = servers.clients();
    let mut generator = Generator::new(Random::seed("order"));
    let forms = FORMS.replace('#', "1|2").replace('%', "3|4").replace('&', NAMES);
    for round in 0..1_200 {
        let mut commands = Vec::from_iter((0..=round % 7).map(|_| generator.one_of(&forms))).join("; ");
        if round % 3 == 0 {
            commands = format!("MULTI; {commands}; EXEC");
        }
        assert_eq!(node.pipeline(&commands), redis.pipeline(&commands), "{commands}");
    }
}

#[tokio::test]
#[ignore = "needs redis-server 7.2"]
async fn largest_compact_collections_have_the_order_of_redis() {
    let servers = Servers::start().await;
    let [ours, theirs] = servers.clients().map(|mut client| {
        client.call_in_batches("HSET h", (0..512).rev().map(|number| format!("{number:064} {number:064}")));
        client.call_in_batches("SADD s", (0..512).rev().map(|number| number.to_string()));
        client.pipeline("HGETALL h; HSCAN h 0; HRANDFIELD h 512; COPY h g; HKEYS g; SSCAN s 0; SUNION s s; SPOP s 512")
    });
    assert_eq!(ours, theirs);
    let mut redis = servers.redis.client();
    assert_eq!(redis.call("HSET h one more; OBJECT ENCODING h"), "hashtable");
    assert_eq!(redis.call("CONFIG GET set-max-intset-entries")[1], "512");
}
