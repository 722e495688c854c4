//! Finds the commands that a page of the documentation shows, and their output.
//!
//! In a `console` block, commands begin with `$ `, and the lines below are their output. There, `…` stands for any text, and
//! line endings don't count. In an `sh` block, each line is a command with any output.

/// A command of a page.
#[derive(Debug, PartialEq)]
pub struct Example {
    pub command: String,
    /// `None` in an `sh` block.
    pub output: Option<String>,
}

/// The lines of all `sh` blocks below a heading of a document, without their comments.
pub fn lines_to_type(document: &'static str, heading: &str) -> impl Iterator<Item = &'static str> {
    let blocks = section(document, heading).split("```sh\n").skip(1);
    let lines = blocks.flat_map(|block| block.split("```").next().unwrap_or_default().lines());
    lines.map(|line| line.split(" #").next().unwrap_or_default().trim_end()).filter(|line| !line.is_empty())
}

/// The text below a heading, up to the next of the same or a higher level.
pub fn section(document: &'static str, heading: &str) -> &'static str {
    let level = heading.chars().take_while(|c| *c == '#').count();
    let start = document.find(&format!("\n{heading}\n")).unwrap_or_else(|| panic!("there is no '{heading}'"));
    let body = &document[start + 1 + heading.len()..];
    let ends = (1..=level).filter_map(|level| body.find(&format!("\n{} ", "#".repeat(level))));
    &body[..ends.min().unwrap_or(body.len())]
}

pub fn examples(section: &str) -> Vec<Example> {
    let mut all: Vec<Example> = Vec::new();
    let mut language = "";
    // The shell joins continued lines in the same way.
    for line in section.replace("\\\n", "").lines() {
        if let Some(next) = line.strip_prefix("```") {
            language = ["sh", "console"].into_iter().find(|known| *known == next).unwrap_or_default();
            continue;
        }
        match (language, line.strip_prefix("$ ")) {
            ("sh", _) => all.push(Example { command: line.to_owned(), output: None }),
            ("console", Some(command)) => {
                all.push(Example { command: command.to_owned(), output: Some(String::new()) })
            }
            ("console", None) => {
                let output = all.last_mut().and_then(|last| last.output.as_mut()).expect("output before a command");
                output.extend([line, "\n"]);
            }
            _ => {}
        }
    }
    all
}

/// Whether a command has printed what the page shows.
pub fn matches(shown: &str, printed: &str) -> bool {
    let Some((start, rest)) = shown.split_once('…') else { return shown == printed };
    let Some(printed) = printed.strip_prefix(start) else { return false };
    printed.char_indices().map(|(at, _)| at).chain([printed.len()]).any(|at| matches(rest, &printed[at..]))
}
