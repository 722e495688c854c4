//! The output of commands: results on standard output, notes on standard error, and tables.
//!
//! There are colours only on a terminal, and none if `NO_COLOR` is set. Control characters in keys and values are
//! escaped, so that they can't control the terminal; only `bytes` prints them unchanged.

use std::fmt;
use std::io::{self, IsTerminal, Write};
use std::time::SystemTime;

use anstyle::{Ansi256Color, AnsiColor, Style};
pub(super) use comfy_table::Cell;
use comfy_table::{Attribute, Color, presets};

use super::failure::CliError;

pub(super) const GOOD: Style = AnsiColor::Green.on_default();
pub(super) const WAITING: Style = AnsiColor::Yellow.on_default();
pub(super) const BAD: Style = AnsiColor::Red.on_default();

/// How many characters of a key or a value are shown in a line or a table.
const MAX_SHOWN: usize = 120;

/// Prints bytes unchanged.
pub(super) fn bytes(bytes: &[u8]) -> Result<(), CliError> {
    let mut out = io::stdout().lock();
    out.write_all(bytes)?;
    Ok(out.flush()?)
}

/// Prints a line, with its styles if the output can show them.
pub(super) fn line(text: impl fmt::Display) -> Result<(), CliError> {
    let mut out = anstream::stdout().lock();
    writeln!(out, "{text}")?;
    Ok(out.flush()?)
}

/// Prints a message that is not part of the result.
pub(super) fn note(text: impl fmt::Display) {
    // Ignore a failure: if standard error is closed, nobody can read the message.
    let _ = writeln!(io::stderr(), "causeway: {text}");
}

/// Prints a message only if standard error is a terminal.
pub(super) fn progress(text: impl fmt::Display) {
    if io::stderr().is_terminal() {
        note(text);
    }
}

pub(super) fn is_terminal() -> bool {
    io::stdout().is_terminal()
}

/// Formats a key or a value for a line or a table: control characters are escaped, and a long text is truncated.
pub(super) fn shown(text: &str) -> String {
    match text.char_indices().nth(MAX_SHOWN) {
        Some((end, _)) => escaped(&text[..end]) + "…",
        None => escaped(text),
    }
}

/// Like [`shown`], for a value that need not be text. Such a value has `\xNN` for bytes that are not printable ASCII.
pub(super) fn shown_bytes(value: &[u8]) -> String {
    match str::from_utf8(value) {
        Ok(text) => shown(text),
        Err(_) => shown(&value[..value.len().min(MAX_SHOWN + 1)].escape_ascii().to_string()),
    }
}

/// Like [`shown_bytes`], but without truncation.
pub(super) fn escaped_bytes(value: &[u8]) -> String {
    str::from_utf8(value).map_or_else(|_| value.escape_ascii().to_string(), escaped)
}

/// Formats a score with the fewest digits that parse back to the same number, or as `inf` or `-inf`.
pub(super) fn score(score: f64) -> String {
    // Unlike `Display`, `Debug` gives very large and very small numbers an exponent.
    format!("{score:?}").trim_end_matches(".0").to_owned()
}

pub(super) fn time(time: SystemTime) -> String {
    humantime::format_rfc3339_millis(time).to_string()
}

/// Returns the whole text with control characters escaped, including line ends.
pub(super) fn escaped(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for letter in text.chars() {
        match letter.is_control() {
            true => shown.extend(letter.escape_default()),
            false => shown.push(letter),
        }
    }
    shown
}

/// Returns an argument or a path as one word of a shell, with quotes if it needs them.
pub(super) fn quoted(text: &str) -> String {
    shlex::try_quote(text).expect("no argument or path has a zero byte").into_owned()
}

/// Returns a count with its noun, such as `1 key` or `2 keys`.
pub(super) fn counted(count: u64, what: &str) -> String {
    format!("{count} {what}{}", if count == 1 { "" } else { "s" })
}

/// Returns a cell in the colour of [`GOOD`], [`WAITING`] or [`BAD`].
pub(super) fn styled(text: impl ToString, style: Style) -> Cell {
    match style.get_fg_color() {
        Some(anstyle::Color::Ansi(color)) => Cell::new(text).fg(Color::AnsiValue(Ansi256Color::from_ansi(color).0)),
        _ => Cell::new(text),
    }
}

/// A table with a header. Each column is as wide as its widest cell, so put texts of unlimited length in the last column.
pub(super) struct Table(comfy_table::Table);

impl Table {
    pub(super) fn new(head: &[&str]) -> Self {
        let mut table = comfy_table::Table::new();
        // The table always has its styles, and `line` removes them if the output can't show them.
        table.load_style(presets::NOTHING).force_no_tty().enforce_styling().style_text_only();
        table.set_header(head.iter().map(|name| Cell::new(name).add_attribute(Attribute::Bold)));
        for column in table.column_iter_mut() {
            column.set_padding((0, 2));
        }
        Self(table)
    }

    pub(super) fn row(&mut self, cells: Vec<Cell>) {
        self.0.add_row(cells);
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.trim_fmt())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_as_wide_as_they_must_be() {
        let mut table = Table::new(&["KEY", "VALUE"]);
        table.row(vec!["é".into(), "any width at all".into()]);
        table.row(vec!["longer".into(), "".into()]);
        let plain = anstream::adapter::strip_str(&table.to_string()).to_string();
        assert_eq!(plain, "KEY     VALUE\né       any width at all\nlonger");
    }

    #[test]
    fn no_text_is_a_command_to_a_terminal() {
        assert_eq!(shown("a\u{1b}[2Jb\nc\u{9b}"), r"a\u{1b}[2Jb\nc\u{9b}");
        assert_eq!(shown(&"é".repeat(200)), format!("{}…", "é".repeat(120)));
    }
}
