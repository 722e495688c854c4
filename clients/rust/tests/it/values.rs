//! Bytes, expiries, counters and prefixes.

use std::time::Duration;

use causeway_client::{Acks, Client, Element, Error, Event, Item, ProblemKind, Values, WriteOptions};
use causeway_testkit::Link;
use causeway_testkit::redis::EMPTY;
use futures_util::TryStreamExt;

use crate::nodes::{Cluster, patient, until};
use crate::watches::{change, next};

const HOUR: Duration = Duration::from_secs(3600);
const BYTES: &[u8] = b"\xff\x00\xfe";

#[tokio::test]
async fn one_write_has_every_kind_of_change() {
    let cluster = Cluster::start().await;
    let mut session = cluster.client().session();
    session.set("k/text", "é").await.unwrap();
    session.add("k/sum", i64::MAX).await.unwrap();
    let values = Values::new().set_bytes("k/bytes", BYTES).add("k/sum", 1).touch("k/text").touch("k/none");
    let written = session.write(values, WriteOptions::new().ttl(HOUR)).await.unwrap();
    assert_eq!((written.sums["k/sum"], written.missing), (1 << 63, vec!["k/none".to_owned()]));

    let items: Vec<Item> = session.items("k/").try_collect().await.unwrap();
    let shown: Vec<_> = items.iter().map(|item| (item.value.as_slice(), item.counter)).collect();
    assert_eq!(shown, [(BYTES, false), (b"9223372036854775808", true), ("é".as_bytes(), false)]);
    assert!(written.expires_at.is_some() && items.iter().all(|item| item.expires_at == written.expires_at));
    let sum = session.read("k/sum").await.unwrap().siblings.remove(0);
    assert_eq!((sum.counter, sum.expires_at), (true, written.expires_at));
    assert_eq!(session.add("k/text", 1).await.unwrap_err().kind(), Some(ProblemKind::NotACounter));

    let merged = session.update("k/bytes", |_| "text".to_owned()).await;
    assert!(matches!(merged, Err(Error::SiblingsLeftOut { left_out: 1, .. })), "{merged:?}");
    assert_eq!(session.read_bytes("k/bytes").await.unwrap().value(), Some(BYTES));
    assert_eq!(session.read_bytes("k/none").await.unwrap().value(), None);

    assert!(session.touch("k/text", None).await.unwrap());
    assert_eq!(session.read("k/text").await.unwrap().siblings[0].expires_at, None);
    assert_eq!(session.touch("k/text", Duration::ZERO).await.unwrap_err().kind(), Some(ProblemKind::BadRequest));
    session.touch("k/text", Duration::from_millis(1)).await.unwrap();
    until("the value expires", async || session.read("k/text").await.unwrap().is_empty().then_some(())).await;
    assert!(!session.touch("k/text", HOUR).await.unwrap());
}

#[tokio::test]
async fn a_hash_of_the_redis_protocol_reads_as_bytes() {
    const MAP: &[u8] = b"\x81\xa1f\xa1v";
    let cluster = Cluster::start().await;
    let client = cluster.client_of(0);
    let (mut session, mut watch) = (client.session(), client.watch_key("h"));
    assert!(matches!(next(&mut watch).await, Event::Start { .. }));
    cluster.redis().call("HSET h f v");
    let sibling = session.read_bytes("h").await.unwrap().siblings.remove(0);
    assert_eq!((&sibling.value[..], sibling.map), (MAP, true));
    let entry = change(&mut watch).await.entries.remove(0);
    assert_eq!((entry.bytes(), entry.map), (Some(MAP), true));
    let merged = session.update("h", |_| "text".to_owned()).await;
    assert!(matches!(merged, Err(Error::SiblingsLeftOut { left_out: 1, .. })), "{merged:?}");
}

#[tokio::test]
async fn elements_of_several_pages_are_listed() {
    let cluster = Cluster::start().await;
    let client = cluster.client_of(0);
    let mut session = client.session();
    let members: Vec<_> = (0..1_050).map(|member| format!("{member:04}")).collect();
    assert_eq!(cluster.redis().ask(&[b"HSET", b"h&1", b"f", b"v", b"\xff", b"\xfe"]), 2);
    cluster.redis().call(&format!("SADD s {}", members.join(" ")));
    let set = session.read_bytes("s").await.unwrap().siblings.remove(0);
    assert_eq!((set.set, set.map, set.too_large), (true, false, false));

    let listed: Vec<Element> = session.elements("s").try_collect().await.unwrap();
    assert_eq!(listed.iter().filter_map(Element::name_text).collect::<Vec<_>>(), members);
    assert!(listed.iter().all(|member| member.value.is_none()));
    let fields: Vec<Element> = session.elements("h&1").try_collect().await.unwrap();
    let [text, bytes] = &fields[..] else { panic!("{fields:?}") };
    assert_eq!((text.name_text(), text.value_text()), (Some("f"), Some("v")));
    assert_eq!((&bytes.name[..], bytes.value.as_deref()), (&b"\xff"[..], Some(&b"\xfe"[..])));
    assert_eq!(session.elements("none").try_next().await.unwrap(), None);
    session.add("visits", 1).await.unwrap();
    let refusal = session.elements("visits").try_next().await.unwrap_err();
    assert_eq!(refusal.kind(), Some(ProblemKind::NotACollection));
}

#[tokio::test]
async fn sorted_sets_and_lists_are_listed_in_order() {
    let cluster = Cluster::start().await;
    let mut session = cluster.client().session();
    let mut watch = cluster.client().watch_key("q");
    assert!(matches!(next(&mut watch).await, Event::Start { .. }));
    // `serde_json` would round this number to its neighbour.
    let score = 51.248_178_375_505_404;
    cluster.redis().call(&format!("ZADD z inf a {score} b -inf c; RPUSH q y {EMPTY} y"));
    let entry = change(&mut watch).await.entries.remove(0);
    assert_eq!((entry.list, entry.zset), (true, false));
    let list = session.read_bytes("q").await.unwrap().siblings.remove(0);
    assert_eq!((list.list, list.set), (true, false));
    let item = session.items("z").try_next().await.unwrap().unwrap();
    assert_eq!((item.zset, item.map), (true, false));

    let members: Vec<Element> = session.elements("z").try_collect().await.unwrap();
    let scores: Vec<_> = members.iter().map(|it| (it.name_text().unwrap(), it.score.unwrap())).collect();
    assert_eq!(scores, [("c", f64::NEG_INFINITY), ("b", score), ("a", f64::INFINITY)]);
    let listed: Vec<Element> = session.elements("q").try_collect().await.unwrap();
    assert_eq!(listed.iter().filter_map(Element::value_text).collect::<Vec<_>>(), ["y", "", "y"]);
    assert!(listed.iter().all(|element| element.name.is_empty() && element.score.is_none()));
}

#[tokio::test]
async fn key_watch_distinguishes_bytes_from_deletes() {
    let cluster = Cluster::start().await;
    let mut session = cluster.client().session();
    let mut watch = cluster.client().watch_key("k");
    assert!(matches!(next(&mut watch).await, Event::Start { .. }));
    session.set("k2", "another key").await.unwrap();
    session.set_bytes("k", BYTES).await.unwrap();
    session.touch("k", HOUR).await.unwrap();
    session.delete("k").await.unwrap();
    let added = session.write(Values::new().add("k", -2), WriteOptions::new().ttl(HOUR)).await.unwrap();
    for expected in [(Some(BYTES), false, None), (None, false, None), (Some(b"-2"), true, added.expires_at)] {
        let entry = change(&mut watch).await.entries.remove(0);
        assert_eq!((entry.bytes(), entry.counter, entry.expires_at), expected);
    }
}

#[tokio::test]
async fn a_prefix_of_several_pages_is_listed_and_deleted() {
    let cluster = Cluster::start().await;
    let client = cluster.client_of(0);
    let mut session = client.session();
    for part in ["a/1", "a/2", "b/1", "b/2"] {
        let values = (0..600).map(|key| (format!("{part}/{key}"), Some(String::new()))).collect();
        session.write(values, WriteOptions::new()).await.unwrap();
    }
    assert_eq!(session.items("a/").try_collect::<Vec<_>>().await.unwrap().len(), 1200);
    client.session().set("a/unseen", "stays").await.unwrap();
    assert_eq!(session.delete_prefix("a/").await.unwrap().keys, 1200);

    cluster.isolate(0);
    let all = WriteOptions::new().acks(Acks::All).wait(Duration::from_millis(10));
    let deleted = client.session().delete_prefix_with("b/", all).await.unwrap();
    assert_eq!((deleted.keys, deleted.enough), (1200, false));
    assert_eq!(session.delete_prefix("").await.unwrap_err().kind(), Some(ProblemKind::BadRequest));
    assert_eq!(session.keys("").try_collect::<Vec<_>>().await.unwrap(), ["a/unseen"]);
}

#[tokio::test]
async fn an_add_whose_answer_is_lost_counts_once() {
    let mut cluster = Cluster::start().await;
    let link = Link::to(cluster.launches[0].port).await;
    // Node 1 does not get the add, so it would not recognize the idempotency key.
    cluster.isolate(0);
    link.lose_answers(true);
    let mut session =
        Client::new([&link.url(), cluster.url(1)]).unwrap().session().with_timeout(Duration::from_secs(2));
    let outcome = session.write(Values::new().add("k", 5), WriteOptions::new().ttl(HOUR)).await;
    let Err(Error::OutcomeUnknown(lost)) = outcome else { panic!("{outcome:?}") };
    let mut reader = cluster.client().session();
    until("node 0 has the add", async || reader.read("k").await.unwrap().value().map(drop)).await;

    cluster.restart(0).await;
    link.lose_answers(false);
    let options = WriteOptions::new().idempotency_key(lost.idempotency_key);
    let written = patient([lost.node]).build().unwrap().session().write(lost.values, options).await.unwrap();
    assert_eq!((written.replayed, written.sums["k"]), (true, 5));
    cluster.heal();
    cluster.until_equal(0).await;
    assert_eq!(reader.read("k").await.unwrap().value(), Some("5"));
}
