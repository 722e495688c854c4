//! Which arguments of a command are keys.

use std::ops::Range;

use crate::wire::framing::Words;
use crate::wire::numbers::integer;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum KeyPositions {
    NoKeys,
    /// The first argument.
    OneKey,
    /// The first two arguments.
    TwoKeys,
    AllKeys,
    AllButFirst,
    AllButLast,
    /// The first argument. The `BY` and `GET` patterns of `SORT_RO` may read further keys.
    KeyAndPatterns,
    /// Like `KeyAndPatterns`, and the argument after the last `STORE`.
    KeyAndStore,
    /// The first argument, and the one after the last `STORE` or `STOREDIST`.
    KeyAndGeoStore,
    /// The second argument, unless the first is `HELP`.
    AfterSubcommand,
    /// Keys and values alternate.
    Pairs,
    /// The argument with this index says how many keys follow it.
    Counted(usize),
    /// The first argument says how many pairs of a key and a value follow it.
    CountedPairs,
    /// A key, a count, and that many more keys.
    KeyAndCounted,
    /// The first half of the arguments after `STREAMS`, if their number is even.
    AfterStreams,
    /// The first argument is a shard channel. A channel is not a key, but `COMMAND INFO` shows it as one.
    Channel,
    /// All arguments are shard channels.
    Channels,
}

impl KeyPositions {
    /// Returns the fixed positions as `COMMAND INFO` has them: the first word, the last word, and the step. The command's
    /// name is word 0, and its last word is -1.
    pub(super) fn fixed(self) -> [i64; 3] {
        match self {
            Self::NoKeys | Self::Counted(_) | Self::CountedPairs | Self::AfterStreams | Self::AfterSubcommand => {
                [0, 0, 0]
            }
            Self::OneKey
            | Self::KeyAndPatterns
            | Self::KeyAndStore
            | Self::KeyAndGeoStore
            | Self::KeyAndCounted
            | Self::Channel => [1, 1, 1],
            Self::TwoKeys => [1, 2, 1],
            Self::AllKeys | Self::Channels => [1, -1, 1],
            Self::AllButFirst => [2, -1, 1],
            Self::AllButLast => [1, -2, 1],
            Self::Pairs => [1, -1, 2],
        }
    }

    pub(super) fn has_keys(self) -> bool {
        !matches!(self, Self::NoKeys | Self::Channel | Self::Channels)
    }

    /// Whether the command may have keys beyond the fixed positions. Redis calls these `movablekeys`.
    pub(super) fn are_movable(self) -> bool {
        self.count_index().is_some()
            || matches!(self, Self::KeyAndPatterns | Self::KeyAndStore | Self::KeyAndGeoStore | Self::AfterStreams)
    }

    /// Returns the index of the argument that counts keys.
    fn count_index(self) -> Option<usize> {
        match self {
            Self::Counted(index) => Some(index),
            Self::CountedPairs => Some(0),
            Self::KeyAndCounted => Some(1),
            _ => None,
        }
    }

    /// Iterates over the keys or the shard channels. There are none if the number of keys is invalid.
    pub(super) fn select(self, args: Words<'_>) -> impl Iterator<Item = &[u8]> {
        let range = self.range(&args).unwrap_or_default();
        let step = match self {
            Self::Pairs | Self::CountedPairs => 2,
            Self::KeyAndStore | Self::KeyAndGeoStore => range.end.max(2) - 1,
            _ => 1,
        };
        let within = args.enumerate().take(range.end).skip(range.start).step_by(step);
        within.filter(move |(index, _)| Some(*index) != self.count_index()).map(|(_, key)| key)
    }

    /// Returns the range of argument indexes from the first key to the last. Not every argument in that range has to be a key.
    fn range(self, args: &Words) -> Option<Range<usize>> {
        Some(match self {
            Self::NoKeys => 0..0,
            Self::OneKey | Self::KeyAndPatterns | Self::Channel => 0..1,
            Self::KeyAndStore => 0..store_index(args.clone()).unwrap_or(0) + 1,
            Self::KeyAndGeoStore => 0..geo_store_index(args.clone()).unwrap_or(0) + 1,
            Self::AfterSubcommand if args.clone().next()?.eq_ignore_ascii_case(b"help") => 0..0,
            Self::AfterSubcommand => 1..2,
            Self::AllButFirst => 1..args.len(),
            Self::TwoKeys => 0..2,
            Self::AfterStreams => {
                let rest =
                    Some(after_read_option(args.clone(), "streams")?.len()).filter(|rest| rest.is_multiple_of(2))?;
                let first = args.len() - rest;
                first..first + rest / 2
            }
            Self::AllKeys | Self::Pairs | Self::Channels => 0..args.len(),
            Self::AllButLast => 0..args.len().checked_sub(1)?,
            Self::Counted(index) => counted(args.clone(), index)?,
            Self::CountedPairs => Some(1..2 * counted(args.clone(), 0)?.len()).filter(|keys| keys.end < args.len())?,
            Self::KeyAndCounted => 0..counted(args.clone(), 1)?.end,
        })
    }
}

/// Returns the indexes of a counted list of keys: the argument at `index` says how many keys follow it.
fn counted(mut args: Words, index: usize) -> Option<Range<usize>> {
    let count = usize::try_from(integer(args.nth(index)?)?).ok()?;
    (1..=args.len()).contains(&count).then(|| index + 1..index + 1 + count)
}

/// Returns the index of the key to which `SORT` writes.
fn store_index(args: Words) -> Option<usize> {
    let mut options = args.enumerate().skip(1);
    let mut found = None;
    while let Some((_, option)) = options.next() {
        if option.eq_ignore_ascii_case(b"store") {
            found = options.next().map(|(index, _)| index).or(found);
        } else if option.eq_ignore_ascii_case(b"by") || option.eq_ignore_ascii_case(b"get") {
            options.next();
        }
    }
    found
}

/// Returns the index of the key to which `GEORADIUS` or `GEORADIUSBYMEMBER` writes.
fn geo_store_index(args: Words) -> Option<usize> {
    let mut options = args.enumerate().skip(4);
    let mut found = None;
    while let Some((_, option)) = options.next() {
        if option.eq_ignore_ascii_case(b"store") || option.eq_ignore_ascii_case(b"storedist") {
            found = options.next().map(|(index, _)| index).or(found);
        }
    }
    found
}

/// Returns the arguments after an option of `XREAD` or `XREADGROUP`.
pub(super) fn after_read_option<'a>(mut args: Words<'a>, wanted: &str) -> Option<Words<'a>> {
    loop {
        let option = args.next()?;
        if option.eq_ignore_ascii_case(wanted.as_bytes()) {
            return Some(args);
        }
        if option.eq_ignore_ascii_case(b"streams") {
            return None;
        }
        if option.eq_ignore_ascii_case(b"group") {
            args.nth(1);
        }
    }
}
