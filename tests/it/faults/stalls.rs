//! A log that nobody reads, and a file whose read hangs. tests/system has the disks that hang.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::Command;
use std::sync::mpsc;
use std::thread;

use causeway_testkit::redis::RedisNode;
use causeway_testkit::{HANG_TIMEOUT, Launch, send_ok, succeed, until};
use reqwest::Method;
use rustix::process::Signal;
use serde_json::Value;

const LOST_LINES: &str = "causeway_lost_log_lines_total";
const SCRIPTS: u64 = 400;
const LINES_OF_SCRIPT: u64 = 16;

/// Makes a named pipe. While the returned file is open, the node can open the pipe, too.
fn pipe_at(path: &Path) -> File {
    succeed(Command::new("mkfifo").arg(path));
    File::options().read(true).write(true).open(path).unwrap()
}

/// Returns a node that has answered writes while it logged more than its pipe and its queue hold.
async fn node_with_full_log() -> (RedisNode, File) {
    let launch = Launch::temporary().with("CAUSEWAY_LOG", "error,causeway_redis=info");
    let path = launch.directory.join("pipe");
    let _both_ends = pipe_at(&path);
    let redirect = ["sh", "-c", r#"exec "$@" 2>pipe"#, "sh"].map(str::to_owned);
    let node = RedisNode::launched(launch.under(redirect.into())).await;
    let mut client = node.client();
    let script = format!(
        "for _ = 1, {LINES_OF_SCRIPT} do redis.log(redis.LOG_WARNING, string.rep('x', 200)) end return redis.call('INCR', 'n')"
    );
    for count in 1..=SCRIPTS {
        assert_eq!(client.script(&script), count);
    }
    assert_eq!(client.call("GET n"), SCRIPTS.to_string());
    (node, File::open(path).unwrap())
}

#[tokio::test]
async fn unread_log_stops_no_write_and_counts_its_lost_lines() {
    let (node, pipe) = node_with_full_log().await;
    node.process.api.until_finding_at("log-lines-lost", &[0]).await;
    let lost = node.process.api.metric(LOST_LINES).await.unwrap() as u64;

    let (sender, lines) = mpsc::channel();
    thread::spawn(move || BufReader::new(pipe).lines().try_for_each(|line| sender.send(line.unwrap())));
    let next_line = || serde_json::from_str::<Value>(&lines.recv_timeout(HANG_TIMEOUT).unwrap()).unwrap();
    let logged = SCRIPTS * LINES_OF_SCRIPT;
    let mut numbered = (0..logged).map(|number| (number, next_line()));
    let (kept, notice) = numbered.find(|(_, line)| line["message"] != "a script logs").unwrap();
    assert_eq!(notice["lost"], lost);
    // On a busy machine, the node runs some scripts again, and they log again.
    assert!(kept + lost >= logged, "{kept} + {lost}");
    node.client().script("redis.log(redis.LOG_WARNING, 'again')");
    assert!(next_line()["text"].as_str().unwrap().contains("again"));
}

#[tokio::test]
async fn unread_log_does_not_prevent_an_exit() {
    let (mut node, _pipe) = node_with_full_log().await;
    node.process.signal(Signal::TERM);
    assert_eq!(node.process.ended().await.code(), Some(0));
    let mut misconfigured = node.launch.with("CAUSEWAY_MEMORY_BYTES", &"much".repeat(2_000)).start();
    assert_eq!(misconfigured.ended().await.code(), Some(2));
}

#[tokio::test]
async fn hanging_read_of_the_tokens_is_reported_until_it_ends() {
    let (node, [issued]) = RedisNode::with_tokens(["app --scope read,write,status"]).await;
    let [file, hanging, sound] = ["tokens", "hanging", "sound"].map(|name| node.launch.directory.join(name));
    let is_file_bad = async || {
        let request = node.process.api.request(Method::GET, "/findings").bearer_auth(&issued.token);
        send_ok(request).await.json()["findings"].to_string().contains("invalid-file")
    };
    fs::copy(&file, &sound).unwrap();
    let pipe = pipe_at(&hanging);
    fs::rename(hanging, &file).unwrap();
    until(async || is_file_bad().await.then_some(()), async || "no finding".into()).await;
    node.process.until_logged("the read of a file hangs").await;
    assert_eq!(node.client_with(&issued).call("INCR n"), 1);

    fs::rename(sound, &file).unwrap();
    writeln!(&pipe, "{}", issued.line).unwrap();
    drop(pipe);
    until(async || (!is_file_bad().await).then_some(()), async || "the finding stays".into()).await;
}
