//! Plants bugs into source files. Each bracketed expression becomes an `if` that uses the wrong expression while its bug
//! is active.

use std::collections::BTreeMap;

use crate::bugs::Bug;

/// The function that the changed files call. It is appended to the protocol's crate.
const SWITCH: &str = r#"
/// Whether this bug is awake.
pub fn planted(bug: &str) -> bool {
    static AWAKE: std::sync::LazyLock<String> =
        std::sync::LazyLock::new(|| std::env::var("CAUSEWAY_PLANTED").unwrap_or_default());
    *AWAKE == bug
}
"#;

const CRATE: &str = "src/protocol/lib.rs";

/// The start and end of a range of text, in bytes.
type Range = (usize, usize);

/// The name of a bug, and its wrong expression.
type Wrong<'a> = (&'a str, &'a str);

/// Returns the files that the bugs change, with all bugs in them. `read` returns a file's text.
pub(crate) fn planted(
    bugs: impl Iterator<Item = &'static Bug>,
    read: impl Fn(&str) -> String,
) -> BTreeMap<String, String> {
    let mut files: BTreeMap<&str, BTreeMap<Range, Vec<Wrong<'_>>>> = BTreeMap::new();
    for bug in bugs {
        let range = find(&read(bug.file), bug.find, bug.name);
        files.entry(bug.file).or_default().entry(range).or_default().push((bug.name, bug.instead));
    }
    let mut texts: BTreeMap<String, String> = BTreeMap::from([(CRATE.to_owned(), read(CRATE) + SWITCH)]);
    for (file, places) in files {
        let mut text = read(file);
        let mut end = text.len();
        // Starts with the last, so that the offsets of the others stay valid.
        for ((from, to), bugs) in places.into_iter().rev() {
            assert!(to <= end, "two bugs overlap in {file}");
            end = from;
            let switch =
                if file.starts_with("src/protocol/") { "crate::planted" } else { "causeway_protocol::planted" };
            let sound = text[from..to].to_owned();
            let wrong = bugs.iter().map(|(name, instead)| format!("if {switch}({name:?}) {{ {instead} }} else "));
            text.replace_range(from..to, &format!("({}{{ {sound} }})", wrong.collect::<String>()));
        }
        texts.insert(file.to_owned(), text);
    }
    texts
}

/// Finds the bracketed expression in a file's text.
fn find(text: &str, place: &str, bug: &str) -> Range {
    let (before, rest) = place.split_once('«').expect("a place has « and »");
    let (expression, after) = rest.split_once('»').expect("a place has « and »");
    let plain = [before, expression, after].concat();
    let mut found = text.match_indices(&plain);
    let Some((start, _)) = found.next() else { panic!("'{bug}' has its place no more: {plain}") };
    assert!(found.next().is_none(), "'{bug}' has two places: {plain}");
    let from = start + before.len();
    (from, from + expression.len())
}
