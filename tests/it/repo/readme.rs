//! Runs the console blocks of the documentation in a shell, and compares their output.
//!
//! Lines that begin with `$ ` are commands. The lines below a command are its expected
//! output, except for line endings and a missing last one. A plain read is repeated for a while until its output is
//! right, because these tests don't judge how long a partition takes to end.

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::time::{Duration, Instant};

use crate::support::PATIENCE;

pub(crate) const README: &str = include_str!("../../../README.md");
pub(crate) const TUTORIAL: &str = include_str!("../../../docs/tutorial/partitions.md");

/// A command and its expected output.
#[derive(Debug, PartialEq)]
struct Typed {
    command: String,
    expected: String,
}

/// Runs all console blocks of these sections and their subsections in one `shell`.
pub(crate) fn run_sections(document: &'static str, headings: &[&str], shell: &mut Command) {
    let mut shell = Shell::start(shell);
    // The documentation shows what a terminal gets.
    shell.run(r#"redis-cli() { command redis-cli --no-raw "$@"; }"#);
    for heading in headings {
        run_section(document, heading, &mut shell);
    }
}

fn run_section(document: &'static str, heading: &str, shell: &mut Shell) {
    let typed = typed(section(document, heading));
    assert!(!typed.is_empty(), "no console block under '{heading}'");
    for Typed { command, expected } in typed {
        let began = Instant::now();
        loop {
            let printed = shell.run(&command);
            if printed == expected {
                break;
            }
            assert!(
                is_read(&command) && began.elapsed() < PATIENCE,
                "'{heading}':\n$ {command}\n{printed}\n— where it says:\n{expected}"
            );
            std::thread::sleep(Duration::from_millis(50));
        }
    }
}

fn is_read(command: &str) -> bool {
    (command.starts_with("curl") && !command.contains(" -X ")) || command.starts_with("get ")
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

fn typed(section: &str) -> Vec<Typed> {
    let mut all: Vec<Typed> = Vec::new();
    let mut inside = false;
    for line in section.lines() {
        match line {
            "```console" => inside = true,
            "```" => inside = false,
            _ if !inside => {}
            _ => match (line.strip_prefix("$ "), all.last_mut()) {
                (Some(command), _) => all.push(Typed { command: command.to_owned(), expected: String::new() }),
                (None, Some(last)) if last.expected.is_empty() => last.expected = line.to_owned(),
                (None, Some(last)) => last.expected = format!("{}\n{line}", last.expected),
                (None, None) => panic!("output before the first command: {line}"),
            },
        }
    }
    all
}

struct Shell {
    child: Child,
    stdin: ChildStdin,
    stdout: BufReader<ChildStdout>,
}

impl Shell {
    fn start(command: &mut Command) -> Self {
        command.current_dir(env!("CARGO_MANIFEST_DIR"));
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let (stdin, stdout) = (child.stdin.take().unwrap(), BufReader::new(child.stdout.take().unwrap()));
        Self { child, stdin, stdout }
    }

    /// Runs a line, and returns its standard output.
    fn run(&mut self, line: &str) -> String {
        const END: &str = "--- end of output ---";
        writeln!(self.stdin, "{line}\nprintf '\\n%s\\n' '{END}'").unwrap();
        let mut printed = String::new();
        loop {
            let mut line = String::new();
            assert_ne!(self.stdout.read_line(&mut line).unwrap(), 0, "the shell ended");
            if line.trim_end() == END {
                return printed.replace('\r', "").trim_end().to_owned();
            }
            printed.push_str(&line);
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
    let mut shell = Command::new("unshare");
    shell.args(["--net", "--map-root-user", "bash"]).envs(unoptimized);
    run_sections(TUTORIAL, &["### Processes", "## Write and read"], &mut shell);
}

#[test]
fn blocks_are_read_as_they_are_typed() {
    let text =
        "text\n```console\n$ one\n1\n2\n$ two\n```\n$ not this\n```sh\n$ nor this\n```\n```console\n$ three\n3\n```\n";
    let expected = [("one", "1\n2"), ("two", ""), ("three", "3")];
    let expected = expected.map(|(command, expected)| Typed { command: command.into(), expected: expected.into() });
    assert_eq!(typed(text), expected);
}
