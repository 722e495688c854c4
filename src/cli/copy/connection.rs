//! A RESP2 client that sends pipelines. Redis libraries hold each reply in memory, whatever its size; this client skips a reply that
//! exceeds a memory budget. It reads only the RESP3 types that `HELLO` and `CLIENT TRACKING` send.

use std::io;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::time::timeout;

use super::address::ServerAddress;
use super::info::ServerInfo;
use super::nested::NestedReply;
use super::replication_id::ReplicationIdWatch;
use crate::failure::CliError;
use crate::output::shown_bytes;

const PIPELINE_TIMEOUT: Duration = Duration::from_secs(300);

/// The usual budget for the replies of a pipeline.
pub(super) const REPLY_BYTES: usize = 16 << 20;
/// The memory overhead of one item of a reply, in addition to the item's bytes.
const ITEM_BYTES: usize = 48;
const MAX_LINE_BYTES: u64 = 64 << 10;

/// The error codes that concern the whole server and not one key. They fail the whole pipeline.
const FATAL_CODES: [&str; 9] =
    ["ASK", "CLUSTERDOWN", "LOADING", "MASTERDOWN", "MISCONF", "MOVED", "NOAUTH", "OOM", "READONLY"];

/// A flattened reply: its strings and numbers in their order, without nulls and nesting. `Err` has the first error in the reply.
pub(super) type Reply = Result<Vec<Vec<u8>>, String>;

pub(super) enum ReplyItem {
    Null,
    /// A string or a number.
    Word(Vec<u8>),
    /// The start of an array of this length.
    Array(usize),
}

/// The items of a reply in their order, or its first error.
type RawReply = Result<Vec<ReplyItem>, String>;

/// An encoded pipeline.
#[derive(Default)]
pub(super) struct Commands {
    bytes: Vec<u8>,
    pub(super) count: usize,
}

impl Commands {
    pub(super) fn of(words: &[&[u8]]) -> Self {
        let mut commands = Self::default();
        commands.push(words);
        commands
    }

    pub(super) fn push(&mut self, words: &[&[u8]]) {
        self.length(b'*', words.len());
        for word in words {
            self.length(b'$', word.len());
            self.bytes.extend_from_slice(word);
            self.bytes.extend_from_slice(b"\r\n");
        }
        self.count += 1;
    }

    /// Appends the commands in `other`, wrapped in `MULTI` and `EXEC` if there are several.
    pub(super) fn append_atomically(&mut self, other: Self) {
        if other.count == 1 {
            return self.append(other);
        }
        self.push(&[b"MULTI"]);
        self.append(other);
        self.push(&[b"EXEC"]);
    }

    pub(super) fn append(&mut self, other: Self) {
        self.bytes.extend(other.bytes);
        self.count += other.count;
    }

    fn length(&mut self, kind: u8, length: usize) {
        self.bytes.push(kind);
        self.bytes.extend_from_slice(itoa::Buffer::new().format(length).as_bytes());
        self.bytes.extend_from_slice(b"\r\n");
    }
}

pub(super) struct RedisClient {
    /// The server's host and port, for messages.
    name: String,
    reader: BufReader<Box<dyn AsyncRead + Unpin>>,
    writer: Box<dyn AsyncWrite + Unpin>,
    /// The size of the replies of the last pipeline, including the skipped ones.
    pub(super) reply_bytes: usize,
    /// A hint for the error message if the connection's first command gets no reply. It names the likely cause.
    first_hint: &'static str,
    /// If set, the client appends `INFO` to each pipeline, and fails the pipeline if this watch finds that the server may have lost
    /// data.
    pub(super) watch: Option<ReplicationIdWatch>,
}

impl RedisClient {
    pub(super) fn over(address: &ServerAddress, stream: impl AsyncRead + AsyncWrite + 'static) -> Self {
        let (reader, writer) = tokio::io::split(stream);
        let reader = BufReader::with_capacity(64 << 10, Box::new(reader) as Box<dyn AsyncRead + Unpin>);
        let first_hint = match address.is_tls {
            true => "; if it asks for a client certificate, use --cert-file and --key-file",
            false => "; if its port speaks TLS, use rediss://",
        };
        Self { name: address.to_string(), reader, writer: Box::new(writer), reply_bytes: 0, first_hint, watch: None }
    }

    /// Sends one command.
    pub(super) async fn ask(&mut self, words: &[&[u8]]) -> Result<Reply, CliError> {
        Ok(self.call(Commands::of(words)).await?.remove(0))
    }

    /// Sends one command that must succeed.
    pub(super) async fn require(&mut self, words: &[&[u8]]) -> Result<Vec<Vec<u8>>, CliError> {
        let reply = self.ask(words).await?;
        reply.map_err(|why| failed(&self.name, format_args!("{} failed: {why}", shown_bytes(words[0]))))
    }

    /// Sends one command, and returns any error reply to the caller, even one of the `FATAL_CODES`. A Redis Cluster redirect (`ASK` or
    /// `MOVED`) becomes an empty reply.
    pub(super) async fn probe(&mut self, words: &[&[u8]]) -> Result<Reply, CliError> {
        Ok(self.probe_all(Commands::of(words)).await?.remove(0))
    }

    /// Like [`Self::probe`], for a pipeline.
    pub(super) async fn probe_all(&mut self, commands: Commands) -> Result<Vec<Reply>, CliError> {
        let elsewhere = |why: String| if has_code(&why, &["ASK", "MOVED"]) { Ok(Vec::new()) } else { Err(why) };
        let replies = self.exchange(commands, REPLY_BYTES).await?;
        Ok(replies.into_iter().map(|reply| flatten(reply).or_else(elsewhere)).collect())
    }

    /// Sends nothing, and returns the server's next reply or push message.
    pub(super) async fn receive(&mut self) -> Result<Reply, CliError> {
        Ok(self.call(Commands { bytes: Vec::new(), count: 1 }).await?.remove(0))
    }

    /// Sends a pipeline, and returns one reply for each command.
    pub(super) async fn call(&mut self, commands: Commands) -> Result<Vec<Reply>, CliError> {
        self.call_within(commands, REPLY_BYTES).await
    }

    /// Like [`Self::call`]. A reply that would bring the total memory of the replies over `budget` is skipped, and becomes an error.
    pub(super) async fn call_within(&mut self, commands: Commands, budget: usize) -> Result<Vec<Reply>, CliError> {
        Ok(self.call_raw(commands, budget).await?.into_iter().map(flatten).collect())
    }

    /// Like [`Self::call_within`], but the replies keep their nesting.
    pub(super) async fn call_nested(
        &mut self,
        commands: Commands,
        budget: usize,
    ) -> Result<Vec<Result<NestedReply, String>>, CliError> {
        Ok(self.call_raw(commands, budget).await?.into_iter().map(|reply| NestedReply::of(reply?)).collect())
    }

    async fn call_raw(&mut self, commands: Commands, budget: usize) -> Result<Vec<RawReply>, CliError> {
        let replies = self.exchange(commands, budget).await?;
        match replies.iter().filter_map(|reply| reply.as_ref().err()).find(|why| has_code(why, &FATAL_CODES)) {
            Some(why) => Err(failed(&self.name, why)),
            None => Ok(replies),
        }
    }

    async fn exchange(&mut self, mut commands: Commands, budget: usize) -> Result<Vec<RawReply>, CliError> {
        let Self { name, reader, writer, reply_bytes, first_hint, watch } = self;
        let count = commands.count;
        let watch = watch.as_ref().filter(|_| count > 0);
        // Append `INFO` to check the server for lost data. Send one command for each section, because `INFO` takes only one section
        // before Redis 7.0.
        for section in watch.into_iter().flat_map(ReplicationIdWatch::sections) {
            commands.push(&[b"INFO", section]);
        }
        // A server may stop reading until its replies are read, so the client sends and receives concurrently.
        let send = async { writer.write_all(&commands.bytes).await.and(writer.flush().await) };
        let receive = async {
            let mut replies = Vec::with_capacity(count);
            let mut capacity = budget;
            *reply_bytes = 0;
            for _ in 0..count {
                let (reply, bytes) = read_reply(reader, capacity).await?;
                capacity -= if reply.is_ok() { bytes } else { 0 };
                *reply_bytes += bytes;
                replies.push(reply);
            }
            let mut state = Vec::new();
            for _ in count..commands.count {
                state.extend(flatten(read_reply(reader, REPLY_BYTES).await?.0).unwrap_or_default());
            }
            Ok((replies, ServerInfo::new(&state.join(&b'\n'))))
        };
        let exchanged = timeout(PIPELINE_TIMEOUT, async { tokio::try_join!(send, receive) }).await;
        let hint = std::mem::take(first_hint);
        match exchanged {
            Ok(Ok(((), (replies, state)))) => watch.map_or(Ok(()), |watch| watch.advance(state)).map(|()| replies),
            Ok(Err(error)) => Err(failed(name, format_args!("{error}{hint}"))),
            Err(_) => Err(failed(name, format_args!("no response within {PIPELINE_TIMEOUT:?}"))),
        }
    }
}

pub(super) fn has_code(error: &str, codes: &[&str]) -> bool {
    error.split(' ').next().is_some_and(|code| codes.contains(&code))
}

pub(super) fn failed(server: impl std::fmt::Display, why: impl std::fmt::Display) -> CliError {
    CliError::Failed(format!("{server}: {why}"))
}

fn flatten(reply: RawReply) -> Reply {
    let word = |item| if let ReplyItem::Word(word) = item { Some(word) } else { None };
    Ok(reply?.into_iter().filter_map(word).collect())
}

/// Reads one reply, and returns it with its size in memory. A reply of more than `capacity` bytes is skipped, and becomes an error.
async fn read_reply(reader: &mut (impl AsyncBufReadExt + Unpin), capacity: usize) -> io::Result<(RawReply, usize)> {
    let foreign = || io::Error::other("the server does not speak the Redis protocol");
    let mut items = Vec::new();
    let mut error = None;
    let mut bytes = 0_usize;
    let mut missing = 1_usize;
    let mut line = Vec::new();
    while missing > 0 {
        missing -= 1;
        line.clear();
        if reader.take(MAX_LINE_BYTES).read_until(b'\n', &mut line).await? == 0 {
            return Err(io::Error::other("the server closed the connection"));
        }
        let [kind, text @ .., b'\r', b'\n'] = &line[..] else { return Err(foreign()) };
        let length = || str::from_utf8(text).ok().and_then(|text| text.parse::<u32>().ok()).ok_or_else(foreign);
        bytes += ITEM_BYTES;
        let item = match kind {
            b'$' | b'*' if text == b"-1" => ReplyItem::Null,
            b'_' => ReplyItem::Null,
            b'*' | b'>' | b'~' | b'%' => {
                let length = length()? as usize * if *kind == b'%' { 2 } else { 1 };
                missing = missing.saturating_add(length);
                ReplyItem::Array(length)
            }
            b'-' => {
                error = error.or_else(|| Some(shown_bytes(text)));
                continue;
            }
            b'+' | b':' => {
                bytes += text.len();
                ReplyItem::Word(text.to_vec())
            }
            b'$' => {
                let length = length()? as usize;
                bytes += length;
                let mut item = vec![0; if bytes <= capacity { length } else { 0 }];
                reader.read_exact(&mut item).await?;
                skip(reader, length - item.len() + 2).await?;
                ReplyItem::Word(item)
            }
            _ => return Err(foreign()),
        };
        items.extend((bytes <= capacity).then_some(item));
    }
    let error = error.or_else(|| (bytes > capacity).then(|| format!("a reply of {bytes} bytes is too large")));
    Ok((error.map_or(Ok(items), Err), bytes))
}

async fn skip(reader: &mut (impl AsyncBufReadExt + Unpin), mut bytes: usize) -> io::Result<()> {
    while bytes > 0 {
        let skipped = reader.fill_buf().await?.len().min(bytes);
        if skipped == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        reader.consume(skipped);
        bytes -= skipped;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[tokio::test]
    async fn replies_are_flattened_or_skipped_whole() {
        let mut bytes =
            &b"*2\r\n$1\r\n0\r\n*3\r\n$2\r\n\r\n\r\n$-1\r\n:7\r\n*2\r\n+OK\r\n-ERR a\r\n$3\r\nabc\r\n$0\r\n\r\n"[..];
        let mut next = async |capacity| flatten(read_reply(&mut bytes, capacity).await.unwrap().0);
        assert_eq!(next(1_000).await.unwrap(), [&b"0"[..], b"\r\n", b"7"]);
        assert_eq!(next(1_000).await.unwrap_err(), "ERR a");
        assert_eq!(next(ITEM_BYTES + 2).await.unwrap_err(), "a reply of 51 bytes is too large");
        assert_eq!(next(ITEM_BYTES).await.unwrap(), [b""]);
    }

    #[tokio::test]
    async fn other_protocols_and_cut_replies_are_errors() {
        for mut bytes in [&b"HTTP/1.1 400\r\n"[..], b"\x15\x03\x03", b"", b"*2\r\n:1\r\n", b"$9\r\nab", b"$x\r\n"] {
            assert!(read_reply(&mut bytes, 1_000).await.is_err());
        }
    }
}
