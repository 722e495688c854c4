//! Clients of the cluster in containers: the shopping carts of the examples, with a partition in the middle, and
//! clients that send the requests of peers.

use std::path::Path;
use std::process::Command;

use causeway_replication::{CALL, GROUP_CALL, HELLO_CALL, REPORT_CALL, ROLE_CALL, TRANSFER_CALL};
use causeway_testkit::{setting, succeed};
use reqwest::Method;

use super::cluster::{ALL, Cluster};

/// The Rust example, which `cargo test` builds beside these tests.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker"]
async fn the_cart_in_rust_keeps_every_item() {
    let cluster = Cluster::fresh(&[]);
    let example = Path::new(env!("CARGO_BIN_EXE_causeway")).with_file_name("examples/shopping_cart");
    keeps_every_item(&cluster, &[example.to_str().unwrap()]).await;
}

/// The Python example, run by the interpreter that has the client.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker"]
async fn the_cart_in_python_keeps_every_item() {
    let cluster = Cluster::fresh(&[]);
    let python = setting("CAUSEWAY_TEST_PYTHON");
    let example = concat!(env!("CARGO_MANIFEST_DIR"), "/clients/python/examples/shopping_cart.py");
    keeps_every_item(&cluster, &[&python, example]).await;
}

async fn keeps_every_item(cluster: &Cluster, program: &[&str]) {
    let [here, there, far] = ALL.map(|node| cluster.apis[node].url(""));
    let cart = |arguments: &[&str]| {
        let mut command = Command::new(program[0]);
        command.args(&program[1..]).args(arguments);
        String::from_utf8(tokio::task::block_in_place(|| succeed(&mut command)).stdout).unwrap().trim().to_owned()
    };
    cart(&["add", "tea", &here, &there, &far]);
    assert_eq!(cart(&["add", "milk", &here]), "milk, tea");
    cluster.until_equal().await;
    cluster.disconnect(0);
    cart(&["remove", "tea", &here]);
    assert_eq!(cart(&["add", "jam", &here]), "jam, milk");
    assert_eq!(cart(&["add", "bread", &there]), "bread, milk, tea");
    cluster.connect(0);
    cluster.until_equal().await;
    for node in [&here, &there, &far] {
        assert_eq!(cart(&["show", node]), "bread, jam, milk");
    }
    assert_eq!(cart(&["remove", "bread", &far]), "jam, milk");
    cluster.until_equal().await;
    assert_eq!(cart(&["show", &here]), "jam, milk");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker"]
async fn mapped_ports_do_not_serve_replication() {
    let cluster = Cluster::up();
    for node in ALL {
        let before = cluster.apis[node].status().await["vector"].clone();
        for path in [CALL, TRANSFER_CALL, REPORT_CALL, ROLE_CALL, GROUP_CALL, HELLO_CALL] {
            let request = cluster.apis[node].request(Method::POST, path);
            let answer = request.header("content-type", "application/cbor").body("x").send().await.unwrap();
            assert_eq!(answer.status().as_u16(), 404, "{path} on node{node}");
        }
        assert_eq!(cluster.apis[node].status().await["vector"], before);
    }
}
