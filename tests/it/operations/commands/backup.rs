//! `causeway backup` and `causeway restore`: a round trip of everything that a store may hold, and everything that they
//! refuse.

use std::fs;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use causeway_protocol::causality::NodeId;
use causeway_storage::backup::{BackupError, BackupFile};
use causeway_storage::{DiskStorage, OpenError, Storage, StoreIdentity};
use causeway_testkit::redis::ordered::{ALL, OrderedNodes};
use causeway_testkit::{Api, Run, ask, back_up, causeway, free_ports, restore, run, run_with, send_ok};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{alone, mode, on, until_unlocked};

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

/// Writes conflicts, deletes, unusual keys and large values.
async fn fill(api: &Api) {
    let before = api.get("/read?key=none").await.context();
    let odd = ["ü", "\u{0}", "\u{10ffff}", "a/b c?d=é&f", "\n", "\u{7f}\u{80}", " "];
    send_ok(api.patch("", &odd.iter().map(|key| ((*key).to_owned(), json!(format!("of {key:?}")))).collect())).await;
    send_ok(api.patch("", &json!({"empty": "", "gone": "1", "conflict": "one", "k".repeat(1_000): "v"}))).await;
    api.delete("gone").await;
    for value in ["two", "three"] {
        send_ok(api.patch("", &json!({"conflict": value})).header("causal-context", &before)).await;
    }
    for number in 0..3 {
        api.set(&format!("large {number}"), &"0123456789abcdé\u{0}".repeat(60_000)).await;
    }
    for page in 0..5 {
        let keys = (0..1_000).map(|key| (format!("many/{page}/{key:03}"), json!(format!("value {key}"))));
        send_ok(api.patch("", &keys.collect())).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_reproduces_the_backed_up_data() {
    let (node, port, directory) = alone().await;
    fill(&node.api).await;
    let (file, data) = (directory.path().join("a backup"), directory.path().join("deep/er/data"));
    let printed = ask(port, &["backup", text(&file)]).printed();
    assert!(
        printed.contains(": 5013 keys, ") && printed.contains("node 0 of cluster 'causeway' as of 20"),
        "{printed}"
    );
    assert_eq!(run(&["backup", "--check", text(&file)]).printed(), printed);
    let told: Value = serde_json::from_str(&run(&["backup", "--check", "--json", text(&file)]).printed()).unwrap();
    let status = node.api.status().await;
    assert_eq!((&told["keys"], &told["node"], &told["vector"]), (&json!(5013), &json!(0), &status["vector"]));
    assert_eq!(told["bytes"], fs::metadata(&file).unwrap().len());
    // The backup does not have later writes.
    send_ok(node.api.patch("", &json!({"later": "1", "conflict": "four"}))).await;

    let printed = restore(&file, &data, 7).printed();
    assert!(printed.contains("is the data of node 7 of cluster 'causeway' now"), "{printed}");
    let restored = on(&data, 7).start_ready().await;
    assert_eq!(restored.api.read("later").await, None);
    assert_eq!(restored.api.read("gone").await, None);
    assert_eq!(restored.api.read("conflict").await.as_deref(), Some("three"), "as it was there");
    assert_eq!(restored.api.values("conflict").await, ["one", "three", "two"]);
    let conflicts = restored.api.get("/conflicts").await.json();
    assert_eq!(conflicts["keys"].as_array().unwrap().len(), 1, "{conflicts}");

    // A backup of the restored node, restored again, gives a node with the same data, to the byte.
    let again = directory.path().join("again");
    back_up(restored.port, &again);
    let second = directory.path().join("second");
    restore(&again, &second, 8).printed();
    let second = on(&second, 8).start_ready().await;
    let ports = format!("{},{}", restored.port, second.port);
    assert!(run(&["verify", "--node", &ports]).printed().starts_with("equal: 2 nodes, 5013 keys"));
    let large = "large 1";
    assert_eq!(restored.api.read(large).await, node.api.read(large).await);
    // The restored node takes writes, too.
    restored.api.set("conflict", "settled").await;
    assert_eq!(restored.api.siblings("conflict").await.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_goes_to_stdout_and_restore_detects_gzip() {
    let (node, port, directory) = alone().await;
    node.api.set("key", "value").await;
    let file = directory.path().join("piped");
    for name in ["-", "/dev/stdout"] {
        let mut command = causeway();
        command.args(["backup", name, "--node", &port.to_string()]);
        let output = command.stdout(fs::File::create(&file).unwrap()).output().unwrap();
        let told = String::from_utf8(output.stderr).unwrap();
        assert!(output.status.success() && told.contains(": 1 key, "), "{told}");
        assert!(run(&["backup", "--check", text(&file)]).printed().contains(": 1 key, "));
    }
    let compressed = directory.path().join("compressed");
    fs::write(&compressed, b"\x1f\x8b\x08\x00").unwrap();
    assert!(restore(&compressed, &directory.path().join("data"), 0).failed(1).contains("gzip -d"));
}

#[tokio::test(flavor = "multi_thread")]
async fn backups_are_copied_through_pipes_and_listed() {
    let (node, port, directory) = alone().await;
    node.api.set("key", "value").await;
    let (original, folder) = (directory.path().join("original"), directory.path().join("folder"));
    back_up(port, &original);
    let bytes = fs::read(&original).unwrap();
    assert_eq!(causeway().args(["backup", "--from", text(&original), "-"]).output().unwrap().stdout, bytes);

    fs::create_dir_all(folder.join("lost+found")).unwrap();
    let copy_in = |name: &str, bytes: &[u8]| run_with(&["backup", "--from", "-", text(&folder.join(name))], bytes);
    assert!(copy_in("whole", &bytes).printed().contains(": 1 key, "));
    assert_eq!(fs::read(folder.join("whole")).unwrap(), bytes);
    copy_in("whole", &bytes).failed(2);
    copy_in("cut", &bytes[..bytes.len() - 1]).failed(1);
    assert!(run(&["backup", "--from", "missing", text(&folder.join("none"))]).failed(3).contains("missing"));

    let listed = run(&["backup", "--list", text(&folder)]).printed();
    let rows: Vec<Vec<&str>> = listed.lines().map(|line| line.split_whitespace().take(2).collect()).collect();
    assert_eq!(rows, [["FILE", "BYTES"], ["whole", &bytes.len().to_string()]]);
    run(&["backup", "--list", text(&original)]).failed(3);
}

#[tokio::test(flavor = "multi_thread")]
async fn private_backup_is_restored_from_a_pipe_with_the_settings_of_a_file() {
    let (node, port, directory) = alone().await;
    node.api.set("key", "value").await;
    let [file, config, data] = ["file", "causeway.toml", "data"].map(|name| directory.path().join(name));
    back_up(port, &file);
    assert_eq!(mode(&file), 0o600);
    let bytes = fs::read(&file).unwrap();
    assert!(run_with(&["restore", "-"], &bytes).failed(2).contains("give --data-dir, or"));
    // A restore does not need the files that the node reads.
    fs::write(&config, format!("node_id = 7\ncluster = 'shop'\ndata_dir = {data:?}\nsecret_file = 'none'")).unwrap();
    let restore = |input| {
        let mut command = causeway();
        command.args(["restore", "-", "--cluster", "shop"]).env("CAUSEWAY_CONFIG", &config);
        Run::of(command, input)
    };
    assert!(restore(&bytes[..bytes.len() - 1]).failed(1).contains("truncated"));
    assert_eq!(found(&data).await.unwrap(), None);
    assert!(restore(&bytes).printed().contains("node 7 of cluster 'shop'"));
    let restored = on(&data, 7).with("CAUSEWAY_CLUSTER", "shop").start_ready().await;
    assert_eq!(restored.api.read("key").await.as_deref(), Some("value"));
}

#[tokio::test(flavor = "multi_thread")]
async fn empty_store_is_backed_up_and_restored() {
    let (_node, port, directory) = alone().await;
    let (file, data) = (directory.path().join("file"), directory.path().join("data"));
    back_up(port, &file);
    fs::create_dir(&data).unwrap();
    run(&["restore", text(&file), "--data-dir", text(&data), "--node-id", "0", "--cluster", "another"]).printed();
    let identity = StoreIdentity { cluster: "another".to_owned(), node: NodeId(0) };
    let (storage, _) = DiskStorage::open(&data, &identity).unwrap();
    assert!(storage.snapshot().unwrap().walk("", None).next().is_none());
}

#[tokio::test(flavor = "multi_thread")]
async fn values_of_new_and_restored_directories_are_private() {
    let nodes = OrderedNodes::start(&[ALL]).await;
    nodes.client(0).call("INCR id");
    let launch = &nodes.cluster.launches[0];
    let data = launch.data_dir(0);
    assert_eq!(["store", "group"].map(|name| mode(&data.join(name))), [0o700, 0o600]);

    let directory = TempDir::new().unwrap();
    let file = directory.path().join("file");
    let restored = directory.path().join("restored");
    back_up(launch.port, &file);
    run(&["restore", text(&file), "--data-dir", text(&restored), "--node-id", "0", "--cluster", "another"]).printed();
    assert_eq!(mode(&restored.join("store")), 0o700);
}

#[tokio::test(flavor = "multi_thread")]
async fn existing_files_and_directories_are_not_overwritten() {
    let (node, port, directory) = alone().await;
    node.api.set("key", "value").await;
    let file = directory.path().join("file");
    fs::write(&file, "precious").unwrap();
    let message = ask(port, &["backup", text(&file)]).failed(2);
    assert!(message.contains("already exists; --force replaces it"), "{message}");
    assert_eq!(fs::read_to_string(&file).unwrap(), "precious");
    ask(port, &["backup", "--force", text(&file)]).printed();
    run(&["backup", "--check", text(&file)]).printed();
    // An unfinished backup, interrupted or still running.
    let unfinished = directory.path().join("other.unfinished");
    fs::write(&unfinished, "half").unwrap();
    let other = directory.path().join("other");
    let message = ask(port, &["backup", text(&other)]).failed(2);
    assert!(message.contains("other.unfinished exists: "), "{message}");
    ask(port, &["backup", "--force", text(&other)]).printed();
    assert!(!unfinished.exists());

    let data = directory.path().join("data");
    restore(&file, &data, 0).printed();
    let message = restore(&file, &data, 0).failed(2);
    assert!(message.contains("holds data already"), "{message}");
    let message = restore(&file, directory.path(), 0).failed(2);
    assert!(message.contains("is not empty and holds no causeway data"), "{message}");
    let _node = on(&data, 0).start_ready().await;
    let message = restore(&file, &data, 0).failed(2);
    assert!(message.contains("holds data already"), "{message}");
}

/// The backup that began first must neither rename nor remove the file of the second.
#[tokio::test(flavor = "multi_thread")]
async fn later_forced_backup_supersedes_the_earlier() {
    let (node, port, directory) = alone().await;
    node.api.set("key", "value").await;
    let (file, other) = (directory.path().join("file"), directory.path().join("other"));
    back_up(port, &other);
    let whole = fs::read(other).unwrap();
    let begin = || BackupFile::create(&file, true).unwrap();
    let (mut before, mut last) = (begin(), begin());
    before.write(&whole).unwrap();
    last.write(&whole[..50]).unwrap();
    let superseded = before.finish();
    assert!(matches!(superseded, Err(BackupError::Superseded { .. })), "{superseded:?}");
    assert!(!file.exists());
    last.write(&whole[50..]).unwrap();
    last.finish().unwrap();
    assert_eq!(fs::read(&file).unwrap(), whole);
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_backup_leaves_no_file() {
    let directory = TempDir::new().unwrap();
    let file = directory.path().join("file");
    let [nobody] = free_ports();
    assert!(ask(nobody, &["backup", text(&file)]).failed(3).contains("no response from"));
    let stranger = super::stranger("200 OK\r\ncontent-type: text/html", "<h1>hello</h1>");
    assert!(ask(stranger, &["backup", text(&file)]).failed(3).contains("not a Causeway response"));
    let short = super::stranger("200 OK\r\ncontent-type: application/vnd.causeway.backup", "");
    assert!(ask(short, &["backup", text(&file)]).failed(1).contains("backup is truncated: 0 bytes"));
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);
    assert!(run(&["restore", text(&file), "--data-dir", "x", "--node-id", "0"]).failed(3).contains("No such file"));
    assert!(run(&["backup", "--check", text(&file)]).failed(3).contains("No such file"));
}

#[tokio::test(flavor = "multi_thread")]
async fn interrupted_backup_leaves_no_file() {
    let directory = TempDir::new().unwrap();
    let file = directory.path().join("file");
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    for signal in [Signal::INT, Signal::TERM] {
        let mut command = causeway();
        command.args(["backup", text(&file), "--node", &port.to_string()]).stderr(Stdio::piped());
        let child = command.spawn().unwrap();
        // The command has created the file, and waits for ever.
        let connection = listener.accept().unwrap();
        assert!(directory.path().join("file.unfinished").exists());
        kill_process(Pid::from_child(&child), signal).unwrap();
        let output = child.wait_with_output().unwrap();
        assert_eq!(output.status.code(), Some(3));
        assert_eq!(String::from_utf8(output.stderr).unwrap(), "causeway: stopped before the backup was complete\n");
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);
        drop(connection);
    }
}

/// The start of each part of a backup, and the end of the last.
fn parts(bytes: &[u8]) -> Vec<usize> {
    let mut starts = vec![0];
    while *starts.last().unwrap() < bytes.len() {
        let start = *starts.last().unwrap();
        let length = u32::from_le_bytes(bytes[start..start + 4].try_into().unwrap());
        starts.push(start + 4 + length as usize);
    }
    starts
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_backup_is_refused_without_writing() {
    let (node, port, directory) = alone().await;
    fill(&node.api).await;
    let file = directory.path().join("file");
    back_up(port, &file);
    let whole = fs::read(&file).unwrap();
    let starts = parts(&whole);
    assert!(starts.len() > 6, "it has several parts of keys: {starts:?}");
    let part = |number: usize| &whole[starts[number]..starts[number + 1]];
    let last = starts.len() - 2;
    let flipped = |at: usize| [&whole[..at], &[whole[at] ^ 1], &whole[at + 1..]].concat();
    let of = |numbers: &[usize]| numbers.iter().map(|number| part(*number)).collect::<Vec<_>>().concat();
    let all: Vec<usize> = (0..=last).collect();
    let mut swapped = all.clone();
    swapped.swap(1, 2);
    let lost: Vec<usize> = all.iter().copied().filter(|number| *number != 2).collect();
    let newer = [&[6, 0, 0, 0][..], &causeway_protocol::format::frame::seal(9, |bytes| bytes.push(0))].concat();
    let cases: Vec<(Vec<u8>, &str)> = vec![
        (Vec::new(), "backup is truncated: 0 bytes"),
        (whole[..whole.len() - 1].to_vec(), "backup is truncated"),
        (whole[..starts[3] + 100].to_vec(), "backup is truncated"),
        (whole[..starts[last]].to_vec(), "backup is truncated"),
        (flipped(starts[2] + 5_000), "part of a backup does not match its checksum (in the part that begins at byte"),
        (flipped(10), "part of a backup does not match its checksum"),
        (of(&swapped), "its parts are not in order"),
        (of(&lost), "it should have 5013 keys, and has"),
        ([&whole[..], b"x"].concat(), "it has trailing bytes"),
        (b"not a backup, but a text that is long enough".to_vec(), "it does not begin with its head"),
        (newer, "part of a backup has version 9, the newest known here is 1"),
    ];
    let (damaged, data) = (directory.path().join("damaged"), directory.path().join("data"));
    for (bytes, says) in cases {
        fs::write(&damaged, bytes).unwrap();
        let message = restore(&damaged, &data, 0).failed(1);
        assert!(message.contains(says) && message.contains("damaged: "), "{says}: {message}");
        assert!(!data.exists(), "{says}");
        assert!(run(&["backup", "--check", text(&damaged)]).failed(1).contains(says), "{says}");
    }
    restore(&file, &data, 0).printed();
}

/// The number of keys in a data directory; `None` if there is no store yet.
async fn found(data: &Path) -> Result<Option<u64>, OpenError> {
    let identity = StoreIdentity { cluster: "causeway".to_owned(), node: NodeId(0) };
    if !data.join("identity").exists() && !data.join("causeway-restoring").exists() {
        return Ok(None);
    }
    let keys = DiskStorage::open(data, &identity).map(|(_, recovered)| Some(recovered.checkpoint.totals.keys));
    until_unlocked(data).await;
    keys
}

#[tokio::test(flavor = "multi_thread")]
async fn killed_restore_blocks_start_and_can_be_repeated() {
    let (node, port, directory) = alone().await;
    fill(&node.api).await;
    let (file, data) = (directory.path().join("file"), directory.path().join("data"));
    back_up(port, &file);
    let mut refused = 0;
    // Kills each restore later, until one finishes first. Begins again if no kill has met a restore by then.
    let mut wait = 0;
    for _ in 0..10_000 {
        let mut command = causeway();
        command.args(["restore", text(&file), "--data-dir", text(&data), "--node-id", "0"]).stdout(Stdio::null());
        let mut child = command.spawn().unwrap();
        let stage: &[fn(&Path) -> PathBuf] = &[
            |data| data.to_owned(),
            |data| data.join("causeway-restoring"),
            |data| data.join("causeway-restoring/store/keys.1"),
            |data| data.join("store"),
        ];
        while child.try_wait().unwrap().is_none() && !stage[wait.min(3)](&data).exists() {
            std::thread::yield_now();
        }
        std::thread::sleep(std::time::Duration::from_millis(3 * (wait as u64 / 4)));
        child.kill().unwrap();
        child.wait().unwrap();
        wait += 1;
        match found(&data).await {
            Ok(None) => {}
            Ok(Some(_)) if refused == 0 => {
                fs::remove_dir_all(&data).unwrap();
                wait = 0;
            }
            Ok(Some(keys)) => {
                assert_eq!(keys, 5013);
                break;
            }
            Err(OpenError::Restoring { .. }) => {
                refused += 1;
                if refused == 1 {
                    let log = on(&data, 0).failed_start().await;
                    assert!(log.contains("holds an unfinished restore"), "{log}");
                }
            }
            Err(other) => panic!("{other}"),
        }
    }
    assert!(refused > 0);
    let restored = on(&data, 0).start_ready().await;
    assert_eq!(restored.api.siblings("conflict").await.len(), 3);
}
