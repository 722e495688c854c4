//! The commands of one op. An oracle knows one key, so a command on two keys is recorded as what it does to each.

use causeway_checker::data_types::{KeyRequest, RankedCommand, RedisCommand, RedisReply, Side, ValueKind};
use causeway_protocol::replica::Replaces;
use causeway_protocol::types::{CollectionType, Key, Keyspace};

use super::clients::Submission;
use super::ports;
use super::scenario::KeyCommand;
use crate::coverage::Coverage;

const VALID: &str = "the commands are valid and small";

pub(super) struct RecordedTransaction<'a> {
    pub(super) keyspace: Keyspace<'a>,
    keys: &'a [Key],
    /// For each key, by its number.
    replies: Vec<Vec<(RedisCommand, RedisReply)>>,
}

impl<'a> RecordedTransaction<'a> {
    pub(super) fn new(keyspace: Keyspace<'a>, keys: &'a [Key]) -> Self {
        Self { keyspace, keys, replies: vec![Vec::new(); keys.len()] }
    }

    pub(super) fn execute(&mut self, key: usize, command: KeyCommand, coverage: &mut Coverage) {
        match command {
            KeyCommand::Single(command) => self.on_one_key(key, command),
            KeyCommand::Copy { to } => coverage.count_if(self.copy(key, to), "key copied"),
            KeyCommand::Rename { to } => coverage.count_if(self.rename(key, to), "key renamed"),
            KeyCommand::MoveElement { to, sides, name } => {
                coverage.count_if(self.move_element(key, to, sides, name), "element moved");
            }
        }
    }

    fn on_one_key(&mut self, key: usize, command: RedisCommand) {
        let reply = ports::execute(&mut self.keyspace, &self.keys[key], command);
        self.replies[key].push((command, reply));
    }

    /// Returns whether the source has a value.
    fn copy(&mut self, from: usize, to: usize) -> bool {
        let source = ports::read_whole(&self.keyspace, &self.keys[from]).expect(VALID);
        self.replies[from].push((RedisCommand::Read, RedisReply::Whole(source)));
        let Some(source) = source else { return false };
        self.keyspace.copy(&self.keys[from], &self.keys[to]).expect(VALID);
        self.replies[to].push((RedisCommand::CopyOf(source), RedisReply::Flag(true)));
        true
    }

    fn rename(&mut self, from: usize, to: usize) -> bool {
        let is_copied = self.copy(from, to);
        if is_copied {
            self.keyspace.delete_stored(&self.keys[from]).expect(VALID);
            self.replies[from].push((RedisCommand::Del, RedisReply::Flag(true)));
        }
        is_copied
    }

    /// Returns whether an element was moved. As on the Redis port, a list of one element is not rotated.
    fn move_element(&mut self, from: usize, to: usize, [popped, pushed]: [Side; 2], name: usize) -> bool {
        let len = |key: usize| self.keyspace.len(&self.keys[key], CollectionType::List);
        let (Ok(available), Ok(_)) = (len(from), len(to)) else { return false };
        if available == 0 || (available == 1 && from == to) {
            return false;
        }
        self.on_one_key(from, RedisCommand::Ranked(ValueKind::List, RankedCommand::Pop(popped)));
        self.on_one_key(to, RedisCommand::Ranked(ValueKind::List, RankedCommand::Push(pushed, name)));
        true
    }

    pub(super) fn finish(self) -> Submission {
        let replies = self.replies.into_iter().enumerate().filter(|(_, replies)| !replies.is_empty());
        let requests = replies.map(|(key, replies)| (key, KeyRequest::Commands(replies))).collect();
        Submission { entries: self.keyspace.into_changes().expect(VALID), replaces: Replaces::Held, requests }
    }
}
