//! Copies streams, with their groups, consumers and pending entries.
//!
//! Short streams without consumer groups are copied in batches, with one pipeline to read and one to write, because an application may
//! keep one stream for each job. Every other stream is copied by itself, and the copy reads its consumer groups before its entries.
//! So if clients use the stream during the copy, a group at the target may deliver an entry a second time, but skips none.

mod replies;
mod writer;

use std::time::Instant;

use self::replies::{SourceGroup, SourceId, SourceStream, StreamPage};
use self::writer::StreamWriter;
use super::connection::{Commands, REPLY_BYTES};
use super::nested::NestedReply;
use super::transfer::{
    CopiedKey, ELEMENT_REPLY_BYTES, FIRST_PAGE_ELEMENTS, KeyOutcome, MAX_SCAN_COUNT, Transfer, first_error, resized,
};
use crate::failure::CliError;

#[derive(Debug)]
enum StreamCopyError {
    /// The key is left out for this reason, and the copy goes on.
    LeftOut(String),
    Fatal(CliError),
}

impl From<String> for StreamCopyError {
    fn from(why: String) -> Self {
        Self::LeftOut(why)
    }
}

impl From<CliError> for StreamCopyError {
    fn from(error: CliError) -> Self {
        Self::Fatal(error)
    }
}

/// The replies from which a [`StreamPage`] is made.
struct PageReplies {
    entries: NestedReply,
    /// The name of each consumer group, with its `XPENDING` reply.
    pending: Vec<(Vec<u8>, NestedReply)>,
    expiry: Option<u64>,
}

impl Transfer {
    /// Copies the streams, and adds the outcome of each to `copied`. Returns the size in bytes of the replies with the first pages.
    pub(super) async fn copy_streams<'a>(
        &mut self,
        keys: &[&'a [u8]],
        copied: &mut Vec<CopiedKey<'a>>,
    ) -> Result<usize, CliError> {
        let mut reads = Commands::default();
        for key in keys {
            reads.push(&[b"XRANGE", key, b"-", b"+", b"COUNT", FIRST_PAGE_ELEMENTS.to_string().as_bytes()]);
            reads.push(&[b"XINFO", b"STREAM", key]);
            reads.push(&[self.source.expiry_command(), key]);
        }
        let replies = self.source.call_nested(reads, REPLY_BYTES).await?;
        let bytes = self.source.reply_bytes;
        let mut writes = Commands::default();
        let mut counts = Vec::new();
        for (key, replies) in keys.iter().zip(replies.chunks(3)) {
            let commands = self.short_stream(key, replies).unwrap_or_default();
            counts.push(commands.count);
            writes.append(commands);
        }
        let mut replies = self.target.call(writes).await?.into_iter();
        for (key, count) in keys.iter().zip(counts) {
            let began = Instant::now();
            let mut skipping_groups = Vec::new();
            let result = match count {
                0 => self.copy_stream(key).await.map(|groups| skipping_groups = groups),
                _ => first_error(replies.by_ref().take(count)).map_err(StreamCopyError::LeftOut),
            };
            let outcome = match result {
                Ok(()) => Ok(true),
                Err(StreamCopyError::LeftOut(why)) => self.abandon_stream(key, why).await?,
                Err(StreamCopyError::Fatal(error)) => return Err(error),
            };
            copied.push(CopiedKey { key, outcome, took: (count == 0).then(|| began.elapsed()), skipping_groups });
        }
        Ok(bytes)
    }

    /// Returns the commands that write a short stream, from the source's replies with its first entries, its `XINFO` and its expiry.
    /// Returns `None` if a reply is an error, or if the stream has further entries or any consumer group.
    fn short_stream(&self, key: &[u8], replies: &[KeyOutcome<NestedReply>]) -> Option<Commands> {
        let [Ok(entries), Ok(info), Ok(expiry)] = replies else { return None };
        let page = StreamPage::parse(entries, &[], FIRST_PAGE_ELEMENTS).ok()?;
        let stream = SourceStream::parse(info).ok()?;
        if page.next.is_some() || stream.groups > 0 {
            return None;
        }
        let mut writer = StreamWriter::new(key, self.stream_expiry(expiry).ok()?);
        writer.add_page(&page);
        Some(writer.finish(&stream, &[]))
    }

    /// Deletes the partial copy of a stream at the target, after the copy has failed for the reason `why`. Reports the stream as
    /// left out for that reason, unless the source no longer has the stream.
    async fn abandon_stream(&mut self, key: &[u8], why: String) -> Result<KeyOutcome<bool>, CliError> {
        // Ignore an error reply: a target that rejects `DEL` has also rejected the first transaction, so it has no partial copy.
        self.target.call(Commands::of(&[b"DEL", key])).await?;
        let has_gone = self.source.require(&[b"TYPE", key]).await?.concat() == b"none";
        Ok(if has_gone { Ok(false) } else { Err(why) })
    }

    /// Copies one stream page by page. Returns the consumer groups that have unread entries with ids below their last delivered id.
    /// At the target, these groups will never receive those entries.
    async fn copy_stream(&mut self, key: &[u8]) -> Result<Vec<Vec<u8>>, StreamCopyError> {
        let mut writer = StreamWriter::new(key, None);
        let mut groups = Vec::new();
        for group in self.read_info(&[b"XINFO", b"GROUPS", key]).await?.items()? {
            let group = SourceGroup::parse(group)?;
            writer.add_group(&group.name);
            for consumer in self.read_info(&[b"XINFO", b"CONSUMERS", key, &group.name]).await?.items()? {
                writer.add_consumer(&group.name, consumer.field("name")?.word()?);
            }
            groups.push(group);
        }
        let mut start = SourceId::default();
        let mut count = FIRST_PAGE_ELEMENTS;
        loop {
            let replies = match self.read_stream_page(key, &groups, start, count).await {
                // The page may have been too large, for this client or for the source.
                Err(StreamCopyError::LeftOut(_)) if count > 1 => {
                    count = count.div_ceil(4);
                    continue;
                }
                replies => replies?,
            };
            let page = StreamPage::parse(&replies.entries, &replies.pending, count)?;
            groups.iter_mut().for_each(|group| group.count_entries(&page));
            writer.expiry = replies.expiry;
            writer.add_page(&page);
            let Some(next) = page.next else { break };
            first_error(self.target.call(writer.take_commands()).await?.into_iter())?;
            start = next;
            count = resized(count, self.source.reply_bytes).min(MAX_SCAN_COUNT);
            self.progress.count_read(self.source.reply_bytes);
        }
        let stream = SourceStream::parse(&self.read_info(&[b"XINFO", b"STREAM", key]).await?)?;
        first_error(self.target.call(writer.finish(&stream, &groups)).await?.into_iter())?;
        Ok(groups
            .into_iter()
            .filter(|group| self.source_is_node && group.awaits_late_entries())
            .map(|group| group.name)
            .collect())
    }

    /// Sends an `XINFO` command with the largest reply budget, because `XINFO` is not paginated and may include large entries.
    async fn read_info(&mut self, words: &[&[u8]]) -> Result<NestedReply, StreamCopyError> {
        Ok(self.source.call_nested(Commands::of(words), ELEMENT_REPLY_BYTES).await?.remove(0)?)
    }

    async fn read_stream_page(
        &mut self,
        key: &[u8],
        groups: &[SourceGroup],
        start: SourceId,
        count: usize,
    ) -> Result<PageReplies, StreamCopyError> {
        let budget = if count == 1 { ELEMENT_REPLY_BYTES } else { REPLY_BYTES };
        let start = start.to_string().into_bytes();
        let count = count.to_string().into_bytes();
        // Send `XPENDING` before `XRANGE`. In the other order, an entry that is added and delivered between them would seem deleted.
        let mut reads = Commands::default();
        groups.iter().for_each(|group| reads.push(&[b"XPENDING", key, &group.name, &start, b"+", &count]));
        reads.push(&[b"XRANGE", key, &start, b"+", b"COUNT", &count]);
        reads.push(&[self.source.expiry_command(), key]);
        let mut replies = self.source.call_nested(reads, budget).await?.into_iter();
        let mut next = || replies.next().expect("each command has a reply");
        let pending = groups.iter().map(|group| Ok((group.name.clone(), next()?))).collect::<KeyOutcome<_>>()?;
        Ok(PageReplies { pending, entries: next()?, expiry: self.stream_expiry(&next()?)? })
    }

    fn stream_expiry(&self, reply: &NestedReply) -> KeyOutcome<Option<u64>> {
        match reply.parse::<i64>()? {
            ..-1 => Err("it was deleted during the copy".to_owned()),
            ms => Ok(self.source.expiry_time(ms)),
        }
    }
}
