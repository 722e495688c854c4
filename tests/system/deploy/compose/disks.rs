//! Faults of a node's disk: its volume is wiped, replaced with an older copy, or copied and started twice. Or only the
//! container is replaced. No dot is used twice, and all nodes get everything that one of them still has: as ops or,
//! since the logs here are short, by state transfer.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::process::{Command, Stdio};
use std::time::Instant;

use causeway_testkit::redis::SHORT_LOG_BYTES;
use causeway_testkit::{Api, docker, succeed, until};
use serde_json::{Value, json};

use super::cluster::{Cluster, NODES, SHORT_LOGS, log, volume_at};

/// This many writes of this size exceed the log limit.
const MANY: usize = 20;
const VALUE_BYTES: usize = 512 << 10;

/// The volume that node0 has when it comes back.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Volume {
    /// Its own volume; only the container is new.
    Kept,
    /// An older copy of its volume.
    Older,
    /// An empty volume.
    Wiped,
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker"]
async fn volume_faults_reuse_no_dot_and_lose_nothing_replicated() {
    let cluster = Cluster::fresh(&[SHORT_LOGS]);
    let mut disks = Disks { cluster, written: Written::default() };
    for volume in [Volume::Wiped, Volume::Older, Volume::Kept] {
        for cut in [false, true] {
            let began = Instant::now();
            disks.comes_back(volume, cut).await;
            println!("{volume:?}{}: {:?}", if cut { ", cut off" } else { "" }, began.elapsed());
        }
    }
    let began = Instant::now();
    disks.check_duplicate_on_copied_volume().await;
    disks.written.is_on_all(&disks.cluster.apis).await;
    let Written { keys, dots, .. } = &disks.written;
    println!("started twice: {:?}; in the end {} keys, {} writes", began.elapsed(), keys.len(), dots.len());
}

struct Disks {
    cluster: Cluster,
    written: Written,
}

impl Disks {
    /// Isolates node0 while the others write more than their logs can hold, and replaces its container with one on this
    /// volume. With `cut`, the new one writes before it hears from the others.
    async fn comes_back(&mut self, volume: Volume, cut: bool) {
        let name = format!("{volume:?}-{cut}");
        let key = |of: &str| format!("{name}/{of}");
        let [node0, node1, node2] = self.cluster.apis.clone();
        let written = &mut self.written;
        for (node, api) in self.cluster.apis.iter().enumerate() {
            written.set(api, &key(&format!("before-{node}")), "before").await;
        }
        for of in ["seen", "both"] {
            written.set(&node1, &key(of), "before").await;
        }
        written.until_on_all(&self.cluster.apis).await;
        let copy = (volume == Volume::Older).then(|| copy_of_stopped("node0"));
        docker(&["start", "node0"]);
        node0.until_ready().await;
        written.set(&node0, &key("since"), "the copy").await;
        for of in ["seen", "both"] {
            written.set(&node0, &key(of), "since the copy").await;
        }
        written.until_on_all(&self.cluster.apis).await;

        self.cluster.disconnect(0);
        written.set(&node0, &key("only-there"), "lost with the volume").await;
        written.many(&node1, &key("meanwhile")).await;
        written.set(&node2, &key("both"), "meanwhile").await;
        for api in [&node1, &node2] {
            api.until_trimmed(SHORT_LOG_BYTES).await;
        }
        self.replace(volume, copy.as_deref(), cut);
        node0.until_ready().await;
        if volume != Volume::Kept {
            // The only node that had this key has lost its disk.
            self.written.keys.remove(&key("only-there"));
        }
        // The node takes writes at once, whatever it knows of the others.
        self.written.set(&node0, &key("as-it-comes-back"), "value").await;
        if cut {
            self.check_isolated_reads_and_writes(volume, &key).await;
            self.cluster.connect(0);
        }
        self.end(&key("after")).await;
        assert!(installations(&node0).await >= 1.0, "node0 got what it lacks in no state");
    }

    /// Checks what node0 shows, and what its writes replace, while it knows only its volume.
    async fn check_isolated_reads_and_writes(&mut self, volume: Volume, key: &impl Fn(&str) -> String) {
        let node0 = &self.cluster.apis[0];
        let (before, since, only_there) = match volume {
            Volume::Kept => (Some("before"), Some("the copy"), Some("lost with the volume")),
            Volume::Older => (Some("before"), None, None),
            Volume::Wiped => (None, None, None),
        };
        for (of, value) in [("before-0", before), ("before-2", before), ("since", since), ("only-there", only_there)] {
            if volume == Volume::Wiped {
                assert_eq!(node0.get(&format!("/read?key={}", key(of))).await.status, 503, "the node is loading");
            } else {
                assert_eq!(node0.read(&key(of)).await.as_deref(), value, "{}", key(of));
            }
        }
        match volume {
            Volume::Kept => self.written.set(node0, &key("seen"), "cut off").await,
            Volume::Older | Volume::Wiped => self.written.beside(node0, &key("seen"), "cut off").await,
        }
        self.written.beside(node0, &key("both"), "cut off").await;
    }

    /// Replaces the container of node0.
    fn replace(&self, volume: Volume, copy: Option<&[u8]>, cut: bool) {
        self.cluster.remove(0, volume != Volume::Kept);
        self.cluster.create(0);
        copy.into_iter().for_each(|copy| put_back(copy, "node0"));
        if cut {
            self.cluster.disconnect(0);
        }
        docker(&["start", "node0"]);
    }

    /// All nodes have everything, also after more writes.
    async fn end(&mut self, key: &str) {
        self.written.until_on_all(&self.cluster.apis).await;
        for (node, api) in self.cluster.apis.iter().enumerate() {
            self.written.set(api, &format!("{key}-{node}"), "after").await;
        }
        self.written.until_on_all(&self.cluster.apis).await;
        let nodes = NODES.map(|node| format!("http://{node}.edge:8000")).join(",");
        let verdict = docker(&["exec", "node1", "/causeway", "verify", "--node", &nodes]);
        assert!(verdict.starts_with(&format!("equal: 3 nodes, {} keys", self.written.keys.len())), "{verdict}");
    }

    /// Copies the volume of node0 and starts the copy beside the original: a duplicate node id.
    async fn check_duplicate_on_copied_volume(&mut self) {
        let [node0, node1, node2] = self.cluster.apis.clone();
        let written = &mut self.written;
        written.set(&node1, "twins/shared", "before").await;
        written.until_on_all(&self.cluster.apis).await;
        let copy = copy_of_stopped("node0");
        docker(&["start", "node0"]);
        node0.until_ready().await;
        written.set(&node0, "twins/since", "the copy").await;
        written.many(&node1, "twins/meanwhile").await;
        written.until_on_all(&self.cluster.apis).await;
        for api in [&node1, &node2] {
            api.until_trimmed(SHORT_LOG_BYTES).await;
        }

        let duplicate = DuplicateNode::start(&copy);
        duplicate.api.until_ready().await;
        written.set(&duplicate.api, "twins/twin", "at its start").await;
        written.set(&node0, "twins/original", "beside its twin").await;
        for (name, api) in [("node0", &node0), (DUPLICATE, &duplicate.api), ("node1", &node1), ("node2", &node2)] {
            let is_only_node0 = |duplicate_ids: &Vec<Value>| duplicate_ids.len() == 1 && duplicate_ids[0]["node"] == 0;
            let status = api.until_status(|status| status["twins"].as_array().is_some_and(is_only_node0)).await;
            let line = match status["node"].as_u64() {
                Some(0) => "another running process has the id of this node, 0",
                _ => "two running processes have the id 0",
            };
            assert_eq!(log(name).matches(line).count(), 1, "{line}: {}", log(name));
        }
        written.set(&node0, "twins/original", "after it was told").await;
        written.set(&duplicate.api, "twins/twin", "after it was told").await;
        for api in [&node1, &node2] {
            written.until_shows(api, "twins/original").await;
            written.until_shows(api, "twins/twin").await;
        }

        // Whichever process remains has everything.
        docker(&["stop", "node0"]);
        let others = [&duplicate.api, &node1, &node2].map(Api::clone);
        written.until_on_all(&others).await;
        assert!(installations(&duplicate.api).await >= 1.0, "the twin got what it lacks in no state");
        written.set(&duplicate.api, "twins/alone", "the twin").await;
        written.until_on_all(&others).await;
        drop(duplicate);
        docker(&["start", "node0"]);
        node0.until_ready().await;
        self.end("twins/after").await;
    }
}

const DUPLICATE: &str = "causeway-test-twin";

/// A second container with the configuration and network name of node0. It is removed when dropped.
struct DuplicateNode {
    api: Api,
}

impl DuplicateNode {
    fn start(copy: &[u8]) -> Self {
        Self::remove();
        let of_node0 = |format: &str| docker(&["inspect", "-f", format, "node0"]);
        let environment = of_node0("{{range .Config.Env}}{{println .}}{{end}}");
        let (volume, image) = (format!("{DUPLICATE}:/data"), of_node0("{{.Image}}"));
        let secret = format!("{}:/run/causeway:ro", volume_at("node0", "/run/causeway"));
        let mut create = vec!["create", "--name", DUPLICATE, "--network", "edge", "--volume", &volume];
        create.extend(["--volume", &secret, "--read-only", "--publish", "127.0.0.1::8000"]);
        environment.lines().filter(|line| !line.is_empty()).for_each(|line| create.extend(["--env", line]));
        create.push(&image);
        docker(&create);
        docker(&["network", "connect", "--alias", "node0", "replication", DUPLICATE]);
        put_back(copy, DUPLICATE);
        docker(&["start", DUPLICATE]);
        let address = docker(&["port", DUPLICATE, "8000"]);
        Self { api: Api::new(address.rsplit_once(':').unwrap().1.parse().unwrap()) }
    }

    fn remove() {
        for arguments in [["rm", "-f", DUPLICATE].as_slice(), &["volume", "rm", "-f", DUPLICATE]] {
            drop(Command::new("docker").args(arguments).output());
        }
    }
}

impl Drop for DuplicateNode {
    fn drop(&mut self) {
        if std::thread::panicking() {
            println!("---- {DUPLICATE}:\n{}", log(DUPLICATE));
        }
        Self::remove();
    }
}

/// Stops a container, and returns its data as a tar file.
fn copy_of_stopped(container: &str) -> Vec<u8> {
    docker(&["stop", container]);
    succeed(Command::new("docker").args(["cp", &format!("{container}:/data/."), "-"])).stdout
}

/// Puts data into a container that was not started yet.
fn put_back(copy: &[u8], container: &str) {
    let mut command = Command::new("docker");
    command.args(["cp", "-", &format!("{container}:/data")]).stdin(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    child.stdin.take().unwrap().write_all(copy).unwrap();
    let output = child.wait_with_output().unwrap();
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
}

/// The number of state transfers that a node has merged since its start.
async fn installations(api: &Api) -> f64 {
    api.metric("causeway_state_transfer_adoptions_total").await.unwrap()
}

/// The data that all nodes must show in the end, and the dots of all acknowledged writes.
#[derive(Default)]
struct Written {
    /// The siblings of each key, each as (value, dot).
    keys: BTreeMap<String, BTreeSet<(String, String)>>,
    dots: BTreeSet<String>,
    /// The keys written since the last check on all nodes.
    unread: BTreeSet<String>,
}

impl Written {
    /// Writes on a node that has all values of this key, which are replaced.
    async fn set(&mut self, api: &Api, key: &str, value: &str) {
        self.keys.remove(key);
        self.beside(api, key, value).await;
    }

    /// Writes on a node that has none of the key's expected values, which get a sibling.
    async fn beside(&mut self, api: &Api, key: &str, value: &str) {
        let dot = api.set(key, value).await.dot();
        assert!(self.dots.insert(dot.clone()), "{dot} of {key} was answered before");
        self.unread.insert(key.to_owned());
        self.keys.entry(key.to_owned()).or_default().insert((value.to_owned(), dot));
    }

    /// Writes more than a log can hold.
    async fn many(&mut self, api: &Api, prefix: &str) {
        for number in 0..MANY {
            let value = format!("{prefix} {number} {}", "v".repeat(VALUE_BYTES));
            self.set(api, &format!("{prefix}/{number:03}"), &value).await;
        }
    }

    async fn until_shows(&self, api: &Api, key: &str) {
        let shows = async || (api.siblings(key).await == self.keys[key]).then_some(());
        until(shows, async || format!("{key} is {:?}, not {:?}", api.siblings(key).await, self.keys[key])).await;
    }

    /// Waits until these nodes have the same ops and state, and checks the keys written since the last call.
    async fn until_on_all(&mut self, apis: &[Api]) {
        let states = async || {
            let mut states = Vec::new();
            for api in apis {
                let (status, print) = (api.status().await, api.get("/fingerprint").await.json());
                states.push(json!([status["vector"], print["vector"], print["fingerprint"], print["keys"]]));
            }
            states
        };
        let are_same = |states: &[Value]| {
            states.iter().all(|state| *state == states[0] && state[0] == state[1] && state[3] == self.keys.len())
        };
        let same = async || are_same(&states().await).then_some(());
        until(same, async || format!("not the same, or not {} keys: {:#?}", self.keys.len(), states().await)).await;
        for key in std::mem::take(&mut self.unread) {
            self.shows(apis, &key).await;
        }
    }

    /// Checks every key on every node.
    async fn is_on_all(&self, apis: &[Api]) {
        for key in self.keys.keys() {
            self.shows(apis, key).await;
        }
    }

    async fn shows(&self, apis: &[Api], key: &str) {
        for api in apis {
            let Some(expected) = self.keys.get(key) else {
                assert!(api.read(key).await.is_none(), "{key} was lost, and is at {}", api.url(""));
                continue;
            };
            let siblings = api.siblings(key).await;
            assert!(siblings == *expected, "{key} at {} is {siblings:.99?}, not {expected:.99?}", api.url(""));
        }
    }
}
