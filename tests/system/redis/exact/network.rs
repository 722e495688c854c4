//! The links between the nodes in a network namespace, and how the packet filter damages them.
//!
//! A *link* carries the calls of one node to another. Each node runs in a Unix group of its own, by which the filter knows
//! the caller. So a rule holds for any address by which a node learns of a peer, and never for the test's clients.

use std::process::Command;

use causeway_testkit::{Run, succeed, until};
use itertools::iproduct;

#[derive(Clone, Copy, Debug)]
pub(super) enum Damage {
    /// All packets vanish.
    Silence,
    /// Each packet resets its connection.
    Resets,
    /// A third of the packets vanish.
    Loss,
    /// Heartbeats pass, but values of [`LARGE_BYTES`] don't.
    LargePacketLoss,
}

pub(super) const LARGE_BYTES: usize = 1_500;

pub(super) fn http_port(id: u32) -> u16 {
    7_000 + id as u16
}

pub(super) fn redis_port(id: u32) -> u16 {
    8_000 + id as u16
}

pub(super) fn redis_ports(ids: &[u32]) -> Vec<u16> {
    ids.iter().copied().map(redis_port).collect()
}

fn unix_group(id: u32) -> u32 {
    60_000 + id
}

/// Returns the command under which a node must run.
pub(super) fn wrapper(id: u32) -> Vec<String> {
    ["setpriv", "--clear-groups", "--regid", &unix_group(id).to_string()].map(str::to_owned).into()
}

/// Returns the links between two sets of nodes, in both directions.
pub(super) fn links_between(one: &[u32], other: &[u32]) -> Vec<(u32, u32)> {
    iproduct!(one, other).filter(|(one, other)| one != other).flat_map(|(a, b)| [(*a, *b), (*b, *a)]).collect()
}

/// Damages all these links at once, and waits until that has hit a packet.
pub(super) async fn damage(links: &[(u32, u32)], damage: Damage) {
    let action = match damage {
        Damage::Silence => "-j DROP".to_owned(),
        Damage::Resets => "-j REJECT --reject-with tcp-reset".to_owned(),
        Damage::Loss => "-m statistic --mode random --probability 0.33 -j DROP".to_owned(),
        Damage::LargePacketLoss => format!("-m length --length {LARGE_BYTES}: -j DROP"),
    };
    let mut rules = String::from("*filter\n");
    for (from, to) in links {
        let (group, port) = (unix_group(*from), http_port(*to));
        rules += &format!("-A OUTPUT -p tcp --dport {port} -m owner --gid-owner {group} {action}\n");
    }
    let mut restore = Command::new("iptables-restore");
    restore.arg("--noflush");
    Run::of(restore, format!("{rules}COMMIT\n").as_bytes()).printed();
    until(async || has_hit_a_packet().then_some(()), async || format!("no packet has taken {links:?}")).await;
}

fn has_hit_a_packet() -> bool {
    let listed = succeed(Command::new("iptables").args(["-L", "OUTPUT", "--verbose", "--numeric", "--exact"]));
    let packets = |rule: &str| rule.split_whitespace().next()?.parse::<u64>().ok();
    String::from_utf8(listed.stdout).unwrap().lines().filter_map(packets).any(|packets| packets > 0)
}
