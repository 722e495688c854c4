//! HyperLogLogs, which are copied as strings.

use causeway_testkit::redis::copy::copy;
use causeway_testkit::redis::hyperloglogs::{COUNTS, add};
use causeway_testkit::redis::{RealRedis, RedisNode};

#[tokio::test]
#[ignore = "needs redis-server 7.0"]
async fn hyperloglogs_go_on_counting_after_a_copy_each_way() {
    let (redis, node) = (RealRedis::start(&[]).await, RedisNode::start(&[]).await);
    for (size, count) in COUNTS {
        add(&mut redis.client(), "h", 0..size / 3);
        let cached = redis.client().call("PFCOUNT h");
        copy(redis.port, node.port).printed();
        assert_eq!(node.client().call("PFCOUNT h"), cached);
        add(&mut node.client(), "h", size / 3..size / 2);
        copy(node.port, redis.port).printed();
        add(&mut redis.client(), "h", size / 2..size);
        assert_eq!(redis.client().call("PFCOUNT h"), count);
    }
}
