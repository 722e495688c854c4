//! `causeway init`: its files, and what it refuses. `deploy::sites` runs a whole cluster from them.

mod backup_agent;
mod encodings;
mod ports;
mod shards;

use std::fs;

use causeway_net::security::tls::{self, CertifiedIdentity};
use causeway_testkit::init::InitDirectory;

use super::mode;

#[test]
fn secrets_are_private_and_hosts_get_only_their_own() {
    let place = InitDirectory::with(&["a", "b"]);
    for file in [
        "ca-key.pem",
        "admin.token",
        "app.token",
        "causeway-backup/backup.token",
        "a/secret",
        "a/tokens",
        "a/node-key.pem",
    ] {
        assert_eq!(mode(&place.path(file)), 0o600, "{file}");
    }
    for file in ["ca-key.pem", "admin.token", "app.token", "causeway-backup/backup.token", "a/node-key.pem"] {
        let secret = place.read(file);
        assert_eq!(place.files().values().filter(|text| text.contains(secret.trim())).count(), 1, "{file}");
    }
}

#[test]
fn hosts_are_taken_as_people_type_them() {
    let place = InitDirectory::with(&["\u{feff}A.Example.com.,", "'192.0.2.7'\r\n[2001:DB8::1]"]);
    let config = place.read("2001_db8__1/causeway.toml");
    for part in ["0=https://a.example.com:7000", "1=https://192.0.2.7:7000", "2=https://[2001:db8::1]:7000", "[::]:8"] {
        assert!(config.contains(part), "{part}: {config}");
    }
    place.init_succeeds(&["--renew", "2001:db8::1"]);
}

#[test]
fn refused_init_names_the_remedy_and_changes_nothing() {
    let place = InitDirectory::with(&["a", "b"]);
    let refuses = |arguments: &[&str], remedy| {
        let before = place.files();
        let message = place.init(arguments).failed(2);
        assert!(message.contains(remedy) && !message.contains("hunter2"), "{message}");
        assert_eq!(place.files(), before);
    };
    refuses(&["a", "b"], "use --add, --remove, --replace or --renew");
    refuses(&["--add", "c", "A"], "a would be a member twice");
    refuses(&["--add", "https://me:hunter2@c:7000"], "leave out scheme, user and port");
    refuses(&["--add", "../c"], "expected a name");
    refuses(&["--add", "192.0.2"], "expected a name");
    refuses(&["--add", "0.0.0.0"], "by which other machines reach it");
    refuses(&["--add", "c", "ca.pem"], "move it away");
    refuses(&["--add", ","], "name the hosts");
    refuses(&["--remove", "c"], "c is not a member: name one of a, b");
    refuses(&["--remove", "a", "b"], "one host must stay");
    refuses(&["--replace", "a", "A"], "copy its directory to the new machine");
    refuses(&["--replace", "a", "b"], "b would be a member twice");
    refuses(&["--replace", "", "c"], "name both hosts");
    refuses(&["--renew", "c"], "--add creates one");
    refuses(&["--renew", "--dir", "other"], "--dir must name");
    refuses(&["--install", "causeway-cluster/a", "--dir", "causeway-cluster/b"], "must name a volume");
    refuses(&["--dir", "new", "--ordered-majority", "a", "b", "c"], "add --ordered 2");
    refuses(&["--dir", "new", "--ordered", "all", "--ordered-majority", "a", "b"], "at least 3 hosts");
    refuses(&["--dir", "new", "--ordered", "2", "--ordered-majority", "True", "a", "b", "c"], "take no value");
    refuses(&["--dir", "new", "causeway-backup"], "use the host's full name");
    refuses(&["--add-backup"], "move it away");
    assert!(!place.path("../new").exists());
    fs::rename(place.path("b/causeway.toml"), place.path("b/saved")).unwrap();
    refuses(&["--add", "c"], "b is a member, but causeway-cluster/b/causeway.toml is missing");
    refuses(&["--renew"], "b is a member, but");
    fs::rename(place.path("b/saved"), place.path("b/causeway.toml")).unwrap();
    place.edit("b/causeway.toml", "cluster = \"causeway\"", "cluster = 'other'");
    refuses(&["--add", "c"], "differ in cluster");
    place.edit("b/causeway.toml", "1073741824", "1Mi");
    refuses(&["--add", "c"], "differ in redis_cache_max_bytes");
    place.edit("b/causeway.toml", "redis_ordered = \"all\"", "redis_ordered = 0");
    refuses(&["--add", "c"], "differ in redis_ordered");
    place.edit("b/causeway.toml", "removed = []", "removed = [5]");
    refuses(&["--add", "c"], "peers or removed: make them equal");
    fs::copy(place.path("a/node-key.pem"), place.path("ca-key.pem")).unwrap();
    refuses(&["--renew"], "does not belong");
    fs::remove_file(place.path("ca-key.pem")).unwrap();
    refuses(&["--renew"], "restore the key");
}

#[test]
fn added_host_gets_an_unused_id_and_edits_stay() {
    let place = InitDirectory::with(&["a"]);
    let edited =
        "\u{feff}# '0=https://a:1'\r\nnode_id = 0\r\ncluster = 'x'\r\nremoved = [4]\r\npeers = ['0=https://a:1'";
    fs::write(place.path("a/causeway.toml"), format!("{edited}]")).unwrap();
    let before = place.files();
    place.init_succeeds(&["--add", "b"]);
    assert_eq!(place.replaced(before, 1), ["a/causeway.toml", "causeway-backup/backup.env", "client.env"]);
    let kept = edited.replace(['\u{feff}', '\r'], "");
    assert_eq!(place.read("a/causeway.toml"), format!("{kept},\n    \"5=https://b:7000\"]\n"));
    for line in ["node_id = 5", "cluster = \"x\"", "removed = [4]", "0=https://a:1"] {
        assert!(place.read("b/causeway.toml").contains(line), "{line}");
    }
}

#[test]
fn added_host_gets_the_settings_that_all_hosts_have() {
    let place = InitDirectory::with(&["a", "b"]);
    let common = "sentinel_names = ['one=primary', 'two=nearest']\nhosts = 'kv'\ndata_dir";
    place.edit("a/causeway.toml", "data_dir", &format!("max_key_bytes = 99\nmemory_bytes = '2Gi'\n{common}"));
    place.edit("b/causeway.toml", "data_dir", &format!("max_key_bytes = '99'\nlog = 'debug'\n{common}"));
    place.edit("b/causeway.toml", "1073741824", "1Gi");
    let notes = place.init(&["--add", "c"]).err;
    let config = place.read("c/causeway.toml");
    assert!(config.contains("\nmax_key_bytes = \"99\"\n"), "{config}");
    assert!(config.contains("\nsentinel_names = \"one=primary,two=nearest\"\n"), "{config}");
    for setting in ["hosts", "log", "memory_bytes"] {
        assert!(
            notes.contains(&format!("own values for {setting}:")) && !config.contains(&format!("\n{setting} =")),
            "{notes}"
        );
    }
}

#[test]
fn added_host_follows_the_addresses_of_all_hosts_or_says_that_it_cannot() {
    let hosts = ["192.0.2.1", "192.0.2.2"];
    let place = InitDirectory::with(&hosts);
    for host in hosts {
        let file = format!("{host}/causeway.toml");
        place.edit(&file, "0.0.0.0:8000", "127.0.0.1:8443");
        place.edit(&file, "0.0.0.0:7000", &format!("{host}:7443"));
        place.edit(&file, "redis_listen = ", "# ");
        place.edit(&file, "\"data\"", "\"/srv/kv\"");
    }
    assert!(!place.init(&["--add", "192.0.2.3"]).err.contains("own values"));
    let config = place.read("192.0.2.3/causeway.toml");
    for part in ["\nlisten = \"127.0.0.1:8443", "peer_listen = \"192.0.2.3:7443", "data_dir = \"/srv/kv"] {
        assert!(config.contains(part) && !config.contains("redis_listen"), "{part}: {config}");
    }
    assert!(place.read("192.0.2.1/causeway.toml").contains("2=https://192.0.2.3:7443"));

    place.edit("192.0.2.1/causeway.toml", "127.0.0.1:8443", "198.51.100.1:8443");
    let notes = place.init(&["--replace", "192.0.2.2", "192.0.2.4"]).err;
    assert!(notes.contains("own values for listen, and each new directory has the default"), "{notes}");
}

/// Returns the members of a's configuration after b has left and d has joined.
fn members_after_a_replacement(members: &str) -> String {
    let place = InitDirectory::with(&["a", "b", "c"]);
    fs::write(place.path("a/causeway.toml"), format!("node_id = 0\n{members}")).unwrap();
    place.init_succeeds(&["--replace", "b", "d"]);
    place.read("a/causeway.toml").replace("node_id = 0\n", "").replace("https://", "").replace(":7000", "")
}

#[test]
fn lists_may_be_texts_and_their_comments_stay_with_their_hosts() {
    let [a, b, c] = ["0=https://a:7000", "1=https://b:7000", "2=https://c:7000"];
    for (before, after) in [
        (
            format!("peers = '{a}, {b},{c}' # all\nremoved = ''\n"),
            "peers = [\"0=a\", \"2=c\",\n    \"3=d\"] # all\nremoved = [1]\n",
        ),
        (
            format!(
                "peers = [ # all\n    '{a}', # Oslo\n    # old\n    '{b}', # Rome\n    # new\n    '{c}', # Lima\n]\n"
            ),
            "peers = [ # all\n    '0=a', # Oslo\n    # new\n    '2=c', # Lima\n    \"3=d\",\n]\nremoved = [1]\n",
        ),
        (
            format!("peers = [\n    '{a}', # Oslo\n    '{c}', # Lima\n    '{b}' # Rome\n]\n"),
            "peers = [\n    '0=a', # Oslo\n    '2=c', # Lima\n    \"3=d\"\n]\nremoved = [1]\n",
        ),
        (
            format!("peers = [\n    '{a}', # Oslo\n    '{b}', '{c}' # Lima\n]\n"),
            "peers = [\n    '0=a', # Oslo\n    '2=c', # Lima\n    \"3=d\"\n]\nremoved = [1]\n",
        ),
    ] {
        assert_eq!(members_after_a_replacement(&before), after);
    }
}

#[test]
fn list_of_nodes_needs_no_export_and_may_be_missing() {
    for script in
        ["CAUSEWAY_NODE=https://a:8000,https://b:8000", "export\tCAUSEWAY_NODE=https://a:8000,https://b:8000", ""]
    {
        let place = InitDirectory::with(&["a", "b"]);
        fs::write(place.path("client.env"), script).unwrap();
        place.init_succeeds(&["--add", "c"]);
        assert_eq!(place.read("client.env"), "export CAUSEWAY_NODE=\"https://a:8000,https://b:8000,https://c:8000\"\n");
    }
}

#[test]
fn new_cluster_prints_a_url_for_each_kind_of_database() {
    let place = InitDirectory::with(&["a"]);
    for (options, expected) in [
        ("--dir=plain", "REDIS_URL 0"),
        ("--dir=kinds --cache=1 --sessions=3", "REDIS_URL 0, SESSIONS_URL 3, CACHE_URL 1"),
        ("--dir=none --ordered=none", "SESSIONS_URL 0"),
        ("--dir=layout --cache=1 --ordered=2", "SESSIONS_URL 0, CACHE_URL 1, JOBS_URL 2"),
        ("--dir=sessions --cache=1 --ordered=2 --sessions=3", "DATA_URL 0, SESSIONS_URL 3, CACHE_URL 1, JOBS_URL 2"),
        ("--dir=ordered --cache=0 --ordered=all", "REDIS_URL 1, CACHE_URL 0"),
    ] {
        let printed = place.init(&Vec::from_iter(options.split(' ').chain(["a", "b"]))).out;
        let urls = printed.lines().filter_map(|line| line.trim().split_once("=\"rediss://:$token@a:6379/"));
        assert_eq!(Vec::from_iter(urls.map(|(name, rest)| format!("{name} {}", &rest[..1]))).join(", "), expected);
    }
}

#[test]
fn edited_list_of_nodes_keeps_all_its_urls() {
    let lists = [
        "\"https://a:8000, https://b:8000\" # two",
        "'https://a:8000 ,https://b:8000,'\r",
        "\"https://a:8000,\\\n  https://b:8000\n\"",
        "https://a:8000,https://b:8000 # \"two",
        "\"https://a:8000\",https://b:8000",
        "https://a:8000,'https://b:8000';",
        "https://a:8000,\\\nhttps://b:8000",
        "https://a:8000 ; export CAUSEWAY_NODE=${CAUSEWAY_NODE},https://b:8000",
    ];
    for list in lists {
        let place = InitDirectory::with(&["a", "b"]);
        fs::write(place.path("client.env"), format!("\n  export CAUSEWAY_NODE={list}\nexport MINE=1")).unwrap();
        place.init_succeeds(&["--add", "c"]);
        let expected = "\nexport MINE=1\nexport CAUSEWAY_NODE=\"https://a:8000,https://b:8000,https://c:8000\"\n";
        assert_eq!(place.read("client.env"), expected, "{list}");
    }
}

#[test]
fn replaced_and_removed_hosts_leave_all_lists_and_keep_their_ids() {
    let place = InitDirectory::with(&["--ordered", "0", "--ordered-majority", "a", "b", "c"]);
    place.edit("a/causeway.toml", "removed = []", "# mine");
    // Gives `client.env` the form that `init --add` of 0.4.0 left, with a line of the user's own.
    place.edit(
        "client.env",
        ",https://c:8000",
        "\"\nexport MINE=1\nexport CAUSEWAY_NODE=\"$CAUSEWAY_NODE,https://c:8000",
    );
    let key = place.read("c/node-key.pem");
    let steps = place.init(&["--replace", "c", "d"]).out;
    let order =
        ["drain --node 'https://c:", "disable", "restart", "https://a:", "https://b:", "enable --now", "https://d:"];
    assert!(order.map(|part| steps.find(part).expect(part)).is_sorted(), "{steps}");
    assert_eq!(place.read(".replaced/1/c/node-key.pem"), key);
    assert_eq!(place.client("echo $MINE $CAUSEWAY_NODE").printed(), "1 https://a:8000,https://b:8000,https://d:8000\n");
    assert!(place.init(&["--remove", "d"]).failed(2).contains("needs 3 hosts: use --replace"));

    place.init_succeeds(&["--add", "c"]);
    // The operator has deleted the folder of a dead host.
    fs::remove_dir_all(place.path("b")).unwrap();
    place.init_succeeds(&["--remove", "b"]);
    for config in ["a", "c", "d"].map(|host| place.read(&format!("{host}/causeway.toml"))) {
        let peers = "peers = [\n    \"0=https://a:7000\",\n    \"3=https://d:7000\",\n    \"4=https://c:7000\",\n]\n";
        assert!(config.contains(peers) && config.contains("\nremoved = [2, 1]\n"), "{config}");
    }
    assert!(place.read("a/causeway.toml").contains("# mine"));
}

#[tokio::test(flavor = "multi_thread")]
async fn changed_configuration_is_logged_or_stops_the_node() {
    let (place, ports) = InitDirectory::with_free_ports(&["127.0.0.1"]);
    let file = "127.0.0.1/causeway.toml";
    let node = place.start("127.0.0.1", ports[0]).await;
    place.edit(file, "data_dir", "stop_on_change = true\ndata_dir");
    node.until_logged("restart the node to apply it").await;
    let check = format!("causeway healthcheck --node https://127.0.0.1:{} --wait", ports[0]);
    place.shell(&format!("{check} 30")).printed();
    node.terminate().await;
    assert!(place.shell(&format!("{check} 0.3")).failed(1).contains("not ready"));

    let mut node = place.start("127.0.0.1", ports[0]).await;
    place.edit(file, "data_dir", "max_sibling = 9\ndata_dir");
    node.until_logged("the next start would fail").await;
    place.shell(&format!("{check} 30")).printed();
    place.edit(file, "max_sibling ", "max_siblings ");
    assert_eq!(node.ended().await.code(), Some(75));
}

#[test]
fn first_and_added_hosts_get_the_ordered_databases() {
    let place = InitDirectory::with(&["--ordered", "0, 2", "--ordered-majority", "a", "b", "c"]);
    place.edit("a/causeway.toml", "= \"0,2\"", "= [0, 2]");
    place.edit("a/causeway.toml", "redis_ordered_majority = 1", "redis_ordered_majority = true");
    place.init_succeeds(&["--add", "d"]);
    for config in ["b/causeway.toml", "d/causeway.toml"].map(|file| place.read(file)) {
        assert!(config.contains("\nredis_ordered = \"0,2\"\n"), "{config}");
        assert!(config.contains("\nredis_ordered_majority = 1\n"), "{config}");
    }
}

#[test]
fn added_host_orders_the_databases_that_the_members_order() {
    const DEFAULT: &str = "\nredis_ordered = \"all\"\n";
    const NONE: &str = "\nredis_ordered = \"none\"\n";
    for (of_members, expected) in [(DEFAULT, DEFAULT), (NONE, NONE), ("\n", DEFAULT)] {
        let place = InitDirectory::with(&["a"]);
        place.edit("a/causeway.toml", DEFAULT, of_members);
        place.init_succeeds(&["--add", "b"]);
        place.init_succeeds(&["--add", "c"]);
        assert!(place.read("c/causeway.toml").contains(expected), "{of_members}");
        assert_eq!(place.read("a/causeway.toml").contains(DEFAULT), of_members == DEFAULT);
    }
}

#[test]
fn advice_on_partitions_needs_peers_and_ordered_databases_without_a_quorum() {
    let place = InitDirectory::with(&["a"]);
    for (arguments, has_advice) in [
        ("--dir=two a b", true),
        ("--dir=shards --shard=one=a,b --shard=two=c,d", true),
        ("--dir=one a", false),
        ("--dir=none --ordered=none a b", false),
        ("--dir=quorum --ordered=all --ordered-majority a b c", false),
    ] {
        let run = place.init(&Vec::from_iter(arguments.split(' ')));
        assert_eq!((run.code, run.out.contains("ids can repeat")), (Some(0), has_advice), "{arguments}");
    }
    assert!(place.read("../shards/two/d/causeway.toml").contains("\nredis_ordered = \"all\"\n"));
}

#[test]
fn first_and_added_hosts_get_the_session_databases() {
    let place = InitDirectory::with(&["--sessions", "3, 4", "--ordered", "all", "a", "b"]);
    place.init_succeeds(&["--add", "c"]);
    for config in ["a/causeway.toml", "c/causeway.toml"].map(|file| place.read(file)) {
        assert!(config.contains("\nredis_sessions = \"3,4\"\n"), "{config}");
    }
    for other in ["--cache=3", "--cache=all", "--ordered=2,3"] {
        let run = place.init(&["--dir=new", "--sessions=3", other, "a"]);
        assert!(run.code == Some(2) && run.err.contains("database 3 is in"), "{run:?}");
    }
}

#[test]
fn first_and_added_hosts_get_the_caches() {
    let place = InitDirectory::with(&["--cache", "1, 2", "--cache-max-bytes", "2MiB", "a", "b"]);
    place.init_succeeds(&["--add", "c"]);
    for config in ["a/causeway.toml", "c/causeway.toml"].map(|file| place.read(file)) {
        assert!(config.contains("\nredis_cache = \"1,2\"\nredis_cache_max_bytes = \"2097152\"\n"), "{config}");
    }
    let run = place.init(&["--dir=new", "--cache=1", "--ordered=0,1", "a"]);
    assert!(run.code != Some(0) && run.err.contains("--cache"), "{run:?}");
}

#[test]
fn ordered_option_needs_real_databases_and_a_new_cluster() {
    let place = InitDirectory::with(&["a"]);
    for (arguments, reason) in [
        (["--dir=new", "--ordered=0,16", "a"], "numbers from 0 to 15"),
        (["--dir=new", "--ordered-majority", "a"], "add --ordered 2"),
        (["--add", "--ordered=all", "b"], "cannot be used with"),
    ] {
        let run = place.init(&arguments);
        assert!(run.code == Some(2) && run.err.contains(reason), "{run:?}");
    }
}

#[test]
fn renewal_replaces_only_certificate_and_key() {
    let place = InitDirectory::with(&["a", "b"]);
    place.init_succeeds(&["--renew"]);
    place.edit("b/causeway.toml", "data_dir", "hosts = ['kv', '.example.com']\ndata_dir");
    let before = place.files();
    place.init_succeeds(&["--renew", "b", "--days", "9"]);
    assert_eq!(place.replaced(before, 2), ["b/node-key.pem", "b/node.pem"]);
    assert_eq!(mode(&place.path("b/node-key.pem")), 0o600);
    let [certificate, key] = ["b/node.pem", "b/node-key.pem"].map(|file| place.read(file));
    let identity = CertifiedIdentity::parse(certificate.as_bytes(), key.as_bytes()).unwrap();
    let validity = tls::validity(identity.leaf()).unwrap();
    assert_eq!(validity.not_after - validity.not_before, (1 + 9) * 86_400);
    let is_named = |name| identity.name_fault(name).is_none();
    assert_eq!(["b", "kv", "x.example.com", "a"].map(is_named), [true, true, true, false]);
}

#[tokio::test(flavor = "multi_thread")]
async fn mistakes_with_tokens_name_their_setting() {
    let (place, ports) = InitDirectory::with_free_ports(&["127.0.0.1"]);
    let _node = place.start("127.0.0.1", ports[0]).await;
    let token = place.read("admin.token");
    for (variable, code, remedy) in [
        ("CAUSEWAY_TOKEN_FILE=/dev/null", 3, "/dev/null (CAUSEWAY_TOKEN_FILE) is empty"),
        ("CAUSEWAY_TOKEN_FILE=", 3, "commands send the token in CAUSEWAY_TOKEN"),
        ("CAUSEWAY_TOKEN=other", 3, "its CAUSEWAY_TOKENS_FILE needs the line"),
        ("CAUSEWAY_TOKEN_FILE=causeway-cluster/127.0.0.1/tokens", 3, "send the token itself"),
        ("CAUSEWAY_TOKEN_FILE=$(<causeway-cluster/admin.token)", 2, "set CAUSEWAY_TOKEN instead"),
    ] {
        let message = place.client(&format!("{variable} causeway keys")).failed(code);
        assert!(message.contains(remedy) && !message.contains(token.trim()), "{message}");
    }
    let saved = format!("\u{feff}\"{}\"\r\n{}", token.trim(), place.read("127.0.0.1/tokens"));
    fs::write(place.path("admin.token"), saved).unwrap();
    place.client("causeway keys").printed();
}

#[tokio::test(flavor = "multi_thread")]
async fn token_for_programs_writes_but_does_not_flush() {
    let (place, ports) = InitDirectory::with_free_ports(&["127.0.0.1"]);
    let _node = place.start("127.0.0.1", ports[0]).await;
    let as_app = |line| place.client(&format!("CAUSEWAY_TOKEN_FILE=causeway-cluster/app.token causeway {line}"));
    as_app("set db1/k=v").printed();
    assert!(as_app("delete --prefix db1/").failed(3).contains("lacks the scope 'admin'"));
    assert_eq!(place.client("causeway delete --prefix db1/").printed(), "deleted 1 key\n");
}

#[test]
fn added_host_gets_the_defaults_of_a_new_cluster_only_if_the_others_have_them() {
    for (line, is_kept) in
        itertools::iproduct!(["\nflush_needs_admin = \"1\"", "\nresolve = \"newest\""], [true, false])
    {
        let place = InitDirectory::with(&["a"]);
        place.edit("a/causeway.toml", line, if is_kept { line } else { "" });
        place.init_succeeds(&["--add", "b"]);
        for config in ["a/causeway.toml", "b/causeway.toml"].map(|file| place.read(file)) {
            assert_eq!(config.contains(line), is_kept, "{config}");
        }
    }
}
