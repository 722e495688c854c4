//! Secrets and tokens.

use super::*;

#[test]
fn only_loopback_is_allowed_without_a_secret() {
    let on = |key: &'static str, address: &'static str| node0(&[(key, address)]);
    for local in ["127.0.0.1:8000", "127.8.9.1:80", "[::1]:8000", "[::ffff:127.0.0.1]:8000"] {
        for key in ["CAUSEWAY_LISTEN", "CAUSEWAY_PEER_LISTEN"] {
            assert_eq!(load(&on(key, local)).unwrap().warnings, [] as [String; 0], "{key}={local}");
        }
    }
    load(&on("CAUSEWAY_PEER_LISTEN", "localhost:7000")).unwrap();
    let open = [
        ("CAUSEWAY_LISTEN", "0.0.0.0:8000"),
        ("CAUSEWAY_LISTEN", "[::]:8000"),
        ("CAUSEWAY_LISTEN", "192.168.1.4:8000"),
        ("CAUSEWAY_PEER_LISTEN", "0.0.0.0:7000"),
        ("CAUSEWAY_PEER_LISTEN", "[2001:db8::1]:7000"),
        ("CAUSEWAY_PEER_LISTEN", "node0.replication:7000"),
        ("CAUSEWAY_PEER_LISTEN", "localhost.example.com:7000"),
    ];
    let (_file, path) = temporary_file(SECRET);
    for (key, address) in open {
        let listed = problems(&on(key, address));
        assert_eq!(listed.len(), 1, "{listed:?}");
        let expected = format!("{key} is '{address}': expected a loopback address");
        assert!(listed[0].starts_with(&expected), "{listed:?}");
        assert!(listed[0].contains("CAUSEWAY_SECRET_FILE") && listed[0].contains("CAUSEWAY_INSECURE=1"), "{listed:?}");
        let warnings = load(&node0(&[(key, address), ("CAUSEWAY_INSECURE", "1")])).unwrap().warnings;
        assert!(warnings[0].contains(address) && warnings.len() == 1, "{warnings:?}");
        let secret = [(key, address), ("CAUSEWAY_SECRET_FILE", &path), ("CAUSEWAY_ALLOW_ANONYMOUS", "1")];
        let config = load(&node0(&secret)).unwrap();
        assert!(config.secrets.is_some() && config.warnings.is_empty(), "{:?}", config.warnings);
        assert_eq!(load(&node0(&secret[..2])).is_ok(), key != "CAUSEWAY_LISTEN");
    }
    let both = node0(&[("CAUSEWAY_LISTEN", "0.0.0.0:8000"), ("CAUSEWAY_PEER_LISTEN", "0.0.0.0:7000")]);
    assert_eq!(problems(&both).len(), 2);
    assert!(problems(&on("CAUSEWAY_INSECURE", "2"))[0].starts_with("CAUSEWAY_INSECURE is '2': expected"));
}

#[test]
fn secrets_are_read_at_the_start_and_never_shown() {
    let (_file, path) = temporary_file(&format!("# of the cluster\n{SECRET}\n"));
    let config = load(&node0(&[("CAUSEWAY_SECRET_FILE", &path)])).unwrap();
    assert_eq!(config.secrets.as_ref().unwrap().0.to_str(), Some(&*path));
    assert!(!format!("{config:?}").contains("long enough"));
    let (_short, short) = temporary_file("hunter2");
    let listed = problems(&node0(&[("CAUSEWAY_SECRET_FILE", &short), ("CAUSEWAY_MAX_ENTRIES", "x")]));
    assert_eq!(listed.len(), 2);
    let expected = format!(
        "CAUSEWAY_SECRET_FILE is '{short}': expected a file with a secret of at least 32 characters, or several, one \
         per line; it has a secret of 7 characters in line 1; at least 32 are needed"
    );
    assert_eq!(listed[0], expected);
    let nowhere = problems(&node0(&[("CAUSEWAY_SECRET_FILE", "/nowhere/secrets"), ("CAUSEWAY_LISTEN", "0.0.0.0:1")]));
    assert_eq!(nowhere.len(), 1, "what it would protect is no problem of its own: {nowhere:?}");
    assert!(nowhere[0].contains("it can't be read: No such file"), "{nowhere:?}");
}

#[test]
fn flush_needs_admin_only_with_tokens() {
    let (_file, path) = temporary_file(&format!("shop read * {}\n", "5f".repeat(32)));
    let tokens = ("CAUSEWAY_TOKENS_FILE", &*path);
    let setting = ("CAUSEWAY_FLUSH_NEEDS_ADMIN", "1");
    assert!(!load(&node0(&[tokens])).unwrap().flush_needs_admin);
    assert!(load(&node0(&[tokens, setting])).unwrap().flush_needs_admin);
    let listed = problems(&node0(&[setting]));
    assert!(listed.len() == 1 && listed[0].contains("CAUSEWAY_TOKENS_FILE is set, too"), "{listed:?}");
}

#[test]
fn tokens_protect_only_the_client_port() {
    let (_file, path) = temporary_file(&format!("shop read * {}\n", "5f".repeat(32)));
    let open = [("CAUSEWAY_TOKENS_FILE", &*path), ("CAUSEWAY_LISTEN", "0.0.0.0:8000")];
    let with = |peers: &'static str| node0(&[&open[..], &[("CAUSEWAY_PEER_LISTEN", peers)]].concat());
    let config = load(&with("localhost:7000")).unwrap();
    assert!(config.tokens.is_some() && config.warnings.is_empty());
    let listed = [problems(&node0(&open)), problems(&with("0.0.0.0:7000"))].concat();
    assert!(
        listed.len() == 2 && listed[0].starts_with("CAUSEWAY_LISTEN is"),
        "peers are served there, too: {listed:?}"
    );
    assert!(listed[1].starts_with("CAUSEWAY_PEER_LISTEN is"), "{listed:?}");
    let (_bad, bad) = temporary_file("shop read * causeway_secret");
    let listed = problems(&node0(&[("CAUSEWAY_TOKENS_FILE", &bad)]));
    assert!(listed.len() == 1 && listed[0].contains("it has a hash that is not 64"), "{listed:?}");
    assert!(!listed[0].contains("causeway_secret"));
}

#[test]
fn tokens_keep_key_names_from_a_collector_that_is_named_by_its_url() {
    const JAEGER: &str = "http://jaeger:4317";
    let (_file, path) = temporary_file(&format!("shop read * {}\n", "5f".repeat(32)));
    for (choice, tokens, has_keys) in [(JAEGER, "", true), (JAEGER, &*path, false), ("1", &*path, true)] {
        let variables = [
            ("OTEL_EXPORTER_OTLP_ENDPOINT", JAEGER),
            ("CAUSEWAY_TRACE_KEYS", choice),
            ("CAUSEWAY_TOKENS_FILE", tokens),
        ];
        assert_eq!(load(&node0(&variables)).unwrap().telemetry.traces_keys, has_keys, "{choice} {tokens}");
    }
}
