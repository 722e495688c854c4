//! The deliverables: the bill of materials, the package, the labels of images, and the rights of containers, which have
//! only those that they need. The tests read files as text; `tests/run kubernetes` checks the manifests for Kubernetes.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use causeway_testkit::{Launch, succeed};
use serde_json::Value;
use tempfile::TempDir;

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

fn text(path: &str) -> String {
    fs::read_to_string(root().join(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

fn output(command: &mut Command) -> String {
    String::from_utf8(succeed(command.current_dir(root())).stdout).unwrap()
}

fn cargo(arguments: &[&str]) -> String {
    output(Command::new(env!("CARGO")).args(arguments).arg("--locked"))
}

/// The lines of a YAML block: those below the line `head` that are indented more.
fn block<'a>(text: &'a str, head: &str) -> Vec<&'a str> {
    let indent = |line: &str| line.len() - line.trim_start().len();
    let mut lines = text.lines().skip_while(|line| line.trim_end() != head);
    let own = indent(lines.next().unwrap_or_else(|| panic!("no {head}")));
    lines.take_while(|line| line.trim().is_empty() || indent(line) > own).map(str::trim).collect()
}

#[test]
#[ignore = "takes long"]
fn bill_of_materials_lists_crates_licences_and_checksums() {
    let directory = TempDir::new().unwrap();
    output(Command::new(root().join("deploy/bill-of-materials")).arg(directory.path()));
    let bill = fs::read(directory.path().join("causeway.cdx.json")).unwrap();
    let bill: Value = serde_json::from_slice(&bill).unwrap();
    assert_eq!((&bill["bomFormat"], &bill["specVersion"]), (&Value::from("CycloneDX"), &Value::from("1.5")));
    let name = |part: &Value| format!("{} v{}", part["name"].as_str().unwrap(), part["version"].as_str().unwrap());

    let tree = cargo(&["tree", "--package", "causeway", "--edges", "normal", "--prefix", "none", "--format", "{p}"]);
    let crates = tree.lines().map(|line| line.split(' ').take(2).collect::<Vec<_>>().join(" "));
    let mut expected: BTreeSet<String> = crates.collect();
    assert!(expected.len() > 100, "{expected:?}");
    expected.remove(&name(&bill["metadata"]["component"]));
    let components = bill["components"].as_array().unwrap();
    let (crates, others): (Vec<&Value>, Vec<_>) = components.iter().partition(|part| part["purl"].is_string());
    assert_eq!(crates.iter().map(|part| name(part)).collect::<BTreeSet<_>>(), expected);
    assert_eq!(crates.len(), expected.len());
    // Linked components that are not crates.
    let others: Vec<_> = others.iter().map(|part| &part["bom-ref"]).collect();
    assert_eq!(others, ["rust-std", "luau", "libstdc++", "glibc"]);

    let lock = text("Cargo.lock");
    let licences = fs::read_to_string(directory.path().join("licences.txt")).unwrap();
    assert!(licences.contains("Roblox Corporation"), "Luau's licence is missing");
    for part in components {
        let licence = part["licenses"][0]["expression"].as_str().unwrap();
        assert!(!licence.is_empty() && !licence.contains('/'), "{part}");
    }
    for part in crates.into_iter().filter(|part| !part["name"].as_str().unwrap().starts_with("causeway-")) {
        let hash = part["hashes"][0]["content"].as_str().unwrap();
        assert!(lock.contains(&format!("checksum = \"{hash}\"")), "{part}");
        assert!(licences.contains(&name(part).replace(" v", " ")), "{part}");
    }
    // The dependency graph has all components, and nothing else.
    let referred = bill["dependencies"].as_array().unwrap().iter();
    let referred = referred.flat_map(|of| of["dependsOn"].as_array().unwrap()).collect::<Vec<_>>();
    for part in components {
        assert!(referred.contains(&&part["bom-ref"]), "nothing depends on {part}");
    }
    for reference in referred {
        assert!(components.iter().any(|part| part["bom-ref"] == *reference), "{reference}");
    }
}

#[test]
fn package_has_exactly_the_needed_files() {
    let listed = cargo(&["package", "--list", "--allow-dirty", "--package", "causeway"]);
    let allowed = |file: &&str| {
        let generated = [".cargo_vcs_info.json", "Cargo.lock", "Cargo.toml", "Cargo.toml.orig"];
        let beside = ["ARCHITECTURE.md", "CHANGELOG.md", "LICENSE-APACHE", "LICENSE-MIT", "README.md", "SECURITY.md"];
        let document = file.strip_prefix("docs/").is_some_and(|name| name.ends_with(".md"));
        generated.contains(file) || beside.contains(file) || document || file.starts_with("src/")
    };
    assert_eq!(listed.lines().filter(|file| !allowed(file)).collect::<Vec<_>>(), [""; 0]);
    for needed in ["Cargo.lock", "LICENSE-APACHE", "LICENSE-MIT", "README.md", "SECURITY.md", "src/main.rs"] {
        assert!(listed.lines().any(|file| file == needed), "{needed} is missing");
    }
}

#[test]
fn clone_with_autocrlf_has_the_same_bytes() {
    let directory = TempDir::new().unwrap();
    let [unix, windows] = ["false", "true"].map(|autocrlf| {
        let clone = format!("{}/{autocrlf}/", directory.path().display());
        let setting = format!("core.autocrlf={autocrlf}");
        output(Command::new("git").args(["-c", &setting, "checkout-index", "--all", "--prefix", &clone]));
        clone
    });
    let differences = Command::new("diff").args(["--recursive", "--brief", &unix, &windows]).output().unwrap();
    assert!(differences.status.success(), "{:.500}", String::from_utf8_lossy(&differences.stdout));
    // Git must not change the line ends of a fuzzer's input when somebody commits it.
    assert!(output(Command::new("git").args(["check-attr", "text", "fuzz/corpus/redis/new"])).ends_with("unset\n"));
}

/// All scripts and the Dockerfile, with continued lines joined.
fn scripts() -> Vec<(PathBuf, String)> {
    let mut scripts = vec![root().join("Dockerfile"), root().join(".ci/run")];
    for directory in ["deploy", "deploy/offline", "tests", "tests/steps", "tests/tools"] {
        let files = fs::read_dir(root().join(directory)).unwrap().map(|entry| entry.unwrap().path());
        scripts.extend(files.filter(|path| path.is_file() && path.extension().is_none_or(|suffix| suffix == "sh")));
    }
    assert!(scripts.len() > 10, "{scripts:?}");
    scripts.into_iter().map(|path| (path.clone(), fs::read_to_string(&path).unwrap().replace("\\\n", " "))).collect()
}

#[test]
fn no_script_lets_cargo_choose_other_versions() {
    let commands = ["bench", "build", "check", "clippy", "doc", "install", "package", "rustc", "test", "tree"];
    let mut found = 0;
    for (path, script) in scripts() {
        for line in script.lines().filter(|line| !line.trim_start().starts_with('#')) {
            let words: Vec<&str> = line.split_whitespace().collect();
            if words.windows(2).any(|pair| pair[0] == "cargo" && commands.contains(&pair[1])) {
                found += 1;
                assert!(words.contains(&"--locked"), "{}: {line}", path.display());
            }
        }
    }
    assert!(found > 15, "{found}");
}

#[test]
fn image_has_labels_and_runs_unprivileged() {
    let dockerfile = text("Dockerfile");
    let last = &dockerfile[dockerfile.rfind("\nFROM ").unwrap()..];
    for wanted in [
        "\nFROM scratch\n",
        "\nUSER 65532:65532\n",
        "/image/causeway.cdx.json /image/licences.txt /\n",
        &format!("\nARG VERSION={}\n", env!("CARGO_PKG_VERSION")),
        "org.opencontainers.image.title=\"Causeway\"",
        &format!("org.opencontainers.image.description=\"{}\"", env!("CARGO_PKG_DESCRIPTION")),
        &format!("org.opencontainers.image.licenses=\"{}\"", env!("CARGO_PKG_LICENSE")),
        "org.opencontainers.image.version=\"${VERSION}\"",
        "org.opencontainers.image.revision=\"${REVISION}\"",
    ] {
        assert!(last.contains(wanted), "the image's last stage has no {wanted}");
    }
    for script in ["deploy/up", "deploy/offline/node-image"] {
        let wanted = "--build-arg \"VERSION=$(version)\" --build-arg \"REVISION=$(revision)\"";
        assert!(text(script).contains(wanted), "{script}");
    }
}

#[test]
fn image_is_built_with_few_compilers_on_any_host() {
    let dockerfile = text("Dockerfile");
    let (_, stage) = dockerfile.split_once(" AS build\n").unwrap();
    let (before_commands, _) = stage.split_once("\nRUN ").unwrap();
    assert!(before_commands.contains("\nARG CARGO_BUILD_JOBS=4\n"), "the README's figure for memory depends on it");
}

/// The rights of the service that gives the nodes their secret. It ends before they start.
const PROVIDER: &str = "    network_mode: none
    user: \"0:65532\"
    cap_drop: [ALL]
    cap_add: [DAC_OVERRIDE]
    read_only: true
    security_opt: [\"no-new-privileges:true\"]
";

#[test]
fn containers_have_minimal_privileges() {
    let compose = text("docker-compose.yml");
    let swarm = text("deploy/swarm.yml");
    let node = ["read_only: true", "cap_drop: [ALL]", "ulimits: {core: 1}"];
    // Swarm does not support `security_opt`. Nothing in the image could raise its rights.
    for (text, wanted) in [(&compose, &["security_opt: [\"no-new-privileges:true\"]"][..]), (&swarm, &[])] {
        let defaults = block(text, "x-node: &node");
        for line in node.iter().chain(wanted) {
            assert!(defaults.contains(line), "nodes have no {line}");
        }
        for service in ["  node0:", "  node1:", "  node2:"] {
            let own = block(text, service);
            assert!(own.contains(&"<<: *node"), "{service}");
            assert!(
                !own.iter().any(|line| node.iter().any(|wanted| line.starts_with(wanted.split(' ').next().unwrap())))
            );
        }
        let given = ["privileged", "cap_add", "unconfined", "network_mode", "docker.sock", "devices", "user:", "pid:"];
        let code = text.replace(PROVIDER, "");
        let code = code.lines().map(|line| line.split('#').next().unwrap());
        let bad: Vec<&str> = code.filter(|line| given.iter().any(|word| line.contains(word))).collect();
        assert_eq!(bad.into_iter().filter(|line| !line.contains("no-new-privileges")).collect::<Vec<_>>(), [""; 0]);
    }
    assert!(compose.contains(PROVIDER));
    for service in ["  secret:", "  jaeger:", "  prometheus:"] {
        let own = block(&compose, service);
        assert!(own.contains(&"cap_drop: [ALL]") && own.contains(&"security_opt: [\"no-new-privileges:true\"]"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_leaves_no_core_dump() {
    let node = Launch::temporary().start_ready().await;
    let limits = fs::read_to_string(format!("/proc/{}/limits", node.id())).unwrap();
    let core = limits.lines().find_map(|line| line.strip_prefix("Max core file size")).unwrap();
    let core: Vec<u64> = core.split_whitespace().take(2).map(|limit| limit.parse().unwrap()).collect();
    // A limit of one byte, where the node may set it, also prevents dumps that go to a program.
    assert!(core.iter().all(|limit| *limit <= 1), "{limits}");
}

/// Nodes get all of `.env`, where users may also set the variables that only `docker-compose.yml` reads.
#[tokio::test(flavor = "multi_thread")]
async fn node_accepts_each_variable_of_the_compose_file() {
    let compose = text("docker-compose.yml");
    assert!(block(&compose, "x-node: &node").contains(&"env_file: .env"));
    let environment = block(&compose, "x-environment: &environment");
    let variables = compose.split("${").skip(1).filter_map(|rest| rest.split(':').next());
    let is_overridden = |name: &str| environment.iter().any(|line| line.starts_with(&format!("{name}:")));
    let passed = Vec::from_iter(variables.filter(|name| !is_overridden(name)));
    assert!(passed.contains(&"CAUSEWAY_IMAGE"), "{passed:?}");
    let launch = passed.into_iter().fold(Launch::temporary(), |launch, name| launch.with(name, "any"));
    launch.start_ready().await;
}

/// The README's test runs the shop's override file.
#[test]
fn manual_shows_the_tested_override_file() {
    let manual = text("deploy/README.md");
    let shown = manual.split("```yaml\n").nth(1).and_then(|rest| rest.split("```").next()).unwrap();
    assert!(text("examples/shop/docker-compose.override.yml").ends_with(shown), "{shown}");
}

/// Of the shell's variables, Compose passes on only those that its file names.
#[test]
fn compose_and_swarm_pass_on_each_setting_that_the_manual_does_not_except() {
    let names = |text: &str| -> BTreeSet<String> {
        text.split('`').filter_map(|word| word.strip_prefix("CAUSEWAY_")).map(str::to_owned).collect()
    };
    let table = text("docs/operating/configuration.md");
    let first_cells = table.lines().filter_map(|line| line.strip_prefix("| ")?.split(" |").next());
    let settings = names(&first_cells.collect::<String>());
    assert!(settings.len() > 60, "{settings:?}");
    let manual = text("deploy/README.md");
    let excepted = names(manual.split("\n\n").find(|paragraph| paragraph.contains("are not passed on")).unwrap());
    let not_passed = |file| -> BTreeSet<String> {
        let file = text(file);
        let is_passed =
            |name| file.contains(&format!("  CAUSEWAY_{name}:\n")) || file.contains(&format!("${{CAUSEWAY_{name}:-"));
        settings.iter().filter(|name| !is_passed(*name)).cloned().collect()
    };
    assert_eq!(not_passed("docker-compose.yml"), excepted);
    assert!(not_passed("deploy/swarm.yml").is_subset(&excepted));
    // The other settings of such a node are in its file.
    assert!(text("src/cli/init/compose.yml").contains("CAUSEWAY_MEMORY_BYTES: ${CAUSEWAY_MEMORY_BYTES:-}\n"));
}
