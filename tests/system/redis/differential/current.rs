//! The commands and options that came after Redis 7.2, beside Redis 8 and Valkey 9.

use std::collections::BTreeSet;

use causeway_testkit::Random;
use causeway_testkit::redis::ordered::OrderedNodes;
use causeway_testkit::redis::{Generator, RealRedis};

use super::compare;

pub(super) const COMMANDS: [&str; 4] = ["delex", "delifeq", "hgetdel", "msetex"];
pub(super) const REDIS_8: &str = "redis-server-8";
pub(super) const VALKEY_9: &str = "valkey-server-9";

const OLD_FORMS: &str =
    "set K V, set K V ex S, incr K, get|ttl|type|del K, hset K F V [F+V], sadd K E, xadd @ ! f V, xdel @ %";

async fn compare_with(program: &str, forms: &str, expected: &[&str]) {
    let (nodes, server) = tokio::join!(OrderedNodes::start(&[]), RealRedis::start_program(program, &[]));
    let mut clients = [nodes.follower(), server.client()];
    let mut generator = Generator::new(Random::seed(program));
    let mut succeeded = BTreeSet::new();
    for round in 0..1_000 {
        let mut commands = Vec::from([OLD_FORMS, forms, forms].map(|forms| generator.one_of(forms)));
        // Only node 0 generates the same sequence numbers as Redis. The generator has no word for `+`.
        commands.iter_mut().for_each(|command| *command = command.replace("-*", "-0").replace('∞', "+"));
        if round % 5 == 0 {
            commands.insert(0, "multi".to_owned());
            commands.push("exec".to_owned());
            clients.iter_mut().for_each(|client| drop(client.call(&format!("HELLO {}", 2 + round % 2))));
        }
        succeeded.extend(compare(&mut clients, &commands, false).unwrap());
    }
    assert!(expected.iter().all(|name| succeeded.contains(*name)), "{succeeded:?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs redis-server 8"]
async fn random_commands_get_the_replies_of_redis_8() {
    const FORMS: &str = "
        set K V ifeq|ifne V [get|keepttl|ex+S|pxat+W], set K V [get|keepttl|ex+S] ifeq+V|ifne+V, set K V nx|xx|ifeq+V ifne V,
        set K V ifeq, delex K, delex K ifeq|ifne V, delex K ifeq|ifeq+V+V, hgetdel K fields 1+F|2+F+F|3+F+F+F,
        hgetdel K fields|x 0|1|2|-1|x F [F], hscan K 0 count 999 novalues [match+P|novalues], scan+0|sscan+K+0 novalues,
        msetex 1+K+V|2+K+V+K+V [nx|xx|keepttl|ex+S|px+M|exat+U|pxat+W|get], msetex 0|2|-1|x|9999999999 K V [V],
        xread [count+I] streams @+∞|x+w+∞+∞|x+w+∞+%";
    compare_with(REDIS_8, FORMS, &["set", "delex", "hgetdel", "hscan", "msetex", "xread"]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs valkey-server 9"]
async fn random_commands_get_the_replies_of_valkey_9() {
    const FORMS: &str = "delifeq K V, set K V ifeq V [get|keepttl|ex+S|nx|xx]";
    compare_with(VALKEY_9, FORMS, &["set", "delifeq"]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs valkey-server 9"]
async fn scripts_have_the_table_server_as_in_valkey_9() {
    let (nodes, valkey) = tokio::join!(OrderedNodes::start(&[]), RealRedis::start_program(VALKEY_9, &[]));
    let mut clients = [nodes.follower(), valkey.client()];
    for script in ["return server == redis", "server.call('SET', 'k', 1) return server.pcall('INCR', 'k')"] {
        let [ours, theirs] = clients.each_mut().map(|client| client.script(script));
        assert!(ours == theirs && ours.is_number(), "{script}: {ours}, {theirs}");
    }
}
