//! Copies the keys of one database.
//!
//! Keys are copied in *batches*, with three pipelines for each. The first reads their types, the second reads their first pages, and
//! the third writes each key that fits one transaction. Every other key is copied alone, page by page. Batches and pages grow while
//! their replies are small, and shrink otherwise. That also limits the output that the source buffers for this client.

use std::time::{Duration, Instant};

use super::clocks::ClockSkew;
use super::connection::{Commands, REPLY_BYTES, Reply};
use super::field_expiries;
use super::info::ServerInfo;
use super::pages::{KeyType, Page, PageRequest, number, take_cursor};
use super::progress::Progress;
use super::side::CopySide;
use crate::failure::CliError;
use crate::output::{escaped_bytes, shown_bytes};

pub(super) const FIRST_BATCH_KEYS: usize = 16;
pub(super) const FIRST_PAGE_ELEMENTS: usize = 256;
/// The most keys or elements that one scan asks for.
pub(super) const MAX_SCAN_COUNT: usize = 2_048;
/// The memory budget for a reply with a single element. It fits a hash field and its value, each of the maximum size that Redis
/// allows.
pub(super) const ELEMENT_REPLY_BYTES: usize = (1 << 30) + REPLY_BYTES;

/// A key is *large* if it has more bytes than this, or if it is copied page by page instead of in a batch. `--follow` postpones the
/// next copy of a large key while that key keeps changing.
const LARGE_BYTES: usize = 64 << 10;

/// The result of a step in copying one key. An error concerns only that key: it says why the key is left out of the copy.
pub(super) type KeyOutcome<T> = Result<T, String>;

pub(super) struct Transfer {
    pub(super) source: CopySide,
    pub(super) target: CopySide,
    pub(super) progress: Progress,
    pub(super) source_is_node: bool,
    /// Whether the target has `MULTI`, which a proxy may lack.
    has_transactions: bool,
    /// The target's `INFO` at the last [check](Self::check_target).
    pub(super) last_target_info: ServerInfo,
    pub(super) skew: ClockSkew,
}

/// The result of copying one key.
pub(super) struct CopiedKey<'a> {
    pub(super) key: &'a [u8],
    /// `Ok(true)` if the key was copied, `Ok(false)` if the source lacks it, or the reason why it was left out.
    pub(super) outcome: KeyOutcome<bool>,
    /// How long the copy took, if the key is large.
    pub(super) took: Option<Duration>,
    /// If the key is a stream: the names of its consumer groups that will never receive some unread entries at the target, because
    /// the ids of those entries are below the group's last delivered id.
    pub(super) skipping_groups: Vec<Vec<u8>>,
}

impl<'a> CopiedKey<'a> {
    pub(super) fn new(key: &'a [u8], outcome: KeyOutcome<bool>) -> Self {
        Self { key, outcome, took: None, skipping_groups: Vec::new() }
    }

    /// Returns a description and a reason for each thing that the copy has left out: the key itself, or a stream's deliveries to one
    /// of its consumer groups.
    pub(super) fn omissions(&self, database: u64) -> Vec<(String, String)> {
        let of_group = |group: &Vec<u8>| {
            let what =
                format!("deliveries to the group '{}' of {}", escaped_bytes(group), key_name(self.key, database));
            (what, "its lag suggests unread entries below its last delivered id".to_owned())
        };
        let of_key = self.outcome.clone().err().map(|why| (key_name(self.key, database), why));
        self.skipping_groups.iter().map(of_group).chain(of_key).collect()
    }
}

pub(super) fn key_name(key: &[u8], database: u64) -> String {
    format!("'{}' in database {database}", escaped_bytes(key))
}

/// An iteration over the keys of a database, with `SCAN`.
pub(super) struct KeyScan {
    cursor: Option<u64>,
    count: usize,
}

impl KeyScan {
    pub(super) const START: Self = Self { cursor: Some(0), count: FIRST_BATCH_KEYS };

    /// Returns the next batch of keys in the selected database, or `None` at the end of the scan. A batch may be empty.
    pub(super) async fn next(
        &mut self,
        side: &mut CopySide,
        pattern: Option<&[u8]>,
    ) -> Result<Option<Vec<Vec<u8>>>, CliError> {
        while let Some(cursor) = self.cursor {
            let [cursor, wanted] = [cursor, self.count as u64].map(|number| number.to_string().into_bytes());
            let mut scan: Vec<&[u8]> = vec![b"SCAN", &cursor, b"COUNT", &wanted];
            scan.extend(pattern.into_iter().flat_map(|pattern| [b"MATCH", pattern]));
            match side.ask(&scan).await? {
                Ok(mut keys) => {
                    self.cursor = take_cursor(&mut keys).map_err(CliError::Failed)?;
                    keys.retain(|key| side.copied_slots.has_key(key));
                    return Ok(Some(keys));
                }
                Err(why) if self.count == 1 => return Err(CliError::Failed(format!("SCAN failed: {why}"))),
                Err(_) => self.count /= 2,
            }
        }
        Ok(None)
    }

    /// Adapts the number of keys in the next batch to `bytes`, the total size of the last batch's replies.
    pub(super) fn resize(&mut self, bytes: usize) {
        self.count = resized(self.count, bytes).min(MAX_SCAN_COUNT);
    }
}

/// A page with the key's expiry in Unix milliseconds.
type TimedPage = (Page, Option<u64>);

impl Transfer {
    pub(super) async fn new(
        source: CopySide,
        source_info: &ServerInfo,
        mut target: CopySide,
        target_info: &ServerInfo,
    ) -> Result<Self, CliError> {
        let has_transactions = target.has_transactions().await?;
        let source_is_node = source_info.is_node();
        let last_target_info = target_info.clone();
        let skew = ClockSkew::default();
        let progress = Progress::hidden();
        let mut transfer = Self { source, target, progress, source_is_node, has_transactions, last_target_info, skew };
        transfer.check_target().await?;
        Ok(transfer)
    }

    /// Selects the database `from` at the source, and `to` at the target. The inner error is the error reply of either side.
    pub(super) async fn select(&mut self, from: u64, to: u64) -> Result<KeyOutcome<()>, CliError> {
        let at_source = self.source.select(from).await?.map_err(|why| format!("at FROM: {why}"));
        Ok(at_source.and(self.target.select(to).await?))
    }

    /// Copies the keys that match the pattern, or all.
    pub(super) async fn copy_database(
        &mut self,
        pattern: Option<&[u8]>,
        has_field_expiries: bool,
    ) -> Result<(), CliError> {
        let mut scan = KeyScan::START;
        while let Some(keys) = scan.next(&mut self.source, pattern).await? {
            if has_field_expiries {
                for key in field_expiries::find(&mut self.source, &keys).await? {
                    let (what, why) = field_expiries::omission(key, self.source.database());
                    self.progress.leave_out(&what, &why)?;
                }
            }
            let mut copied = Vec::new();
            scan.resize(self.copy_batch(&keys, &mut copied).await?);
            for key in copied {
                self.progress.count_key(key.outcome == Ok(true));
                key.omissions(self.source.database())
                    .iter()
                    .try_for_each(|(what, why)| self.progress.leave_out(what, why))?;
            }
        }
        Ok(())
    }

    /// Copies the keys, and adds the outcome of each to `copied`. Returns the size in bytes of the replies with the first pages.
    pub(super) async fn copy_batch<'a>(
        &mut self,
        keys: &'a [Vec<u8>],
        copied: &mut Vec<CopiedKey<'a>>,
    ) -> Result<usize, CliError> {
        let began = Instant::now();
        let (mut questions, mut reads, mut writes) = <(Commands, Commands, Commands)>::default();
        let mut requests = Vec::new();
        let mut written = Vec::new();
        let mut large = Vec::new();
        let mut streams = Vec::new();
        keys.iter().for_each(|key| questions.push(&[b"TYPE", key]));
        for (key, reply) in keys.iter().zip(self.source.call(questions).await?) {
            if reply.as_ref().is_ok_and(|words| words == &[b"stream"]) {
                match self.has_transactions {
                    true => streams.push(key.as_slice()),
                    false => copied.push(CopiedKey::new(key, Err("a stream needs MULTI, which TO lacks".to_owned()))),
                }
                continue;
            }
            match first_request(reply) {
                Ok(Some(request)) => requests.push((key, request)),
                outcome => copied.push(CopiedKey::new(key, outcome.map(|_| false))),
            }
        }
        requests.iter().for_each(|(key, request)| self.push_read(key, *request, &mut reads));
        let mut replies = self.source.call(reads).await?.into_iter();
        for (key, request) in requests {
            let page = self.take_page(request, &mut replies);
            let before = writes.count;
            if let Ok(Some((page, end))) = page
                && let (&[whole], None) = (&page.chunks()[..], page.next)
            {
                self.push_write(page.write(key, whole, true, end), &mut writes);
                written.push((key, writes.count - before, whole.iter().map(Vec::len).sum::<usize>()));
            } else {
                large.push(key);
            }
        }
        let bytes = self.source.reply_bytes;
        self.progress.count_read(bytes);
        let mut replies = self.target.call(writes).await?.into_iter();
        for (key, commands, size) in written {
            let took = (size > LARGE_BYTES).then(|| began.elapsed().mul_f64(size as f64 / bytes as f64));
            copied.push(CopiedKey {
                took,
                ..CopiedKey::new(key, first_error(replies.by_ref().take(commands)).map(|()| true))
            });
        }
        for key in large {
            let began = Instant::now();
            let outcome = self.copy_alone(key).await?;
            copied.push(CopiedKey { took: Some(began.elapsed()), ..CopiedKey::new(key, outcome) });
        }
        Ok(bytes + self.copy_streams(&streams, copied).await?)
    }

    /// Copies one key page by page, and returns whether it existed. If the target got only a part of the key, this deletes it there.
    async fn copy_alone(&mut self, key: &[u8]) -> Result<KeyOutcome<bool>, CliError> {
        let mut has_written = false;
        let outcome = self.copy_pages(key, &mut has_written).await?;
        if has_written && outcome != Ok(true) {
            self.target.require(&[b"DEL", key]).await?;
        }
        Ok(outcome)
    }

    async fn copy_pages(&mut self, key: &[u8], has_written: &mut bool) -> Result<KeyOutcome<bool>, CliError> {
        let mut request = match first_request(self.source.ask(&[b"TYPE", key]).await?) {
            Ok(Some(request)) => request,
            outcome => return Ok(outcome.map(|_| false)),
        };
        loop {
            let is_smallest = request.count == 1 || request.key_type == KeyType::String;
            let mut read = Commands::default();
            self.push_read(key, request, &mut read);
            let replies = self.source.call_within(read, if is_smallest { ELEMENT_REPLY_BYTES } else { REPLY_BYTES });
            let mut replies = replies.await?.into_iter();
            let (page, end) = match self.take_page(request, &mut replies) {
                Ok(Some(page)) => page,
                // The page may have been too large, for this client or for the source.
                Err(_) if !is_smallest => {
                    request.count = request.count.div_ceil(4);
                    continue;
                }
                outcome => return Ok(outcome.map(|_| false)),
            };
            for chunk in page.chunks() {
                let mut write = Commands::default();
                self.push_write(page.write(key, chunk, !*has_written, end), &mut write);
                if let Err(why) = first_error(self.target.call(write).await?.into_iter()) {
                    return Ok(Err(why));
                }
                *has_written = true;
            }
            let Some(position) = page.next else { return Ok(Ok(*has_written)) };
            request = next_request(request, position, self.source.reply_bytes);
            self.progress.count_read(self.source.reply_bytes);
        }
    }

    /// Adds the commands that read a page and the expiry. The expiry is read last, so that its reply also shows whether the key was
    /// deleted or has expired meanwhile.
    fn push_read(&self, key: &[u8], request: PageRequest, commands: &mut Commands) {
        request.push(key, commands);
        commands.push(&[self.source.expiry_command(), key]);
    }

    fn push_write(&self, write: Commands, commands: &mut Commands) {
        if self.has_transactions { commands.append_atomically(write) } else { commands.append(write) }
    }

    /// Consumes the two replies to the commands of [`Self::push_read`]. Returns `None` if the key no longer exists.
    fn take_page(
        &self,
        request: PageRequest,
        replies: &mut impl Iterator<Item = Reply>,
    ) -> KeyOutcome<Option<TimedPage>> {
        let [words, expiry] = [(); 2].map(|()| replies.next().expect("each command has a reply"));
        let page = request.page(words?)?;
        let end = match number::<i64>(&expiry?.concat()).ok_or("the expiry is not a number")? {
            ..-1 => return Ok(None),
            ms => self.source.expiry_time(ms),
        };
        if end.is_some_and(|end| self.skew.is_past_only_at_target(end)) {
            return Err("it has expired by the clock of TO, which is ahead".to_owned());
        }
        Ok(Some((page, end)))
    }
}

/// Returns the request for a key's first page, given the reply of `TYPE`. Returns `None` if the key no longer exists.
fn first_request(reply: Reply) -> KeyOutcome<Option<PageRequest>> {
    let name = reply?.concat();
    match KeyType::named(&name) {
        Some(key_type) => Ok(Some(PageRequest { key_type, position: 0, count: FIRST_PAGE_ELEMENTS })),
        None if name == b"none" => Ok(None),
        None => Err(format!("the type {} is not supported", shown_bytes(&name))),
    }
}

/// Returns the request for the page at `position`. Its element count is adapted to `bytes`, the size of the previous page.
pub(super) fn next_request(last: PageRequest, position: u64, bytes: usize) -> PageRequest {
    // To find a page of a list, a server walks from one end of the list. So a list should be read in few pages.
    let most = if last.key_type == KeyType::List { usize::MAX } else { MAX_SCAN_COUNT };
    PageRequest { position, count: resized(last.count, bytes).min(most), ..last }
}

/// Returns the first error. It consumes all replies, also those after the error.
pub(super) fn first_error(replies: impl Iterator<Item = Reply>) -> KeyOutcome<()> {
    replies.map(|reply| reply.map(drop)).reduce(Result::and).unwrap_or(Ok(()))
}

/// Returns how many keys or elements to ask for next, given that the replies for `count` of them had `bytes` bytes.
pub(super) fn resized(count: usize, bytes: usize) -> usize {
    (count * (REPLY_BYTES / 4) / bytes.max(1)).clamp(1, 2 * count)
}
