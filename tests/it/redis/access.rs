//! Tokens and TLS.

mod flushes;

use std::sync::Arc;

use causeway_testkit::redis::shards::as_shard;
use causeway_testkit::redis::{Client, RedisNode, reply_field};
use causeway_testkit::tokens::{self, issue};
use causeway_testkit::{Authority, Events, TlsFiles, send, send_ok};
use reqwest::Method;
use rustix::process::Signal;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use serde_json::json;
use tempfile::{NamedTempFile, TempDir};

#[tokio::test]
async fn every_command_needs_a_valid_token() {
    let (node, [kept, revoked]) =
        RedisNode::with_tokens(["kept --scope read,write", "revoked --scope read,write"]).await;
    let (mut client, mut other) = (node.client(), node.client_with(&kept));
    for command in other.call("COMMAND").as_array().unwrap() {
        let (name, words) = (command[0].as_str().unwrap(), command[1].as_i64().unwrap().unsigned_abs() as usize);
        if !["auth", "reset", "quit"].contains(&name) {
            client.expect_error(&format!("{name}{}", " 1".repeat(words - 1)), "-NOAUTH");
        }
    }
    client.expect_error("AUTH wrong", "-WRONGPASS");
    client.expect_error("HELLO 3 AUTH default wrong", "-WRONGPASS");
    node.client().expect_error(&format!("AUTH {}", "x".repeat(20_000)), "Protocol error");
    assert_eq!(client.call(&format!("HELLO 3 AUTH default {}; SET a 1; GET b", revoked.token)), "_");

    node.revoke(&revoked, &[&kept]).await;
    client.expect_error("GET a", "-NOAUTH");
    assert_eq!(client.next_reply(), None);
    assert_eq!(other.call("GET a"), "1");
    assert!(!node.process.log().contains(&revoked.token));
}

#[tokio::test]
async fn failed_hello_neither_logs_in_nor_names_the_client() {
    let (node, [reader]) = RedisNode::with_tokens(["reader --scope read"]).await;
    let token = &reader.token;
    let mut client = node.client();
    for (options, error) in [
        ("SETNAME n".to_owned(), "-NOAUTH"),
        ("SETNAME n AUTH default wrong".to_owned(), "-WRONGPASS"),
        (format!("SETNAME n AUTH default {token} nothing"), "Syntax error"),
        (format!("AUTH default {token} SETNAME é"), "special characters"),
    ] {
        client.expect_error(&format!("HELLO 3 {options}"), error);
        client.expect_error("PING", "-NOAUTH");
    }
    assert_eq!(client.call(&format!("AUTH {token}; CLIENT GETNAME")), json!(null));
    assert_eq!(client.call(&format!("HELLO 2 SETNAME n AUTH default {token}; HELLO 2; CLIENT GETNAME")), "n");
}

#[tokio::test]
async fn a_password_at_a_node_without_tokens_gets_one_warning() {
    for command in ["AUTH private", "AUTH default private", "HELLO 3 AUTH default private"] {
        let mut node = RedisNode::start(&[]).await;
        for mut client in [node.client(), node.client()] {
            client.pipeline(command);
        }
        node.process.signal(Signal::TERM);
        node.process.ended().await;
        let log = node.process.log();
        let warnings = log.lines().filter(|line| line.contains("WARN") && line.contains("CAUSEWAY_TOKENS_FILE"));
        assert_eq!((warnings.count(), log.contains("private")), (1, false), "{command}: {log}");
    }
}

#[tokio::test]
async fn a_pipeline_can_reset_and_authenticate_again() {
    let (node, [all]) = RedisNode::with_tokens(["all --scope read,write"]).await;
    let mut client = node.client_with(&all);
    for (refused, sum) in [("DBSIZE", 1), ("MULTI", 2)] {
        let replies = json!(["+RESET", "-NOAUTH Authentication required.", "+OK", sum]);
        client.expect(&format!("RESET; {refused}; AUTH {}; INCR n", all.token), replies);
        assert_eq!(client.call("GET n"), sum.to_string());
    }
}

#[tokio::test]
async fn scopes_and_prefixes_hold() {
    let shop = "shop --scope read,write --prefix cart/ --prefix db2/";
    let (node, issued) = RedisNode::with_tokens([shop, "read --scope read", "write --scope write"]).await;
    let [mut shop, mut reader, mut writer] = issued.map(|issued| node.client_with(&issued));
    writer.call("MSET a 1 cart/1 tea; HSET h f 1");
    let outside = "GET a, MGET cart/1 a, MSET cart/2 x a x, DEL cart/1 a, RENAME cart/1 b, COPY a cart/2, \
        COPY cart/1 cart/1 DB 1, MOVE cart/1 1, HGETALL h, HSCAN h 0, TTL a, WATCH a, KEYS *, KEYS cart?1, SCAN 0, \
        DBSIZE, RANDOMKEY, FLUSHDB, FLUSHALL, MULTI; DEL cart/1; DEL a; EXEC";
    let writes = "SET a 2, DEL a, INCR a, EXPIRE a 1, GETEX a EX 1, GETDEL a, HDEL h f, FLUSHALL, MULTI; DEL a; EXEC";
    let reads = "GET a, SET a 2 GET, GETSET a 2, GETDEL a, INCRBY a 0, HINCRBY h f 0, COPY a b, KEYS *, EXISTS a";
    for (client, refused) in [(&mut shop, outside), (&mut reader, writes), (&mut writer, reads)] {
        refused.split(", ").for_each(|commands| client.expect_error(commands, "-NOPERM"));
    }
    shop.expect("KEYS cart/*; SELECT 2; INCR a; DBSIZE; FLUSHDB", json!([["cart/1"], "+OK", 1, 1, "+OK"]));
    reader.expect("KEYS *; GET a; TTL a", json!([["a", "cart/1", "h"], "1", -1]));
}

#[tokio::test]
async fn set_commands_need_all_their_keys_and_scopes() {
    let shop = "shop --scope read,write --prefix in/";
    let (node, issued) = RedisNode::with_tokens([shop, "read --scope read", "write --scope write"]).await;
    let [mut shop, mut reader, mut writer] = issued.map(|issued| node.client_with(&issued));
    writer.call("SADD in/a x y; SADD in/b y z; SADD out x y; SREM out y");
    let reads = "SCARD #, SISMEMBER # x, SMISMEMBER # x y, SMEMBERS #, SRANDMEMBER #, SSCAN # 0, SINTER # # #, \
        SUNION # # #, SDIFF # # #, SINTERCARD 3 # # # LIMIT 1";
    let updates = "SPOP #, SMOVE # # x, SINTERSTORE # # #, SUNIONSTORE # # #, SDIFFSTORE # # #";
    let writes = "SADD # new, SREM # x";
    for form in [reads, updates, writes].iter().flat_map(|forms| forms.split(", ")) {
        // A command must check the access to all its keys, even if one key is missing and the command could end early.
        for inside in ["in/a", "in/missing"] {
            for place in 0..form.matches('#').count() {
                let command = form.replacen('#', inside, place).replacen('#', "out", 1).replace('#', inside);
                shop.expect_error(&command, "-NOPERM");
            }
        }
    }
    for (client, refused) in [(&mut reader, [updates, writes]), (&mut writer, [reads, updates])] {
        for form in refused.iter().flat_map(|forms| forms.split(", ")) {
            client.expect_error(&form.replace('#', "in/a"), "-NOPERM");
        }
    }
    reader.expect("KEYS *; SMEMBERS in/a; SMEMBERS out", json!([["in/a", "in/b", "out"], ["x", "y"], ["x"]]));
    let allowed = "SINTERCARD 2 in/a in/b LIMIT 5; SUNIONSTORE in/c in/a in/b; SMOVE in/a in/b x; SADD in/a out";
    shop.expect(allowed, json!([1, 3, 1, 1]));
}

#[tokio::test]
async fn a_node_with_a_certificate_speaks_only_tls() {
    let (directory, authority) = (TempDir::new().unwrap(), Authority::new("one"));
    let files = TlsFiles::new(directory.path(), "node", &authority.issue(), &[&authority]);
    let node = RedisNode::start_with(|launch| files.of(as_shard(launch, 0, &[7001]), &[authority.pem()])).await;
    node.client().expect_error("SET plain 1", "this port speaks TLS");

    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(authority.pem().as_bytes()).unwrap()).unwrap();
    let config = ClientConfig::builder().with_root_certificates(roots).with_no_client_auth();
    let connection = ClientConnection::new(Arc::new(config), "localhost".try_into().unwrap()).unwrap();
    let mut client = Client::over(StreamOwned::new(connection, node.client().stream));
    assert_eq!(reply_field(&client.call("CLUSTER SHARDS")[0][3][0], "tls-port"), 7001);
    let large = "v".repeat(1 << 20);
    client.expect(&format!("SET a {large}; GET a; GET plain; QUIT"), json!(["+OK", large, null, "+OK"]));
    assert_eq!(client.next_reply(), None);
}

#[tokio::test]
async fn prefixes_hold_for_patterns_and_subcommands() {
    let tokens = ["shop --scope read,write --prefix in/", "reader --scope read --prefix in/"];
    let (node, [shop, reader]) = RedisNode::with_tokens(tokens).await;
    let mut client = node.client_with(&shop);
    client.call("RPUSH in/list a b; MSET in/a 2 in/b 1");
    let refused = "SORT in/list BY out/*, SORT in/list ALPHA GET *, SORT_RO in/list ALPHA GET out/*->f, \
        SORT in/list ALPHA STORE out, BITOP OR in/c out, BITOP OR out in/a, MEMORY USAGE out, OBJECT ENCODING out";
    refused.split(", ").for_each(|command| client.expect_error(command, "-NOPERM"));
    let mut reader = node.client_with(&reader);
    assert_eq!(reader.call("SORT in/list BY in/* GET # GET in/* GET store"), json!(["b", "1", null, "a", "2", null]));
    reader.expect_error("SORT in/list ALPHA STORE in/sorted", "lacks the scope 'write'");
}

#[tokio::test]
async fn prefix_of_a_token_covers_only_the_database_that_it_names() {
    let file = NamedTempFile::new().unwrap();
    let all = issue(&["all", "--scope", "read,write"]);
    let some = issue(&["some", "--scope", "read,write", "--prefix", "db", "--prefix", "db2/"]);
    tokens::write(file.path(), &[&all, &some]);
    let node = RedisNode::start(&[("CAUSEWAY_TOKENS_FILE", file.path().to_str().unwrap())]).await;
    let api = &node.process.api;
    let get = |path: &str| api.request(Method::GET, path).bearer_auth(&some.token);
    let mut changes = Events::open(get("/watch?prefix=db")).await.unwrap().unwrap();
    changes.expect("start").await;
    let keys = json!({"db1/secret": "1", "db2/cart": "1", "db_host": "1"});
    send_ok(api.patch("", &keys).bearer_auth(&all.token)).await;

    let mut client = node.client();
    assert_eq!(client.call(&format!("AUTH {}; GET db_host; SELECT 2; GET cart", some.token)), "1");
    client.expect_error("SELECT 1; GET secret", "-NOPERM");
    client.expect_error("KEYS *", "-NOPERM");
    assert_eq!(send(get("/read?key=db1/secret")).await.unwrap().status, 403);
    for shown in [send_ok(get("/keys?prefix=db")).await.body, changes.expect("change").await.data] {
        assert!(shown.contains("db_host") && shown.contains("db2/cart") && !shown.contains("secret"), "{shown}");
    }
}

#[tokio::test]
async fn node_without_tokens_knows_only_the_default_user() {
    for (allows_anonymous, reply) in [("0", "WRONGPASS"), ("1", "+OK")] {
        let node = RedisNode::start(&[("CAUSEWAY_ALLOW_ANONYMOUS", allows_anonymous)]).await;
        let replies = node.client().pipeline("AUTH alice wrong; AUTH default any");
        assert!(replies[0].to_string().contains(reply) && replies[1] == "+OK", "{replies:?}");
    }
}
