//! Keeps a copy between two Causeway clusters from changing the kind of a database by mistake, and with it what the database guarantees.

use super::CopyJob;
use super::info::ServerInfo;
use super::separation::ServerRelation;
use crate::failure::CliError;

/// Fails if one of the source's `databases` goes to a database of another kind. Only a node reports kinds, and not before 0.9.0.
pub(super) fn check(
    job: &CopyJob,
    source: &ServerInfo,
    target: &ServerInfo,
    databases: impl IntoIterator<Item = u64>,
) -> Result<(), CliError> {
    if job.may_change_kinds || ServerRelation::of(source, target) == ServerRelation::OneCluster {
        return Ok(());
    }
    for from in databases {
        let to = job.to.database.unwrap_or(from);
        if let Some((old, new)) = source.database_kind(from).zip(target.database_kind(to))
            && old != new
        {
            return Err(CliError::Usage(format!(
                "database {from} of FROM has the kind {old}, but database {to} of TO has the kind {new}: give TO the same kinds, \
                 end FROM with the number of another database, or add --change-kinds"
            )));
        }
    }
    Ok(())
}
