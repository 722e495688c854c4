//! Types the commands of the documentation into a shell, each once and without a pause, as a reader who pastes them does.
//!
//! In a `console` block, commands begin with `$ `, and the lines below are their output. There, `…` stands for any text, and
//! line endings don't count. In an `sh` block, each line is a command with any output. All commands must succeed.

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

pub(crate) const README: &str = include_str!("../../../README.md");
pub(crate) const TUTORIAL: &str = include_str!("../../../docs/tutorial/partitions.md");

/// A command of a page.
#[derive(Debug, PartialEq)]
struct Example {
    command: String,
    /// `None` in an `sh` block.
    output: Option<String>,
}

/// The lines of all `sh` blocks below a heading of a document, without their comments.
pub(crate) fn lines_to_type(document: &'static str, heading: &str) -> impl Iterator<Item = &'static str> {
    let blocks = section(document, heading).split("```sh\n").skip(1);
    let lines = blocks.flat_map(|block| block.split("```").next().unwrap_or_default().lines());
    lines.map(|line| line.split(" #").next().unwrap_or_default().trim_end()).filter(|line| !line.is_empty())
}

/// The text below a heading, up to the next of the same or a higher level.
fn section(document: &'static str, heading: &str) -> &'static str {
    let level = heading.chars().take_while(|c| *c == '#').count();
    let start = document.find(&format!("\n{heading}\n")).unwrap_or_else(|| panic!("there is no '{heading}'"));
    let body = &document[start + 1 + heading.len()..];
    let ends = (1..=level).filter_map(|level| body.find(&format!("\n{} ", "#".repeat(level))));
    &body[..ends.min().unwrap_or(body.len())]
}

fn examples(section: &str) -> Vec<Example> {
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
fn matches(shown: &str, printed: &str) -> bool {
    let Some((start, rest)) = shown.split_once('…') else { return shown == printed };
    let Some(printed) = printed.strip_prefix(start) else { return false };
    printed.char_indices().any(|(at, _)| matches(rest, &printed[at..]))
}

/// A reader's terminal.
pub(crate) struct Shell {
    child: Child,
    stdin: ChildStdin,
    stdout: BufReader<ChildStdout>,
}

impl Shell {
    /// `command` must run bash.
    pub(crate) fn start(command: &mut Command) -> Self {
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let (stdin, stdout) = (child.stdin.take().unwrap(), BufReader::new(child.stdout.take().unwrap()));
        let mut shell = Self { child, stdin, stdout };
        // The documentation shows what a terminal gets.
        shell.run(r#"redis-cli() { command redis-cli --no-raw "$@"; }"#);
        shell
    }

    /// Types all commands of these sections and their subsections.
    pub(crate) fn paste(&mut self, document: &'static str, headings: &[&str]) {
        for heading in headings {
            let examples = examples(section(document, heading));
            assert!(!examples.is_empty(), "no command under '{heading}'");
            examples.iter().for_each(|example| self.check(example));
        }
    }

    fn check(&mut self, Example { command, output }: &Example) {
        assert!(!command.contains(" # "), "zsh takes a pasted comment for arguments: {command}");
        let printed = self.run(command);
        if let Some(shown) = output {
            assert!(matches(shown.trim_end(), &printed), "$ {command}\n{printed}\n— where the page says:\n{shown}");
        }
    }

    /// Runs a line, which must succeed, and returns its standard output.
    pub(crate) fn run(&mut self, line: &str) -> String {
        const END: &str = "--- exit status ";
        writeln!(self.stdin, "{{ {line}\n}} </dev/null; printf '\\n%s\\n' \"{END}$?\"").unwrap();
        let mut printed = String::new();
        loop {
            let mut next = String::new();
            assert_ne!(self.stdout.read_line(&mut next).unwrap(), 0, "the shell ended");
            if let Some(status) = next.strip_prefix(END) {
                assert_eq!(status.trim_end(), "0", "$ {line}\n{printed}");
                return printed.replace('\r', "").trim_end().to_owned();
            }
            printed.push_str(&next);
        }
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        // The shell's own exit trap stops the processes that it started.
        let _ = writeln!(self.stdin, "exit");
        let _ = self.child.wait();
    }
}

#[test]
#[ignore = "needs a network namespace and iptables, and builds a binary"]
fn tutorial_works_with_processes() {
    // Optimizing would take minutes, and change nothing that the tutorial shows.
    let target = concat!(env!("CARGO_TARGET_TMPDIR"), "/guide");
    let unoptimized = [("CARGO_PROFILE_RELEASE_OPT_LEVEL", "0"), ("CARGO_TARGET_DIR", target)];
    let mut build = Command::new("cargo");
    build.args(["build", "--release", "--bin", "causeway"]).envs(unoptimized).current_dir(env!("CARGO_MANIFEST_DIR"));
    assert!(build.status().unwrap().success());
    let mut unshare = Command::new("unshare");
    unshare.args(["--net", "--map-root-user", "bash"]).envs(unoptimized).current_dir(env!("CARGO_MANIFEST_DIR"));
    let mut shell = Shell::start(&mut unshare);
    // The two commands above are those of the `sh` block.
    let in_namespace = examples(section(TUTORIAL, "### Processes")).into_iter().filter(|it| it.output.is_some());
    in_namespace.for_each(|example| shell.check(&example));
    shell.paste(TUTORIAL, &["## Write and read"]);
}

#[test]
fn blocks_are_read_as_they_are_typed() {
    let text = "```console\n$ one\n1\n2\n$ two \\\n  -b\n```\n$ not this\n```lua\nnor this\n```\n```sh\nthree\n```\n";
    let expected = [("one", Some("1\n2\n")), ("two   -b", Some("")), ("three", None)];
    let expected =
        expected.map(|(command, output)| Example { command: command.into(), output: output.map(Into::into) });
    assert_eq!(examples(text), expected);
}

#[test]
fn ellipsis_stands_for_any_text() {
    assert!(matches("a…c…[0]", "abbcd[0]"));
    assert!(!matches("a…c…[0]", "abbcd[0,1]") && !matches("a…c", "bc") && !matches("a", "ab"));
}
