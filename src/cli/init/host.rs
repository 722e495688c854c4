//! The hosts that the user names.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use causeway_util::text::trim_pasted;
use rustls::pki_types::DnsName;

use crate::output;

/// A host name or IP address that is valid in a certificate. Its text needs no escaping in TOML or inside shell quotes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum SiteHost {
    Name(String),
    Address(IpAddr),
}

impl SiteHost {
    /// Parses arguments, each of which may be a list with commas or white space.
    pub(super) fn parse_all(arguments: &[String]) -> Result<Vec<Self>, String> {
        let is_separator = |letter: char| letter.is_whitespace() || letter == ',';
        let words = arguments.iter().flat_map(|argument| argument.split(is_separator));
        words.map(trim_pasted).filter(|word| !word.is_empty()).map(Self::parse).collect()
    }

    pub(super) fn parse(text: &str) -> Result<Self, String> {
        // A URL may have a password before the host, so messages omit the text before `@`.
        let shown = output::shown(text.rfind('@').map_or(text, |at| &text[at..]));
        let wrong = |remedy| Err(format!("'{shown}' is not a host: {remedy}"));
        let name = text.strip_suffix('.').unwrap_or(text).to_ascii_lowercase();
        match text.trim_matches(['[', ']']).parse::<IpAddr>() {
            Ok(address) if address.is_unspecified() => wrong("use the address by which other machines reach it"),
            Ok(address) => Ok(Self::Address(address)),
            Err(_) if text.contains([':', '@']) => {
                wrong("leave out scheme, user and port; --http-port, --peer-port and --redis-port choose the ports")
            }
            Err(_) if DnsName::try_from(text).is_ok() => Ok(Self::Name(name)),
            Err(_) => wrong("expected a name in ASCII, such as a.example.com, or an IP address"),
        }
    }

    /// Returns the host of `SCHEME://HOST:PORT`.
    pub(super) fn of_url(url: &str) -> Option<Self> {
        let (_, address) = url.split_once("://")?;
        Self::parse(address.rsplit_once(':')?.0).ok()
    }

    pub(super) fn with_port(&self, port: u16) -> String {
        match self {
            Self::Name(name) => format!("{name}:{port}"),
            Self::Address(address) => SocketAddr::new(*address, port).to_string(),
        }
    }

    /// Returns the address at which the node listens. Normally, the node listens on all interfaces, because the host may be behind
    /// a NAT, and have no interface with its public address. A node at a loopback address listens only there, so that several nodes
    /// can use the same port on one machine.
    pub(super) fn listen(&self, port: u16) -> SocketAddr {
        match self {
            Self::Address(address) if address.is_loopback() => (*address, port).into(),
            Self::Name(name) if name == "localhost" => (Ipv4Addr::LOCALHOST, port).into(),
            Self::Address(IpAddr::V6(_)) => (Ipv6Addr::UNSPECIFIED, port).into(),
            Self::Address(IpAddr::V4(_)) | Self::Name(_) => (Ipv4Addr::UNSPECIFIED, port).into(),
        }
    }

    /// Returns the name of the host's folder. The name has no colons, because scp and Docker treat them as separators.
    pub(super) fn folder_name(&self) -> String {
        self.to_string().replace(':', "_")
    }
}

impl fmt::Display for SiteHost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Name(name) => name.fmt(f),
            Self::Address(address) => address.fmt(f),
        }
    }
}
