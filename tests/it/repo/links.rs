//! Every link into the repository leads to a file, and to a heading if it has an anchor.

use std::fs;
use std::path::Path;

use tempfile::TempDir;

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

/// The places that the last release names in messages, in `/openapi.json`, and in its files for Compose, Swarm and Kubernetes.
const RELEASED_LINKS: &[&str] = &[
    "deploy/README.md",
    "deploy/kubernetes/README.md#scaling",
    "docs/help/troubleshooting.md#findings",
    "docs/http/api.md",
    "docs/internals/formats.md",
    "docs/operating/configuration.md",
    "docs/operating/limits.md",
    "docs/operating/security.md",
    "docs/redis/caches.md",
    "docs/redis/failover.md",
    "docs/redis/migration.md",
    "docs/redis/ordered.md",
    "docs/redis/overview.md",
    "docs/redis/libraries.md",
];

/// What builds, tests and nodes leave in a clone.
const GENERATED: [&str; 5] = ["target", "node_modules", "ci-output", "causeway-data", "secrets"];

/// Returns the name and the content of each text file of the repository.
fn text_files() -> Vec<(String, String)> {
    let mut directories = vec![Path::new(ROOT).to_owned()];
    let mut files = Vec::new();
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(directory).unwrap() {
            let entry = entry.unwrap();
            let name = entry.file_name().to_string_lossy().into_owned();
            let is_hidden = name.starts_with('.') && name != ".cargo" && name != ".ci";
            if is_hidden || GENERATED.contains(&name.as_str()) {
                continue;
            }
            if entry.file_type().unwrap().is_dir() {
                directories.push(entry.path());
            } else if let Ok(text) = fs::read_to_string(entry.path()) {
                files.push((entry.path().strip_prefix(ROOT).unwrap().display().to_string(), text));
            }
        }
    }
    assert!(files.iter().any(|(name, _)| name == "README.md"));
    files
}

/// Returns the lines of a Markdown page that are outside fenced code.
fn prose(page: &str) -> impl Iterator<Item = &str> {
    page.split("```").step_by(2).flat_map(str::lines)
}

/// Returns the targets of a page's relative links and images.
fn links(page: &str) -> Vec<&str> {
    let after_texts = prose(page).flat_map(|line| line.split("](").skip(1));
    after_texts.filter_map(|rest| rest.split(')').next()).filter(|target| !target.contains(':')).collect()
}

/// Returns the paths of the manual's pages that a text names, with their anchors.
fn named_pages(text: &str) -> Vec<&str> {
    let ends_path = |letter: char| !letter.is_ascii_alphanumeric() && !"/.#-_".contains(letter);
    let paths = text.match_indices("docs/").filter_map(|(start, _)| text[start..].split(ends_path).next());
    paths.map(|path| path.trim_end_matches('.')).filter(|path| path.contains(".md")).collect()
}

/// Returns the anchor that GitHub gives to a line, if that is a heading. The heading may be a link.
fn anchor_of(line: &str) -> Option<String> {
    let heading = line.strip_prefix('#')?.trim_start_matches('#').strip_prefix(' ')?;
    let text = heading.split("](").next()?.to_lowercase().replace(' ', "-");
    Some(text.chars().filter(|letter| letter.is_alphanumeric() || "-_".contains(*letter)).collect())
}

/// Says whether a link on the page `from` has a target.
fn resolves(from: &Path, link: &str) -> bool {
    let (path, anchor) = link.split_once('#').unwrap_or((link, ""));
    let target = if path.is_empty() { from.to_owned() } else { from.parent().unwrap().join(path) };
    if anchor.is_empty() {
        return target.exists();
    }
    let page = fs::read_to_string(target).unwrap_or_default();
    prose(&page).filter_map(anchor_of).any(|found| found == anchor)
}

fn resolves_from_root(link: &str) -> bool {
    resolves(&Path::new(ROOT).join("README.md"), link)
}

#[test]
fn links_in_markdown_resolve() {
    let mut broken = Vec::new();
    for (name, page) in text_files().iter().filter(|(name, _)| name.ends_with(".md")) {
        let from = Path::new(ROOT).join(name);
        let dead = links(page).into_iter().filter(|link| !resolves(&from, link));
        broken.extend(dead.map(|link| format!("{name}: {link}")));
    }
    assert!(broken.is_empty(), "{broken:#?}");
}

#[test]
fn pages_named_in_sources_exist() {
    let mut broken = Vec::new();
    for (name, text) in text_files() {
        let dead = named_pages(&text).into_iter().filter(|link| !resolves_from_root(link));
        broken.extend(dead.map(|link| format!("{name}: {link}")));
    }
    assert!(broken.is_empty(), "{broken:#?}");
}

#[test]
fn released_links_resolve() {
    for link in RELEASED_LINKS {
        assert!(resolves_from_root(link), "{link}");
    }
}

#[test]
fn index_lists_every_page() {
    let listed = links(include_str!("../../../docs/README.md"));
    for (name, _) in text_files() {
        if name == "docs/README.md" {
            continue;
        }
        if let Some(page) = name.strip_prefix("docs/").filter(|page| page.ends_with(".md")) {
            assert!(listed.contains(&page), "docs/README.md lacks {page}");
        }
    }
}

#[test]
fn planted_dead_links_are_found() {
    let page = "## `GET /keys/{key}`\n```sh\n# comment [a](code.md)\n```\n\
                [a](#get-keyskey) [b](page.md#get-keyskey) [c](https://example.com) ![d](gone.png) [e\nf](#comment)\n";
    let directory = TempDir::new().unwrap();
    let file = directory.path().join("page.md");
    fs::write(&file, page).unwrap();
    let dead: Vec<_> = links(page).into_iter().filter(|link| !resolves(&file, link)).collect();
    assert_eq!(dead, ["gone.png", "#comment"]);
    assert_eq!(named_pages("See docs/README.md#guides. All of docs/ has more."), ["docs/README.md#guides"]);
}
