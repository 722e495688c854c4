#![allow(clippy::unwrap_used)]

use serde_json::{Value, json};

use super::*;

fn link(to: u32, away_since: Option<&str>, ops: u64) -> Value {
    json!({
        "to": to, "address": format!("http://node{to}:7000"), "away_since": away_since,
        "why": away_since.map(|_| "refused"), "heard": "2026-11-24T14:00:00.000Z", "up_to_date": ops == 0,
        "ops_to_ship": ops, "bytes_to_ship": ops * 2_000,
        "oldest_waiting": (ops > 0).then_some("2026-11-24T14:05:00.000Z"),
        "latency_ms": (ops == 0).then(|| json!({"p50": 1.25, "p99": 3.5, "max": 9.0, "ops": 7})),
    })
}

fn facts(links: &[Value]) -> Value {
    json!({
        "version": "0.1.0", "started": "2026-11-24T13:00:00.000Z", "keys": 12, "siblings": 13, "conflicts": 1,
        "disk_bytes": 1_572_864, "read_only": false, "waiting_requests": 0, "delivery_buffer": 0, "log_ops": 40,
        "vector": {}, "links": links, "twins": [], "draining": false, "is_removed": false,
        "ordered": {"databases": [], "majority": false},
    })
}

/// Returns the answer of node 0, which has these fresh reports of the nodes 0, 1 and so on.
fn cluster(reports: &[Value]) -> Value {
    let node = |(id, facts): (usize, &Value)| match id {
        0 => json!({"node": 0, "address": null, "self": true, "age_ms": 0, "facts": facts}),
        _ => {
            json!({"node": id, "address": format!("http://node{id}:7000"), "self": false, "age_ms": 20, "facts": facts})
        }
    };
    let nodes: Vec<Value> = reports.iter().enumerate().map(node).collect();
    json!({"node": 0, "cluster": "causeway", "at": "2026-11-24T14:10:00.000Z", "backup": {}, "nodes": nodes})
}

/// Returns what the command prints, without styles.
fn printed(cluster: &Value) -> String {
    anstream::adapter::strip_str(&StatusAnswer::deserialize(cluster).unwrap().to_string()).to_string()
}

/// Returns the tables of a cluster in which node2 never answered. With `way_back`, only the link from node1 to node0 is
/// down, since that time. Without it, the link from node0 to node1 is down, and the report of node1 is old.
fn tables(way_back: Option<&str>) -> Vec<String> {
    let unreachable = Some("2026-11-24T14:09:23.000Z");
    let (there, age_ms) = if way_back.is_some() { (link(1, None, 0), 20) } else { (link(1, unreachable, 12), 37_400) };
    let back = link(0, way_back, if way_back.is_some() { 12 } else { 0 });
    let mut cluster = cluster(&[facts(&[there, link(2, unreachable, 1)]), facts(&[back])]);
    cluster["nodes"][1]["age_ms"] = json!(age_ms);
    let silent = json!({"node": null, "address": "http://node2:7000", "self": false, "age_ms": null, "facts": null});
    cluster["nodes"].as_array_mut().unwrap().push(silent);
    let text = printed(&cluster);
    text.lines()
        .map(|line| line.split("  ").filter(|cell| !cell.is_empty()).map(str::trim).collect::<Vec<_>>())
        .map(|cells| cells.join("|"))
        .collect()
}

#[test]
fn status_has_one_line_per_node_and_link() {
    let expected = [
        "cluster 'causeway' as node 0 knows it, 2026-11-24T14:10:00.000Z",
        "",
        "NODE|STATE|VERSION|KEYS|CONFLICTS|DISK|AWAITING EARLIER|AWAITING DISK|REPORTED|ADDRESS",
        "0|up|0.1.0|12|1|1.5 MiB|0 writes|0|now|(this one)",
        "1|unreachable 37 s|0.1.0|12|1|1.5 MiB|0 writes|0|37 s ago|http://node1:7000",
        "?|unreachable 37 s|-|-|-|-|-|-|never|http://node2:7000",
        "",
        "FROM|TO|STATE|UNDELIVERED|OLDEST|LATENCY p50 / p99|REPORTED|WHY",
        "0|1|unreachable 37 s|12 writes, 23.4 KiB|5 min|-|now|refused",
        "0|2|unreachable 37 s|1 write, 2.0 KiB|5 min|-|now|refused",
        "1|0|was up|-|-|1.2 / 3.5 ms|37 s ago",
    ];
    assert_eq!(tables(None), expected);
}

#[test]
fn one_way_cut_is_shown() {
    let shown = tables(Some("2026-11-24T14:09:23.000Z"));
    assert_eq!(shown[4], "1|up|0.1.0|12|1|1.5 MiB|0 writes|0|now|http://node1:7000");
    assert_eq!(shown[8], "0|1|up, one way|-|-|1.2 / 3.5 ms|now");
    assert_eq!(shown[10], "1|0|unreachable 37 s|12 writes, 23.4 KiB|5 min|-|now|refused");
}

#[test]
fn state_transfer_is_shown_on_sender_and_receiver() {
    let transfer = |peer: u32, left: Option<f64>| {
        json!({
            "peer": peer, "began": "2026-11-24T14:09:00.000Z", "keys": 250, "bytes": 9_000, "all_keys": 1_000,
            "left_seconds": left,
        })
    };
    let mut way = link(1, None, 12);
    way["state_transfer"] = transfer(1, Some(90.4));
    let mut filled = facts(&[]);
    filled["catching_up"] = transfer(0, None);
    let text = printed(&cluster(&[facts(&[way]), filled]));
    assert!(text.contains("  catching up from 0, 25 %  "), "{text}");
    assert!(text.contains("  state transfer, 25 %, 90 s left  "), "{text}");
}

#[test]
fn reason_for_a_stalled_link_is_shown() {
    let mut way = link(1, None, 12);
    way["why"] = json!("upgrade it");
    let text = printed(&cluster(&[facts(&[way])]));
    assert!(text.trim_end().ends_with("  upgrade it"), "{text}");
}

#[test]
fn duplicate_id_is_shown_from_any_fresh_report() {
    let mut knows = facts(&[link(0, None, 0)]);
    knows["twins"] = json!([0]);
    let cluster = cluster(&[facts(&[link(1, None, 0)]), knows]);
    let states = |cluster: &Value| {
        let state = |line: &str| line.split("  ").filter(|cell| !cell.is_empty()).nth(1).unwrap().trim().to_owned();
        printed(cluster).lines().skip(3).take(2).map(state).collect::<Vec<_>>()
    };
    assert_eq!(states(&cluster), ["duplicate id", "up"]);
    let mut old = cluster;
    old["nodes"][1]["age_ms"] = json!(60_000);
    assert_eq!(states(&old), ["up", "up"], "who says so has not been heard for long");
}

#[test]
fn voters_are_those_that_the_primary_reports() {
    let member = |standing: &str, primary: Option<u32>, voters: &[u32]| {
        let mut facts = facts(&[]);
        let group = json!({"standing": standing, "primary": primary, "term": 4, "voters": voters, "learners": [3]});
        facts["ordered"] = json!({"databases": [2], "majority": true, "group": group});
        facts["primary"] = json!(primary);
        facts
    };
    let follower = member("led", Some(1), &[0, 1]);
    let reports = [follower.clone(), member("led", Some(1), &[0, 1, 2]), follower, member("cut-off", None, &[0])];
    let text = printed(&cluster(&reports));
    let expected = "\n\nordered: database 2 (writes need a quorum)\nprimary: node 1\n\
                    voters: nodes 0, 1 and 2 (term 4)\nnot voting yet: node 3";
    assert!(text.ends_with(expected), "{text}");
}

#[test]
fn primary_is_not_shown_without_ordered_databases() {
    let mut facts = facts(&[]);
    facts["primary"] = json!(0);
    assert!(!printed(&cluster(&[facts])).contains("primary"));
}

#[test]
fn sizes_and_times_are_short() {
    assert_eq!([0, 1_023, 1_024, 5 << 30].map(bytes), ["0 B", "1023 B", "1.0 KiB", "5.0 GiB"]);
    let shown = [0, 119, 120, 7_200, 172_800].map(|seconds| duration(Duration::from_secs(seconds)));
    assert_eq!(shown, ["0 s", "119 s", "2 min", "2 h", "2 d"]);
}
