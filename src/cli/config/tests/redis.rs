//! The settings of the Redis port.

use super::{ConfigSources, arguments, environment, load, node0, problems, temporary_file};

#[test]
fn redis_port_is_off_without_a_valid_address() {
    assert_eq!(load(&node0(&[])).unwrap().redis_listen, None);
    let config = load(&node0(&[("CAUSEWAY_REDIS_LISTEN", "127.0.0.1:6380")])).unwrap();
    assert_eq!(config.redis_listen.unwrap().port(), 6380);
    for (name, value) in [
        ("CAUSEWAY_REDIS_LISTEN", "6380"),
        ("CAUSEWAY_REDIS_NOTIFY_KEYSPACE_EVENTS", "KEq"),
        ("CAUSEWAY_REDIS_MAX_CONNECTIONS", "0"),
    ] {
        assert!(matches!(&problems(&node0(&[(name, value)]))[..], [problem] if problem.contains(name)), "{name}");
    }
}

#[test]
fn map_has_each_slot_once_and_the_own_cluster() {
    let with = |map: &str| node0(&[("CAUSEWAY_REDIS_SHARDS", map)]);
    let canonical = "causeway=a:1/0-0,two=[::1]:2/1-16383";
    for map in [canonical, "\"two = [::1]:2 / 1 - 16383,\r\n causeway=A:1/0-0,\"\r"] {
        assert_eq!(load(&with(map)).unwrap().sharding.unwrap().map.to_string(), canonical);
    }
    let of_size = |count: usize| {
        let others = (1..count).map(|at| format!("s{at}=a:{at}/{0}-{0},", at - 1));
        format!("{}causeway=b:1/{}-16383", String::from_iter(others), count - 1)
    };
    assert!(load(&with(&of_size(256))).is_ok());
    for (map, expected) in [
        (&*of_size(257), "at most 256 shards"),
        ("causeway=a:1/0-16382", "slot 16383 has none"),
        ("causeway=a:1/1-16383", "slot 0 has none"),
        ("causeway=a:1/0-16384", "within 0-16383"),
        ("causeway=a:1/0-9,two=a:2/11-16383", "slot 10 has none"),
        ("causeway=a:1/0-9,two=a:2/9-16383", "slot 9 has two"),
        ("causeway=a:1/0-16383,two=a:2/9-8", "within 0-16383 for two"),
        ("causeway=a:1/0-9,causeway=a:2/10-16383", "causeway is there twice"),
        ("causeway=a:1/0-9,two=A:1/10-16383", "share one"),
        ("one=a:1/0-16383", "CAUSEWAY_CLUSTER, which is 'causeway'"),
        ("causeway=a/0-16383", "CLUSTER=HOST:PORT/FIRST-LAST"),
        ("causeway=0.0.0.0:1/0-16383", "CLUSTER=HOST:PORT/FIRST-LAST"),
    ] {
        assert!(matches!(&problems(&with(map))[..], [problem] if problem.contains(expected)), "{map}");
    }
}

#[test]
fn sentinel_port_needs_the_redis_port_and_its_protection() {
    const LISTEN: (&str, &str) = ("CAUSEWAY_SENTINEL_LISTEN", "127.0.0.1:26379");
    const ADVERTISE: (&str, &str) = ("CAUSEWAY_SENTINEL_ADVERTISE", "other:2");
    const REDIS: [(&str, &str); 2] = [("CAUSEWAY_REDIS_LISTEN", "127.0.0.1:6380"), ("CAUSEWAY_REDIS_ADVERTISE", "a:1")];
    let with = |more: &[(&'static str, &'static str)]| node0(&[&REDIS[..], more].concat());
    assert_eq!(load(&with(&[LISTEN])).unwrap().sentinel_advertise, Some(("a".to_owned(), 26379)));
    assert_eq!(load(&with(&[LISTEN, ADVERTISE])).unwrap().sentinel_advertise, Some(("other".to_owned(), 2)));
    assert!(load(&with(&[ADVERTISE])).unwrap().warnings[0].contains("has no effect"));
    assert!(problems(&node0(&[REDIS[0], LISTEN]))[0].contains("CAUSEWAY_REDIS_ADVERTISE"));
    assert!(problems(&with(&[(LISTEN.0, "0.0.0.0:26379")]))[0].contains(LISTEN.0));
}

#[test]
fn advertised_address_is_one_that_clients_can_use() {
    const NAME: &str = "CAUSEWAY_REDIS_ADVERTISE";
    let with = |value| node0(&[("CAUSEWAY_REDIS_LISTEN", "127.0.0.1:6380"), (NAME, value)]);
    for (value, host) in [("node0.example:1", "node0.example"), ("10.0.0.1:1", "10.0.0.1"), ("[::1]:1", "::1")] {
        assert_eq!(load(&with(value)).unwrap().redis_advertise, Some((host.to_owned(), 1)));
    }
    let wrong = ["node0", "0.0.0.0:6379", "[::]:6379", "10.0.0.1:0", "redis://node0:6379", "a b:1"].map(with);
    for sources in wrong {
        assert!(matches!(&problems(&sources)[..], [problem] if problem.contains(NAME)), "{:?}", problems(&sources));
    }
    let closed = load(&node0(&[(NAME, "node0:6379")])).unwrap();
    assert!(closed.redis_advertise.is_none() && closed.warnings[0].contains(NAME));
}

#[test]
fn an_unprotected_port_is_only_for_this_machine() {
    const OPEN: (&str, &str) = ("CAUSEWAY_REDIS_LISTEN", "0.0.0.0:6380");
    let found = problems(&node0(&[OPEN]));
    assert!(matches!(&found[..], [problem] if problem.contains(OPEN.0) && problem.contains("loopback")), "{found:?}");
    assert!(load(&node0(&[OPEN, ("CAUSEWAY_INSECURE", "1")])).unwrap().warnings[0].contains(OPEN.1));
}

#[test]
fn secret_does_not_open_a_client_port() {
    let (_secret, secret) = temporary_file("Zk3vQ8xN1bT7mW5cR9pL2yH6dJ4sG0aE");
    let (_tokens, tokens) = temporary_file(&format!("shop read * {}\n", "5f".repeat(32)));
    let node = |http, redis, access| {
        node0(&[("CAUSEWAY_LISTEN", http), ("CAUSEWAY_REDIS_LISTEN", redis), ("CAUSEWAY_SECRET_FILE", &secret), access])
    };
    let refused = |http, redis| {
        let found = problems(&node(http, redis, ("CAUSEWAY_TOKENS_FILE", "")));
        assert!(found.iter().all(|problem| problem.contains("Set CAUSEWAY_TOKENS_FILE")), "{found:?}");
        Vec::from_iter(found.iter().map(|problem| problem.split(' ').next().unwrap().to_owned()))
    };
    assert_eq!(refused("0.0.0.0:8000", "[::]:6379"), ["CAUSEWAY_LISTEN", "CAUSEWAY_REDIS_LISTEN"]);
    assert_eq!(refused("127.0.0.1:8000", "[::]:6379"), ["CAUSEWAY_REDIS_LISTEN"]);
    assert!(load(&node("127.0.0.1:8000", "[::1]:6379", ("CAUSEWAY_TOKENS_FILE", ""))).is_ok());
    for access in [("CAUSEWAY_TOKENS_FILE", &*tokens), ("CAUSEWAY_ALLOW_ANONYMOUS", "1")] {
        assert_eq!(load(&node("0.0.0.0:8000", "[::]:6379", access)).unwrap().warnings, [""; 0]);
    }
}

#[test]
fn ordered_databases_are_all_none_or_a_list() {
    let with = |databases| node0(&[("CAUSEWAY_REDIS_LISTEN", "127.0.0.1:6379"), ("CAUSEWAY_REDIS_ORDERED", databases)]);
    for (text, bits) in
        [("", Some(0xffff)), ("None", None), ("ALL", Some(0xffff)), ("0", Some(1)), ("15, 2,", Some(0x8004))]
    {
        assert_eq!(load(&with(text)).unwrap().ordered.map(|it| it.databases), bits, "{text}");
    }
    for text in ["16", "-1", "all,1", "true"] {
        assert!(problems(&with(text))[0].contains("such as 0,2"), "{text}");
    }
}

#[test]
fn default_orders_all_but_caches_and_sessions_without_a_quorum() {
    let port = ("CAUSEWAY_REDIS_LISTEN", "127.0.0.1:6379");
    let kinds = [port, ("CAUSEWAY_REDIS_CACHE", "1"), ("CAUSEWAY_REDIS_SESSIONS", "3")];
    for (settings, databases) in [(&[port][..], 0xffff), (&kinds, !0b1010)] {
        let config = load(&node0(settings)).unwrap();
        assert_eq!(config.ordered.map(|it| (it.databases, it.needs_majority)), Some((databases, false)));
        assert!(!config.has_ordered_setting);
    }
    assert_eq!(load(&node0(&[port, ("CAUSEWAY_REDIS_CACHE", "all")])).unwrap().ordered, None);
}

#[test]
fn node_without_a_port_orders_nothing_and_warns_only_of_a_list() {
    for (databases, warnings) in [("", 0), ("all", 0), ("none", 0), ("0,2", 1)] {
        let config = load(&node0(&[("CAUSEWAY_REDIS_ORDERED", databases)])).unwrap();
        assert_eq!((config.ordered, config.warnings.len()), (None, warnings), "{databases}");
    }
}

#[test]
fn majority_needs_ordered_databases_and_three_nodes() {
    let with = |ports, databases| ConfigSources {
        arguments: arguments("0", "8000", ports).arguments,
        ..environment(&[
            ("CAUSEWAY_REDIS_LISTEN", "127.0.0.1:6379"),
            ("CAUSEWAY_REDIS_ORDERED", databases),
            ("CAUSEWAY_REDIS_ORDERED_MAJORITY", "1"),
        ])
    };
    assert!(load(&with("8000,8001,8002", "all")).unwrap().ordered.unwrap().needs_majority);
    assert!(problems(&with("8000,8001", "all"))[0].contains("fewer than three nodes"));
    for databases in ["", "none"] {
        assert!(problems(&with("8000,8001,8002", databases))[0].contains("CAUSEWAY_REDIS_ORDERED to be set, too"));
    }
}

#[test]
fn sentinel_names_stand_for_nearest_or_primary() {
    let with = |names| node0(&[("CAUSEWAY_SENTINEL_NAMES", names)]);
    let aliases = load(&with("mymaster=primary, my-cache = Nearest,jobs.1=primary")).unwrap().sentinel_aliases;
    assert_eq!([aliases.nearest.join(" "), aliases.primary.join(" ")], ["my-cache", "mymaster jobs.1"]);
    for wrong in ["mymaster", "a=master", "=primary", "a b=primary", "primary=nearest", "a=primary,a=nearest"] {
        assert!(problems(&with(wrong))[0].contains("such as mymaster=primary"), "{wrong}");
    }
}

#[test]
fn a_database_is_a_cache_or_ordered_but_not_both() {
    let with = |caches, ordered| {
        let port = ("CAUSEWAY_REDIS_LISTEN", "127.0.0.1:6379");
        node0(&[port, ("CAUSEWAY_REDIS_CACHE", caches), ("CAUSEWAY_REDIS_ORDERED", ordered)])
    };
    for (caches, ordered, bits) in [("", "all", (0, 0xffff)), ("2, 1", "all", (6, 0xfff9)), ("1", "0", (2, 1))] {
        let config = load(&with(caches, ordered)).unwrap();
        assert_eq!((config.kinds.caches.0, config.ordered.unwrap().databases), bits, "{caches} and {ordered}");
    }
    assert!(problems(&with("1,2", "0,2"))[0].contains("CAUSEWAY_REDIS_CACHE names, too"));
    assert!(problems(&with("16", ""))[0].contains("such as 0,2"));
    assert_eq!(load(&node0(&[("CAUSEWAY_REDIS_CACHE_MAX_BYTES", "1MiB")])).unwrap().redis_cache_max_bytes, 1 << 20);
    assert!(problems(&node0(&[("CAUSEWAY_REDIS_CACHE_MAX_BYTES", "1048575")]))[0].contains("1048576"));
}

#[test]
fn session_database_is_of_no_other_kind() {
    let with = |sessions, caches, ordered| {
        let port = ("CAUSEWAY_REDIS_LISTEN", "127.0.0.1:6379");
        let sessions = ("CAUSEWAY_REDIS_SESSIONS", sessions);
        node0(&[port, sessions, ("CAUSEWAY_REDIS_CACHE", caches), ("CAUSEWAY_REDIS_ORDERED", ordered)])
    };
    let config = load(&with("3, 4", "1", "all")).unwrap();
    assert_eq!((config.kinds.sessions.0, config.ordered.unwrap().databases), (0b11000, !0b11010));
    assert!(load(&with("", "", "")).unwrap().kinds.sessions.is_empty());
    assert!(problems(&with("3", "1,3", ""))[0].contains("CAUSEWAY_REDIS_CACHE names, too"));
    assert!(problems(&with("3", "1", "2,3"))[0].contains("CAUSEWAY_REDIS_SESSIONS names, too"));
}
