//! Users, the token and the authorities of the environment, and ports without TLS.

use std::fs;

use causeway_testkit::redis::copy::{copy_with, url};
use causeway_testkit::redis::{RealRedis, RedisNode};
use causeway_testkit::tokens::{self, issue};
use causeway_testkit::{Authority, Run, TlsFiles, causeway};
use tempfile::TempDir;

#[tokio::test]
#[ignore = "needs redis-server 7.0"]
async fn settings_of_the_other_commands_apply() {
    let (directory, authority) = (TempDir::new().unwrap(), Authority::new("test"));
    let files = TlsFiles::new(directory.path(), "any", &authority.issue(), &[&authority]);
    let paths = ["tokens", "token", "other.pem"].map(|name| directory.path().join(name));
    let [tokens, token, other_ca] = paths.each_ref().map(|path| path.to_str().unwrap());
    let (issued, ca) = (issue(&["mover", "--scope", "read,write"]), files.authorities.to_str().unwrap());
    tokens::write(&paths[0], &[&issued]);
    fs::write(token, format!("{}\r\n", issued.token)).unwrap();
    fs::write(other_ca, Authority::new("other").pem()).unwrap();
    let node =
        RedisNode::start_with(|launch| files.of(launch, &[authority.pem()]).with("CAUSEWAY_TOKENS_FILE", tokens)).await;
    let redis = RealRedis::start(&[]).await;
    redis.client().call("SET k v; ACL SETUSER reader on nopass ~* +@read +info +select");
    let run = |user: &str, settings: &[(&str, &str)]| {
        let from = format!("redis://{user}:@127.0.0.1:{}?protocol=3", redis.port);
        let mut command = causeway();
        command.args(["copy", &from, &format!("rediss://{user}:@127.0.0.1:{}", node.port)]);
        command.envs(settings.iter().copied());
        Run::of(command, b"")
    };

    let trust = ("CAUSEWAY_TLS_CA_FILE", ca);
    assert!(run("default", &[trust, ("CAUSEWAY_TOKEN", &issued.token)]).printed().starts_with("copied 1 key"));
    let commands = redis.client().call("INFO commandstats").to_string();
    assert!(!commands.contains("cmdstat_auth"), "Redis got the token: {commands}");
    let by_system = [("CAUSEWAY_TLS_CA_FILE", other_ca), ("SSL_CERT_FILE", ca), ("CAUSEWAY_TOKEN_FILE", token)];
    assert!(run("reader", &by_system).printed().starts_with("copied 1 key"));
    assert!(run("default", &[("CAUSEWAY_TLS_CA_FILE", "")]).failed(3).contains("CAUSEWAY_TLS_CA_FILE"));
    assert!(run("default", &[trust]).failed(3).contains("Set CAUSEWAY_TOKEN"));
    let wrong = run("default", &[trust, ("CAUSEWAY_TOKEN", "hush")]).failed(3);
    assert!(wrong.contains("refuses CAUSEWAY_TOKEN") && !wrong.contains("hush"), "{wrong}");
}

#[tokio::test]
#[ignore = "needs redis-server 7.0"]
async fn port_without_tls_is_named() {
    let (redis, node) = (RealRedis::start(&["--requirepass", "p"]).await, RedisNode::start(&[]).await);
    for port in [redis.port, node.port] {
        let message = copy_with(&[&format!("rediss://127.0.0.1:{port}"), &url(port)]).failed(3);
        assert!(message.contains("does not speak TLS: use redis://"), "{message}");
    }
}
