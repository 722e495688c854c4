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
    let section = "listen two\n    bind 127.0.0.1:7002\n    server site2 b2:6379 port 8000\n    server site1 a2:6379 port 8000 backup\n";
    assert!(second_site.contains(section), "{second_site}");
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
