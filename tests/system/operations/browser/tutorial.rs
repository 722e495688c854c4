//! A reader pastes the tutorial, and finds its partition on the timeline.

use std::process::Command;

use causeway_testkit::namespace::enter;
use causeway_testkit::pages::{Example, examples};
use causeway_testkit::{Api, causeway};

use super::driver::Browser;
use crate::repo::readme::{Shell, TUTORIAL};

/// Returns the tutorial's commands for processes, whatever its headings are. The test has the binary and a namespace already.
fn commands() -> impl Iterator<Item = Example> {
    let is_needed = |example: &Example| {
        let is_for_this_form =
            ["docker", "cargo build", "unshare"].iter().all(|other| !example.command.contains(other));
        is_for_this_form && !example.command.is_empty()
    };
    examples(TUTORIAL).into_iter().filter(is_needed)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium"]
async fn partition_of_the_tutorial_is_on_the_timeline() {
    if !enter() {
        return;
    }
    let browser = Browser::start().await;
    let mut shell = Shell::start(Command::new("bash").env("BINARY", causeway().get_program()));
    shell.run(r#"cargo() { [ "$1 $2 $3" = 'run --release --' ] && exec "$BINARY" "${@:4}"; }"#);
    let mut commands = commands().peekable();
    let mut paste_up_to = |start: &str| {
        while let Some(example) = commands.next_if(|example| !example.command.starts_with(start)) {
            shell.check(&example);
        }
        assert!(commands.peek().is_some(), "no command begins with '{start}'");
    };

    paste_up_to("block 0");
    browser.open_url(&Api::new(8001).url("/")).await;
    browser.until("#verdict", "All is well").await;
    browser.until("#history", "Timeline").await;
    assert_eq!(browser.texts(".past .bad").await, [""; 0], "the start-up is no partition");

    // The reader looks at the console before the next command. A node needs about a second to notice the partition.
    paste_up_to("unblock 0");
    browser.until(".past .ongoing strong", "node0 has been unreachable for ").await;
    browser.until(".tile.bad", "node0 unreachable").await;
    shell.check(&commands.next().unwrap());
    browser.until(".past .ended strong", "node0 was unreachable for ").await;
    browser.until_gone(".past .ongoing", "unreachable").await;
    browser.until(".past .ended a", "See the conflicts").await;
    browser.pictures("tutorial").await;
    browser.assert_no_errors().await;
}
