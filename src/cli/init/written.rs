//! Reads a directory that `causeway init` has written: that of one cluster, or of a set of shards.

use std::fs;
use std::path::{Path, PathBuf};

use super::folder::{CA, CONFIG, HostFolder};
use super::{ADMIN_TOKEN, CLIENT_ENV};
use crate::failure::CliError;

/// A cluster or a shard, with the files that `causeway init` has written for it.
pub(crate) struct WrittenCluster {
    pub(super) dir: PathBuf,
    /// There is at least one.
    pub(super) hosts: Vec<HostFolder>,
}

impl WrittenCluster {
    /// Returns all shards of the set in `dir`, in the order of their slots. If `dir` has a single cluster, returns that.
    pub(crate) fn read_all(dir: &Path) -> Result<Vec<Self>, CliError> {
        let entries = fs::read_dir(dir).map_err(CliError::file(dir))?.flatten().map(|entry| entry.path());
        let is_shard = |path: &PathBuf| path.join(CLIENT_ENV).exists() && !path.join(CONFIG).exists();
        let Some(any_shard) = entries.filter(is_shard).min() else { return Ok(vec![Self::read(dir.to_owned())?]) };
        // The map names the shards, so a missing directory is an error.
        let shards = Self::read(any_shard)?.hosts[0].settings.shards();
        if shards.is_empty() {
            return Ok(vec![Self::read(dir.to_owned())?]);
        }
        shards.iter().map(|shard| Self::read(dir.join(&shard.name))).collect()
    }

    fn read(dir: PathBuf) -> Result<Self, CliError> {
        let hosts = HostFolder::read_all(&dir)?;
        hosts[0].settings.check_folders(&dir, &hosts)?;
        Ok(Self { dir, hosts })
    }

    pub(crate) fn name(&self) -> &str {
        self.hosts[0].settings.cluster()
    }

    pub(crate) fn urls(&self) -> Vec<String> {
        self.hosts.iter().map(HostFolder::client_url).collect()
    }

    pub(crate) fn ca_file(&self) -> PathBuf {
        self.dir.join(CA)
    }

    pub(crate) fn admin_token_file(&self) -> PathBuf {
        self.dir.join(ADMIN_TOKEN)
    }
}
