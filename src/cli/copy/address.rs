//! Parses Redis URLs as redis-cli and libraries do. No message quotes a URL, because it may contain a password.

use std::path::{Path, PathBuf};
use std::{fmt, fs};

use causeway_storage::backup::{REDIS_FILE_REMEDY, has_redis_name};
use causeway_util::text;
use percent_encoding::percent_decode_str;
use reqwest::Url;

use crate::failure::CliError;

const DEFAULT_HOST: &str = "127.0.0.1";
const DEFAULT_PORT: u16 = 6379;

#[derive(Clone, Default)]
pub(super) struct ServerAddress {
    /// The name of the command-line argument that has this address, for messages: `FROM` for the source, `TO` for the target.
    pub(super) argument: &'static str,
    /// A name or an IP address, without brackets.
    pub(super) host: String,
    pub(super) port: u16,
    pub(super) is_tls: bool,
    pub(super) user: Option<Vec<u8>>,
    pub(super) password: Option<Vec<u8>>,
    pub(super) database: Option<u64>,
    /// A file with the only CAs that are trusted for this server.
    pub(super) ca_file: Option<PathBuf>,
}

impl ServerAddress {
    /// Parses a URL. `argument` is the name of the URL in messages. `password_file` and `ca_file` override the values in the URL.
    pub(super) fn parse(
        argument: &'static str,
        url: &str,
        password_file: Option<&Path>,
        ca_file: Option<&Path>,
    ) -> Result<Self, CliError> {
        let url = text::trim_pasted(url);
        let password = password_file.map(read_password).transpose()?;
        let mut address = Self::from_url(url, password).map_err(|why| match has_redis_name(Path::new(url)) {
            true => CliError::Usage(format!("{argument} {REDIS_FILE_REMEDY}")),
            false => CliError::Usage(format!(
                "{argument} is not a Redis URL: {why} (expected redis://[[USER]:PASSWORD@]HOST[:PORT][/DATABASE] or \
                 rediss://; in a password, write ? as %3F)"
            )),
        })?;
        address.argument = argument;
        address.ca_file = ca_file.map(Path::to_owned).or(address.ca_file);
        if address.ca_file.is_some() && !address.is_tls {
            return Err(CliError::Usage(format!("{address} has a CA file, but no TLS: use rediss://")));
        }
        Ok(address)
    }

    fn from_url(url: &str, password: Option<Vec<u8>>) -> Result<Self, String> {
        let (scheme, rest) = url.split_once("://").unwrap_or_default();
        let is_tls = match &*scheme.to_ascii_lowercase() {
            "redis" | "valkey" => false,
            "rediss" | "valkeys" => true,
            _ => return Err("it does not begin with redis:// or rediss://".into()),
        };
        let mut address = Self { is_tls, password, ..Self::default() };
        let (credentials, server) = split_credentials(rest);
        let (user, password) = match credentials.split_once(':') {
            Some(both) => both,
            None if address.password.is_some() => (credentials, ""),
            // As in redis-cli, credentials without a colon are the password.
            None => ("", credentials),
        };
        address.user = non_empty(percent_decode_str(user).collect());
        address.password = address.password.or_else(|| non_empty(percent_decode_str(password).collect()));

        let default_host = if server.starts_with([':', '/']) { DEFAULT_HOST } else { "" };
        let url = Url::parse(&format!("redis://{default_host}{server}")).map_err(|error| error.to_string())?;
        address.host = url.host_str().ok_or("it has no host")?.trim_matches(['[', ']']).into();
        address.port = url.port().unwrap_or(DEFAULT_PORT);
        address.set_database(url.path().trim_matches('/'))?;
        for (name, value) in url.query_pairs().filter(|(_, value)| !value.is_empty()) {
            address.set_parameter(&name.to_ascii_lowercase(), &value)?;
        }
        Ok(address)
    }

    fn set_parameter(&mut self, name: &str, value: &str) -> Result<(), &'static str> {
        match name {
            "db" | "database" => self.set_database(value)?,
            "username" | "user" if self.user.is_none() => self.user = Some(value.into()),
            "password" if self.password.is_none() => self.password = Some(value.into()),
            "ssl" | "tls" => self.is_tls |= !["false", "no", "0"].contains(&&*value.to_ascii_lowercase()),
            "ssl_ca_certs" => self.ca_file = Some(value.into()),
            "host" | "port" | "path" => return Err("its query names a server"),
            // Other parameters are ignored, because each library has its own for timeouts, pools and the like.
            _ => {}
        }
        Ok(())
    }

    fn set_database(&mut self, text: &str) -> Result<(), &'static str> {
        if text.is_empty() {
            return Ok(());
        }
        let index = text.parse().map_err(|_| "its database is not a number")?;
        match self.database.replace(index) {
            Some(other) if other != index => Err("it names two databases"),
            _ => Ok(()),
        }
    }
}

/// Splits a URL's text into the credentials and the rest, at the last `@` before the query string. redis-cli allows `/`, `?` and
/// `#` in a password. So a `?` begins the query string only if a `=` follows before the next `@`.
fn split_credentials(text: &str) -> (&str, &str) {
    let begins_query = |at: &usize| text[*at..].split('@').next().is_some_and(|piece| piece.contains('='));
    let query = text.match_indices('?').map(|(at, _)| at).find(begins_query).unwrap_or(text.len());
    text[..query].rfind('@').map_or(("", text), |at| (&text[..at], &text[at + 1..]))
}

fn non_empty(bytes: Vec<u8>) -> Option<Vec<u8>> {
    (!bytes.is_empty()).then_some(bytes)
}

fn read_password(path: &Path) -> Result<Vec<u8>, CliError> {
    let bytes = fs::read(path).map_err(CliError::file(path))?;
    let text = text::decode(&bytes).map_err(|why| CliError::Usage(format!("{} {why}", path.display())))?;
    Ok(text.trim().into())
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
            ("redis://old", "old:6379", false, ["", ""], None),
            (" 'REDISS://:p%2Fw@old:6380/' ", "old:6380", true, ["", "p/w"], None),
            ("redis://shop:p@w@[::1]:1/15", "[::1]:1", false, ["shop", "p@w"], Some(15)),
            ("valkeys://pw@10.0.0.1/0", "10.0.0.1:6379", true, ["", "pw"], Some(0)),
            ("redis://:@old", "old:6379", false, ["", ""], None),
            ("\u{feff}redis://:a:b@old\r\n", "old:6379", false, ["", "a:b"], None),
            ("redis://default:@old", "old:6379", false, ["default", ""], None),
            ("redis://a:1/+=?#@old?db=2", "old:6379", false, ["a", "1/+=?#"], Some(2)),
            ("redis://:6380", "127.0.0.1:6380", false, ["", ""], None),
            ("redis:///3?database=3&ssl=False", "127.0.0.1:6379", false, ["", ""], Some(3)),
            ("redis://old?username=a&password=p@w&ssl=true", "old:6379", true, ["a", "p@w"], None),
            ("rediss://:pw@old/?timeout=5s&password=x&tls=0#insecure", "old:6379", true, ["", "pw"], None),
        ];
        for (url, shown, is_tls, credentials, database) in cases {
            let address = ServerAddress::parse("FROM", url, None, None).unwrap();
            assert_eq!((&*address.to_string(), address.is_tls, address.database), (shown, is_tls, database));
            assert_eq!([address.user, address.password], credentials.map(|word| non_empty(word.into())), "{url}");
        }
    }

    #[test]
    fn wrong_url_is_refused_without_its_password() {
        for url in [
            "old:6379",
            "redis://",
            "http://:hush@old",
            "redis://:hush?a=b@old",
            "redis://:hush@old/a",
            "redis://old/1?db=2&password=hush",
            "redis:///?host=old",
        ] {
            let message = ServerAddress::parse("TO", url, None, None).err().unwrap().to_string();
            assert!(message.starts_with("TO is not a Redis URL") && !message.contains("hush"), "{message}");
        }
    }
}
