//! The configured lists: the nodes of the cluster, removed nodes, and this node's host names.

use std::collections::BTreeSet;

use causeway_protocol::causality::NodeId;
use http::Uri;

use super::PeerListen;
use super::layers::MergedValues;
use super::parse::{number, port_number};
use super::protection::TlsSettings;

/// The most nodes that a list may have.
pub(crate) const MAX_MEMBERS: usize = 100;

/// The most nodes that may be named as removed.
const MAX_REMOVED: usize = 1_000;

const EXPECTED_LIST: &str = "all nodes, including this one, such as 0=http://node0:8000,1=http://node1:8000";
const EXPECTED_HOSTS: &str =
    "names without a port, such as kv.example.com, or .example.com for all its subdomains, or * for any name";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerAddress {
    /// The node's id; `None` if only its port is configured.
    pub id: Option<NodeId>,
    /// `http://HOST:PORT`, or `https://HOST:PORT`.
    pub url: String,
}

/// Returns all configured nodes except this one. Returns `None` after recording a problem.
pub(super) fn take(
    values: &mut MergedValues,
    own: Option<NodeId>,
    own_port: Option<u16>,
    tls: Option<&TlsSettings>,
) -> Option<Vec<PeerAddress>> {
    let peers = if values.has_arguments { take_ports(values, own_port, tls)? } else { take_urls(values, own)? };
    if tls.is_some_and(|(files, _)| files.authorities.is_none())
        && peers.iter().any(|peer| peer.url.starts_with("https:"))
    {
        return values
            .invalid("peers", "that CAUSEWAY_TLS_CA_FILE is set, too: the node needs it to verify peers at https://");
    }
    if peers.len() >= MAX_MEMBERS {
        return values.invalid("peers", &format!("at most {MAX_MEMBERS} nodes"));
    }
    if !peers.is_empty()
        && let Some(tls) = tls
        && let Some(url) = own.and_then(|own| url_of(values, own))
    {
        values.warnings.extend(tls_mismatch(&url, tls));
    }
    Some(peers)
}

/// Returns a warning if this node's TLS settings don't match its own URL, so that peers can't reach it there. This is not an error: a
/// proxy may add or terminate TLS, and the peers may list the node with another URL.
fn tls_mismatch(own: &Uri, (_, material): &TlsSettings) -> Option<String> {
    let is_https = own.scheme_str() == Some("https");
    let why = match (&material.identity, is_https) {
        (None, false) => return None,
        (None, true) => "it has no certificate: set CAUSEWAY_TLS_CERT_FILE, unless a proxy terminates TLS".to_owned(),
        (Some(_), false) => {
            "with CAUSEWAY_TLS_CERT_FILE it speaks only TLS: write https:// in CAUSEWAY_PEERS on all nodes".to_owned()
        }
        (Some(identity), true) => format!("its certificate {}", identity.name_fault(own.host()?)?),
    };
    Some(format!("peers can't reach this node at {own}, because {why}"))
}

fn take_urls(values: &mut MergedValues, own: Option<NodeId>) -> Option<Vec<PeerAddress>> {
    let mut members: Vec<PeerAddress> = Vec::new();
    let items = values.list("peers", EXPECTED_LIST)?;
    values.check_each("peers", &items, |item| {
        let member = parse_member(item).ok_or("ID=http://HOST:PORT, or https://")?;
        if members.iter().any(|other| other.id == member.id) {
            return Err("each id once");
        }
        if members.iter().any(|other| address(&other.url) == address(&member.url)) {
            return Err("each address once");
        }
        members.push(member);
        Ok(())
    })?;
    let others = members.iter().filter(|member| member.id != own).cloned().collect::<Vec<_>>();
    match own {
        Some(own) if others.len() == members.len() => {
            values.invalid("peers", &format!("an entry for this node's id, {own}: all nodes use the same list"))
        }
        _ => Some(others),
    }
}

fn url_of(values: &mut MergedValues, id: NodeId) -> Option<Uri> {
    if values.has_arguments {
        return None;
    }
    let members = values.optional_list("peers", EXPECTED_LIST)?;
    let own = members.iter().filter_map(|item| parse_member(item)).find(|member| member.id == Some(id))?;
    own.url.parse().ok()
}

/// Returns the ids of removed nodes, or `None` after recording a problem.
pub(super) fn take_removed(
    values: &mut MergedValues,
    own: Option<NodeId>,
    peers: Option<&[PeerAddress]>,
) -> Option<BTreeSet<NodeId>> {
    let mut removed = BTreeSet::new();
    let is_listed = |id| peers.is_some_and(|peers| peers.iter().any(|peer| peer.id == Some(id)));
    let items = values.optional_list("removed", "ids of nodes, such as 3,4")?;
    let checked = values.check_each("removed", &items, |item| match number(item).map(NodeId) {
        None => Err("ids of nodes, such as 3,4"),
        Some(id) if own == Some(id) => Err("ids of other nodes, not this node's own id"),
        Some(id) if is_listed(id) => Err("ids that CAUSEWAY_PEERS does not have"),
        Some(id) => removed.insert(id).then_some(()).ok_or("each id once"),
    });
    if removed.len() > MAX_REMOVED {
        return values.invalid("removed", &format!("at most {MAX_REMOVED} ids"));
    }
    checked.map(|()| removed)
}

fn parse_member(text: &str) -> Option<PeerAddress> {
    let (id, url) = text.split_once('=')?;
    let id = NodeId(number(id)?);
    let uri: Uri = url.parse().ok()?;
    let scheme = uri.scheme_str().filter(|scheme| ["http", "https"].contains(scheme))?;
    let plain = uri.path() == "/" && uri.query().is_none();
    let authority = uri.authority().filter(|authority| plain && !authority.as_str().contains('@'))?;
    let port = port_number(authority.port()?.as_str())?;
    let host = authority.host();
    (!host.is_empty()).then(|| PeerAddress { id: Some(id), url: format!("{scheme}://{host}:{port}") })
}

fn address(url: &str) -> Option<&str> {
    url.split_once("://").map(|(_, address)| address)
}

/// Returns the nodes at `PEER_PORTS` on this machine, without this node itself.
fn take_ports(values: &mut MergedValues, own_port: Option<u16>, tls: Option<&TlsSettings>) -> Option<Vec<PeerAddress>> {
    let mut ports = BTreeSet::new();
    let items = values.list("peers", "ports, such as 8000,8001")?;
    values.check_each("peers", &items, |item| {
        let port = port_number(item).ok_or("ports from 1 to 65535, such as 8000,8001")?;
        ports.insert(port).then_some(()).ok_or("each port once")
    })?;
    let own_port = own_port?;
    if !ports.remove(&own_port) {
        values.warnings.push(format!("PEER_PORTS lacks this node's own port {own_port}; the node adds it"));
    }
    Some(ports.into_iter().map(|port| PeerAddress { id: None, url: local_url(port, tls) }).collect())
}

/// Returns the URL of the node at a port in `PEER_PORTS`. That list does not say `http` or `https`, so assume that the other nodes
/// on this machine use TLS if this node does.
fn local_url(port: u16, tls: Option<&TlsSettings>) -> String {
    let scheme = if tls.is_some_and(|(files, _)| files.identity.is_some()) { "https" } else { "http" };
    format!("{scheme}://127.0.0.1:{port}")
}

pub(super) fn own_url(
    values: &mut MergedValues,
    own: Option<NodeId>,
    own_port: Option<u16>,
    tls: Option<&TlsSettings>,
) -> Option<String> {
    if values.has_arguments {
        return Some(local_url(own_port?, tls));
    }
    Some(url_of(values, own?)?.to_string().trim_end_matches('/').to_owned())
}

/// Returns the configured host names, and the node's own names in `CAUSEWAY_PEER_LISTEN` and `CAUSEWAY_PEERS`. Returns
/// `None` after recording a problem.
pub(super) fn take_hosts(
    values: &mut MergedValues,
    own: Option<NodeId>,
    peer_listen: Option<&PeerListen>,
) -> Option<Vec<String>> {
    let mut hosts = values.optional_list("hosts", EXPECTED_HOSTS)?;
    values.check_each("hosts", &hosts, |host| is_name(host).then_some(()).ok_or(EXPECTED_HOSTS))?;
    if let Some(PeerListen::Name { host, .. }) = peer_listen {
        hosts.push(host.clone());
    }
    let own_url = own.and_then(|own| url_of(values, own));
    hosts.extend(own_url.as_ref().and_then(Uri::host).map(str::to_owned));
    Some(hosts)
}

fn is_name(text: &str) -> bool {
    let name = text.strip_prefix('.').unwrap_or(text);
    let plain = |label: &str| {
        !label.is_empty() && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    };
    text == "*" || name.split('.').all(plain)
}
