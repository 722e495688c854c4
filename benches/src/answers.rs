//! Compares the answers of Redis servers without keeping them.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};

use causeway_testkit::redis::{Client, encode};

/// How much of an answer a message quotes.
const QUOTED_BYTES: usize = 60;

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum AnswerCheck {
    Same,
    Unordered,
    Length,
    Success,
}

/// A summary of the replies to a pipeline, which may be too large to keep: their first bytes, a count, and hashes.
#[derive(Debug, Default)]
pub(crate) struct AnswerDigest {
    beginning: String,
    items: u64,
    ordered_hash: u64,
    unordered_hash: u64,
}

impl AnswerDigest {
    /// Sends a pipeline, and reads its replies.
    pub(crate) fn of(client: &Client, commands: &str) -> io::Result<Self> {
        (&client.stream).write_all(&encode(commands))?;
        Self::read(client, commands.split("; ").count())
    }

    /// Reads all `count` outstanding replies, and adds each of their strings, numbers and array lengths to the digest. This
    /// parses the replies itself, because the kit's client would keep a whole reply, and parse it again after each read.
    pub(crate) fn read(client: &Client, count: usize) -> io::Result<Self> {
        let mut replies = BufReader::new(&client.stream);
        let mut digest = Self::default();
        let mut line = String::new();
        let mut string = Vec::new();
        let mut missing = count;
        while missing > 0 {
            missing -= 1;
            line.clear();
            replies.read_line(&mut line)?;
            match line.trim_end().split_at_checked(1).ok_or(ErrorKind::UnexpectedEof)? {
                ("-", error) => return Err(io::Error::other(error)),
                ("$", length) if length != "-1" => {
                    string.resize(length.parse::<usize>().unwrap() + "\r\n".len(), 0);
                    replies.read_exact(&mut string)?;
                    digest.add(&string);
                }
                ("*", count) if count != "-1" => {
                    missing += count.parse::<usize>().unwrap();
                    digest.add(line.as_bytes());
                }
                _ => digest.add(line.as_bytes()),
            }
        }
        Ok(digest)
    }

    fn add(&mut self, item: &[u8]) {
        if self.beginning.len() + item.len() <= QUOTED_BYTES {
            self.beginning += &String::from_utf8_lossy(item);
        }
        let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one(item);
        self.items += 1;
        self.ordered_hash = self.ordered_hash.wrapping_add(hash.wrapping_mul(self.items));
        self.unordered_hash = self.unordered_hash.wrapping_add(hash);
    }

    pub(crate) fn matches(&self, other: &Self, check: AnswerCheck) -> bool {
        match check {
            AnswerCheck::Same => self.ordered_hash == other.ordered_hash,
            AnswerCheck::Unordered => self.unordered_hash == other.unordered_hash,
            AnswerCheck::Length => self.items == other.items,
            AnswerCheck::Success => true,
        }
    }
}
