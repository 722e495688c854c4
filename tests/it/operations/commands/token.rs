//! `causeway token`: prefixes that can't be meant literally.

use super::run;
use crate::support::tokens::issue;

#[test]
fn a_pattern_or_a_quoted_prefix_is_refused_with_a_hint() {
    for (prefix, hint) in [
        ("cart/*", "cart/ already covers all keys below it"),
        ("*", "leave it out for all keys"),
        ("'cart/'", "write it without them"),
        ("\"cart/\"", "write it without them"),
    ] {
        let message = run(&["token", "shop", "--scope", "read", "--prefix", "user/", "--prefix", prefix]).failed(2);
        assert!(message.contains("--prefix") && message.contains(hint), "{prefix}: {message}");
    }
    assert!(issue(&["shop", "--scope", "read", "--prefix", "a*b'/"]).line.starts_with("shop read a%2Ab%27/ "));
}
