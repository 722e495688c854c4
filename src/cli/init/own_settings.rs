//! The per-host settings of `config.template`: addresses and paths. A new host inherits the edits that the operator has made for
//! all existing hosts, so that it does not open a port that the operator has moved or closed.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use clap::{Args, value_parser};
use itertools::Itertools;

use super::folder::{CA, CERTIFICATE, HostFolder, KEY, SECRET, TOKENS};
use super::host::SiteHost;

pub(super) const CLIENT_PORT: u16 = 8000;
pub(super) const PEER_PORT: u16 = 7000;
const REDIS_PORT: u16 = 6379;

/// The ports of a node.
#[derive(Clone, Copy, Debug, Args)]
pub(super) struct NodePorts {
    /// The port for HTTP and the console, at each host
    #[arg(long = "http-port", value_name = "PORT", default_value_t = CLIENT_PORT, value_parser = value_parser!(u16).range(1..), conflicts_with = "action")]
    pub(super) http: u16,
    /// The port for the other nodes
    #[arg(long = "peer-port", value_name = "PORT", default_value_t = PEER_PORT, value_parser = value_parser!(u16).range(1..), conflicts_with = "action")]
    pub(super) peers: u16,
    /// The port for the Redis protocol
    #[arg(long = "redis-port", value_name = "PORT", default_value_t = REDIS_PORT, value_parser = value_parser!(u16).range(1..), conflicts_with = "action")]
    pub(super) redis: u16,
}

const USUAL_PORTS: NodePorts = NodePorts { http: CLIENT_PORT, peers: PEER_PORT, redis: REDIS_PORT };

/// The values of the per-host settings (addresses and paths), by name. A setting that the user has deleted has no entry.
pub(super) type OwnSettings = BTreeMap<String, String>;

fn defaults(host: &SiteHost) -> OwnSettings {
    with_ports(host, USUAL_PORTS)
}

pub(super) fn with_ports(host: &SiteHost, ports: NodePorts) -> OwnSettings {
    let settings = [
        ("peer_listen", host.listen(ports.peers).to_string()),
        ("listen", host.listen(ports.http).to_string()),
        ("redis_listen", host.listen(ports.redis).to_string()),
        ("redis_advertise", host.with_port(ports.redis)),
        ("data_dir", "data".to_owned()),
        ("secret_file", SECRET.to_owned()),
        ("tokens_file", TOKENS.to_owned()),
        ("tls_cert_file", CERTIFICATE.to_owned()),
        ("tls_key_file", KEY.to_owned()),
        ("tls_ca_file", CA.to_owned()),
    ];
    settings.into_iter().map(|(key, value)| (key.to_owned(), value)).collect()
}

/// Derives the settings of a new host from those of the members. If the members suggest no single value for a setting, the
/// setting keeps its default, and its name is added to `unclear`.
pub(super) fn like_members(host: &SiteHost, members: &[HostFolder], unclear: &mut BTreeSet<String>) -> OwnSettings {
    let mut settings = defaults(host);
    settings.retain(|key, value| {
        match members.iter().map(|member| suggestion(key, member, host)).all_equal_value() {
            Ok(SuggestedValue::Deleted) => return false,
            Ok(SuggestedValue::Text(text)) => *value = text,
            _ if members.is_empty() => {}
            _ => _ = unclear.insert(key.clone()),
        }
        true
    });
    settings
}

#[derive(PartialEq)]
enum SuggestedValue {
    Text(String),
    Deleted,
    /// The member's value, such as a custom address or path, works only at that member. So no value for a new host follows from it.
    Unknown,
}

/// Derives the new `host`'s value for the setting `key` from one existing member's value. For example, if the member uses its
/// default address with another port, the new host gets its own default address with that port.
fn suggestion(key: &str, member: &HostFolder, host: &SiteHost) -> SuggestedValue {
    let Some(value) = member.settings.own.get(key) else { return SuggestedValue::Deleted };
    let old_default = &defaults(&member.host)[key];
    let new_default = &defaults(host)[key];
    let Some(((address, _), port)) = value.rsplit_once(':').zip(port_of(value)) else {
        // The value has no port, so it is a path. A new host's folder has its files under the default names, so a custom path would
        // not work there. The exception is `data_dir`, whose custom value the new host inherits.
        let fits = key == "data_dir" || value == old_default;
        return if fits { SuggestedValue::Text(value.clone()) } else { SuggestedValue::Unknown };
    };
    let is_on_every_host = |address: IpAddr| address.is_loopback() || address.is_unspecified();
    if *value == with_port(old_default, port) {
        SuggestedValue::Text(with_port(new_default, port))
    } else if address.trim_matches(['[', ']']).parse().is_ok_and(is_on_every_host) {
        SuggestedValue::Text(value.clone())
    } else if *value == member.host.with_port(port) && (key == "peer_listen" || matches!(host, SiteHost::Address(_))) {
        SuggestedValue::Text(host.with_port(port))
    } else {
        SuggestedValue::Unknown
    }
}

pub(super) fn port_of(address: &str) -> Option<u16> {
    address.rsplit_once(':')?.1.parse().ok()
}

fn with_port(address: &str, port: u16) -> String {
    format!("{}:{port}", address.rsplit_once(':').map_or(address, |(host, _)| host))
}
