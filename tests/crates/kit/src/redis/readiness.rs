//! Checks that all interfaces of a node agree on whether it is catching up.

use serde_json::json;

use crate::api::Api;
use crate::command::{Run, run_with_variables};
use crate::redis::client::Client;

/// With this setting, a node gets the ops of a stopped peer from nobody, and so stays behind.
pub const NO_FORWARDING: (&str, &str) = ("CAUSEWAY_FORWARD_AFTER_MS", "600000");

fn healthcheck(port: u16, options: &[&str]) -> Run {
    run_with_variables(&[&["healthcheck"], options].concat(), &[("CAUSEWAY_LISTEN", &format!("127.0.0.1:{port}"))])
}

/// Checks all that the Redis port says of the node's role.
pub fn expect_role(mut client: Client, state: &str, link: Option<&str>) {
    let [pong, info, role, hello] = &client.pipeline("PING; INFO; ROLE; HELLO 3")[..] else { panic!() };
    let info = info.as_str().unwrap();
    let field = |name: &str| info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    assert_eq!(info.contains("role:master"), link.is_none(), "{info}");
    assert_eq!((pong, field("causeway_state")), (&json!("+PONG"), Some(state)));
    let offset: u64 = field("master_repl_offset").unwrap().parse().unwrap();
    let (expected, in_hello) = match link {
        None => (json!(["master", offset, []]), "master"),
        Some(link) => (json!(["slave", "?", 0, link, offset]), "replica"),
    };
    assert_eq!((role, field("role"), &hello["role"]), (&expected, expected[0].as_str(), &json!(in_hello)));
}

/// Checks all that HTTP and the commands say of a node that is catching up, or else serving.
pub async fn expect_catching_up(api: &Api, port: u16, is_catching_up: bool) {
    for path in ["/read?key=session", "/keys", "/conflicts"] {
        assert_eq!(api.get(path).await.header("causeway-catching-up"), is_catching_up.then_some("1"), "{path}");
    }
    let (status, strict) = (api.status().await, api.get("/readyz/strict").await);
    assert_eq!(status["caught_up"], !is_catching_up);
    assert_eq!(status["state"], if is_catching_up { "catching-up" } else { "serving" });
    healthcheck(port, &[]).printed();
    if is_catching_up {
        strict.assert_problem(503, "catching-up");
        assert!(healthcheck(port, &["--strict"]).failed(1).contains("catching-up"));
        assert_eq!(api.get("/backup").await.json()["type"], "/problems/catching-up");
    } else {
        assert_eq!(strict.status, 200);
        healthcheck(port, &["--strict"]).printed();
    }
}
