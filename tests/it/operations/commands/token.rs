//! `causeway token`: prefixes that can't be meant literally, and where the token goes.

use causeway_net::security::auth::Tokens;
use causeway_testkit::init::InitDirectory;
use causeway_testkit::run;
use causeway_testkit::tokens::issue;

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

#[test]
fn clear_token_is_not_appended_to_a_file_for_nodes() {
    let place = InitDirectory::with(&["a"]);
    let token = |output| place.shell(&format!("cd causeway-cluster; causeway token shop --scope read {output}"));
    std::fs::copy(place.path("a/tokens"), place.path("hashes")).unwrap();
    for file in ["tokens", "hashes"] {
        assert!(token(format!(">>{file}")).failed(2).contains("--add-to"));
        assert!(!place.read(file).contains("causeway_"));
    }
    for (operator, file, lines) in [(">", "tokens", 2), (">>", "both", 2), (">>", "both", 4)] {
        assert_eq!(token(format!("{operator}{file}")).code, Some(0));
        assert_eq!(place.read(file).lines().count(), lines, "scripts get both lines");
    }
}

#[test]
fn add_to_stores_only_the_hash_and_only_in_files_with_tokens() {
    let place = InitDirectory::with(&["a"]);
    let add_to =
        |files| place.shell(&format!("cd causeway-cluster; causeway token shop --scope read --add-to {files}"));
    let without_line_end = place.read("a/tokens").trim().to_owned();
    std::fs::write(place.path("a/tokens"), &without_line_end).unwrap();
    assert!(add_to("a/tokens admin.token").failed(2).contains("has a plaintext token in line 1"));
    assert_eq!(place.read("a/tokens"), without_line_end);
    let token = add_to("a/tokens new ./new").printed();
    for file in ["a/tokens", "new"] {
        assert_eq!(Tokens::parse(&place.read(file)).unwrap().find(token.trim()).unwrap().name(), "shop");
    }
}
