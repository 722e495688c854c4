//! Types the commands of the documentation into a shell, each once and without a pause, as a reader who pastes them does.
//!
//! All commands must succeed.

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

use causeway_testkit::causeway;
use causeway_testkit::pages::{Example, examples, lines_to_type, matches, section};

pub(crate) const README: &str = include_str!("../../../README.md");
pub(crate) const TUTORIAL: &str = include_str!("../../../docs/tutorial/partitions.md");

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

    /// Types a command, and compares its output with the page.
    pub(crate) fn check(&mut self, Example { command, output }: &Example) {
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
#[ignore = "needs a network namespace and iptables"]
fn tutorial_works_with_processes() {
    // This stands for the `sh` block, and the binary under test for the one that cargo would build.
    let mut unshare = Command::new("unshare");
    unshare.args(["--net", "--map-root-user", "bash"]).env("BINARY", causeway().get_program());
    let mut shell = Shell::start(unshare.current_dir(env!("CARGO_MANIFEST_DIR")));
    shell.run(r#"cargo() { [ "$1 $2 $3" = 'run --release --' ] && exec "$BINARY" "${@:4}"; }"#);
    let in_namespace = examples(section(TUTORIAL, "### Processes")).into_iter().filter(|it| it.output.is_some());
    in_namespace.for_each(|example| shell.check(&example));
    shell.paste(TUTORIAL, &["## Write and read", "## Four reference scenarios"]);
    same_key_has_both_outcomes(&mut shell);
}

/// Repeats the fourth scenario, whose outcome depends on timing, and compares it with the two outputs that the page shows.
fn same_key_has_both_outcomes(shell: &mut Shell) {
    const HEADING: &str = "### 4. A partition with the same key";
    let lines = Vec::from_iter(lines_to_type(TUTORIAL, HEADING));
    let blocks = section(TUTORIAL, HEADING).split("```text\n").skip(1);
    let outputs = Vec::from_iter(blocks.filter_map(|block| block.split("\n```").next()));
    let [conflict, no_conflict] = outputs[..] else { panic!("the page shows {outputs:?}") };

    let has_conflict = (0..20).any(|_| {
        let printed = shell.run(&lines.join("\n"));
        assert!(printed == conflict || printed == no_conflict, "{printed}");
        printed == conflict
    });
    assert!(has_conflict, "the writes were never concurrent");

    shell.run(lines[0]);
    // This stands for the reader's pause: it waits until node0 has the first write.
    shell.run("get 0 key $first");
    assert_eq!(shell.run(&lines[1..].join("\n")), no_conflict);
}
