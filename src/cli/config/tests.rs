#![allow(clippy::unwrap_used)]

mod memory;
mod protection;
mod redis;
mod spelling;
mod tls;

use std::ffi::OsString;
use std::io::Write;
use std::os::unix::ffi::OsStringExt;

use tempfile::NamedTempFile;

use super::*;
use crate::NodeArguments;

const TWO_NODES: (&str, &str) = ("CAUSEWAY_PEERS", "0=http://node0.replication:7000,1=http://node1.replication:7000");

fn environment(variables: &[(&str, &str)]) -> ConfigSources {
    let environment = variables.iter().map(|(name, value)| (name.into(), value.into())).collect();
    ConfigSources { environment, ..ConfigSources::default() }
}

/// Node 0 of two, with more variables.
fn node0(variables: &[(&str, &str)]) -> ConfigSources {
    environment(&[&[("CAUSEWAY_NODE_ID", "0"), TWO_NODES], variables].concat())
}

fn arguments(id: &str, port: &str, peer_ports: &str) -> ConfigSources {
    let arguments = NodeArguments { id: id.into(), port: port.into(), peer_ports: peer_ports.into() };
    ConfigSources { arguments: Some(arguments), ..ConfigSources::default() }
}

fn file(text: &str) -> (NamedTempFile, ConfigSources) {
    let (file, path) = temporary_file(text);
    (file, environment(&[("CAUSEWAY_CONFIG", &path)]))
}

fn problems(input: &ConfigSources) -> Vec<String> {
    load(input).unwrap_err().0.iter().map(ToString::to_string).collect()
}

fn peers(config: &Config) -> Vec<(Option<u32>, &str)> {
    config.peers.iter().map(|peer| (peer.id.map(|id| id.0), &*peer.url)).collect()
}

#[test]
fn only_id_and_peers_are_required() {
    let config = load(&node0(&[])).unwrap();
    assert_eq!(config.node, NodeId(0));
    assert_eq!(config.cluster, "causeway");
    assert_eq!(peers(&config), [(Some(1), "http://node1.replication:7000")]);
    assert_eq!(config.listen.to_string(), "127.0.0.1:8000");
    assert_eq!(config.peer_listen, PeerListen::WithClients);
    assert_eq!(config.data_dir, PathBuf::from("causeway-data/0"));
    assert_eq!(config.telemetry.log_style, LogStyle::Json);
    let limits =
        Limits { key_bytes: 8 << 10, value_bytes: 8 << 20, request_bytes: 16 << 20, entries: 250_000, siblings: 64 };
    assert_eq!(config.limits, limits);
    let replication = Replication {
        forward_after_ms: 500,
        expiry_wait_ms: 600_000,
        digest_interval_ms: 500,
        delivery_buffer_ops: 65_536,
        delivery_buffer_bytes: 64 << 20,
        state_bytes_per_second: 64 << 20,
        compresses: true,
        max_message_age_ms: 60_000,
    };
    assert_eq!(config.replication, replication);
    assert!(config.warnings.is_empty());
}

#[test]
fn positional_arguments_configure_a_node() {
    let config = load(&arguments("1", "8001", "8000, 8001,8002")).unwrap();
    assert_eq!(config.node, NodeId(1));
    assert_eq!(config.listen.to_string(), "127.0.0.1:8001");
    assert_eq!(peers(&config), [(None, "http://127.0.0.1:8000"), (None, "http://127.0.0.1:8002")]);
    assert_eq!(config.peer_listen, PeerListen::WithClients);
    assert_eq!(config.data_dir, PathBuf::from("causeway-data/1"));
    assert!(config.warnings.is_empty());

    let alone = load(&arguments("0", "8000", "8000")).unwrap();
    assert!(alone.peers.is_empty() && alone.warnings.is_empty());
}

#[test]
fn an_own_port_that_is_not_listed_is_a_warning() {
    let config = load(&arguments("0", "8000", "8001")).unwrap();
    assert_eq!(peers(&config), [(None, "http://127.0.0.1:8001")]);
    assert_eq!(config.warnings, ["PEER_PORTS lacks this node's own port 8000; the node adds it"]);
}

#[test]
fn later_sources_override_earlier_ones() {
    let (_file, mut input) = file("node_id = 5\ncluster = \"of-the-file\"\nmax_entries = 7\nmax_siblings = 9\n");
    let add = |input: &mut ConfigSources, name: &str, value: &str| input.environment.push((name.into(), value.into()));
    add(&mut input, "CAUSEWAY_MAX_ENTRIES", "8");
    add(&mut input, "CAUSEWAY_NODE_ID", "6");
    add(&mut input, "CAUSEWAY_PEERS", "6=http://a:1");
    let config = load(&input).unwrap();
    assert_eq!((config.node, config.cluster.as_str()), (NodeId(6), "of-the-file"));
    assert_eq!((config.limits.entries, config.limits.siblings, config.limits.key_bytes), (8, 9, 8_192));

    input.arguments = arguments("7", "9000", "9000,9001").arguments;
    let config = load(&input).unwrap();
    assert_eq!((config.node, config.limits.entries), (NodeId(7), 8));
    assert_eq!(peers(&config), [(None, "http://127.0.0.1:9001")]);
}

#[test]
fn config_file_sets_all_kinds_of_settings() {
    let (_file, input) = file(
        "node_id = 1\npeers = [\"0=http://a:1\", \"1=http://b:1/\"]\nlisten = \"[::]:8000\"\ninsecure = 1\n\
         peer_listen = \"0.0.0.0:7000\"\npeer_subnet = \"172.31.0.0/16\"\nlog_format = \"pretty\"\n",
    );
    let config = load(&input).unwrap();
    assert_eq!(peers(&config), [(Some(0), "http://a:1")]);
    assert_eq!(config.telemetry.log_style, LogStyle::Pretty);
    let PeerListen::Address { address, subnet: Some(subnet) } = config.peer_listen else { panic!("{config:?}") };
    assert_eq!(address.to_string(), "0.0.0.0:7000");
    assert_eq!(subnet.to_string(), "172.31.0.0/16");
}

#[test]
fn removed_nodes_must_not_be_peers() {
    assert!(load(&node0(&[])).unwrap().removed.is_empty());
    let config = load(&node0(&[("CAUSEWAY_REMOVED", "7, 3,")])).unwrap();
    assert_eq!(config.removed, [NodeId(3), NodeId(7)].into());
    for list in ["[7, 3]", "[\"3\", \"7\"]", "\"3,7\""] {
        let (_file, mut input) = file(&format!("removed = {list}\n"));
        input.environment.extend(node0(&[]).environment);
        assert_eq!(load(&input).unwrap().removed, config.removed, "{list}");
    }
    let mut by_arguments = arguments("0", "8000", "8000,8001");
    by_arguments.environment.push(("CAUSEWAY_REMOVED".into(), "3".into()));
    assert_eq!(load(&by_arguments).unwrap().removed, [NodeId(3)].into());
    assert_eq!(
        problems(&node0(&[("CAUSEWAY_REMOVED", "0,1,x,5,5")])),
        [
            "CAUSEWAY_REMOVED is '0': expected ids of other nodes, not this node's own id",
            "CAUSEWAY_REMOVED is '1': expected ids that CAUSEWAY_PEERS does not have",
            "CAUSEWAY_REMOVED is 'x': expected ids of nodes, such as 3,4",
            "CAUSEWAY_REMOVED is '5': expected each id once",
        ]
    );
}

#[test]
fn every_problem_is_listed_at_once() {
    let input = environment(&[
        ("CAUSEWAY_NODE_ID", "007"),
        ("CAUSEWAY_CLUSTER", "two words"),
        ("CAUSEWAY_PEERS", "0=http://a:1,1=http://b,0=http://c:1,2=ftp://d:1,zero"),
        ("CAUSEWAY_LISTEN", "8000"),
        ("CAUSEWAY_MAX_REQUEST_BYTES", "134217729"),
        ("CAUSEWAY_MAX_KEY_BYTES", "1e3"),
        ("CAUSEWAY_LOG_FORMAT", "xml"),
        ("CAUSEWAY_TRACES_URL", "http://localhost:16686/trace/"),
        ("CAUSEWAY_PEER_SUBNET", "172.31.0.0/33"),
        ("CAUSEWAY_LISTNE", "127.0.0.1:8000"),
        ("CAUSEWAY_COLOUR_OF_THE_BRIDGE", "red"),
    ]);
    let problems = problems(&input);
    let starts = [
        "CAUSEWAY_COLOUR_OF_THE_BRIDGE is not a setting",
        "CAUSEWAY_LISTNE is not a setting; did you mean CAUSEWAY_LISTEN?",
        "CAUSEWAY_NODE_ID is '007': expected a whole number from 0 to 4294967295, without leading zeros",
        "CAUSEWAY_CLUSTER is 'two words': expected 1 to 64 letters",
        "CAUSEWAY_LISTEN is '8000': expected an IP address and a port",
        "CAUSEWAY_PEER_SUBNET is '172.31.0.0/33': expected a range of addresses",
        "CAUSEWAY_PEERS is '1=http://b': expected ID=http://HOST:PORT",
        "CAUSEWAY_PEERS is '0=http://c:1': expected each id once",
        "CAUSEWAY_PEERS is '2=ftp://d:1': expected ID=http://HOST:PORT",
        "CAUSEWAY_PEERS is 'zero': expected ID=http://HOST:PORT",
        "CAUSEWAY_MAX_KEY_BYTES is '1e3': expected a whole number from 1 to 65534",
        "CAUSEWAY_MAX_REQUEST_BYTES is '134217729': expected a whole number from 1024 to 134217728",
        "CAUSEWAY_LOG_FORMAT is 'xml': expected short, pretty or json",
        "CAUSEWAY_TRACES_URL is 'http://localhost:16686/trace/': expected an http:// or https:// address with {trace_id} in it",
    ];
    assert_eq!(problems.len(), starts.len(), "{problems:#?}");
    for (problem, start) in problems.iter().zip(starts) {
        assert!(problem.starts_with(start), "{problem}, expected {start}");
    }
}

#[test]
fn missing_required_settings_are_named() {
    let all = load(&environment(&[])).unwrap_err().to_string();
    assert_eq!(
        all,
        "2 problems in the configuration:\n  \
         - CAUSEWAY_NODE_ID is not set: expected a whole number from 0 to 4294967295, without leading zeros\n  \
         - CAUSEWAY_PEERS is not set: expected all nodes, including this one, such as 0=http://node0:8000,1=http://node1:8000"
    );
    assert_eq!(problems(&environment(&[("CAUSEWAY_NODE_ID", ""), TWO_NODES])).len(), 1, "empty counts as not set");
    assert_eq!(problems(&environment(&[("CAUSEWAY_NODE_ID", "0")])).len(), 1, "a missing list is reported once");
}

#[test]
fn problems_use_the_original_setting_name() {
    let (file, mut input) = file("node_id = -1\npears = \"\"\nmax_entries = true\ncluster = 7\n");
    input.environment.push((TWO_NODES.0.into(), TWO_NODES.1.into()));
    let path = file.path().to_str().unwrap();
    let problems = problems(&input);
    assert_eq!(problems[0], format!("pears (in {path}) is not a setting; did you mean peers (in {path})?"));
    assert!(problems[1].starts_with(&format!("node_id (in {path}) is '-1': expected a whole number")));
    assert!(problems[2].starts_with(&format!("cluster (in {path}) is '7': expected a text in quotes")));
    assert!(problems[3].starts_with(&format!("max_entries (in {path}) is 'true': expected a whole number")));
    assert_eq!(problems.len(), 4);

    let problems = self::problems(&arguments("x", "0", "8000,port,8000"));
    assert!(problems[0].starts_with("ID is 'x': expected a whole number"));
    assert_eq!(problems[1], "PORT is '0': expected a port from 1 to 65535");
    assert_eq!(problems[2], "PEER_PORTS is 'port': expected ports from 1 to 65535, such as 8000,8001");
    assert_eq!(problems[3], "PEER_PORTS is '8000': expected each port once");
    assert_eq!(problems.len(), 4);
}

#[test]
fn invalid_file_hides_no_other_problem() {
    let input = environment(&[("CAUSEWAY_CONFIG", "/nowhere/causeway.toml"), ("CAUSEWAY_NODE_ID", "x"), TWO_NODES]);
    let listed = problems(&input);
    assert!(listed[0].starts_with("CAUSEWAY_CONFIG is '/nowhere/causeway.toml': No such file"), "{listed:?}");
    assert!(listed[1].starts_with("CAUSEWAY_NODE_ID"), "{listed:?}");

    let (_file, input) = file("node_id = 007\n");
    let listed = problems(&input);
    assert!(listed.len() == 1 && listed[0].starts_with("CAUSEWAY_CONFIG is '"), "{listed:?}");
}

#[test]
fn config_file_may_have_bom_crlf_or_utf16() {
    let text = "node_id = 0\r\npeers = \"0=http://node0:7000\"\r\n";
    let utf16: Vec<u8> = "\u{feff}".chars().chain(text.chars()).flat_map(|c| (c as u16).to_le_bytes()).collect();
    for bytes in [text.as_bytes().to_vec(), format!("\u{feff}{text}").into_bytes(), utf16] {
        let (mut file, input) = file("");
        file.write_all(&bytes).unwrap();
        assert_eq!(load(&input).unwrap().node, NodeId(0));
    }
}

#[test]
fn invisible_characters_are_escaped() {
    let problems = problems(&arguments("0\r", "8000", "8000"));
    assert!(problems[0].starts_with("ID is \"0\\r\": expected a whole number"), "{problems:?}");
}

#[test]
fn keep_alive_outlasts_load_balancer_timeouts() {
    assert!(load(&arguments("0", "8000", "8000")).unwrap().keep_alive_ms > 75_000);
}

#[test]
fn peer_list_must_include_own_id() {
    let listed = problems(&environment(&[("CAUSEWAY_NODE_ID", "2"), TWO_NODES]));
    assert_eq!(listed.len(), 1);
    assert!(listed[0].ends_with("expected an entry for this node's id, 2: all nodes use the same list"));
}

#[test]
fn two_nodes_at_one_address_are_refused() {
    let input = environment(&[("CAUSEWAY_NODE_ID", "0"), ("CAUSEWAY_PEERS", "0=http://a:1, 1=http://a:1/")]);
    assert_eq!(problems(&input), ["CAUSEWAY_PEERS is '1=http://a:1/': expected each address once"]);
}

#[test]
fn peer_listen_accepts_a_host_name() {
    let insecure = ("CAUSEWAY_INSECURE", "1");
    let config = load(&node0(&[("CAUSEWAY_PEER_LISTEN", "node0.replication:7000"), insecure])).unwrap();
    assert_eq!(config.peer_listen, PeerListen::Name { host: "node0.replication".to_owned(), port: 7_000 });
    for wrong in ["7000", "node0.replication", "300.0.0.1:7000", ":7000", "node0:0", "no de:7000"] {
        let listed = problems(&node0(&[("CAUSEWAY_PEER_LISTEN", wrong)]));
        assert!(listed[0].contains("expected ADDRESS:PORT or NAME:PORT"), "{listed:?}");
    }
    let subnet = ("CAUSEWAY_PEER_SUBNET", "10.0.0.0/8");
    for without_address in [&[subnet][..], &[subnet, insecure, ("CAUSEWAY_PEER_LISTEN", "node0.replication:7000")]] {
        let listed = problems(&node0(without_address));
        assert!(listed[0].starts_with("CAUSEWAY_PEER_SUBNET is '10.0.0.0/8': expected that"), "{listed:?}");
    }
}

const SECRET: &str = "a secret that is long enough for anybody";

fn temporary_file(text: &str) -> (NamedTempFile, String) {
    let mut file = NamedTempFile::new().unwrap();
    file.write_all(text.as_bytes()).unwrap();
    let path = file.path().to_str().unwrap().to_owned();
    (file, path)
}

#[test]
fn allowed_hosts_include_configured_and_own_names() {
    let hosts = |variables: &[(&str, &str)]| load(&node0(variables)).unwrap().hosts;
    let own = hosts(&[]);
    let more = hosts(&[("CAUSEWAY_HOSTS", "kv.example.com, .edge,*")]);
    assert_eq!(more[..3], ["kv.example.com", ".edge", "*"]);
    assert_eq!(more[3..], own);
    let named = hosts(&[
        ("CAUSEWAY_PEERS", "0=http://node0.replication:7000,1=http://node1.replication:7000"),
        ("CAUSEWAY_PEER_LISTEN", "localhost:7000"),
    ]);
    assert_eq!(named, ["localhost", "node0.replication"]);
    let wrong = problems(&node0(&[("CAUSEWAY_HOSTS", "node0:8000,http://x,.,a..b,*.edge,ok")]));
    assert_eq!(wrong.len(), 5, "{wrong:?}");
    assert!(wrong[0].starts_with("CAUSEWAY_HOSTS is 'node0:8000': expected names without a port"), "{wrong:?}");
}

#[test]
fn foreign_variables_are_ignored_and_invalid_utf8_is_refused() {
    let mut input = node0(&[("CAUSEWAYS_X", "1"), ("PATH", "/bin"), ("CAUSEWAY_JAEGER_IMAGE", "x:local")]);
    load(&input).unwrap();
    input.environment.push(("CAUSEWAY_CLUSTER".into(), OsString::from_vec(vec![0xff])));
    assert_eq!(problems(&input), ["CAUSEWAY_CLUSTER is '\u{fffd}': expected UTF-8"]);
}

#[test]
fn a_health_check_needs_only_the_address() {
    let own = |variables: &[(&str, &str)]| load_own(&environment(variables));
    let (listen, certificate) = own(&[]).unwrap();
    assert_eq!((listen.to_string().as_str(), certificate), ("127.0.0.1:8000", None));
    let (listen, certificate) =
        own(&[("CAUSEWAY_LISTEN", "0.0.0.0:80"), ("CAUSEWAY_TLS_CERT_FILE", "node.pem")]).unwrap();
    assert_eq!((listen.to_string().as_str(), certificate), ("0.0.0.0:80", Some("node.pem".into())));
    assert!(own(&[("CAUSEWAY_LISTEN", "somewhere")]).is_err());
}

/// The tables of docs/operating/configuration.md name each setting in [`SETTINGS`] once. The first table also has defaults.
#[test]
fn docs_list_exactly_the_settings() {
    let document = include_str!("../../../docs/operating/configuration.md");
    let rows = document.lines().filter(|line| line.starts_with("| `CAUSEWAY_"));
    let mut listed = Vec::new();
    for row in rows.map(|row| row.replace('`', "")) {
        let cells = Vec::from_iter(row.trim_matches('|').split('|').map(str::trim));
        listed.extend(cells[0].split(", ").map(str::to_owned));
        if let [variable, default, _meaning] = cells[..] {
            let setting = SETTINGS.iter().find(|setting| setting.variable() == variable).expect(variable);
            assert_eq!(default, setting.default.unwrap_or_default(), "{variable}");
        }
    }
    let mut variables = Vec::from_iter(SETTINGS.iter().map(|setting| setting.variable()));
    listed.sort();
    variables.sort();
    assert_eq!(listed, variables);
}

#[test]
fn blanks_and_quotes_around_a_variable_do_not_count() {
    let config =
        load(&node0(&[("CAUSEWAY_CLUSTER", "\"prod\"\r"), ("CAUSEWAY_DATA_DIR", " '/var/lib/causeway' ")])).unwrap();
    assert_eq!((&*config.cluster, &*config.data_dir), ("prod", "/var/lib/causeway".as_ref()));
    assert_eq!(config.warnings[0], "CAUSEWAY_CLUSTER is \"\\\"prod\\\"\\r\": using 'prod'");
    assert_eq!(config.warnings.len(), 2);
}

#[test]
fn existing_path_keeps_its_quotes() {
    let directory = tempfile::tempdir().unwrap();
    let quoted = directory.path().join("\"data\"");
    std::fs::create_dir(&quoted).unwrap();
    let config = load(&node0(&[("CAUSEWAY_DATA_DIR", quoted.to_str().unwrap())])).unwrap();
    assert_eq!((config.data_dir, config.warnings.len()), (quoted, 0));
}

#[test]
fn kubernetes_service_variables_are_ignored() {
    let links = [
        ("CAUSEWAY_SERVICE_HOST", "10.0.0.1"),
        ("CAUSEWAY_SERVICE_PORT", "8000"),
        ("CAUSEWAY_SERVICE_PORT_HTTP", "8000"),
        ("CAUSEWAY_PORT", "tcp://10.0.0.1:8000"),
        ("CAUSEWAY_PORT_8000_TCP", "tcp://10.0.0.1:8000"),
        ("CAUSEWAY_PORT_8000_TCP_ADDR", "10.0.0.1"),
        ("CAUSEWAY_PEERS_SERVICE_HOST", "10.0.0.2"),
        ("CAUSEWAY_PEERS_PORT_7000_TCP_PROTO", "tcp"),
    ];
    let config = load(&node0(&links)).unwrap();
    assert_eq!(peers(&config), [(Some(1), "http://node1.replication:7000")]);
    assert_eq!(problems(&node0(&links[3..4])), ["CAUSEWAY_PORT is not a setting"]);
}
