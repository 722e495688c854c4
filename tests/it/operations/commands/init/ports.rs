//! The ports that a user chooses.

use causeway_testkit::init::InitDirectory;
use causeway_testkit::until;

#[test]
fn chosen_ports_reach_each_file_and_a_host_that_is_added() {
    let place =
        InitDirectory::with(&["--http-port", "18000", "--peer-port", "17000", "--redis-port", "16379", "a", "b"]);
    let printed = place.init(&["--dir", "other", "--http-port", "18000", "a"]).out;
    for part in ["The console is at https://a:18000", "admin.token", "ca.pem as a CA"] {
        assert!(printed.contains(part), "{part}: {printed}");
    }
    place.init_succeeds(&["--add", "c"]);
    assert!(place.read("c/causeway.toml").contains("c:17000"));
    for (file, text) in place.files() {
        assert!([":8000", ":7000", ":6379"].iter().all(|port| !text.contains(port)), "{file:?}: {text}");
    }
    let refusal = place.init(&["--dir", "new", "--http-port", "7000", "a"]).failed(2);
    assert!(refusal.contains("must differ"), "{refusal}");
}

#[tokio::test(flavor = "multi_thread")]
async fn three_sites_run_on_one_machine() {
    let hosts = ["127.0.0.1", "127.0.0.2", "127.0.0.3"];
    let (place, [http, ..]) = InitDirectory::with_free_ports(&hosts);
    let mut nodes = Vec::new();
    for host in hosts {
        nodes.push(place.start(host, http).await);
    }
    place.client("causeway set greeting hello --acks all").printed();
    let status = || place.client("causeway status").out;
    until(async || status().contains("\nprimary: node").then_some(()), async || status()).await;
}
