//! Ranks, counts and searches in collections of many blocks, beside a real Redis.

use causeway_testkit::redis::{RealRedis, RedisNode};
use fastrand::Rng;

const ELEMENTS: i32 = 3_000;

fn command(random: &mut Rng) -> String {
    let one = random.i32(0..ELEMENTS);
    let other = random.i32(0..ELEMENTS);
    let rank = random.i32(-ELEMENTS..ELEMENTS - 40).min(if random.bool() { -41 } else { ELEMENTS });
    let ranks = format!("{rank} {}", rank + random.i32(0..40));
    let few = random.i32(-2..3);
    let value = one % 1_000;
    match random.u8(..20) {
        0 => format!("ZRANK z m{one}"),
        1 => format!("ZINCRBY z {rank} m{one}; ZREVRANK z m{one}"),
        2 => format!("ZADD z {other} m{one}; ZADD names 0 n{one}"),
        3 => format!("ZCOUNT z ({one} {other}"),
        4 => format!("ZLEXCOUNT names [m{one} (m{other}"),
        5 => format!("ZRANGE z {ranks}; ZREVRANGE names {ranks}"),
        6 => format!("ZRANGEBYSCORE z {value} +inf LIMIT {other} 3"),
        7 => format!("ZREVRANGEBYSCORE z {other} 9 LIMIT {value} 3"),
        8 => format!("ZRANGEBYLEX names (m{other} + LIMIT {value} 3"),
        9 => format!("ZREMRANGEBYRANK z {ranks}; ZREMRANGEBYRANK names {ranks}"),
        10 => format!("LINDEX l {rank}"),
        11 => format!("LSET l {rank} {value}; LPOS l {value} COUNT 0"),
        12 => format!("LRANGE l {ranks}"),
        13 => format!("LTRIM l {} -{}", one % 30, 1 + other % 30),
        14 => format!("LREM l {few} {value}"),
        15 => format!("LPOS l {value} RANK {} COUNT 2 MAXLEN {other}", few | 1),
        16 => format!("LINSERT l BEFORE {value} {}", other % 1_000),
        17 => format!("LPUSH l {value}; RPUSH l {value}"),
        18 => "LPOP l 3; ZPOPMIN z 3".to_owned(),
        _ => "RPOP l; ZPOPMAX z".to_owned(),
    }
}

#[tokio::test]
#[ignore = "needs redis-server 7.2"]
async fn ranks_in_large_collections_are_those_of_redis() {
    let node = RedisNode::start(&[]).await;
    let redis = RealRedis::start(&[]).await;
    let mut clients = [node.client(), redis.client()];
    for client in &mut clients {
        client.call_in_batches("ZADD z", (0..ELEMENTS).map(|it| format!("{} m{it}", it * 14 % ELEMENTS)));
        client.call_in_batches("ZADD names", (0..ELEMENTS).map(|it| format!("0 m{it}")));
        client.call_in_batches("RPUSH l", (0..ELEMENTS + 1_200).map(|it| (it % 1_000).to_string()));
    }
    let mut random = Rng::with_seed(44);
    for round in 0..30 {
        let mut commands = Vec::from_iter((0..30).map(|_| command(&mut random)));
        if round == 4 {
            commands.insert(15, "LTRIM l 600 -600".to_owned());
        }
        let commands = commands.join("; ");
        let commands = if round % 2 == 0 { format!("MULTI; {commands}; EXEC") } else { commands };
        let [ours, theirs] = clients.each_mut().map(|client| client.pipeline(&commands));
        assert_eq!(ours, theirs, "{commands}");
    }
}
