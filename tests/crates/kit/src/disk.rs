//! A data directory that a node uses while the disk fails, and that is checked when the disk works again.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use serde_json::json;

use crate::api::{Api, send, send_ok};
use crate::process::Launch;
use crate::random::Random;

/// A data directory, and the writes that must be in it.
pub struct Disk {
    pub launch: Launch,
    data: PathBuf,
    writes: u64,
    acknowledged: Vec<u64>,
    /// Writes that were refused or have an unknown outcome.
    others: Vec<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Wrote {
    Acknowledged,
    Unknown,
    ReadOnly,
    /// The node could not read the replaced value.
    Unreadable,
}

impl Disk {
    pub fn empty() -> Self {
        let launch = Launch::temporary();
        let data = launch.directory.join("data");
        Self::at(launch, data)
    }

    /// An empty disk with its data at `data`.
    pub fn at(launch: Launch, data: PathBuf) -> Self {
        // Without a disk reserve, the node writes until the disk itself fails.
        let launch = launch.with_path("CAUSEWAY_DATA_DIR", &data).with("CAUSEWAY_MIN_FREE_BYTES", "0");
        Self { launch, data, writes: 0, acknowledged: Vec::new(), others: Vec::new() }
    }

    /// A path beside the data directory.
    pub fn beside(&self, name: &str) -> PathBuf {
        self.launch.directory.join(name)
    }

    /// Every file and directory of the data.
    pub fn paths(&self) -> Vec<PathBuf> {
        tree(&self.data)
    }

    pub fn data(&self) -> &Path {
        &self.data
    }

    /// Writes two keys in one request, with values of this size.
    pub async fn write(&mut self, api: &Api, bytes: usize) -> Wrote {
        self.writes += 1;
        let number = self.writes;
        let [one, other] = keys(number);
        let prefix = format!("{number}:");
        let value = format!("{prefix}{}", incompressible(number, bytes.saturating_sub(prefix.len())));
        let answer = send(api.patch("", &json!({ one: value, other: value }))).await.unwrap();
        if answer.status == 200 {
            self.acknowledged.push(number);
            return Wrote::Acknowledged;
        }
        self.others.push(number);
        match (answer.status, answer.json()["type"].as_str()) {
            (500, Some("/problems/outcome-unknown")) => Wrote::Unknown,
            (503, Some("/problems/read-only")) => Wrote::ReadOnly,
            (500, Some("/problems/storage-unreadable")) => Wrote::Unreadable,
            _ => panic!("a write was answered with {}: {}", answer.status, answer.body),
        }
    }

    /// Reads the last acknowledged write and checks the value. Returns `false` if the node says that it can't read it.
    pub async fn reads(&self, api: &Api) -> bool {
        let Some(number) = self.acknowledged.last() else { return true };
        let answer = api.get(&format!("/read?key={}", keys(*number)[0])).await;
        if answer.status == 500 && answer.json()["type"] == "/problems/storage-unreadable" {
            return false;
        }
        assert_eq!((answer.status, text_number(&answer.body)), (200, Some(*number)), "{}", answer.body);
        true
    }

    /// Starts the node on a working disk, and checks that no acknowledged write is lost and no write is torn.
    pub async fn check(&mut self) {
        let node = self.launch.start_ready().await;
        let found = self.all(&node.api).await;
        for number in &self.acknowledged {
            for key in keys(*number) {
                assert_eq!(found.get(&key), Some(number), "write {number} is lost:\n{}", node.log());
            }
        }
        for number in &self.others {
            let [one, other] = keys(*number);
            assert_eq!(found.get(&one), found.get(&other), "write {number} is torn:\n{}", node.log());
        }
        assert_eq!(self.write(&node.api, 1).await, Wrote::Acknowledged);
        node.kill();
    }

    /// For each key, the number of its write.
    async fn all(&self, api: &Api) -> BTreeMap<String, u64> {
        let mut found = BTreeMap::new();
        let numbers: Vec<u64> = self.acknowledged.iter().chain(&self.others).copied().collect();
        // Small batches, so that values of any size fit into one answer.
        for numbers in numbers.chunks(8) {
            let keys: Vec<String> = numbers.iter().flat_map(|number| keys(*number)).collect();
            let body = send_ok(api.read_many("", keys)).await.json();
            assert!(body["left_out"].is_null());
            let values = body["values"].as_object().unwrap().clone();
            found.extend(values.into_iter().filter_map(|(key, value)| Some((key, text_number(value.as_str()?)?))));
        }
        found
    }
}

/// Returns a directory, and then every file and directory below it. A node may delete some of them meanwhile.
pub fn tree(directory: &Path) -> Vec<PathBuf> {
    let mut paths = vec![directory.to_owned()];
    let mut next = 0;
    while let Some(path) = paths.get(next).cloned() {
        next += 1;
        paths.extend(fs::read_dir(path).into_iter().flatten().flatten().map(|entry| entry.path()));
    }
    paths
}

fn keys(number: u64) -> [String; 2] {
    [format!("one-{number}"), format!("other-{number}")]
}

/// Returns text of this length that is hard to compress.
pub fn incompressible(seed: u64, bytes: usize) -> String {
    let mut random = Random::new(seed);
    let mut text = Vec::new();
    while text.len() < bytes {
        let random = random.number();
        text.extend((0..64).step_by(4).map(|shift| b"0123456789abcdef"[(random >> shift) as usize & 15]));
    }
    text.truncate(bytes);
    String::from_utf8(text).unwrap()
}

fn text_number(text: &str) -> Option<u64> {
    text.split_once(':')?.0.parse().ok()
}
