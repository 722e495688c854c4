//! The secrets of a cluster, as written in their file.

use std::collections::BTreeSet;
use std::fmt;

use causeway_util::text::BOM;

/// An attacker could guess a shorter secret.
const MIN_CHARACTERS: usize = 32;

/// Rotating a secret needs only two, so this limit is generous.
const MAX_SECRETS: usize = 16;

/// In the secrets file, this line allows unsigned requests.
const NONE: &str = "none";

/// The secrets of a cluster. The node signs with the first secret, and accepts all of them. An item that is `None` stands for the
/// line `none` in the secrets file, which allows unsigned requests. A byte order mark or quotes in the file remain part of the
/// secret.
#[derive(Clone, PartialEq, Eq)]
pub struct Secrets(Vec<Option<String>>);

/// Why a file with secrets is invalid. Never shows what the file contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidSecrets {
    #[error("has no secret")]
    Empty,
    #[error("has more than {MAX_SECRETS} lines with secrets")]
    TooMany,
    #[error("has a secret of {characters} characters in line {line}; at least {MIN_CHARACTERS} are needed")]
    TooShort {
        /// Counted from 1.
        line: usize,
        characters: usize,
    },
    #[error("repeats an earlier line in line {line}")]
    Twice {
        /// Counted from 1.
        line: usize,
    },
}

impl Secrets {
    /// Parses one secret per line, without blanks around it. Empty lines, and those that begin with `#`, are ignored.
    pub fn parse(text: &str) -> Result<Self, InvalidSecrets> {
        let mut lines = Vec::new();
        let mut seen = BTreeSet::new();
        for (index, written) in text.lines().map(str::trim).enumerate() {
            let line = index + 1;
            let characters = written.chars().count();
            let text = written.trim_start_matches(BOM).trim_start();
            if text.is_empty() || text.starts_with('#') {
                continue;
            }
            let parsed = match text {
                NONE => None,
                _ if characters < MIN_CHARACTERS => return Err(InvalidSecrets::TooShort { line, characters }),
                _ => Some(written.to_owned()),
            };
            if !seen.insert(parsed.clone()) {
                return Err(InvalidSecrets::Twice { line });
            }
            lines.push(parsed);
        }
        match lines.len() {
            0 => Err(InvalidSecrets::Empty),
            _ if lines == [None] => Err(InvalidSecrets::Empty),
            1..=MAX_SECRETS => Ok(Self(lines)),
            _ => Err(InvalidSecrets::TooMany),
        }
    }

    /// Whether unsigned requests are accepted.
    pub(crate) fn accept_none(&self) -> bool {
        self.0.contains(&None)
    }

    /// The secret that signs; `None` if this node signs nothing.
    pub(super) fn first(&self) -> Option<&str> {
        self.0.first().and_then(Option::as_deref)
    }

    /// All secrets. Skips the file's line `none`, which is no secret, but allows unsigned requests.
    pub(super) fn all(&self) -> impl Iterator<Item = &str> {
        self.0.iter().filter_map(Option::as_deref)
    }
}

/// Returns a secret in all forms that editors and shells may write to a file: with and without quotes, and with and without a byte
/// order mark. Each node signs with the form in its own file, so every node must accept all forms.
pub(super) fn spellings(written: &str) -> impl Iterator<Item = String> {
    let without_bom = written.trim_start_matches(BOM).trim_start();
    let unquoted = |quote: char| without_bom.strip_prefix(quote)?.strip_suffix(quote);
    let plain = unquoted('"').or_else(|| unquoted('\'')).unwrap_or(without_bom).to_owned();
    let quoted = [plain.clone(), format!("\"{plain}\""), format!("'{plain}'")];
    quoted.into_iter().flat_map(|text| [format!("{BOM}{text}"), text])
}

/// Shows only the number of secrets.
impl fmt::Debug for Secrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Secrets({} of them)", self.0.len())
    }
}
