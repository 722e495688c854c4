//! Parsers for the values of settings. The error of each parser describes the valid values.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::str::FromStr;

use bytesize::ByteSize;
use causeway_protocol::types::EventFlags;
use ipnet::IpNet;

use super::{LogStyle, PeerListen};

/// The length limit for the name of a cluster, and for a master name that Sentinel clients ask for.
const MAX_NAME_BYTES: usize = 64;

/// Parses digits without leading zeros: a user who writes `007` may not mean 7.
pub(super) fn number<T: FromStr + ToString>(text: &str) -> Option<T> {
    text.parse().ok().filter(|number: &T| number.to_string() == text)
}

/// Parses a number of bytes. `Mi` and `MiB` are powers of 1,024, `M` and `MB` of 1,000.
pub(super) fn size(text: &str) -> Option<u64> {
    if has_unit(text) { text.parse().ok().map(|ByteSize(bytes)| bytes) } else { number(text) }
}

pub(super) fn has_unit(size: &str) -> bool {
    size.ends_with(|last: char| last.is_ascii_alphabetic())
}

type ParseResult<T> = Result<T, String>;

pub(super) fn name(text: &str) -> ParseResult<String> {
    let fits = (1..=MAX_NAME_BYTES).contains(&text.len());
    let plain = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
    let expected = || format!("1 to {MAX_NAME_BYTES} letters, digits, '.', '_' or '-'");
    if fits && plain { Ok(text.to_owned()) } else { Err(expected()) }
}

pub(super) fn traces_url(text: &str) -> ParseResult<String> {
    let web = text.starts_with("http://") || text.starts_with("https://");
    let expected = || "an http:// or https:// address with {trace_id} in it".to_owned();
    if web && text.contains("{trace_id}") { Ok(text.to_owned()) } else { Err(expected()) }
}

pub(super) fn address(text: &str) -> ParseResult<SocketAddr> {
    text.parse().map_err(|_| "an IP address and a port, such as 127.0.0.1:8000 or [::]:8000".to_owned())
}

/// Parses a port, and returns it with the loopback address, which other machines can't reach.
pub(super) fn port_argument(text: &str) -> ParseResult<SocketAddr> {
    let expected = || "a port from 1 to 65535".to_owned();
    port_number(text).map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, port))).ok_or_else(expected)
}

pub(super) fn peer_listen(text: &str) -> ParseResult<PeerListen> {
    if let Ok(address) = text.parse() {
        return Ok(PeerListen::Address { address, subnet: None });
    }
    let name = name_and_port(text).map(|(host, port)| PeerListen::Name { host, port });
    name.ok_or_else(|| "ADDRESS:PORT or NAME:PORT, such as 0.0.0.0:7000 or node0.replication:7000".to_owned())
}

/// Parses a host and a port that clients can connect to.
pub(super) fn client_address(text: &str) -> ParseResult<(String, u16)> {
    let address =
        text.parse::<SocketAddr>().ok().filter(|address| !address.ip().is_unspecified() && address.port() != 0);
    let host_and_port =
        address.map(|address| (address.ip().to_string(), address.port())).or_else(|| name_and_port(text));
    host_and_port.ok_or_else(|| {
        "NAME:PORT or ADDRESS:PORT as clients use it, such as node0.example:6379; not 0.0.0.0".to_owned()
    })
}

fn name_and_port(text: &str) -> Option<(String, u16)> {
    let (host, port) = text.rsplit_once(':')?;
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || b".-_".contains(&byte);
    // A host of only digits and dots is a mistyped address.
    let named = host.bytes().all(plain) && host.bytes().any(|byte| byte.is_ascii_alphabetic());
    Some((host.to_owned(), port_number(port)?)).filter(|_| named)
}

/// Parses a port number. Rejects 0, because clients can't connect to that port.
pub(super) fn port_number(text: &str) -> Option<u16> {
    number(text).filter(|port| *port != 0)
}

pub(super) fn subnet(text: &str) -> ParseResult<IpNet> {
    text.parse().map_err(|_| "a range of addresses, such as 172.31.0.0/16 or fd00::/8".to_owned())
}

pub(super) fn path(text: &str) -> ParseResult<PathBuf> {
    Ok(PathBuf::from(text))
}

/// Parses the setting `resolve`. Returns true for `newest`, and false for `arrival`.
pub(super) fn resolve(text: &str) -> ParseResult<bool> {
    match text.to_ascii_lowercase().as_str() {
        "arrival" => Ok(false),
        "newest" => Ok(true),
        _ => Err("arrival or newest".to_owned()),
    }
}

pub(super) fn event_flags(text: &str) -> ParseResult<EventFlags> {
    EventFlags::parse(text.as_bytes()).ok_or_else(|| format!("some of the letters {}", EventFlags::VALID_LETTERS))
}

pub(super) fn log_format(text: &str) -> ParseResult<LogStyle> {
    match text.to_ascii_lowercase().as_str() {
        "short" => Ok(LogStyle::Short),
        "pretty" => Ok(LogStyle::Pretty),
        "json" => Ok(LogStyle::Json),
        _ => Err("short, pretty or json".to_owned()),
    }
}
