//! `causeway init --shard`.

use causeway_testkit::init::InitDirectory;

const SET: [&str; 4] = ["--shard=one=a1,b1", "--shard=two=a2, b2", "--shard=three=a3,b3", "--sessions=0"];
const MAP: &str = "one=127.0.0.1:7001/0-5460,two=127.0.0.1:7002/5461-10921,three=127.0.0.1:7003/10922-16383";

#[test]
fn shards_share_the_map_the_authority_and_the_tokens_but_no_secret() {
    let place = InitDirectory::with(&SET);
    place.init_succeeds(&["--dir=causeway-cluster/two", "--add", "c2"]);
    for (shard, host) in [("one", "b1"), ("two", "c2"), ("three", "a3")] {
        let config = place.read(&format!("{shard}/{host}/causeway.toml"));
        for line in [format!("cluster = {shard:?}"), format!("redis_shards = {MAP:?}"), "redis_sessions = \"0\"".into()]
        {
            assert!(config.lines().any(|found| found == line), "{line} in {config}");
        }
        for (file, is_shared) in [("ca.pem", true), ("tokens", true), ("secret", false)] {
            assert_eq!(
                place.read(&format!("{shard}/{host}/{file}")) == place.read(&format!("one/a1/{file}")),
                is_shared || shard == "one"
            );
        }
        assert_eq!(place.read(&format!("{shard}/app.token")), place.read("app.token"));
    }
    let second_site = place.read("haproxy-2.cfg");
    let servers = "    server site2 b2:6379 check port 8000\n    server site1 a2:6379 check port 8000 backup\n";
    assert!(
        second_site.contains("listen two\n    bind 127.0.0.1:7002\n") && second_site.contains(servers),
        "{second_site}"
    );
}

const SUCCESSOR: [&str; 4] =
    ["--like=causeway-cluster", "--dir=causeway-cluster/.new", "--shard=red=c1,d1", "--shard=blue=c2,d2"];

#[test]
fn successor_has_the_authority_the_tokens_and_the_settings_of_a_set_or_a_cluster() {
    let cluster = ["a1", "b1", "--sessions=0"];
    for (old, first, hosts) in [(&SET[..], "one/", "*/*"), (&cluster, "", "*")] {
        let place = InitDirectory::with(&[old, &["--cache=1", "--cache-max-bytes=2MiB"]].concat());
        place.shell(&format!("causeway token shop --scope read --add-to causeway-cluster/{hosts}/tokens")).printed();
        place.shell(&format!("sed -i '1i max_key_bytes = 99' causeway-cluster/{hosts}/causeway.toml")).printed();
        place.init_succeeds(&[&SUCCESSOR[..], &["--shard-address=127.0.0.1:7004"]].concat());
        for file in ["ca.pem", "app.token", "admin.token", "causeway-backup/backup.token"] {
            assert_eq!(place.read(&format!(".new/blue/{file}")), place.read(&format!("{first}{file}")), "{file}");
        }
        assert_eq!(place.read(".new/blue/d2/tokens"), place.read(&format!("{first}a1/tokens")));
        assert_ne!(place.read(".new/red/c1/secret"), place.read(&format!("{first}a1/secret")));
        place.shell("openssl verify -CAfile causeway-cluster/ca.pem causeway-cluster/.new/blue/d2/node.pem").printed();
        let config = place.read(".new/blue/d2/causeway.toml");
        for line in [
            r#"redis_sessions = "0""#,
            r#"redis_cache = "1""#,
            r#"redis_cache_max_bytes = "2097152""#,
            r#"max_key_bytes = "99""#,
            r#"redis_shards = "red=127.0.0.1:7004/0-8191,blue=127.0.0.1:7005/8192-16383""#,
        ] {
            assert!(config.lines().any(|found| found == line), "{line} in {config}");
        }
    }
}

#[test]
fn unclear_predecessor_writes_nothing() {
    let place = InitDirectory::with(&SET);
    let expect_failure = |option: &str, cause: &str| {
        let run = place.init(&[&SUCCESSOR[..], &[option]].concat());
        assert!(run.code != Some(0) && run.err.contains(cause) && !place.path(".new").exists(), "{cause}: {run:?}");
    };
    let free = "--shard-address=127.0.0.1:7101";
    expect_failure("--shard-address=127.0.0.1:7003", "another --shard-address");
    expect_failure("--cache=1", "cannot be used with");
    place.edit("two/b2/causeway.toml", r#"redis_sessions = "0""#, r#"redis_sessions = "3""#);
    expect_failure(free, "kinds of databases");
    place.shell("causeway token shop --scope read --add-to causeway-cluster/three/a3/tokens").printed();
    expect_failure(free, "different tokens");
    place.shell("rm -r causeway-cluster/three").printed();
    expect_failure(free, "three has no ");
}

#[test]
fn certificates_have_the_host_of_the_map() {
    let place = InitDirectory::with(&["--shard=one=a", "--shard=two=b", "--shard-address=Redis.Example.com:9000"]);
    place.init_succeeds(&["--dir=causeway-cluster/two", "--renew"]);
    for certificate in ["one/a/node.pem", "two/b/node.pem"] {
        let verify = "openssl verify -CAfile causeway-cluster/ca.pem -verify_hostname redis.example.com";
        place.shell(&format!("{verify} causeway-cluster/{certificate}")).printed();
    }
    assert!(place.read("haproxy-1.cfg").contains("bind 0.0.0.0:9001"));
}

#[test]
fn wrong_set_writes_nothing() {
    let place = InitDirectory::with(&["a"]);
    for (arguments, cause) in [
        ("--shard=one=a,b --shard=two=c", "one host for each site"),
        ("--shard=one=a --shard=two=A", "a is named twice"),
        ("--shard=one=a --shard=one=b", "one is there twice"),
        ("--shard=../one=a", "letters, digits"),
        ("--shard=one=", "NAME=HOST"),
        ("--shard=a,b", "NAME=HOST"),
        ("--shard=one=a b", "cannot be used with"),
        ("--shard=one=a,b --ordered=0 --ordered-majority", "at least 3 hosts"),
        ("--shard=one=a --shard=two=b --shard-address=a:65535", "a lower --shard-address"),
        ("--shard=one=a --shard=two=causeway-backup", "the backup's directory"),
        ("--shard-address=a:1 b", "--shard"),
    ] {
        let run = place.init(&Vec::from_iter(["--dir=causeway-cluster/set"].into_iter().chain(arguments.split(' '))));
        assert!(run.code == Some(2) && run.err.contains(cause) && !place.path("set").exists(), "{arguments}: {run:?}");
    }
}
