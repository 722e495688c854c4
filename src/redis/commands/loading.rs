//! Restricts the commands of a node that is still loading its data. It serves cache databases, pub/sub, and reads of
//! the strings that it already has. Any other reply could be wrong.

use causeway_protocol::types::key_name::DATABASES;

use super::spec::Group;
use super::{Access, Call};
use crate::error::{Result, refusal};

/// Refuses a command that needs data which the node may lack.
pub(super) fn check(call: &Call) -> Result<()> {
    let spec = call.spec;
    if matches!(spec.access, Access::Open | Access::Keyless) || spec.group == Group::PubSub || reads_held_strings(call)?
    {
        return Ok(());
    }
    if spec.name == "flushall" {
        return (0..DATABASES.len()).try_for_each(|database| check_database(call, database));
    }
    check_database(call, call.session.database)
}

pub(crate) fn check_database(call: &Call, database: usize) -> Result<()> {
    let node = &call.server.node;
    if !call.supervisor.is_loading || node.caches().configured().has(database) {
        return Ok(());
    }
    // Loading may have ended just now. The batch's snapshot is older and may lack data, so refuse the command anyway.
    let message = node.health().check_loaded().map_or_else(|loading| loading.to_string(), |()| "try again".to_owned());
    Err(refusal("LOADING", message))
}

fn reads_held_strings(call: &Call) -> Result<bool> {
    let is_plain_read = matches!(call.spec.group, Group::Strings | Group::Bits | Group::Expiry)
        || matches!(call.spec.name, "exists" | "type");
    if call.spec.access != Access::Read || !is_plain_read {
        return Ok(false);
    }
    for name in call.spec.keys(call.args.clone()) {
        if !call.keys.holds_string(&call.key_in(call.session.database, name)?)? {
            return Ok(false);
        }
    }
    Ok(true)
}
