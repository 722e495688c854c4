//! Compares keys between the selected database of the source and that of the target. A key that can't be read counts as different.

use crate::copy::connection::{Commands, Reply};
use crate::copy::pages::{KeyType, PageRequest, hash_words, number};
use crate::copy::side::CopySide;
use crate::copy::transfer::{ELEMENT_REPLY_BYTES, FIRST_PAGE_ELEMENTS, Transfer, next_request};
use crate::failure::CliError;

/// If a server reports only a key's remaining time, two expiries that differ by at most this much count as equal.
const EXPIRY_TOLERANCE_MS: u64 = 1_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ComparedKey {
    Nowhere,
    OnlyAtTarget,
    Equal,
    Different,
    /// At the source, the key is a stream. Its [state](stream_states) is a hash that changes with every write to the stream.
    Stream {
        state: Option<u128>,
        is_at_target: bool,
    },
}

pub(super) async fn ask_each(
    side: &mut CopySide,
    command: &[u8],
    keys: &[impl AsRef<[u8]>],
) -> Result<Vec<Reply>, CliError> {
    let mut commands = Commands::default();
    keys.iter().for_each(|key| commands.push(&[command, key.as_ref()]));
    side.call(commands).await
}

/// Compares each key at the source and the target. Reads a key's value only if `may_be_equal` returns true for the key. Returns one
/// result for each key, and the total size in bytes of the first pages that it has read from the source.
pub(super) async fn differences(
    Transfer { source, target, .. }: &mut Transfer,
    keys: &[Vec<u8>],
    may_be_equal: impl Fn(&[u8]) -> bool,
) -> Result<(Vec<ComparedKey>, usize), CliError> {
    let (at_source, at_target) = tokio::try_join!(ask_each(source, b"TYPE", keys), ask_each(target, b"TYPE", keys))?;
    let mut found = vec![ComparedKey::Different; keys.len()];
    let mut streams = Vec::new();
    let mut alike = Vec::new();
    for (index, types) in at_source.into_iter().zip(at_target).enumerate() {
        let [here, there] = <[Reply; 2]>::from(types).map(|reply| reply.unwrap_or_default().concat());
        match (&*here, KeyType::named(&here)) {
            (b"none", _) if here == there => found[index] = ComparedKey::Nowhere,
            (b"none", _) => found[index] = ComparedKey::OnlyAtTarget,
            (b"stream", _) => streams.push((index, here == there)),
            (_, Some(key_type)) if here == there && may_be_equal(&keys[index]) => alike.push((index, key_type)),
            _ => {}
        }
    }
    let states = stream_states(source, &Vec::from_iter(streams.iter().map(|(index, _)| &keys[*index]))).await?;
    for ((index, is_at_target), state) in streams.into_iter().zip(states) {
        found[index] = ComparedKey::Stream { state, is_at_target };
    }
    let first_page = |key_type| PageRequest { key_type, position: 0, count: FIRST_PAGE_ELEMENTS };
    let requests = Vec::from_iter(alike.iter().map(|(index, key_type)| (&*keys[*index], first_page(*key_type))));
    let ((here, bytes), (there, _)) = tokio::try_join!(digests(source, &requests), digests(target, &requests))?;
    let tolerance = if source.tells_expiry_time && target.tells_expiry_time { 0 } else { EXPIRY_TOLERANCE_MS };
    for ((index, _), (here, there)) in alike.into_iter().zip(here.into_iter().zip(there)) {
        if here
            .zip(there)
            .is_some_and(|(here, there)| here.value == there.value && here.end.abs_diff(there.end) <= tolerance)
        {
            found[index] = ComparedKey::Equal;
        }
    }
    Ok((found, bytes))
}

/// Returns the *state* of each stream: a hash that changes with every write. It covers the stream's counters and expiry, the
/// counters of its consumer groups, and when each consumer was last seen. Compare only states from one server: at two servers, even
/// equal streams have different hashes.
pub(super) async fn stream_states(source: &mut CopySide, keys: &[&Vec<u8>]) -> Result<Vec<Option<u128>>, CliError> {
    let ask = |key: &[u8], commands: &mut Commands, expiry| {
        commands.push(&[b"XINFO", b"STREAM", key, b"FULL", b"COUNT", b"1"]);
        commands.push(&[expiry, key]);
    };
    let mut commands = Commands::default();
    keys.iter().for_each(|key| ask(key, &mut commands, source.expiry_command()));
    let replies = source.call(commands).await?;
    let mut states = Vec::new();
    for (key, replies) in keys.iter().zip(replies.chunks(2)) {
        let mut state = state_of(source, replies);
        if state.is_none() {
            // The replies for all streams together may have exceeded the memory limit of one call, so ask again for this stream
            // alone.
            let mut alone = Commands::default();
            ask(key, &mut alone, source.expiry_command());
            let replies = source.call_within(alone, ELEMENT_REPLY_BYTES).await?;
            state = state_of(source, &replies);
        }
        states.push(state);
    }
    Ok(states)
}

fn state_of(source: &CopySide, replies: &[Reply]) -> Option<u128> {
    let [Ok(info), Ok(expiry)] = replies else { return None };
    // Hash the expiry only if the source reports it as an absolute time. A remaining time (TTL) changes without any write.
    Some(hash_words(info.iter().chain(expiry.iter().filter(|_| source.tells_expiry_time)).map(Vec::as_slice)))
}

struct ValueDigest {
    value: u128,
    /// The expiry in Unix milliseconds; 0 if the key has none.
    end: u64,
}

/// Returns a hash of each key's value together with its expiry, or `None` if the key can't be read. Also returns the size in bytes
/// of the replies with the keys' first pages.
async fn digests(
    side: &mut CopySide,
    requests: &[(&[u8], PageRequest)],
) -> Result<(Vec<Option<ValueDigest>>, usize), CliError> {
    let mut commands = Commands::default();
    for (key, request) in requests {
        request.push(key, &mut commands);
        commands.push(&[side.expiry_command(), key]);
    }
    let mut replies = side.call(commands).await?.into_iter();
    let bytes = side.reply_bytes;
    let mut digests = Vec::new();
    for (key, request) in requests {
        let [page, expiry] = [(); 2].map(|()| replies.next().expect("each command has a reply"));
        let end =
            expiry.ok().and_then(|words| number(&words.concat())).map(|reply| side.expiry_time(reply).unwrap_or(0));
        digests
            .push(hash_pages(side, key, *request, page).await?.zip(end).map(|(value, end)| ValueDigest { value, end }));
    }
    Ok((digests, bytes))
}

/// Returns the sum of the hashes of a key's pages, or `None` if a page can't be read. `reply` has the first page, and this
/// function reads the others.
async fn hash_pages(
    side: &mut CopySide,
    key: &[u8],
    mut request: PageRequest,
    mut reply: Reply,
) -> Result<Option<u128>, CliError> {
    let mut sum = 0_u128;
    while let Ok(page) = reply.and_then(|words| request.page(words)) {
        sum = sum.wrapping_add(page.hash(request));
        let Some(position) = page.next else { return Ok(Some(sum)) };
        request = next_request(request, position, side.reply_bytes);
        let mut read = Commands::default();
        request.push(key, &mut read);
        reply = side.call(read).await?.remove(0);
    }
    Ok(None)
}
