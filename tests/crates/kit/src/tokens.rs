//! Client tokens, made with `causeway token`.

use std::fs;
use std::path::Path;

use crate::command::succeed;
use crate::process::causeway;

/// A token and its line for the token file.
pub struct Issued {
    pub token: String,
    pub line: String,
}

/// Runs `causeway token` with these arguments.
pub fn issue(arguments: &[&str]) -> Issued {
    let output = succeed(causeway().arg("token").args(arguments));
    let printed = String::from_utf8(output.stdout).unwrap();
    let (token, line) = printed.trim_end().split_once('\n').unwrap();
    Issued { token: token.to_owned(), line: line.to_owned() }
}

/// Writes a token file that contains exactly these tokens.
pub fn write(path: &Path, issued: &[&Issued]) {
    let lines: Vec<&str> = issued.iter().map(|issued| &*issued.line).collect();
    fs::write(path, lines.join("\n")).unwrap();
}
