//! Redis URLs. No message quotes one, because it may contain a password.

use std::path::Path;
use std::{fmt, fs};

use percent_encoding::percent_decode_str;
use reqwest::Url;

use crate::cli::failure::CliError;
use crate::text;

const DEFAULT_PORT: u16 = 6379;

pub(super) struct ServerAddress {
    /// A name or an IP address, without brackets.
    pub(super) host: String,
    pub(super) port: u16,
    pub(super) is_tls: bool,
    /// The arguments of `AUTH`: none, a password, or a user and a password.
    pub(super) credentials: Vec<Vec<u8>>,
    pub(super) database: Option<u64>,
}

impl ServerAddress {
    /// `argument` is the name of the URL in messages.
    pub(super) fn parse(argument: &str, url: &str, password_file: Option<&Path>) -> Result<Self, CliError> {
        let wrong = |why: &str| {
            CliError::Usage(format!(
                "{argument} is not a Redis URL: {why} (expected redis://[[USER]:PASSWORD@]HOST[:PORT][/DATABASE] or \
                 rediss://; in a password, write / ? # as %2F %3F %23)"
            ))
        };
        let url = Url::parse(url.trim().trim_matches(['"', '\''])).map_err(|error| wrong(&error.to_string()))?;
        let is_tls = match url.scheme() {
            "redis" | "valkey" => false,
            "rediss" | "valkeys" => true,
            _ => return Err(wrong("it does not begin with redis:// or rediss://")),
        };
        if url.query().is_some() || url.fragment().is_some() {
            return Err(wrong("it has a query or a fragment"));
        }
        let host = url.host_str().ok_or_else(|| wrong("it has no host"))?.trim_matches(['[', ']']).to_owned();
        let database = Some(url.path().trim_matches('/')).filter(|path| !path.is_empty());
        let database = database.map(str::parse).transpose().map_err(|_| wrong("its path is not a number"))?;
        let decoded = |part: &str| Some(percent_decode_str(part).collect::<Vec<u8>>()).filter(|part| !part.is_empty());
        let password = password_file.map(read_password).transpose()?.or_else(|| url.password().and_then(decoded));
        // Like redis-cli, this takes a lone word before the `@` for the password.
        let credentials = decoded(url.username()).into_iter().chain(password).collect();
        Ok(Self { host, port: url.port().unwrap_or(DEFAULT_PORT), is_tls, credentials, database })
    }
}

fn read_password(path: &Path) -> Result<Vec<u8>, CliError> {
    let bytes = fs::read(path).map_err(CliError::file(path))?;
    let text = text::decode(&bytes).map_err(|why| CliError::Usage(format!("{} {why}", path.display())))?;
    Ok(text.trim_start_matches('\u{feff}').trim().into())
}

impl fmt::Display for ServerAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port, .. } = self;
        if host.contains(':') { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[test]
    fn urls_are_read_as_redis_tools_read_them() {
        let cases = [
            ("redis://old", "old:6379", false, &[][..], None),
            (" 'REDISS://:p%2Fw@old:6380/' ", "old:6380", true, &["p/w"], None),
            ("redis://shop:p@w@[::1]:1/15", "[::1]:1", false, &["shop", "p@w"], Some(15)),
            ("valkeys://pw@10.0.0.1/0", "10.0.0.1:6379", true, &["pw"], Some(0)),
            ("redis://:@old", "old:6379", false, &[], None),
            ("redis://:a:b@old\r\n", "old:6379", false, &["a:b"], None),
        ];
        for (url, shown, is_tls, credentials, database) in cases {
            let address = ServerAddress::parse("FROM", url, None).unwrap();
            assert_eq!((&*address.to_string(), address.is_tls, address.database), (shown, is_tls, database));
            assert_eq!(address.credentials, credentials.iter().map(|word: &&str| word.as_bytes()).collect::<Vec<_>>());
        }
    }

    #[test]
    fn wrong_url_is_refused_without_its_password() {
        for url in
            ["old:6379", "http://:hush@old", "redis://:hush/1@old", "redis://a:1#hush@old", "redis://:hush@old/a"]
        {
            let message = ServerAddress::parse("TO", url, None).err().unwrap().to_string();
            assert!(message.starts_with("TO is not a Redis URL") && !message.contains("hush"), "{message}");
        }
    }
}
