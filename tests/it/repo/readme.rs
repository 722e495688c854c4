//! How the kit reads the commands that pages of the documentation show.

use causeway_testkit::pages::{Example, examples, matches};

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
    assert!(matches("a…c…[0]", "abbcd[0]") && matches("0.…", "0.b4.1"));
    assert!(!matches("a…c…[0]", "abbcd[0,1]") && !matches("a…c", "bc") && !matches("a", "ab"));
}
