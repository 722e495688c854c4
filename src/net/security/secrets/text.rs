//! Decodes files with secrets and certificates as editors and scripts save them, also with the line breaks of a JSON
//! string.

use std::borrow::Cow;

use causeway_util::text;

use super::SecretsError;

/// Returns the text of a file. UTF-8's byte order mark stays, since it is part of a secret (see
/// [`crate::security::auth`]).
pub(super) fn decode(bytes: &[u8]) -> Result<String, SecretsError> {
    text::decode(bytes).map(Cow::into_owned).map_err(|_| SecretsError::NotText)
}

/// Returns PEM without indentation and quotes, and with line breaks where a JSON string has `\n`: no section contains
/// any of these characters. The text around the sections may be in any encoding.
pub fn pem(bytes: &[u8]) -> String {
    let text = decode(bytes).unwrap_or_else(|_| String::from_utf8_lossy(bytes).into_owned());
    let text = text.replace("\\r", "").replace("\\n", "\n");
    let around = |c: char| c.is_whitespace() || "\u{feff}\"',".contains(c);
    text.lines().map(|line| line.trim_matches(around)).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pem_out_of_json_and_yaml_is_pem() {
        let clean = "-----BEGIN X-----\nAAAA\n-----END X-----\n";
        for saved in [
            clean.to_owned(),
            clean.replace('\n', "\r\n"),
            clean.lines().map(|line| format!("    {line}\n")).collect(),
            format!("\"{}\"", clean.replace('\n', "\\n")),
            format!("'{clean}',"),
            format!("\u{feff}{clean}"),
        ] {
            assert_eq!(pem(saved.as_bytes()).trim_end(), clean.trim_end(), "{saved}");
        }
    }
}
