//! `CAUSEWAY_FLUSH_NEEDS_ADMIN`, at both ports.

use causeway_testkit::redis::ordered::{ALL, OrderedNodes};
use causeway_testkit::redis::{RedisNode, assert_error};
use causeway_testkit::send;
use causeway_testkit::tokens::{self, Issued, issue};
use reqwest::Method;
use serde_json::json;
use tempfile::NamedTempFile;

const SETTING: &str = "CAUSEWAY_FLUSH_NEEDS_ADMIN";
const TOKENS: &str = "CAUSEWAY_TOKENS_FILE";
const REFUSAL: &str = "the token 'app' lacks the scope 'admin'";

struct FlushTokens {
    file: NamedTempFile,
    app: Issued,
    admin: Issued,
    /// Has the scope `admin`, but only for database 3.
    team: Issued,
}

impl FlushTokens {
    fn new() -> Self {
        let file = NamedTempFile::new().unwrap();
        let app = issue(&["app", "--scope", "read,write"]);
        let admin = issue(&["admin", "--scope", "read,write,status,admin"]);
        let team = issue(&["team", "--scope", "write,admin", "--prefix", "db3/"]);
        tokens::write(file.path(), &[&app, &admin, &team]);
        Self { file, app, admin, team }
    }

    async fn start_node(&self, caches: &str, ordered: &str) -> RedisNode {
        let tokens = (TOKENS, self.file.path().to_str().unwrap());
        RedisNode::start(&[
            tokens,
            (SETTING, "1"),
            ("CAUSEWAY_REDIS_CACHE", caches),
            ("CAUSEWAY_REDIS_ORDERED", ordered),
        ])
        .await
    }
}

#[tokio::test]
async fn only_admin_flushes_a_database_that_is_no_cache() {
    let tokens = FlushTokens::new();
    let node = tokens.start_node("1", "2").await;
    let mut app = node.client_with(&tokens.app);
    for (database, flush) in [(0, "FLUSHDB"), (0, "FLUSHALL"), (2, "FLUSHDB"), (1, "FLUSHALL")] {
        app.call(&format!("SELECT {database}; SET k kept"));
        app.expect_error(&format!("{flush} ASYNC"), REFUSAL);
        app.expect_error(&format!("MULTI; SET k changed; {flush}; EXEC"), REFUSAL);
        assert_error(&app.script(&format!("redis.call('SET', 'k', 'changed') redis.pcall('{flush}')")), REFUSAL);
        assert_eq!(app.script(&format!("return redis.acl_check_cmd('{flush}')")), json!(null));
        assert_eq!(app.call("GET k"), "kept");
    }
    assert_error(&app.script("redis.call('SELECT', 0) redis.call('FLUSHDB')"), REFUSAL);
    app.expect_error("FLUSHALL", "CAUSEWAY_FLUSH_NEEDS_ADMIN");
    assert_eq!(app.script("return redis.acl_check_cmd('FLUSHDB')"), 1);
    assert_eq!(app.call("FLUSHDB; EXISTS k"), 0);

    let mut team = node.client_with(&tokens.team);
    team.call("SELECT 3; FLUSHDB");
    team.expect_error("FLUSHALL", "does not cover");
    assert_eq!(node.client_with(&tokens.admin).call("FLUSHALL; EXISTS k"), 0);
}

#[tokio::test]
async fn flushall_needs_no_admin_if_all_databases_are_caches() {
    let tokens = FlushTokens::new();
    let node = tokens.start_node("all", "none").await;
    assert_eq!(node.client_with(&tokens.app).call("SET k v; FLUSHALL; EXISTS k"), 0);
}

#[tokio::test]
async fn only_admin_deletes_a_prefix_that_covers_a_database() {
    let tokens = FlushTokens::new();
    let node = tokens.start_node("1", "2").await;
    let delete = async |token: &Issued, query: &str| {
        let request = node.process.api.request(Method::DELETE, &format!("/keys?prefix={query}"));
        send(request.bearer_auth(&token.token)).await.unwrap()
    };
    for query in ["db3/", "db2/", "d&database=2", "db3/&database=3"] {
        let refusal = delete(&tokens.app, query).await;
        assert!(refusal.status == 403 && refusal.body.contains(REFUSAL), "{query}: {}", refusal.body);
        assert_eq!(refusal.json()["setting"], "CAUSEWAY_FLUSH_NEEDS_ADMIN");
        assert_eq!(delete(&tokens.admin, query).await.status, 200, "{query}");
    }
    for query in ["d", "db", "db3", "cart/", "db3/cart/", "db1/", "db&database=1", "d&database=0", "db2", "db16/"] {
        assert_eq!(delete(&tokens.app, query).await.status, 200, "{query}");
    }
}

#[tokio::test]
async fn primary_refuses_a_forwarded_flush() {
    let tokens = FlushTokens::new();
    let mut nodes = OrderedNodes::start(&[ALL]).await;
    for node in 0..3 {
        let launch = &mut nodes.cluster.launches[node];
        *launch = launch.clone().with_path(TOKENS, tokens.file.path()).with(SETTING, "1");
        nodes.cluster.restart(node).await;
    }
    for mut client in [0, 1, 2].map(|node| nodes.client(node)) {
        client.call(&format!("AUTH {}; SET k kept", tokens.app.token));
        for flush in ["FLUSHDB", "FLUSHALL", "MULTI; FLUSHDB; EXEC", "EVAL redis.call('FLUSHDB') 0"] {
            client.expect_error(flush, REFUSAL);
        }
        assert_eq!(client.call("GET k"), "kept");
        assert_eq!(client.call(&format!("AUTH {}; FLUSHDB; EXISTS k", tokens.admin.token)), 0);
    }
}
