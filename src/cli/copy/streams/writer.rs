//! The commands that build a stream at the target.

use super::replies::{SourceDelivery, SourceGroup, SourceStream, StreamPage};
use crate::copy::connection::Commands;
use crate::copy::pages::{TRANSACTION_BYTES, WORD_BYTES};

/// Collects the commands that write one stream, grouped into transactions. As for the other types, each transaction sets the expiry.
pub(super) struct StreamWriter<'a> {
    key: &'a [u8],
    /// The stream's expiry, in Unix milliseconds.
    pub(super) expiry: Option<u64>,
    commands: Commands,
    /// The bytes of the commands in the current transaction, or 0 if no transaction is open.
    open_bytes: usize,
    entries: u64,
}

impl<'a> StreamWriter<'a> {
    /// Returns a writer whose first commands replace the key with an empty stream.
    pub(super) fn new(key: &'a [u8], expiry: Option<u64>) -> Self {
        let mut writer = Self { key, expiry, commands: Commands::default(), open_bytes: 0, entries: 0 };
        writer.push(&[b"DEL", key]);
        // Create the empty stream through a temporary group. No other command creates a stream without consuming an entry id.
        writer.push(&[b"XGROUP", b"CREATE", key, b"causeway-copy", b"0", b"MKSTREAM"]);
        writer.push(&[b"XGROUP", b"DESTROY", key, b"causeway-copy"]);
        writer
    }

    pub(super) fn add_group(&mut self, group: &[u8]) {
        self.push(&[b"XGROUP", b"CREATE", self.key, group, b"0"]);
    }

    pub(super) fn add_consumer(&mut self, group: &[u8], consumer: &[u8]) {
        self.push(&[b"XGROUP", b"CREATECONSUMER", self.key, group, consumer]);
    }

    /// Adds the commands for a page's entries and pending entries. `XCLAIM` works only on an existing entry. So for a deleted entry
    /// that is still pending, this adds a placeholder, claims it, and deletes it again.
    pub(super) fn add_page(&mut self, page: &StreamPage) {
        let key = self.key;
        for (id, content) in &page.ids {
            let id = id.to_string().into_bytes();
            let fields = content.fields.as_deref().unwrap_or(&[b"", b""]);
            self.push(&[&[b"XADD", key, &id], fields].concat());
            for SourceDelivery { group, consumer, idle_ms, count } in &content.deliveries {
                let claim = [b"XCLAIM", key, group, consumer, b"0", &id];
                self.push(&[claim, [b"IDLE", idle_ms, b"RETRYCOUNT", count, b"FORCE", b"JUSTID"]].concat());
            }
            if content.fields.is_some() {
                self.entries += 1;
            } else if self.entries == 0 {
                // The entry was added only so that `XCLAIM` works. It is the stream's only entry, so `XTRIM` can remove it. `XDEL`
                // would also raise the stream's `max-deleted-entry-id`, which `XSETID` can't set back to 0.
                self.push(&[b"XTRIM", key, b"MAXLEN", b"0"]);
            } else {
                self.push(&[b"XDEL", key, &id]);
            }
        }
    }

    /// Returns the remaining commands. They set the stream's counters, and then the positions of the groups, which must be set after
    /// the stream has all its entries.
    pub(super) fn finish(mut self, stream: &SourceStream, groups: &[SourceGroup]) -> Commands {
        let last = stream.last_id.to_string().into_bytes();
        // `XSETID` rejects an `ENTRIESADDED` below the stream's length, and a `MAXDELETEDID` above its last id.
        let added = stream.entries_added.max(self.entries).to_string().into_bytes();
        let deleted = stream.max_deleted_id.min(stream.last_id).to_string().into_bytes();
        self.push(&[b"XSETID", self.key, &last, b"ENTRIESADDED", &added, b"MAXDELETEDID", &deleted]);
        for group in groups {
            let id = group.last_delivered_id.to_string().into_bytes();
            let read = group.entries_read.to_string().into_bytes();
            self.push(&[b"XGROUP", b"SETID", self.key, &group.name, &id, b"ENTRIESREAD", &read]);
        }
        self.take_commands()
    }

    pub(super) fn take_commands(&mut self) -> Commands {
        self.close_transaction();
        std::mem::take(&mut self.commands)
    }

    fn push(&mut self, words: &[&[u8]]) {
        let bytes: usize = words.iter().map(|word| WORD_BYTES + word.len()).sum();
        if self.open_bytes + bytes > TRANSACTION_BYTES {
            self.close_transaction();
        }
        if self.open_bytes == 0 {
            self.commands.push(&[b"MULTI"]);
        }
        self.commands.push(words);
        self.open_bytes += bytes;
    }

    fn close_transaction(&mut self) {
        if std::mem::take(&mut self.open_bytes) == 0 {
            return;
        }
        if let Some(expiry) = self.expiry {
            self.commands.push(&[b"PEXPIREAT", self.key, expiry.to_string().as_bytes()]);
        }
        self.commands.push(&[b"EXEC"]);
    }
}
