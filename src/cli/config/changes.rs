//! Detects changes of the configuration file. A node reads its settings only at startup, so it must report a change instead of
//! ignoring it silently.

use std::fs;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::spawn_blocking;
use tracing::{error, warn};

use super::{ConfigSources, load};

const INTERVAL: Duration = Duration::from_secs(1);

pub struct ConfigWatch {
    sources: Arc<ConfigSources>,
    at_start: Option<Vec<u8>>,
}

impl ConfigWatch {
    /// Records the file's current content. Call this before [`load`], so that the watch also detects a change between the two calls.
    pub fn new(sources: ConfigSources) -> Self {
        Self { at_start: content(&sources), sources: sources.into() }
    }

    /// Polls the file, and logs each change. If `stops` is set, returns at the first change that leaves a valid configuration.
    /// Otherwise it never returns.
    pub async fn run(self, stops: bool) {
        if self.at_start.is_none() {
            return pending().await;
        }
        let mut seen = self.at_start.clone();
        let mut reported = self.at_start.clone();
        loop {
            tokio::time::sleep(INTERVAL).await;
            let now = self.off_thread(content).await.flatten();
            // Wait until two consecutive reads are equal, because the file may be half written.
            let is_settled = now == std::mem::replace(&mut seen, now.clone());
            if !is_settled || now == reported {
                continue;
            }
            reported = now;
            if reported.is_none() || reported == self.at_start {
                continue;
            }
            match self.off_thread(|sources| load(sources).err()).await.flatten() {
                Some(problems) => {
                    error!("the configuration file has changed, and the next start would fail: {problems}");
                }
                None if stops => return,
                None => warn!("the configuration file has changed: restart the node to apply it"),
            }
        }
    }

    /// Runs `read` on a blocking thread, because the file may be on a network file system that hangs. Returns `None` if the
    /// runtime is shutting down.
    async fn off_thread<T: Send + 'static>(&self, read: fn(&ConfigSources) -> T) -> Option<T> {
        let sources = self.sources.clone();
        spawn_blocking(move || read(&sources)).await.ok()
    }
}

/// Returns the content of the configuration file, or `None` unless it is a readable regular file. A pipe is not read here: it can be
/// read only once, and [`load`] needs its content.
fn content(sources: &ConfigSources) -> Option<Vec<u8>> {
    let path = sources.file().filter(|path| fs::metadata(path).is_ok_and(|found| found.is_file()))?;
    fs::read(path).ok()
}
