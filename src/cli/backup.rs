//! `causeway backup` and `causeway restore`: saves the state of a node in a file, checks, copies and lists such files,
//! and makes a data directory from one.

use std::fs;
use std::path::{Path, PathBuf};

use causeway_client::{RawRequest, RawResponse};
use causeway_storage::backup::{self, BackupError, BackupFile, BackupStream, BackupSummary, CONTENT_TYPE};
use clap::Args;
use serde_json::json;
use tokio::signal::unix::{SignalKind, signal};

use super::client::{NodeClient, check_status, of_type};
use super::config::{self, ConfigSources};
use super::failure::CliError;
use super::nodes::NodeAddresses;
use super::output::{self, Table, counted};

#[derive(Clone, Debug, Args)]
pub struct BackupArgs {
    /// The backup file, called FILE.unfinished until it is complete; '-' is standard output
    file: PathBuf,
    /// Only checks an existing backup; needs no node
    #[arg(long, conflicts_with = "force")]
    check: bool,
    /// Copies and checks the backup SOURCE, where '-' is standard input; needs no node
    #[arg(long, value_name = "SOURCE", conflicts_with_all = ["check", "allow_behind"])]
    from: Option<PathBuf>,
    /// Lists the files in the directory FILE, the oldest first; needs no node
    #[arg(long, conflicts_with_all = ["check", "from", "force", "allow_behind", "json"])]
    list: bool,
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

#[derive(Clone, Debug, Args)]
pub struct RestoreArgs {
    /// The backup file; '-' is standard input
    file: PathBuf,
    /// The data directory to make; it must be empty or missing
    #[arg(long, value_name = "DIR", env = "CAUSEWAY_DATA_DIR", hide_env_values = true)]
    data_dir: Option<PathBuf>,
    /// The id of the node that will use the directory; any id, not only that of the node in the backup
    #[arg(long, value_name = "ID", env = "CAUSEWAY_NODE_ID", hide_env_values = true)]
    node_id: Option<u32>,
    /// The cluster of this node [default: the cluster in the backup]
    #[arg(long, value_name = "NAME", env = "CAUSEWAY_CLUSTER", hide_env_values = true)]
    cluster: Option<String>,
    /// Prints JSON
    #[arg(long)]
    json: bool,
}

pub(super) async fn run(backup: &BackupArgs) -> Result<(), CliError> {
    let BackupArgs { file, check, from, list, force, allow_behind, json, nodes } = backup;
    if *check {
        let summary = backup::check(file)?;
        return print(file, &summary, *json, "");
    }
    if *list {
        return list_files(file);
    }
    let source = match from {
        Some(path) => BackupSource::File(path),
        None => BackupSource::Node { client: Box::new(NodeClient::new(nodes)?), allow_behind: *allow_behind },
    };
    if let Some(mut stream) = BackupStream::open(file)? {
        source.read(|chunk| stream.write(chunk)).await?;
        let summary = stream.finish()?;
        output::note(summary_line(file, &summary, ""));
        return Ok(());
    }
    // Handle signals before the file is created: a stop must remove the unfinished file.
    let stop = |kind| signal(kind).map_err(|error| CliError::Failed(format!("can't wait for signals: {error}")));
    let mut interrupt = stop(SignalKind::interrupt())?;
    let mut terminate = stop(SignalKind::terminate())?;
    let mut written = BackupFile::create(file, *force).map_err(|error| match error {
        BackupError::Exists { path } if path == *file => {
            CliError::Usage(format!("{} is there already; --force replaces it", path.display()))
        }
        BackupError::Exists { path } => CliError::Usage(format!(
            "{} is there: another backup is being written, or one was interrupted; --force replaces it",
            path.display()
        )),
        other => other.into(),
    })?;
    tokio::select! {
        received = source.read(|chunk| written.write(chunk)) => received?,
        _ = async { tokio::select! { _ = interrupt.recv() => {}, _ = terminate.recv() => {} } } => {
            return Err(CliError::Failed("stopped before the backup was whole".to_owned()));
        }
    }
    print(file, &written.finish()?, *json, "")
}

enum BackupSource<'a> {
    Node { client: Box<NodeClient>, allow_behind: bool },
    File(&'a Path),
}

impl BackupSource<'_> {
    /// Passes the bytes to `take` as they arrive.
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
}

/// Passes the bytes of a file to `take`. Another thread reads them, so that a signal can end the wait for a pipe.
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

/// Opens the stream of a backup. Only a node that refuses gets the parameter `allow_behind`, which older ones don't know.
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

pub(super) fn restore(restore: &RestoreArgs) -> Result<(), CliError> {
    let RestoreArgs { file, data_dir, node_id, cluster, json } = restore;
    let configured = match (data_dir, node_id, cluster) {
        (Some(_), Some(_), Some(_)) => Default::default(),
        _ => config::load_directory(&ConfigSources::of_process(None))
            .map_err(|problems| CliError::Usage(problems.to_string()))?,
    };
    let missing = |option| CliError::Usage(format!("give {option}, or the node's settings with CAUSEWAY_CONFIG"));
    let data_dir = data_dir.clone().or(configured.data_dir).ok_or_else(|| missing("--data-dir"))?;
    let node_id = node_id.or(configured.node_id).ok_or_else(|| missing("--node-id"))?;
    let cluster = cluster.clone().or(configured.cluster);
    let summary = backup::restore(input_path(file), &data_dir, node_id, cluster.as_deref())?;
    let cluster = cluster.as_ref().unwrap_or(&summary.cluster);
    let data_dir = std::path::absolute(&data_dir).unwrap_or(data_dir);
    let made = format!("{} is the data of node {node_id} of cluster '{cluster}' now, from ", data_dir.display());
    print(file, &summary, *json, &made)
}

fn print(file: &Path, summary: &BackupSummary, json: bool, before: &str) -> Result<(), CliError> {
    if json {
        let BackupSummary { cluster, node, taken, vector, keys, bytes } = summary;
        let text = json!({
            "file": file.display().to_string(), "cluster": cluster, "node": node, "taken_at": output::time(*taken),
            "vector": vector, "keys": keys, "bytes": bytes,
        });
        return output::line(text);
    }
    output::line(summary_line(file, summary, before))
}

fn summary_line(file: &Path, summary: &BackupSummary, before: &str) -> String {
    let BackupSummary { cluster, node, taken, keys, bytes, .. } = summary;
    let file = file.display();
    let taken = output::time(*taken);
    let keys = counted(*keys, "key");
    let bytes = counted(*bytes, "byte");
    format!("{before}{file}: {keys}, {bytes}, node {node} of cluster '{cluster}' as of {taken}")
}

impl From<BackupError> for CliError {
    fn from(error: BackupError) -> Self {
        match error {
            BackupError::Damaged { .. } | BackupError::Compressed { .. } | BackupError::OfRedis { .. } => {
                Self::Negative(error.to_string())
            }
            BackupError::Exists { .. } => Self::Usage(error.to_string()),
            BackupError::File { path, source } => Self::File { path, source },
            BackupError::Directory(_) if error.is_refusal() => Self::Usage(error.to_string()),
            BackupError::Directory(_) | BackupError::Superseded { .. } => Self::Failed(error.to_string()),
        }
    }
}
