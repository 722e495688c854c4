//! Hashes whose fields have expiries of their own, at the source of a copy.

use causeway_testkit::redis::copy::{copy, copy_with, end_following, follow, url};
use causeway_testkit::redis::{RealRedis, RedisNode, fill};
use causeway_testkit::until;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Redis 8 and Valkey 9"]
async fn first_pass_names_the_hashes_with_expiring_fields() {
    for program in ["redis-server-8", "valkey-server-9"] {
        let (redis, node) = tokio::join!(RealRedis::start_program(program, &[]), RedisNode::start(&[]));
        let mut source = redis.client();
        fill(&mut source, "HSET large", "f# #", 3_000);
        source.call("HSET small f v; HSET plain f v; SET text v; HEXPIRE small 900 FIELDS 1 f; HSET large late v; HEXPIRE large 900 FIELDS 1 late");
        let (from, to) = (url(redis.port), url(node.port));
        let run = copy(redis.port, node.port);
        let names = |text: &str, key: &str| text.contains(&format!("the expiries of the fields of '{key}'"));
        assert!(run.code == Some(1) && names(&run.out, "small") && names(&run.out, "large"), "{run:?}");
        assert!(run.err.contains("2 omissions"), "{run:?}");
        assert_eq!(copy_with(&["--prefix=plain", &from, &to]).code, Some(0));

        let command = follow(&["--take-over", &from, &to]).await;
        let notes = command.notes();
        assert!(names(&notes, "small") && names(&notes, "large") && !names(&notes, "plain"), "{notes}");
        source.call("HEXPIRE plain 900 FIELDS 1 f");
        until(async || names(&command.notes(), "plain").then_some(()), async || command.notes()).await;
        source.call("HPERSIST large FIELDS 1 late; HPERSIST plain FIELDS 1 f; DEL small");
        end_following(command).await;
    }
}
