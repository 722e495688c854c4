//! `causeway restore`: makes a data directory from a backup file, or from an archive as of a point in time.

use std::path::{Path, PathBuf};

use causeway_protocol::causality::{Dot, WallMs};
use causeway_storage::backup::archive::{Archive, RestoreDoubt, RestorePoint};
use causeway_storage::backup::{self, RestoreTarget, RestoredCluster, RestoredState};
use clap::Args;

use super::{input_path, summary_json, summary_line, times};
use crate::clock;
use crate::config::{self, ConfigSources};
use crate::failure::CliError;
use crate::output::{self, counted};

#[derive(Clone, Debug, Args)]
pub struct RestoreArgs {
    /// The backup file, where '-' is standard input; or the directory of an archive
    file: PathBuf,
    /// Restores the archive's moment just before this write [default: its last moment]
    #[arg(long, value_name = "DOT", conflicts_with = "until")]
    before: Option<Dot>,
    /// Restores the archive's last moment up to this time: '2027-01-31 14:05' in the local zone, 2027-01-31T13:05:30Z, 14:05 for today,
    /// or 10m for ten minutes ago
    #[arg(long, value_name = "TIME", value_parser = times::moment)]
    until: Option<WallMs>,
    /// The data directory to create; it must be empty or missing
    #[arg(long, value_name = "DIR", env = "CAUSEWAY_DATA_DIR", hide_env_values = true)]
    data_dir: Option<PathBuf>,
    /// The id of the node that will use the directory; any id, not only that of the node in the backup
    #[arg(long, value_name = "ID", env = "CAUSEWAY_NODE_ID", hide_env_values = true)]
    node_id: Option<u32>,
    /// Begins a new cluster with this name, if the backup has another. Without it, a backup of another cluster than CAUSEWAY_CLUSTER is rejected
    #[arg(long, value_name = "NAME")]
    cluster: Option<String>,
    /// Prints JSON
    #[arg(long)]
    json: bool,
}

pub(crate) fn run(restore: &RestoreArgs) -> Result<(), CliError> {
    let RestoreArgs { file, before, until, data_dir, node_id, cluster, json } = restore;
    let configured = match (data_dir, node_id, cluster) {
        (Some(_), Some(_), Some(_)) => Default::default(),
        _ => config::load_directory(&ConfigSources::of_process(None))
            .map_err(|problems| CliError::Usage(problems.to_string()))?,
    };
    let missing = |option| CliError::Usage(format!("give {option}, or the node's settings with CAUSEWAY_CONFIG"));
    let data_dir = data_dir.clone().or(configured.data_dir).ok_or_else(|| missing("--data-dir"))?;
    let node_id = node_id.or(configured.node_id).ok_or_else(|| missing("--node-id"))?;
    let kept = configured.cluster.as_deref().map_or(RestoredCluster::OfBackup, RestoredCluster::Expected);
    let restored = cluster.as_deref().map_or(kept, RestoredCluster::Renamed);
    let target = RestoreTarget { directory: &data_dir, node: node_id, cluster: restored };
    let point = before.map(RestorePoint::Before).or(until.map(RestorePoint::Until));
    let RestoredState { summary, expired_keys, ops } = restore_point(file, point, target)?;
    if *json {
        let mut fields = summary_json(file, &summary);
        fields["expired_keys"] = expired_keys.into();
        fields["replayed_writes"] = ops.into();
        return output::line(fields);
    }
    let cluster = cluster.as_ref().unwrap_or(&summary.cluster);
    let data_dir = std::path::absolute(&data_dir).unwrap_or(data_dir);
    let from = match file.is_dir() {
        true => format!("{}: {} as of {}", file.display(), counted(summary.keys, "key"), output::time(summary.taken)),
        false => summary_line(file, &summary),
    };
    output::line(format_args!(
        "{} is the data of node {node_id} of cluster '{cluster}' now, from {from}",
        data_dir.display()
    ))?;
    if expired_keys > 0 {
        output::line(format_args!("expired since then, and not counted: {}", counted(expired_keys, "key")))?;
    }
    Ok(())
}

fn restore_point(
    file: &Path,
    point: Option<RestorePoint>,
    target: RestoreTarget<'_>,
) -> Result<RestoredState, CliError> {
    if !file.is_dir() {
        return match point {
            None => Ok(backup::restore(input_path(file), target, clock::now())?),
            Some(_) => Err(CliError::Usage(format!(
                "--before and --until need the directory of an archive, not {}",
                file.display()
            ))),
        };
    }
    let archive = Archive::open(file)?;
    let chain = archive.chain_to(point.unwrap_or(RestorePoint::Until(WallMs::NEVER)))?;
    for fault in &chain.bypassed {
        output::note(format_args!("this restore skips a file: {fault}"));
    }
    let restored = archive.restore(&chain, target, clock::now())?;
    for doubt in &chain.cut.doubts {
        output::note(warning(doubt, chain.cut.next));
    }
    Ok(restored)
}

/// Returns the warning that explains `doubt` to the user. `next` is the first write that the restore has left out.
fn warning(doubt: &RestoreDoubt, next: Option<Dot>) -> String {
    let stop = next.map(|dot| format!(" It has stopped before the write {dot}.")).unwrap_or_default();
    let remedy = format!("{stop} To choose the write at which it stops, use --before DOT");
    match doubt {
        RestoreDoubt::Uncovered(time) => format!(
            "this restore may lack the writes since {}; 'causeway backup --list' shows the covered times",
            times::shown(*time)
        ),
        RestoreDoubt::Unfinished(fault) => {
            format!("this restore lacks any later writes: {fault}. If the archive is a copy, copy it again")
        }
        RestoreDoubt::EarlierWrite(time) => format!(
            "this restore lacks a write of {} by its node's clock, which reached the archive later.{remedy}",
            times::shown(*time)
        ),
        RestoreDoubt::WrongClock => {
            format!(
                "a clock was wrong at or before this time, so this restore may have too few or too many writes.{remedy}"
            )
        }
    }
}
