//! `client.env`: a shell script that points the commands at the cluster.

use std::path::Path;

use super::folder::{CA, HostFolder};
use super::host::SiteHost;
use super::{ADMIN_TOKEN, shell_word};
use crate::failure::CliError;

const ASSIGNMENT: &str = "CAUSEWAY_NODE=";

pub(super) fn new(dir: &Path, members: &[HostFolder]) -> Result<String, CliError> {
    let dir = std::path::absolute(dir).map_err(CliError::file(dir))?;
    let ca = shell_word(&dir.join(CA))?;
    let token = shell_word(&dir.join(ADMIN_TOKEN))?;
    Ok(changed(&format!("export CAUSEWAY_TLS_CA_FILE={ca}\nexport CAUSEWAY_TOKEN_FILE={token}\n"), &[], &[], members))
}

/// Returns the script with an updated `CAUSEWAY_NODE` as its last line: without the `leaving` hosts, and with the `joining` ones. The
/// other lines and URLs that the user has written stay.
pub(super) fn changed(script: &str, leaving: &[SiteHost], staying: &[HostFolder], joining: &[HostFolder]) -> String {
    let mut text = String::new();
    let mut urls = Vec::new();
    let mut rest = script;
    while let Some(line) = rest.lines().next() {
        match after_assignment(rest).map(first_word) {
            Some((list, after)) => {
                let items = list.split([',', '\\']).map(str::trim);
                // An assignment may append to the variable's old value, so skip references to the variable itself.
                let added = items.filter(|url| !matches!(*url, "" | "$CAUSEWAY_NODE" | "${CAUSEWAY_NODE}"));
                urls.extend(added.map(str::to_owned));
                if let Some(next_command) = after.trim_start_matches([' ', '\t']).strip_prefix(';') {
                    rest = next_command.trim_start();
                    continue;
                }
                rest = after;
            }
            None => text.extend([line, "\n"]),
        }
        rest = rest.split_once('\n').map_or("", |(_, later_lines)| later_lines);
    }
    urls.retain(|url| SiteHost::of_url(url).is_none_or(|host| !leaving.contains(&host)));
    if urls.is_empty() {
        urls.extend(staying.iter().map(HostFolder::client_url));
    }
    urls.extend(joining.iter().map(HostFolder::client_url));
    format!("{text}export {ASSIGNMENT}\"{}\"\n", urls.join(","))
}

/// Returns the text after `CAUSEWAY_NODE=`, if the script begins with that assignment.
fn after_assignment(script: &str) -> Option<&str> {
    const BLANKS: [char; 2] = [' ', '\t'];
    let command = script.trim_start_matches(BLANKS);
    command.strip_prefix("export").unwrap_or(command).trim_start_matches(BLANKS).strip_prefix(ASSIGNMENT)
}

/// Returns the first shell word without its quotes, and the rest of the text. In quotes or after a backslash, the word may contain
/// spaces and line breaks.
///
/// `shlex` can't do this: it treats `;` as a part of the word, and does not report where the word ends.
fn first_word(text: &str) -> (String, &str) {
    let mut word = String::new();
    let mut rest = text;
    while let Some(next) = rest.chars().next() {
        if (next == ';' || next.is_whitespace()) && !word.ends_with('\\') {
            break;
        }
        let (first, after) = rest.split_at(next.len_utf8());
        let piece;
        (piece, rest) = match next {
            '"' | '\'' => after.split_once(next).unwrap_or(("", after)),
            _ => (first, after),
        };
        word.push_str(piece);
    }
    (word, rest)
}
