//! How readers see concurrent writes of a HyperLogLog. Each sibling is a string with the whole HyperLogLog of its writer's node.
//! Only the siblings of the key's last [life](super::life) count; a *life* lasts from a first write until the key expires. The
//! Redis port shows their union. HTTP shows them as separate siblings, all with the same expiry.
//!
//! A flag in their [metadata](crate::types::Meta::is_hyperloglog) distinguishes them from other strings, because a store does not
//! always load their bytes.

use super::life::Life;
use super::shown::{KeyValue, Port};
use crate::types::record::{ByteString, Registers, Sibling, Siblings};

pub(super) fn values(key: &Siblings, port: Port) -> Vec<KeyValue<'_>> {
    let heads = key.iter().filter(|sibling| sibling.meta().is_hyperloglog);
    let Some(life) = Life::last(heads.clone().map(Life::of_head)) else { return Vec::new() };
    let members = heads.filter(|head| head.meta().since >= life.since);
    let mut values = Vec::new();
    for string in members.clone().filter(|member| member.value.is_string()) {
        if port == Port::Redis {
            return Vec::from_iter(KeyValue::new(None, members.collect(), life));
        }
        let with_renewals = members.clone().filter(|member| member.dot == string.dot || member.value.is_renewal());
        values.extend(KeyValue::new(None, with_renewals.collect(), life));
    }
    values
}

/// Returns the union of the HyperLogLogs among `members`. Returns `None` if there are fewer than two, or if one was not loaded and
/// [an empty string stands in for it](Siblings::blanked).
pub(super) fn union(members: &[&Sibling]) -> Option<ByteString> {
    let strings = members.iter().filter(|member| member.value.is_string());
    if strings.clone().count() < 2 {
        return None;
    }
    let mut registers = Registers::default();
    for string in strings {
        registers.merge(&string.value.bytes()).ok()?;
    }
    Some(registers.encode().as_bytes().into())
}
