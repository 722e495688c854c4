//! The host names that a node accepts in requests.

use causeway_protocol::causality::NodeId;

use super::layers::MergedValues;
use super::{PeerListen, peers};

const EXPECTED: &str =
    "names without a port, such as kv.example.com, or .example.com for all its subdomains, or * for any name";

/// Returns the configured names, and the node's own names in `CAUSEWAY_PEER_LISTEN` and `CAUSEWAY_PEERS`. Returns
/// `None` after recording a problem.
pub(super) fn take(
    values: &mut MergedValues,
    own: Option<NodeId>,
    peer_listen: Option<&PeerListen>,
) -> Option<Vec<String>> {
    let mut hosts = values.optional_list("hosts", EXPECTED)?;
    values.check_each("hosts", &hosts, |host| is_name(host).then_some(()).ok_or(EXPECTED))?;
    if let Some(PeerListen::Name { host, .. }) = peer_listen {
        hosts.push(host.clone());
    }
    hosts.extend(own.and_then(|own| peers::host_of(values, own)));
    Some(hosts)
}

fn is_name(text: &str) -> bool {
    let name = text.strip_prefix('.').unwrap_or(text);
    let plain = |label: &str| {
        !label.is_empty() && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    };
    text == "*" || name.split('.').all(plain)
}
