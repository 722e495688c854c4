//! `causeway backup`: saves the state of a node in a file, and checks, copies and lists such files. [`agent`] has continuous
//! backups, and [`restore`] makes a data directory from either kind.

mod agent;
mod chains;
pub(super) mod fetch;
mod listing;
pub(super) mod restore;
pub(super) mod same_name;
mod times;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use causeway_client::{RawRequest, RawResponse};
use causeway_storage::backup::archive::{Archive, SurveyDepth};
use causeway_storage::backup::{self, BackupError, BackupFile, BackupStream, BackupSummary, CONTENT_TYPE};
use clap::Args;
use serde_json::{Value, json};

use super::client::{NodeClient, check_status, of_type};
use super::failure::CliError;
use super::nodes::NodeAddresses;
use super::output::{self, Table, counted};
use super::stop::StopSignals;
use crate::clock;

#[derive(Clone, Debug, Args)]
pub struct BackupArgs {
    /// The backup file, called FILE.unfinished until it is complete; '-' is standard output. Or the directory of an archive
    file: PathBuf,
    /// Keeps an archive in the directory FILE, until it is stopped: backups, and each write that follows
    #[arg(long, conflicts_with_all = ["check", "from", "list", "force", "json"])]
    follow: bool,
    /// Keeps only what is needed to restore any moment within this time, such as 7d. Without --follow, it deletes the cluster's
    /// older files *.backup beside FILE
    #[arg(long, value_name = "TIME", value_parser = times::duration, conflicts_with_all = ["check", "from", "list"])]
    keep: Option<Duration>,
    /// How long the backup agent waits for a node that can continue the archive, before it leaves a gap
    #[arg(long, value_name = "TIME", value_parser = times::duration, default_value = "1m", requires = "follow")]
    patience: Duration,
    /// Only checks that the archive is not older than this, such as 5m; needs no node
    #[arg(long, value_name = "TIME", value_parser = times::duration)]
    #[arg(conflicts_with_all = ["follow", "keep", "check", "from", "list", "force", "allow_behind", "json"])]
    max_age: Option<Duration>,
    /// Only checks an existing backup or archive; needs no node
    #[arg(long, conflicts_with = "force")]
    check: bool,
    /// Copies and checks the backup SOURCE, where '-' is standard input; needs no node
    #[arg(long, value_name = "SOURCE", conflicts_with_all = ["check", "allow_behind"])]
    from: Option<PathBuf>,
    /// Lists the times and the flushes of an archive, or the files of another directory; needs no node
    #[arg(long, conflicts_with_all = ["check", "from", "force", "allow_behind"])]
    list: bool,
    /// Lists all writes that have deleted a key with this prefix, instead of the flushes
    #[arg(long, value_name = "PREFIX", requires = "list")]
    deleted: Option<String>,
    /// Replaces FILE and FILE.unfinished if they exist
    #[arg(long)]
    force: bool,
    /// Takes the backup even if the node is behind its peers, or is empty and reaches none of them
    #[arg(long, conflicts_with = "check")]
    allow_behind: bool,
    /// Prints JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    nodes: NodeAddresses,
}

pub(super) async fn run(backup: &BackupArgs) -> Result<(), CliError> {
    let BackupArgs { file, check, list, deleted, max_age, json, .. } = backup;
    if backup.follow {
        return agent::run(backup).await;
    }
    if let Some(max_age) = max_age {
        return listing::check_age(file, *max_age);
    }
    match (*check, *list) {
        (true, _) if file.is_dir() => listing::print(&Archive::open(file)?, SurveyDepth::AllBytes, *json),
        (true, _) => print(file, &backup::check(file)?, *json),
        (_, true) => match Archive::open(file)? {
            archive if archive.is_empty() && deleted.is_none() && !json => list_files(file),
            archive => {
                listing::print(&archive, deleted.as_deref().map_or(SurveyDepth::Flushes, SurveyDepth::Deletes), *json)
            }
        },
        _ if file.is_dir() => {
            Err(CliError::Usage(format!("{} is a directory: name a file, or add --follow", file.display())))
        }
        _ => take(backup).await,
    }
}

async fn take(backup: &BackupArgs) -> Result<(), CliError> {
    let BackupArgs { file, from, force, allow_behind, keep, json, nodes, .. } = backup;
    let source = match from {
        Some(path) => BackupSource::File(path),
        None => BackupSource::Node { client: Box::new(NodeClient::new(nodes)?), allow_behind: *allow_behind },
    };
    if let Some(mut stream) = BackupStream::open(file)? {
        if keep.is_some() {
            return Err(CliError::Usage("--keep needs a file in a directory, not a stream".to_owned()));
        }
        source.read(|chunk| stream.write(chunk)).await?;
        let summary = stream.finish()?;
        source.warn_of_absent_peers().await;
        output::note(summary_line(file, &summary));
        return Ok(());
    }
    // Handle signals before the file is created: a stop must remove the unfinished file.
    let mut stop = StopSignals::new()?;
    let mut written = BackupFile::create(file, *force).map_err(|error| match error {
        BackupError::Exists { path } if path == *file => {
            CliError::Usage(format!("{} already exists; --force replaces it", path.display()))
        }
        BackupError::Exists { path } => CliError::Usage(format!(
            "{} exists: another backup is being written, or one was interrupted; --force replaces it",
            path.display()
        )),
        other => other.into(),
    })?;
    tokio::select! {
        received = source.read(|chunk| written.write(chunk)) => received?,
        () = stop.next() => {
            return Err(CliError::Failed("stopped before the backup was complete".to_owned()));
        }
    }
    let summary = written.finish()?;
    source.warn_of_absent_peers().await;
    if let Some(keep) = keep {
        delete_older(file, *keep)?;
    }
    print(file, &summary, *json)
}

/// Deletes the files `*.backup` in the directory of `file` that belong to the same cluster as `file`, and were taken more
/// than `keep` before it.
fn delete_older(file: &Path, keep: Duration) -> Result<(), CliError> {
    let newest = backup::read_head(file)?;
    // Use the earlier of the backup's time and the local time, so that one clock that is far ahead can't empty the directory.
    let oldest_kept = times::earlier(newest.taken.min(clock::now()), keep);
    let directory = file.with_file_name(".");
    for entry in fs::read_dir(&directory).map_err(CliError::file(&directory))? {
        let path = file.with_file_name(entry.map_err(CliError::file(&directory))?.file_name());
        if path.is_file()
            && path.extension().is_some_and(|extension| extension == "backup")
            && let Ok(head) = backup::read_head(&path)
            && head.cluster == newest.cluster
            && head.taken < oldest_kept
            && path != file
        {
            let name = output::escaped(&path.to_string_lossy());
            if same_name::continues(&newest, &head) {
                fs::remove_file(&path).map_err(CliError::file(&path))?;
                output::note(format_args!("deleted {name}"));
            } else {
                output::note(format_args!("kept {name}, which shares no write with this backup"));
            }
        }
    }
    Ok(())
}

enum BackupSource<'a> {
    Node { client: Box<NodeClient>, allow_behind: bool },
    File(&'a Path),
}

impl BackupSource<'_> {
    /// Reads the backup, and passes its bytes to `take` as they arrive.
    async fn read(&self, mut take: impl FnMut(&[u8]) -> Result<(), BackupError>) -> Result<(), CliError> {
        let mut answer = match self {
            Self::Node { client, allow_behind } => request(client, *allow_behind).await?,
            Self::File(path) => return copy(path, take).await,
        };
        let node = answer.node.clone();
        let interrupted = |why| CliError::Failed(format!("{node}: the download was interrupted: {why}"));
        while let Some(chunk) = answer.chunk().await.map_err(interrupted)? {
            take(&chunk)?;
        }
        Ok(())
    }

    /// Warns if the node does not reach some of its peers, whose writes the backup may then lack. Ignores errors, because
    /// [`read`](Self::read) reports them.
    async fn warn_of_absent_peers(&self) {
        let Self::Node { client, .. } = self else { return };
        if let Ok((state, node)) = fetch::fetch_ops(client, None, None).await
            && !state.unreachable.is_empty()
        {
            let peers = state.unreachable.join(", ");
            output::note(format_args!("{node} can't reach {peers}: the backup may lack their writes"));
        }
    }
}

/// Passes the bytes of a file to `take`. The file may be a pipe whose reads block, so another thread reads it. A signal can then
/// still stop the command.
async fn copy(path: &Path, mut take: impl FnMut(&[u8]) -> Result<(), BackupError>) -> Result<(), CliError> {
    let (sender, mut blocks) = tokio::sync::mpsc::channel(1);
    let path = input_path(path).to_owned();
    // A send fails only when the command has ended.
    std::thread::spawn(move || {
        let read = backup::each_block(&path, |block| {
            let _ = sender.blocking_send(Ok(block.to_vec()));
            Ok(())
        });
        if let Err(error) = read {
            let _ = sender.blocking_send(Err(error));
        }
    });
    while let Some(block) = blocks.recv().await {
        take(&block?)?;
    }
    Ok(())
}

fn input_path(file: &Path) -> &Path {
    if file == Path::new("-") { Path::new("/dev/stdin") } else { file }
}

fn list_files(directory: &Path) -> Result<(), CliError> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory).map_err(CliError::file(directory))? {
        let entry = entry.map_err(CliError::file(directory))?;
        let path = entry.path();
        let metadata = entry.metadata().map_err(CliError::file(&path))?;
        if metadata.is_file() {
            files.push((metadata.modified().map_err(CliError::file(&path))?, entry.file_name(), metadata.len()));
        }
    }
    files.sort();
    let mut table = Table::new(&["FILE", "BYTES", "WRITTEN AT"]);
    for (written, name, bytes) in files {
        let name = output::shown(&name.to_string_lossy());
        table.row(vec![name.into(), bytes.to_string().into(), output::time(written).into()]);
    }
    output::line(table)
}

/// Requests a backup, and returns the response as a stream. A node that has not caught up with its peers rejects the request. With
/// `allow_behind`, this function then warns the user, and repeats the request with that parameter. It omits the parameter at first,
/// to learn whether the warning is needed.
async fn request(client: &NodeClient, allow_behind: bool) -> Result<RawResponse, CliError> {
    let request = RawRequest::get("/backup").stream();
    let answer = client.send(&request).await?;
    match answer.problem().filter(|problem| problem.problem_type == "/problems/catching-up") {
        Some(_) if allow_behind => {
            output::note(format_args!("{} has not caught up with its peers: the backup may lack data", answer.node));
            return client.only(&answer.node).stream(&request.query("allow_behind", Some("true")), CONTENT_TYPE).await;
        }
        refusal => check_status(&answer, refusal.map(|_| "--allow-behind takes it anyway".to_owned()))?,
    }
    of_type(answer, CONTENT_TYPE)
}

fn print(file: &Path, summary: &BackupSummary, json: bool) -> Result<(), CliError> {
    if json { output::line(summary_json(file, summary)) } else { output::line(summary_line(file, summary)) }
}

fn summary_json(file: &Path, summary: &BackupSummary) -> Value {
    let BackupSummary { cluster, node, taken, vector, keys, bytes } = summary;
    json!({
        "file": file.display().to_string(), "cluster": cluster, "node": node, "taken_at": output::time(*taken),
        "vector": vector, "keys": keys, "bytes": bytes,
    })
}

fn summary_line(file: &Path, summary: &BackupSummary) -> String {
    let BackupSummary { cluster, node, taken, keys, bytes, .. } = summary;
    let file = file.display();
    let taken = output::time(*taken);
    let keys = counted(*keys, "key");
    let bytes = counted(*bytes, "byte");
    format!("{file}: {keys}, {bytes}, node {node} of cluster '{cluster}' as of {taken}")
}

impl From<BackupError> for CliError {
    fn from(error: BackupError) -> Self {
        match error {
            BackupError::Damaged { .. }
            | BackupError::Incomplete { .. }
            | BackupError::Compressed { .. }
            | BackupError::OfRedis { .. } => Self::Negative(error.to_string()),
            BackupError::Exists { .. } | BackupError::InUse { .. } | BackupError::OtherCluster { .. } => {
                Self::Usage(error.to_string())
            }
            BackupError::File { path, source } => Self::File { path, source },
            BackupError::Directory(_) if error.is_refusal() => Self::Usage(error.to_string()),
            BackupError::Directory(_) | BackupError::Superseded { .. } => Self::Failed(error.to_string()),
        }
    }
}
