//! The hash slots that each side owns. A shard, or a master of a Redis Cluster, owns some slots; any other server counts as owning
//! all. A copy covers only the slots that both sides own.

use std::collections::BTreeSet;
use std::fmt;
use std::ops::RangeInclusive;
use std::sync::Arc;

use causeway_net::shards::{ALL_SLOTS, slot_of};

use super::info::ServerInfo;
use super::side::CopySide;
use crate::failure::CliError;
use crate::output;

/// Ranges of slots in ascending order, with gaps between them. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SlotSet(Arc<[RangeInclusive<u16>]>);

impl SlotSet {
    pub(super) fn all() -> Self {
        Self([ALL_SLOTS].into())
    }

    /// Parses single slots, and ranges such as `0-8191`.
    fn of_words<'a>(words: impl IntoIterator<Item = &'a str>) -> Option<Self> {
        let range = |word: &str| {
            let (first, last) = word.split_once('-').unwrap_or((word, word));
            let (first, last) = (first.trim().parse().ok()?, last.trim().parse().ok()?);
            (first <= last && ALL_SLOTS.contains(&last)).then_some(first..=last)
        };
        Some(words.into_iter().map(range).collect::<Option<Vec<_>>>()?.into_iter().flatten().collect())
    }

    pub(super) fn of_argument(text: &str) -> Result<Self, &'static str> {
        Self::of_words(text.split(',')).ok_or("expected ranges of slots within 0-16383, such as 0-99,200-299")
    }

    pub(super) fn to_argument(&self) -> String {
        Vec::from_iter(self.0.iter().map(|range| format!("{}-{}", range.start(), range.end()))).join(",")
    }

    pub(super) fn is_all(&self) -> bool {
        *self.0 == [ALL_SLOTS]
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = u16> {
        self.0.iter().cloned().flatten()
    }

    pub(super) fn has(&self, slot: u16) -> bool {
        self.0.get(self.0.partition_point(|range| *range.end() < slot)).is_some_and(|range| range.contains(&slot))
    }

    pub(super) fn has_key(&self, name: &[u8]) -> bool {
        self.is_all() || self.has(slot_of(name))
    }

    pub(super) fn common(&self, other: &Self) -> Self {
        self.iter().filter(|slot| other.has(*slot)).collect()
    }

    /// Fails if the slots that a side owns `now` differ from these. `side` is `FROM` or `TO`.
    pub(super) fn require_same(&self, side: &str, now: &Self) -> Result<(), CliError> {
        if self == now {
            return Ok(());
        }
        Err(CliError::Negative(format!(
            "{side} had {self}, and now has {now}, so TO may lack keys: make all copies again, with the commands that --pairs prints"
        )))
    }
}

impl FromIterator<u16> for SlotSet {
    fn from_iter<I: IntoIterator<Item = u16>>(slots: I) -> Self {
        let mut ranges = Vec::<RangeInclusive<u16>>::new();
        for slot in BTreeSet::from_iter(slots) {
            match ranges.last_mut() {
                Some(last) if last.end() + 1 == slot => *last = *last.start()..=slot,
                _ => ranges.push(slot..=slot),
            }
        }
        Self(ranges.into())
    }
}

impl fmt::Display for SlotSet {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_empty() { write!(to, "no slots") } else { write!(to, "the slots {}", self.to_argument()) }
    }
}

/// A line of `CLUSTER NODES`.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ClusterMember {
    /// The member's host name or IP address. Empty if the line describes a server that does not know its own address.
    pub(super) host: String,
    pub(super) port: u16,
    pub(super) slots: SlotSet,
    /// Whether the line describes the server that has replied to `CLUSTER NODES`.
    pub(super) is_myself: bool,
    /// Whether the server is migrating or importing a slot.
    is_moving: bool,
}

impl ClusterMember {
    fn parse(line: &str) -> Option<Self> {
        let words = Vec::from_iter(line.split_whitespace());
        let [_id, address, flags, _master, _ping, _pong, _epoch, _link, ref slots @ ..] = words[..] else {
            return None;
        };
        let (address, names) = address.split_once(',').unwrap_or((address, ""));
        let (ip, port) = address.split('@').next()?.rsplit_once(':')?;
        // Prefer the announced host name, because a TLS certificate is more likely to list that name than the IP address.
        let host = names.split(',').next().filter(|name| !name.is_empty()).unwrap_or(ip);
        let (moving, owned): (Vec<&str>, Vec<&str>) = slots.iter().partition(|word| word.starts_with('['));
        Some(Self {
            host: host.to_owned(),
            port: port.parse().ok()?,
            slots: SlotSet::of_words(owned)?,
            is_myself: flags.split(',').any(|flag| flag == "myself"),
            is_moving: !moving.is_empty(),
        })
    }
}

/// What a server reports about its slots.
pub(super) enum SlotMap {
    /// The server is neither a shard nor a part of a Redis Cluster.
    None,
    /// The server rejects `CLUSTER NODES`.
    Hidden,
    Members(Vec<ClusterMember>),
}

impl SlotMap {
    pub(super) async fn of(server: &mut CopySide, info: &ServerInfo) -> Result<Self, CliError> {
        if !info.has("cluster_enabled", "1") {
            return Ok(Self::None);
        }
        let Ok(reply) = server.try_command(&[b"CLUSTER", b"NODES"]).await? else { return Ok(Self::Hidden) };
        let members: Option<Vec<_>> =
            String::from_utf8_lossy(&reply.concat()).lines().map(ClusterMember::parse).collect();
        let name = server.name();
        let members = members.filter(|members| members.iter().any(|member| member.is_myself));
        let members = members.ok_or_else(|| CliError::Failed(format!("can't read the CLUSTER NODES of {name}")))?;
        if members.iter().any(|member| member.is_moving) {
            return Err(CliError::Negative(format!("{name} is migrating slots: copy again when that has ended")));
        }
        Ok(Self::Members(members))
    }

    /// Returns the slots that the server owns. Returns all slots if it has no slot map, or hides it. Assuming all slots is safe for
    /// a server that hides its map, because its scans return only its own keys, and it rejects all other keys.
    pub(super) fn own(&self) -> SlotSet {
        let Self::Members(members) = self else { return SlotSet::all() };
        members.iter().filter(|member| member.is_myself).flat_map(|member| member.slots.iter()).collect()
    }
}

/// The slots of both sides.
#[derive(Clone)]
pub(super) struct CopySlots {
    pub(super) source: SlotSet,
    pub(super) target: SlotSet,
    pub(super) common: SlotSet,
}

impl CopySlots {
    pub(super) fn new(source: &SlotMap, target: &SlotMap) -> Self {
        let [source, target] = [source, target].map(SlotMap::own);
        Self { common: source.common(&target), source, target }
    }

    /// Fails if the source and the target have no slot in common, or if `expected` is given and differs from the common slots.
    pub(super) fn require_common(&self, expected: Option<&SlotSet>) -> Result<(), CliError> {
        let Self { source, target, common } = self;
        let problem = match expected {
            Some(expected) if expected != common => {
                format!("but --slots names {expected}: check where both addresses lead, and run --pairs again")
            }
            _ if common.is_empty() => "so no key is common: --pairs prints the copies between all masters".to_owned(),
            _ => return Ok(()),
        };
        Err(CliError::Usage(format!("FROM has {source} and TO has {target}, {problem}")))
    }

    /// Asks the source and the target for their slots again, and fails if the slots of either have changed.
    pub(super) async fn check(&self, source: &mut CopySide, target: &mut CopySide) -> Result<(), CliError> {
        for (slots, side) in [(&self.source, source), (&self.target, target)] {
            let info = ServerInfo::of(side).await?;
            let now = SlotMap::of(side, &info).await?.own();
            slots.require_same(side.name(), &now)?;
        }
        Ok(())
    }
}

/// Tells the user if this copy covers only some slots. Keys in the other slots are not reported as left out, because other runs of
/// the command copy them: the user runs it once for each pair of a source master and a target master.
pub(super) fn mention_other_pairs(source: &SlotMap, slots: &CopySlots) {
    match source {
        SlotMap::Hidden => {
            output::note("FROM has only its own part of a Redis Cluster: copy from each other master, too");
        }
        _ if slots.common.is_all() => {}
        _ => output::note(format_args!(
            "this copy covers only {}; --pairs prints the copies for all slots",
            slots.common
        )),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[test]
    fn lines_of_cluster_nodes_are_read() {
        let parse = |address: &str, rest: &str| ClusterMember::parse(&format!("id {address} {rest}")).unwrap();
        let master = parse("10.0.0.1:7000@17000", "myself,master - 0 0 1 connected 9 0-5 6 [7-<-other]");
        assert_eq!((&*master.host, master.port, master.is_myself, master.is_moving), ("10.0.0.1", 7000, true, true));
        assert_eq!(master.slots.to_string(), "the slots 0-6,9-9");
        assert_eq!([6, 7, 9, 10].map(|slot| master.slots.has(slot)), [true, false, true, false]);
        let replica = parse("::1:7001@17001,a.example.com,shard-id=1", "slave id 0 0 1 connected");
        assert_eq!((&*replica.host, replica.slots.is_empty(), replica.is_myself), ("a.example.com", true, false));
        assert_eq!(parse("::1:7001@17001,,shard-id=1", "master - 0 0 1 connected 0-16383").host, "::1");
        assert_eq!(ClusterMember::parse("id :7000@17000 master - 0 0 1 connected 0-16384"), None);
    }
}
