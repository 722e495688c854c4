//! The commands that read and write each data type except streams. A collection is read in *pages*.
//!
//! For `LRANGE`, the source walks from one end of the list to each page, so lists of many millions of items are slow.

use super::connection::Commands;

/// The approximate limit for the bytes of the elements in one transaction. A larger element gets a transaction of its own.
pub(super) const TRANSACTION_BYTES: usize = 1 << 20;
/// The overhead that a Causeway node counts for each word (argument) of a command, in addition to the word's bytes.
pub(super) const WORD_BYTES: usize = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KeyType {
    String,
    Hash,
    Set,
    SortedSet,
    List,
}

#[derive(Clone, Copy)]
pub(super) struct PageRequest {
    pub(super) key_type: KeyType,
    /// Where the page starts: the cursor of a scan, or an index in a list. It is 0 for the first page.
    pub(super) position: u64,
    /// About how many elements are wanted.
    pub(super) count: usize,
}

pub(super) struct Page {
    key_type: KeyType,
    /// The page's elements, as the arguments of the command that writes them to the target.
    words: Vec<Vec<u8>>,
    /// The position of the next page, if there is one.
    pub(super) next: Option<u64>,
}

impl KeyType {
    /// Parses the reply of `TYPE`. Returns `None` for a stream, a missing key or an unknown type.
    pub(super) fn named(name: &[u8]) -> Option<Self> {
        match name {
            b"string" => Some(Self::String),
            b"hash" => Some(Self::Hash),
            b"set" => Some(Self::Set),
            b"zset" => Some(Self::SortedSet),
            b"list" => Some(Self::List),
            _ => None,
        }
    }

    /// Returns the command that adds elements of this type, and how many arguments each element needs: for example, `HSET` and 2.
    fn writer(self) -> (&'static [u8], usize) {
        match self {
            Self::String => (b"SET", 1),
            Self::Hash => (b"HSET", 2),
            Self::Set => (b"SADD", 1),
            Self::SortedSet => (b"ZADD", 2),
            Self::List => (b"RPUSH", 1),
        }
    }
}

impl PageRequest {
    pub(super) fn push(self, key: &[u8], commands: &mut Commands) {
        let numbers = [self.position, self.count as u64, self.position.saturating_add(self.count as u64 - 1)];
        let [position, count, last] = numbers.map(|number| number.to_string().into_bytes());
        match self.key_type {
            KeyType::String => commands.push(&[b"GET", key]),
            KeyType::Hash => commands.push(&[b"HSCAN", key, &position, b"COUNT", &count]),
            KeyType::Set => commands.push(&[b"SSCAN", key, &position, b"COUNT", &count]),
            KeyType::SortedSet => commands.push(&[b"ZSCAN", key, &position, b"COUNT", &count]),
            KeyType::List => commands.push(&[b"LRANGE", key, &position, &last]),
        }
    }

    /// Parses `words`, the source's reply to this request, into a page.
    pub(super) fn page(self, mut words: Vec<Vec<u8>>) -> Result<Page, String> {
        let next = match self.key_type {
            KeyType::String => None,
            KeyType::List => (words.len() == self.count).then_some(self.position + self.count as u64),
            KeyType::Hash | KeyType::Set | KeyType::SortedSet => take_cursor(&mut words)?,
        };
        if self.key_type == KeyType::SortedSet {
            words.chunks_mut(2).for_each(<[_]>::reverse);
        }
        Ok(Page { key_type: self.key_type, words, next })
    }
}

/// Removes the cursor from the reply of a scan, and returns it. Returns `None` if the reply is the last page.
pub(super) fn take_cursor(words: &mut Vec<Vec<u8>>) -> Result<Option<u64>, String> {
    let cursor = words.drain(..words.len().min(1)).next().and_then(|word| number(&word));
    Ok(Some(cursor.ok_or("the reply of a scan has no cursor")?).filter(|cursor| *cursor != 0))
}

pub(super) fn hash_words<'a>(words: impl IntoIterator<Item = &'a [u8]>) -> u128 {
    let mut hasher = blake3::Hasher::new();
    for word in words {
        hasher.update(&word.len().to_le_bytes()).update(word);
    }
    u128::from_le_bytes(*hasher.finalize().as_bytes().first_chunk().expect("a hash has 32 bytes"))
}

pub(super) fn number<T: std::str::FromStr>(word: &[u8]) -> Option<T> {
    str::from_utf8(word).ok()?.parse().ok()
}

impl Page {
    /// Returns the sum of the hashes of the page's elements. `request` is the request that has read this page. If two servers have
    /// the same value for a key, the sums over all its pages are equal, even if the servers split the value into different pages.
    pub(super) fn hash(&self, request: PageRequest) -> u128 {
        let hash_of = |(index, element): (u64, &[Vec<u8>])| match (self.key_type, element) {
            // Servers format scores differently, so the parsed number is hashed. Adding 0.0 turns -0.0 into 0.0.
            (KeyType::SortedSet, [score, member]) => {
                hash_words([&(number::<f64>(score).unwrap_or(f64::NAN) + 0.0).to_le_bytes()[..], member])
            }
            (KeyType::List, [item]) => hash_words([&request.position.wrapping_add(index).to_le_bytes()[..], item]),
            _ => hash_words(element.iter().map(Vec::as_slice)),
        };
        (0..).zip(self.words.chunks(self.key_type.writer().1)).map(hash_of).fold(0, u128::wrapping_add)
    }

    /// Splits the elements into chunks that fit one transaction each.
    pub(super) fn chunks(&self) -> Vec<&[Vec<u8>]> {
        let element_words = self.key_type.writer().1;
        let mut chunks = Vec::new();
        let mut begin = 0;
        let mut bytes = 0;
        for (at, element) in (0..).step_by(element_words).zip(self.words.chunks(element_words)) {
            let size: usize = element.iter().map(|word| WORD_BYTES + word.len()).sum();
            if at > begin && bytes + size > TRANSACTION_BYTES {
                chunks.push(&self.words[begin..at]);
                (begin, bytes) = (at, 0);
            }
            bytes += size;
        }
        chunks.extend(Some(&self.words[begin..]).filter(|rest| !rest.is_empty()));
        chunks
    }

    /// Returns the commands that write one chunk of the page. Set `replaces` for the first chunk of a key, to delete the target's old
    /// value. Each chunk sets the expiry `end`, in Unix milliseconds. Otherwise a later chunk could recreate a key that has expired
    /// meanwhile, and leave it without an expiry.
    pub(super) fn write(&self, key: &[u8], chunk: &[Vec<u8>], replaces: bool, end: Option<u64>) -> Commands {
        let mut commands = Commands::default();
        if replaces && self.key_type != KeyType::String {
            commands.push(&[b"DEL", key]);
        }
        let elements = chunk.iter().map(Vec::as_slice);
        commands.push(&Vec::from_iter([self.key_type.writer().0, key].into_iter().chain(elements)));
        if let Some(end) = end {
            commands.push(&[b"PEXPIREAT", key, end.to_string().as_bytes()]);
        }
        commands
    }
}
