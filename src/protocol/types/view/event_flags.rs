//! Which keyspace notifications a node sends: the value of Redis's setting `notify-keyspace-events`.

use std::fmt::{self, Write};

use super::key_event::KeyEvent;

/// The letter of each flag in `notify-keyspace-events`, from the lowest bit up. Redis shows them in this order.
const LETTERS: &[u8] = b"g$lshzxetdnKEm";
/// The bits of the event classes that the letter `A` (all events) enables.
const ALL: u16 = (1 << 10) - 1;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EventFlags(pub u16);

impl EventFlags {
    /// The letters that [`parse`](Self::parse) accepts, as Redis lists them in its error.
    pub const VALID_LETTERS: &str = "Ag$lshzxeKEtmdn";

    pub fn parse(letters: &[u8]) -> Option<Self> {
        letters.iter().try_fold(0, |bits, letter| Some(bits | bits_of(*letter)?)).map(Self)
    }

    pub fn has(self, letter: u8) -> bool {
        bits_of(letter).is_some_and(|bits| self.includes(Self(bits)))
    }

    pub fn includes(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }

    /// Whether keyspace channels (`K`) or keyevent channels (`E`) are enabled. Otherwise no event is sent.
    pub fn has_channels(self) -> bool {
        self.has(b'K') || self.has(b'E')
    }

    pub fn sends(self, event: KeyEvent) -> bool {
        self.has_channels() && self.has(event.class)
    }
}

fn bits_of(letter: u8) -> Option<u16> {
    if letter == b'A' { Some(ALL) } else { LETTERS.iter().position(|known| *known == letter).map(|at| 1 << at) }
}

impl fmt::Display for EventFlags {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (all, rest) = if self.has(b'A') { ("A", Self(self.0 & !ALL)) } else { ("", *self) };
        f.write_str(all)?;
        LETTERS.iter().filter(|letter| rest.has(**letter)).try_for_each(|letter| f.write_char(char::from(*letter)))
    }
}
