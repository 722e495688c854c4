//! The parser, with the crate `redis-protocol` as a second implementation.

use proptest::collection::vec;
use proptest::prelude::*;
use redis_protocol::resp2::decode::decode;
use redis_protocol::resp2::encode::encode;
use redis_protocol::resp2::types::{OwnedFrame, Resp2Frame};

use crate::wire::framing::{Parser, Request, SizeLimit};

const MAX_BYTES: usize = 1 << 10;

fn frame(words: impl IntoIterator<Item: Into<Vec<u8>>>) -> OwnedFrame {
    OwnedFrame::Array(words.into_iter().map(|word| OwnedFrame::BulkString(word.into())).collect())
}

/// Parses bytes that arrive in chunks of a size. A skipped command is null, and an error is the last frame.
fn parse(bytes: &[u8], chunk_bytes: usize) -> Vec<OwnedFrame> {
    let mut parser = Parser::default();
    let mut frames = Vec::new();
    for mut chunk in bytes.chunks(chunk_bytes) {
        while !chunk.is_empty() {
            match parser.parse(&mut chunk, SizeLimit { bytes: MAX_BYTES, skips: true }) {
                Ok(None) => {}
                Ok(Some(Request::Command(command))) => frames.push(frame(command.words())),
                Ok(Some(Request::TooLarge(_))) => frames.push(OwnedFrame::Null),
                Err(error) => return [frames, vec![OwnedFrame::Error(error.message.into())]].concat(),
            }
        }
    }
    frames
}

fn is_refused(bytes: &[u8], problem: &str) -> bool {
    matches!(&parse(bytes, 1)[..], [OwnedFrame::Error(message)] if message.contains(problem))
}

proptest! {
    #[test]
    fn encoded_commands_are_read(commands in vec(vec(any::<Vec<u8>>(), 1..6), 1..4), chunk_bytes in 1_usize..300) {
        let frames: Vec<_> = commands.into_iter().map(frame).collect();
        let encoded = |frame: &OwnedFrame| {
            let mut bytes = vec![0; frame.encode_len(false)];
            encode(&mut bytes, frame, false).unwrap();
            bytes
        };
        prop_assert_eq!(parse(&frames.iter().flat_map(encoded).collect::<Vec<_>>(), chunk_bytes), frames);
    }

    #[test]
    fn parsing_is_independent_of_chunk_size(text in r#"(\*[012]\r\n|\$1\r\na\r\n|\$2\r\n|\r\n|[a "'\\*$\n]){0,12}"#) {
        for chunk_bytes in 1..text.len() {
            prop_assert_eq!(parse(text.as_bytes(), chunk_bytes), parse(text.as_bytes(), usize::MAX));
        }
    }
}

#[test]
fn a_large_command_is_skipped_however_its_bytes_are_split() {
    let word = |bytes: usize| format!("${bytes}\r\n{}\r\n", "*1\r\n".repeat(bytes / 4));
    for words in [vec![2_000], vec![4, 2_000, 0], vec![4; 300]] {
        let large = format!("*{}\r\n{}", words.len(), words.into_iter().map(word).collect::<String>());
        for chunk_bytes in [1, 7, usize::MAX] {
            let frames = parse(format!("GET a\r\n{large}{large}GET b\r\n").as_bytes(), chunk_bytes);
            assert_eq!(frames, [frame(["GET", "a"]), OwnedFrame::Null, OwnedFrame::Null, frame(["GET", "b"])]);
        }
    }
}

#[test]
fn inline_text_is_parsed_and_wrong_lengths_are_refused() {
    assert_eq!(parse("\u{feff}GET a\r\n\nGET 'b c'\n".as_bytes(), 1), [frame(["GET", "a"]), frame(["GET", "b c"])]);
    assert!(is_refused(b"\xff\xfeG\0E\0T\0\n\0", "UTF-16"));
    assert!(is_refused(b"*1\r\n$1\r\nab\r\n", "than announced"));
    assert!(is_refused(&[b'a'; MAX_BYTES + 1], "too big inline request"));
}

/// If this fails with a newer `redis-protocol`, that crate may be able to replace the parser.
#[test]
fn redis_protocol_crate_accepts_unsafe_input() {
    for announced in [&b"*2147483648\r\n"[..], b"*2\r\n$1\r\na\r\n$2147483648\r\n"] {
        // It waits for more bytes, and keeps nothing of its work so far.
        assert_eq!(decode(announced).unwrap(), None);
        assert!(is_refused(announced, "length"));
    }
    // It recurses for each level, this many more would overflow the stack.
    let nested = "*1\r\n".repeat(150) + ":1\r\n";
    assert!(decode(nested.as_bytes()).unwrap().is_some());
    assert!(is_refused(nested.as_bytes(), "expected '$'"));
}
