//! Settings as people type and paste them.

use super::{file, load, node0, problems};
use crate::config::LogStyle;

const THREE_NODES: &str = "node_id = 0\npeers = '0=http://a:1,1=http://b:1,2=http://c:1'\n";
const CACHE: &str = "CAUSEWAY_CACHE_BYTES";

#[test]
fn switches_take_numbers_and_words() {
    for (words, is_on) in [(["1", "true", "True", "YES", "on"], true), (["0", "false", "FALSE", "no", "Off"], false)] {
        for word in words {
            let open = node0(&[("CAUSEWAY_LISTEN", "0.0.0.0:8000"), ("CAUSEWAY_INSECURE", word)]);
            assert_eq!(load(&open).is_ok(), is_on, "{word}");
            assert!(load(&node0(&[("CAUSEWAY_INSECURE", word)])).is_ok(), "{word}");
        }
    }
    for (value, is_on) in [("true", true), ("1", true), ("'on'", true), ("false", false), ("0", false)] {
        let ordered = "redis_listen = '127.0.0.1:6379'\nredis_ordered = 'all'";
        let (_file, input) = file(&format!("{THREE_NODES}{ordered}\nredis_ordered_majority = {value}"));
        assert_eq!(load(&input).unwrap().ordered.unwrap().needs_majority, is_on, "{value}");
    }
    assert!(problems(&node0(&[("CAUSEWAY_INSECURE", "maybe")]))[0].ends_with("or 0, false, no or off"));
}

#[test]
fn words_have_any_letter_case() {
    let config = load(&node0(&[("CAUSEWAY_LOG_FORMAT", "Pretty"), ("CAUSEWAY_RESOLVE", "NEWEST")])).unwrap();
    assert_eq!((config.telemetry.log_style, config.shows_newest), (LogStyle::Pretty, true));
}

#[test]
fn look_alike_in_the_file_is_named() {
    for (line, fault) in [
        ("max_entries\u{a0}= 7", "a no-break space (U+00A0)"),
        ("max_entries =\u{a0}7", "a no-break space (U+00A0)"),
        ("max_entries = 7\u{a0}", "a no-break space (U+00A0)"),
        ("\u{a0}\u{a0}max_entries = 7", "a no-break space (U+00A0)"),
        ("\u{a0}", "a no-break space (U+00A0)"),
        ("max_entries =\u{3000}7", "an unusual space (U+3000)"),
        ("\u{200b}max_entries = 7", "an invisible character (U+200B)"),
        ("cluster = \u{201c}shop\u{201d}", "a typographic quote (U+201C)"),
    ] {
        let (_file, input) = file(&format!("{THREE_NODES}{line}\r\n"));
        let found = problems(&input);
        assert!(matches!(&found[..], [only] if only.contains(&format!("line 3 has {fault}"))), "{line:?}: {found:?}");
    }
    let (_file, input) = file(&format!("{THREE_NODES}max_entries = seven # a\u{a0}comment"));
    assert!(problems(&input)[0].contains("TOML parse error at line 3"));
}

#[test]
fn size_takes_the_usual_units() {
    let binary = ["268435456", "256Mi", "256MiB", "256 mib", "0.25Gi", "262144Ki"].map(|text| (text, 256 << 20));
    let decimal = ["256M", "256m", "256MB", "256000kB"].map(|text| (text, 256_000_000));
    for (text, bytes) in binary.into_iter().chain(decimal) {
        assert_eq!(load(&node0(&[(CACHE, text)])).unwrap().disk.cache_bytes, bytes, "{text}");
    }
}

#[test]
fn invalid_size_gets_an_example() {
    for text in ["lots", "Mi", "-1Gi", "1,5Gi", "256Mx", "1023Ki", "99999999999EiB", "2000000.5", "0268435456"] {
        let found = problems(&node0(&[(CACHE, text)]));
        assert!(matches!(&found[..], [problem] if problem.contains("such as 256Mi")), "{text}");
    }
    assert_eq!(problems(&node0(&[("CAUSEWAY_MAX_ENTRIES", "1k")])).len(), 1, "a count has no unit");
}
