//! `--prefix` and `--pattern`: which keys are copied.

use std::ffi::OsString;

use causeway_protocol::types::key_name::database_of;
use causeway_util::text::trim_pasted;

use super::slots::SlotSet;
use crate::failure::CliError;
use crate::output::{self, shown_bytes};

/// The wildcard characters of a Redis pattern.
const WILDCARDS: &[u8] = b"*?[";

pub(super) enum KeySelection {
    Prefix(Vec<u8>),
    Pattern(Vec<u8>),
}

impl KeySelection {
    /// Returns `None` if all keys are copied.
    pub(super) fn of(prefix: Option<&OsString>, pattern: Option<&OsString>) -> Result<Option<Self>, CliError> {
        let bytes = |text: &OsString| text.as_encoded_bytes().to_vec();
        let selection = prefix.map(bytes).map(Self::Prefix).or(pattern.map(bytes).map(Self::Pattern));
        // Reject an empty selection. Otherwise an unset variable in a script would turn the copy of one prefix
        // into a copy of all keys.
        if selection.as_ref().is_some_and(|selection| selection.text().is_empty()) {
            return Err(CliError::Usage("--prefix or --pattern is empty: leave it out to copy all keys".to_owned()));
        }
        Ok(selection)
    }

    pub(super) fn text(&self) -> &[u8] {
        let (Self::Prefix(text) | Self::Pattern(text)) = self;
        text
    }

    /// Returns the argument of `SCAN … MATCH`.
    pub(super) fn pattern(&self) -> Vec<u8> {
        let Self::Prefix(prefix) = self else { return self.text().to_vec() };
        let mut pattern = Vec::new();
        for byte in prefix {
            if br"\*?[]".contains(byte) {
                pattern.push(b'\\');
            }
            pattern.push(*byte);
        }
        pattern.push(b'*');
        pattern
    }

    /// Tells the user that no key of the source matches. This is an error only if the prefix or pattern shows a typical mistake,
    /// such as stray quotes. Otherwise it is a note.
    pub(super) fn report_no_match(&self, slots: &SlotSet) -> Result<(), CliError> {
        let option = if matches!(self, Self::Prefix(_)) { "--prefix" } else { "--pattern" };
        let within = if slots.is_all() { String::new() } else { format!(" in {slots}") };
        let finding = format!("no key of FROM{within} matches {option} '{}'", shown_bytes(self.text()));
        let Some(remedy) = self.mistake() else {
            output::note(finding);
            return Ok(());
        };
        Err(CliError::Negative(format!("{finding}: {remedy}")))
    }

    fn mistake(&self) -> Option<String> {
        let text = String::from_utf8_lossy(self.text());
        let has_wildcard = self.text().iter().any(|byte| WILDCARDS.contains(byte));
        let database = database_of(&text);
        match self {
            _ if trim_pasted(&text) != text => {
                Some("leave out the quotes, blanks and line breaks at its ends".to_owned())
            }
            _ if database > 0 => {
                Some(format!("leave out db{database}/, and end FROM with /{database} to copy only that database"))
            }
            Self::Prefix(_) if has_wildcard => {
                Some("a prefix is plain text, so leave out the wildcards, or use --pattern".to_owned())
            }
            Self::Pattern(_) if !has_wildcard => {
                Some("a pattern must match a whole name, so add *, or use --prefix".to_owned())
            }
            _ => None,
        }
    }
}
