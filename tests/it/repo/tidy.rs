//! The rules of the source that no compiler checks: the layers within a crate, what only tests
//! may use, and how long functions and files may be. The tests read the source as text, formatted by rustfmt.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use causeway_testkit::tree;

/// The modules of the protocol's crate. Each may import only earlier ones.
const PROTOCOL_LAYERS: [&str; 6] = ["causality", "types", "replica", "format", "roles", "members"];

/// The modules of the node's crate. Each may import only earlier ones.
const NODE_LAYERS: [&str; 14] = [
    "clock",
    "glob",
    "observer",
    "limits",
    "channels",
    "events",
    "caches",
    "peers",
    "admission",
    "service",
    "owner",
    "handle",
    "workers",
    "start",
];

/// The modules of the Redis crate. Each may import only earlier ones.
const REDIS_LAYERS: [&str; 14] = [
    "retry",
    "error",
    "limits",
    "wire",
    "clients",
    "tracking",
    "pubsub",
    "scripts",
    "server",
    "commands",
    "exec",
    "socket",
    "forwarding",
    "connection",
];

/// The layers of `types`. Each may import only earlier ones.
const TYPE_LAYERS: [&str; 4] = ["record", "view", "write", "transaction"];

/// Code that looks into a form of an earlier release, or names a version of the protocol.
const OLD_FORMS: &[&str] =
    &["::Legacy", "LegacyValue::", "legacy::clearing", "legacy::forms", "legacy::old_keys", "MinProtocol::"];

/// Where such code belongs.
const BOUNDARY: [&str; 9] = [
    "src/protocol/types/record/legacy",
    "src/protocol/types/record/value.rs",
    "src/protocol/types/view/legacy",
    "src/protocol/types/write/legacy.rs",
    "src/protocol/types/versions.rs",
    "src/protocol/format",
    "src/protocol/replica/protocol.rs",
    "src/storage/disk/migration",
    "src/node/peers/versions.rs",
];

/// The documented names at the top of lsm-tree that the engine uses.
const LSM_TREE_API: &str = "AbstractTree AnyTree Cache Config DescriptorTable Error Guard Result SeqNo \
                            SequenceNumberCounter UserKey UserValue ValueType compaction config";

/// Code that is allowed only in tests.
const NOWHERE: &[&str] = &[".unwrap()", "todo!", "unimplemented!", "dbg!", "unsafe "];

const MAX_FUNCTION_LINES: usize = 70;
/// At most one function in twenty is longer than this.
const LONG_FUNCTION_LINES: usize = 50;
const MAX_FILE_LINES: usize = 400;
/// Longer tests go into a file of their own.
const MAX_INLINE_TEST_LINES: usize = 150;

struct Source {
    path: PathBuf,
    /// Whether the whole file is test code.
    is_test: bool,
    text: String,
}

impl Source {
    fn new(path: &Path, text: String) -> Self {
        let parts: Vec<_> = path.iter().filter_map(|part| part.to_str()).collect();
        let is_source = parts[0] == "src" || parts.starts_with(&["clients", "rust", "src"]);
        let is_test = !is_source || parts.iter().any(|part| ["tests", "tests.rs"].contains(part));
        Self { path: path.to_owned(), is_test, text }
    }

    /// The lines without comments and without the tests at the end. Empty lines stay, so that line numbers are right.
    fn code(&self) -> Vec<&str> {
        let lines: Vec<&str> = self.text.lines().collect();
        let end = self.inline_tests_start().unwrap_or(lines.len());
        lines[..end].iter().map(|line| without_comment(line)).collect()
    }

    fn inline_tests_start(&self) -> Option<usize> {
        let lines: Vec<&str> = self.text.lines().collect();
        let is_start =
            |pair: &[&str]| pair[0] == "#[cfg(test)]" && pair[1].starts_with("mod ") && pair[1].ends_with('{');
        lines.windows(2).position(is_start)
    }

    fn problem(&self, line: usize, what: &str) -> String {
        format!("{}:{}: {what}", self.path.display(), line + 1)
    }
}

fn without_comment(line: &str) -> &str {
    let comment = line.match_indices("//").find(|(start, _)| !line[..*start].ends_with(':'));
    comment.map_or(line, |(start, _)| &line[..start]).trim_end()
}

/// All files below `src`, `tests`, `benches` and the Rust client.
fn sources() -> Vec<Source> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let paths = ["src", "tests", "benches", "clients/rust"].into_iter().flat_map(|part| tree(&root.join(part)));
    let mut sources = Vec::new();
    for path in paths.filter(|path| path.extension().is_some_and(|extension| extension == "rs")) {
        sources.push(Source::new(path.strip_prefix(root).unwrap(), fs::read_to_string(&path).unwrap()));
    }
    let tests: Vec<PathBuf> = sources.iter().flat_map(test_modules).collect();
    for source in &mut sources {
        source.is_test |= tests.iter().any(|test| source.path.with_extension("").starts_with(test));
    }
    assert!(sources.len() > 30, "the source is somewhere else: {}", sources.len());
    sources
}

/// The modules that a file declares for tests only, as paths without extension.
fn test_modules(source: &Source) -> Vec<PathBuf> {
    let own = source.path.with_extension("");
    let is_root = ["mod", "lib", "main"].iter().any(|root| own.ends_with(root));
    let directory = if is_root { source.path.parent().unwrap() } else { &own };
    let lines: Vec<&str> = source.text.lines().collect();
    let declared = lines.windows(2).filter(|pair| pair[0] == "#[cfg(test)]");
    let name = |pair: &[&str]| Some(pair[1].strip_suffix(';')?.rsplit_once("mod ")?.1.to_owned());
    declared.filter_map(name).map(|name| directory.join(name)).collect()
}

fn assert_none(problems: Vec<String>) {
    assert!(problems.is_empty(), "\n{}", problems.join("\n"));
}

/// The top-level modules that a line imports, by `crate::name` or `crate::{name, name::x}`.
fn imported(code: &str) -> Vec<String> {
    let name = |text: &str| text.trim().split(|c: char| !c.is_alphanumeric() && c != '_').next().unwrap().to_owned();
    let mut names = Vec::new();
    for (start, found) in code.match_indices("crate::") {
        if code[..start].ends_with('$') {
            continue;
        }
        let rest = &code[start + found.len()..];
        match rest.strip_prefix('{') {
            Some(group) => {
                let mut depth = 0;
                let mut part = String::new();
                for letter in group.chars() {
                    match letter {
                        '}' if depth == 0 => break,
                        ',' if depth == 0 => names.push(name(&std::mem::take(&mut part))),
                        _ => part.push(letter),
                    }
                    depth += i32::from(letter == '{') - i32::from(letter == '}');
                }
                names.push(name(&part));
            }
            None => names.push(name(rest)),
        }
    }
    names.retain(|name| !name.is_empty());
    names
}

/// Checks a file of the crate in `directory`. Each top-level module must be one of the `layers`, and may import only earlier
/// layers. An import of an item of `lib.rs` counts as wrong, because `lib.rs` imports all layers.
fn wrong_imports(source: &Source, directory: &str, layers: &[&str]) -> Vec<String> {
    let Ok(path) = source.path.strip_prefix(directory) else { return Vec::new() };
    if source.is_test || path == Path::new("lib.rs") {
        return Vec::new();
    }
    let Some(own) = layers.iter().position(|layer| path.with_extension("").starts_with(layer)) else {
        return vec![source.problem(0, "is in no layer")];
    };
    let depth = path.iter().count() - usize::from(path.ends_with("mod.rs"));
    let imports = imported(&source.code().join("\n").replace(&"super::".repeat(depth), "crate::"));
    let wrong = imports.iter().filter(|name| !layers[..=own].contains(&name.as_str()));
    wrong.map(|name| source.problem(0, &format!("must not import {name}"))).collect()
}

fn assert_layers(directory: &str, layers: &[&str]) {
    let sources = sources();
    assert!(sources.iter().any(|source| source.path.starts_with(directory)), "{directory} has no source");
    assert_none(sources.iter().flat_map(|source| wrong_imports(source, directory, layers)).collect());
}

/// A file of `types` names other layers by `crate::types::layer`. Any layer may ask `versions`.
fn wrong_layers(source: &Source) -> Vec<String> {
    let Ok(path) = source.path.strip_prefix("src/protocol/types") else { return Vec::new() };
    if source.is_test || path == Path::new("mod.rs") || path == Path::new("versions.rs") {
        return Vec::new();
    }
    let Some(own) = TYPE_LAYERS.iter().position(|layer| path.starts_with(layer)) else {
        return vec![source.problem(0, "is in no layer")];
    };
    let code = source.code().join("\n").replace("crate::causality", "").replace("crate::types::", "crate::");
    let wrong =
        imported(&code).into_iter().filter(|name| name != "versions" && !TYPE_LAYERS[..=own].contains(&name.as_str()));
    let mut problems: Vec<_> = wrong.map(|name| source.problem(0, &format!("must not import {name}"))).collect();
    let depth = path.iter().count() - usize::from(path.ends_with("mod.rs"));
    problems.extend(lines_with(source, &[&"super::".repeat(depth)]));
    problems
}

fn old_forms_outside_the_boundary(source: &Source) -> Vec<String> {
    let may_know = source.is_test || BOUNDARY.iter().any(|place| source.path.starts_with(place));
    if may_know { Vec::new() } else { lines_with(source, OLD_FORMS) }
}

/// The name of the struct, enum or trait that a line declares.
fn type_name(line: &str) -> Option<&str> {
    let (before, after) = ["struct ", "enum ", "trait "].into_iter().find_map(|word| line.split_once(word))?;
    let is_declaration = before.trim().is_empty() || before.trim().starts_with("pub");
    after.split(|c: char| !c.is_alphanumeric()).next().filter(|_| is_declaration)
}

/// The lines of code that contain one of `words` as a whole word.
fn lines_with(source: &Source, words: &[&str]) -> Vec<String> {
    let mut problems = Vec::new();
    for (number, line) in source.code().iter().enumerate() {
        for word in words {
            let is_part = |at: usize| {
                let letter = |c: Option<char>| c.is_some_and(|c| c.is_alphanumeric() || c == '_');
                let starts_or_ends_open = |c: Option<char>| c.is_some_and(|c| c.is_alphanumeric());
                (starts_or_ends_open(word.chars().next()) && letter(line[..at].chars().next_back()))
                    || (starts_or_ends_open(word.chars().next_back()) && letter(line[at + word.len()..].chars().next()))
            };
            if line.match_indices(word).any(|(at, _)| !is_part(at)) {
                problems.push(source.problem(number, &format!("'{}' has no place here", word.trim())));
            }
        }
    }
    problems
}

/// Every function: its first line, its name, and its number of lines.
fn functions(source: &Source) -> Vec<(usize, String, usize)> {
    let lines: Vec<&str> = source.text.lines().map(without_comment).collect();
    let mut functions = Vec::new();
    for (start, line) in lines.iter().enumerate() {
        let indent = &line[..line.len() - line.trim_start().len()];
        let Some(name) = function_name(line.trim_start()) else { continue };
        let opening = lines[start..].iter().position(|line| line.ends_with(['{', ';', '}'])).unwrap() + start;
        let end = match lines[opening].ends_with('{') {
            true => lines[opening..].iter().position(|line| *line == format!("{indent}}}")).unwrap() + opening,
            false => opening,
        };
        functions.push((start, name.to_owned(), end - start + 1));
    }
    functions
}

fn function_name(line: &str) -> Option<&str> {
    let (before, after) = line.split_once("fn ")?;
    let is_qualifier = |word: &str| word.starts_with("pub") || ["const", "async", "super)", "crate)"].contains(&word);
    before.split_whitespace().all(is_qualifier).then(|| after.split(['(', '<']).next().unwrap())
}

fn too_long(source: &Source) -> Vec<String> {
    let mut problems = Vec::new();
    for (line, name, lines) in functions(source) {
        if lines > MAX_FUNCTION_LINES {
            problems.push(source.problem(line, &format!("{name} has {lines} lines, at most {MAX_FUNCTION_LINES}")));
        }
    }
    let lines = source.code().iter().filter(|line| !line.trim().is_empty()).count();
    if lines > MAX_FILE_LINES {
        problems.push(source.problem(0, &format!("{lines} lines of code, at most {MAX_FILE_LINES}")));
    }
    let tests = source.inline_tests_start().map_or(0, |start| source.text.lines().count() - start);
    if tests > MAX_INLINE_TEST_LINES {
        problems.push(source.problem(0, &format!("{tests} lines of tests: put them into a file of their own")));
    }
    problems
}

#[test]
fn modules_of_the_protocol_import_only_earlier_ones() {
    assert_layers("src/protocol", &PROTOCOL_LAYERS);
}

#[test]
fn modules_of_the_node_import_only_earlier_ones() {
    assert_layers("src/node", &NODE_LAYERS);
}

#[test]
fn modules_of_redis_import_only_earlier_ones() {
    assert_layers("src/redis", &REDIS_LAYERS);
}

#[test]
fn modules_of_the_consensus_have_no_circle() {
    let mut imports = BTreeSet::new();
    for source in sources().iter().filter(|source| !source.is_test) {
        let Ok(path) = source.path.strip_prefix("src/consensus") else { continue };
        let own = path.iter().next().unwrap().to_str().unwrap().trim_end_matches(".rs");
        for name in imported(&source.code().join("\n")).into_iter().filter(|name| name != own) {
            assert!(name.starts_with(char::is_lowercase), "{own} must import {name} from its module");
            imports.insert((own.to_owned(), name));
        }
    }
    assert!(imports.contains(&("driver".to_owned(), "rules".to_owned())));
    // Each round drops the imports of modules that import nothing.
    for _ in 0..imports.len() {
        let importing = BTreeSet::from_iter(imports.iter().map(|(own, _)| own.clone()));
        imports.retain(|(_, name)| importing.contains(name));
    }
    assert_eq!(imports, BTreeSet::new());
}

#[test]
fn layers_of_types_import_only_earlier_ones() {
    assert_none(sources().iter().flat_map(wrong_layers).collect());
}

#[test]
fn only_the_boundary_knows_old_forms_and_versions() {
    assert_none(sources().iter().flat_map(old_forms_outside_the_boundary).collect());
}

#[test]
fn only_the_engine_imports_lsm_tree_and_lists_its_hidden_api() {
    let (listed, _) = include_str!("../../../src/storage/disk/engine/mod.rs").split_once("\n\n").unwrap();
    let is_known = |name: &String| {
        LSM_TREE_API.split(' ').any(|public| public == name)
            || ["`", "::"].iter().any(|end| listed.contains(&format!("`{name}{end}")))
    };
    let mut problems = Vec::new();
    for source in sources().iter().filter(|source| source.path.starts_with("src")) {
        if !source.path.starts_with("src/storage/disk/engine") {
            problems.extend(lines_with(source, &["lsm_tree::"]));
        }
        let names = imported(&source.code().join("\n").replace("crate::", "").replace("lsm_tree::", "crate::"));
        let unknown = names.iter().filter(|name| !is_known(name));
        problems.extend(unknown.map(|name| source.problem(0, &format!("engine/mod.rs does not list {name}"))));
    }
    assert_none(problems);
}

#[test]
fn no_two_types_share_a_name() {
    let mut names = BTreeSet::new();
    let mut problems = Vec::new();
    for source in sources().iter().filter(|source| !source.is_test && source.path.starts_with("src")) {
        for name in source.code().into_iter().filter_map(type_name) {
            if !names.insert(name.to_owned()) {
                problems.push(source.problem(0, &format!("another type is called {name}")));
            }
        }
    }
    assert!(names.contains("Siblings"));
    assert_none(problems);
}

#[test]
fn no_todos_or_unexplained_panics() {
    let mut problems = Vec::new();
    for source in sources().iter().filter(|source| !source.is_test) {
        let calls_c = ["scripts/hooks.rs", "libraries/stack.rs", "src/allocator.rs"]
            .iter()
            .any(|file| source.path.ends_with(file));
        let is_allowed = |word: &&str| *word == "unsafe " && calls_c;
        problems.extend(lines_with(source, &Vec::from_iter(NOWHERE.iter().copied().filter(|word| !is_allowed(word)))));
        let unfinished = ["TODO", "FIXME", "XXX"];
        let lines =
            source.text.lines().enumerate().filter(|(_, line)| unfinished.iter().any(|word| line.contains(word)));
        problems.extend(lines.map(|(number, _)| source.problem(number, "is unfinished")));
    }
    assert_none(problems);
}

#[test]
fn every_module_has_a_doc_comment() {
    let sources = sources();
    let silent = sources.iter().filter(|source| !source.text.starts_with("//! ") && !source.is_test);
    assert_none(silent.map(|source| source.problem(0, "no '//!' at the top")).collect());
}

#[test]
fn functions_and_files_are_short() {
    let sources = sources();
    assert_none(sources.iter().flat_map(too_long).collect());
    let lines: Vec<usize> = sources.iter().flat_map(functions).map(|(_, _, lines)| lines).collect();
    let long = lines.iter().filter(|lines| **lines > LONG_FUNCTION_LINES).count();
    assert!(long * 20 <= lines.len(), "{long} of {} functions have more than {LONG_FUNCTION_LINES} lines", lines.len());
}

#[test]
fn every_attack_has_its_test() {
    let (_, table) = include_str!("../faults/attacks/README.md").split_once("| attack |").unwrap();
    let rows = table.split("\n\n").next().unwrap().lines();
    let tests = rows.filter_map(|row| Some(row.trim_end_matches(" |").rsplit_once("| ")?.1));
    let names = tests.flat_map(|tests| tests.split('`')).filter(|name| name.contains('_') && !name.contains('.'));
    let names: Vec<&str> = names.collect();
    assert!(names.len() > 20, "{names:?}");
    let sources = sources();
    let is_there = |name: &&str| sources.iter().any(|source| source.text.contains(&format!("fn {name}()")));
    assert_none(names.into_iter().filter(|name| !is_there(name)).map(str::to_owned).collect());
}

/// Proves that these checks can fail.
#[test]
fn planted_breaches_are_found() {
    let source = |path: &str, text: &str| Source::new(Path::new(path), text.to_owned());
    let imports = |path: &str, text: &str| wrong_imports(&source(path, text), "src/protocol", &PROTOCOL_LAYERS).len();
    assert_eq!(imports("src/protocol/replica/x.rs", "use crate::{causality::Dot,\n    format::{A, B}, roles};"), 2);
    assert_eq!(imports("src/protocol/types/x.rs", "fn f() { crate::replica::g() }"), 1);
    assert_eq!(
        imports("src/protocol/types/x.rs", "// crate::replica\nuse crate::causality::Dot;\nuse crate::types::y;"),
        0
    );
    assert_eq!(imports("src/protocol/new/mod.rs", ""), 1);
    assert_eq!(
        imports("src/protocol/types/x.rs", "use super::y;\nuse super::super::replica::A;\nuse crate::State;"),
        2
    );
    assert_eq!(imports("src/protocol/types/mod.rs", "use super::{causality, format};"), 1);
    assert_eq!(imports("src/protocol/replica/x.rs", "#[cfg(test)]\nmod tests {\n    use crate::format::A;\n}"), 0);

    let layers = |text: &str| wrong_layers(&source("src/protocol/types/view/x.rs", text)).len();
    assert_eq!(layers("use crate::types::record::A;\nuse super::B;\nuse crate::causality::Dot;"), 0);
    assert_eq!(layers("use crate::types::{write::A, B};\nuse super::super::C;"), 3);

    let old = "LegacyValue::Clearing\nValue::Legacy(_)\nMinProtocol::V5\nlegacy::old_shard(value)";
    let old_forms = |path: &str| old_forms_outside_the_boundary(&source(path, old)).len();
    assert_eq!(old_forms("src/protocol/types/view/x.rs"), 3);
    assert_eq!(old_forms("src/protocol/types/view/legacy/x.rs"), 0);

    let declaring = |path: &str| test_modules(&source(path, "#[cfg(test)]\npub(super) mod c;\nmod d;"));
    assert_eq!(declaring("src/storage/lib.rs"), [PathBuf::from("src/storage/c")]);
    assert_eq!(declaring("src/node/waiting.rs"), [PathBuf::from("src/node/waiting/c")]);

    let words = |text: &str| lines_with(&source("src/x.rs", text), NOWHERE).len();
    assert_eq!(words("dbg!(x);\nlet t = todo!();"), 2);
    assert_eq!(words("my_dbg!(1); // dbg!\nlet url = \"http://x\";"), 0);
    assert_eq!(words("x.unwrap();\nx.unwrap_or(1);"), 1);

    let body = "    let x = 1;\n";
    let long = format!("    pub(super) async fn f(\n        a: u8,\n    ) -> u8 {{\n{}    }}\n", body.repeat(67));
    assert_eq!(too_long(&source("src/x.rs", &format!("impl X {{\n{long}}}"))).len(), 1);
    assert_eq!(
        too_long(&source("src/x.rs", &format!("trait T {{\n    fn g();\n}}\nfn h() {{}}\n{}", body.repeat(69)))).len(),
        0
    );
    assert_eq!(too_long(&source("src/x.rs", &body.repeat(401))).len(), 1);
    let tests = format!("#[cfg(test)]\nmod tests {{\n{}}}\n", body.repeat(150));
    assert_eq!(too_long(&source("src/x.rs", &tests)).len(), 1);
}
