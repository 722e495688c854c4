//! Damaged files with secrets: no log, trace, answer or error message may contain a part of a secret.

use std::fs;

use causeway_testkit::otlp::Collector;
use causeway_testkit::{Authority, Launch, TlsFiles, reading, run_with_variables, send, tokens, until};
use reqwest::Method;
use tempfile::TempDir;

use super::{OTHER, SECRET};

/// So many consecutive bytes count as a part of a secret.
const PART: usize = 16;

/// Typical damage to text files.
const BREAKS: [fn(&str) -> String; 4] = [
    |text| text[..text.len() - text.len() / 4].replace('\n', " "),
    |text| format!("\"{}", text.replacen("-----\n", "", 1).replace('\n', "\\n\\t")),
    |text| text.replace(['a', 'A'], "*"),
    |text| text.encode_utf16().map(|unit| format!("{unit} ")).collect(),
];

/// Fails if `seen` contains a part of a secret, as text or as a list of byte values.
fn check(secrets: &[&str], seen: &str, whose: &str) {
    for part in secrets.iter().flat_map(|secret| secret.lines()).flat_map(|line| line.as_bytes().windows(PART)) {
        let numbers = format!("{part:?}");
        let is_shown = |part: &str| assert!(!seen.contains(part), "{whose} has {part}: {seen}");
        is_shown(std::str::from_utf8(part).unwrap());
        is_shown(numbers.trim_matches(['[', ']']));
    }
}

/// The lines of a PEM key without its first and last line.
fn inside(pem: &str) -> String {
    pem.lines().filter(|line| !line.starts_with("-----")).collect::<Vec<_>>().join("\n")
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes long"]
async fn running_node_leaks_no_secret_from_broken_files() {
    let directory = TempDir::new().unwrap();
    let path = |name: &str| directory.path().join(name);
    let authority = Authority::new("one");
    let issued = authority.issue();
    let tls = TlsFiles::new(directory.path(), "node", &issued, &[&authority]);
    let admin = tokens::issue(&["admin", "--scope", "read,write,status,admin"]);
    let collector = Collector::bind("127.0.0.1:0").await;
    let whole = [
        (path("secrets"), SECRET.to_owned()),
        (path("tokens"), admin.line.clone()),
        (tls.key.clone(), issued.key.clone()),
    ];
    whole.iter().for_each(|(path, text)| fs::write(path, text).unwrap());
    let launch = Launch::alone(&path("0"))
        .with_path("CAUSEWAY_SECRET_FILE", &path("secrets"))
        .with_path("CAUSEWAY_TOKENS_FILE", &path("tokens"))
        .with("OTEL_EXPORTER_OTLP_ENDPOINT", &collector.endpoint())
        .with("OTEL_BSP_SCHEDULE_DELAY", "50");
    let node = tls.of(launch, &[authority.pem()]).start_ready().await;
    let get =
        async |path: &str| send(node.api.request(Method::GET, path).bearer_auth(&admin.token)).await.unwrap().body;
    // A user may confuse the files, and put any of these texts into each.
    let misplaced = format!("shop read * {}\n{OTHER}\n{}", admin.token, issued.key);
    for change in BREAKS {
        whole.iter().for_each(|(path, _)| fs::write(path, change(&misplaced)).unwrap());
        // The cluster's secret can be any long line, so the node may accept that file.
        let until_bad = async |bad: f64| {
            let shown = async || {
                let metrics = get("/metrics").await;
                let is = |series| reading(&metrics, series) == Some(bad);
                (is("causeway_tokens_file_bad") && is("causeway_tls_files_bad")).then_some(())
            };
            until(shown, async || node.log()).await;
        };
        until_bad(1.0).await;
        get("/read?key=key").await;
        whole.iter().for_each(|(path, text)| fs::write(path, text).unwrap());
        until_bad(0.0).await;
    }
    collector.until_named("GET /read").await;
    let key = inside(&issued.key);
    let secrets = [SECRET, OTHER, &admin.token, &key];
    check(&secrets, &node.log(), "the log");
    check(&secrets, &format!("{:?}", collector.spans()), "a trace");
    for path in ["/status", "/metrics"] {
        check(&secrets, &get(path).await, path);
    }
}

#[test]
fn start_and_commands_leak_no_secret() {
    let directory = TempDir::new().unwrap();
    let authority = Authority::new("one");
    let (issued, key_file) = (authority.issue(), directory.path().join("broken"));
    let admin = tokens::issue(&["admin", "--scope", "admin"]);
    let text = format!("{}{}\n{SECRET}\n", issued.key, admin.token);
    let (key, broken) = (inside(&issued.key), key_file.to_str().unwrap());
    let secrets = [SECRET, &admin.token, &key];
    for change in BREAKS {
        fs::write(&key_file, change(&text)).unwrap();
        for name in [
            "CAUSEWAY_CONFIG",
            "CAUSEWAY_SECRET_FILE",
            "CAUSEWAY_TOKENS_FILE",
            "CAUSEWAY_TLS_KEY_FILE",
            "CAUSEWAY_TLS_CERT_FILE",
            "CAUSEWAY_TLS_CA_FILE",
        ] {
            for value in [broken, SECRET, &admin.token, &issued.key] {
                // Without peers, the start fails whatever the file contains.
                let run = run_with_variables(&[], &[("CAUSEWAY_NODE_ID", "0"), (name, value)]);
                assert_eq!(run.code, Some(2), "{run:?}");
                check(&secrets, &run.err, name);
            }
        }
        let run = run_with_variables(&["status", "--node", "1"], &[("CAUSEWAY_TOKEN_FILE", broken)]);
        check(&secrets, &run.err, "a command");
    }
}
