//! Wall clocks of processes that a test can set, with libfaketime. The monotonic clock stays real.

use std::fs;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use tempfile::TempDir;

use crate::api::Api;
use crate::authority::replace;
use crate::process::Launch;
use crate::until;

/// The clocks of three nodes.
pub struct Clocks {
    library: PathBuf,
    /// Holds one file for each node, with the offset of its clock.
    directory: TempDir,
}

impl Clocks {
    /// Returns clocks that are right.
    pub fn install() -> Self {
        let architectures = fs::read_dir("/usr/lib").unwrap().map(|entry| entry.unwrap().path());
        let places = architectures.chain(["/usr/lib".into(), "/usr/lib64".into()]);
        let library = places.map(|place| place.join("faketime/libfaketimeMT.so.1")).find(|file| file.exists());
        let library = library.expect("this test needs libfaketime");
        let clocks = Self { library, directory: TempDir::new().unwrap() };
        clocks.set_all(0);
        clocks
    }

    pub fn attach(&self, node: u32, launch: Launch) -> Launch {
        launch
            .preloading(&self.library)
            .with_path("FAKETIME_TIMESTAMP_FILE", &self.file(node))
            .with("FAKETIME_NO_CACHE", "1")
            .with("FAKETIME_DONT_FAKE_MONOTONIC", "1")
    }

    /// Sets how far a node's clock is ahead of the real time.
    pub fn set(&self, node: u32, seconds: i64) {
        replace(&self.file(node), &format!("{seconds:+}\n"));
    }

    pub fn set_all(&self, seconds: i64) {
        (0..3).for_each(|node| self.set(node, seconds));
    }

    fn file(&self, node: u32) -> PathBuf {
        self.directory.path().join(node.to_string())
    }
}

pub async fn cluster_time(api: &Api) -> SystemTime {
    humantime::parse_rfc3339(api.status().await["cluster_time"].as_str().unwrap()).unwrap()
}

pub async fn until_cluster_time(api: &Api, time: SystemTime) {
    let reached = async || (cluster_time(api).await >= time).then_some(());
    until(reached, async || api.status().await.to_string()).await;
}

/// Waits until a node has had time to look twice for expired values to reap.
pub async fn until_reaping_ran(api: &Api) {
    until_cluster_time(api, cluster_time(api).await + Duration::from_millis(2_500)).await;
}
