//! A folder of `causeway init` with Compose, and its peer without.

use std::path::PathBuf;
use std::process::Command;

use causeway_testkit::Run;
use causeway_testkit::init::InitDirectory;
use causeway_testkit::pages::lines_to_type;
use causeway_testkit::{setting, succeed, until};
use serde_json::Value;

use super::cluster::compose;
use crate::deploy::sites::{BACKUP, SITES};

/// The containers and volumes of a folder, removed on drop.
struct FolderProject(PathBuf);

impl FolderProject {
    fn compose(&self, arguments: &[&str]) {
        let name = self.name();
        let file = self.0.join("docker-compose.yml");
        compose(arguments, &[("COMPOSE_PROJECT_NAME", &name), ("COMPOSE_FILE", file.to_str().unwrap())]);
    }

    /// Types the commands of a section in the folder, which belongs to neither root nor the node's user.
    fn type_section(&self, page: &'static str, heading: &str) {
        if rustix::process::geteuid().is_root() {
            succeed(Command::new("chown").args(["-R", "1000:1000"]).arg(&self.0));
        }
        for line in lines_to_type(page, heading) {
            succeed(&mut self.shell(line));
        }
    }

    fn shell(&self, line: &str) -> Command {
        let line = line.replace("docker compose", &setting("CAUSEWAY_TEST_COMPOSE_COMMAND"));
        let mut shell = Command::new("sh");
        shell.args(["-c", &line]).env("COMPOSE_PROJECT_NAME", self.name()).current_dir(&self.0);
        shell
    }

    fn up(&self) {
        self.type_section(SITES, "## With Compose");
    }

    fn name(&self) -> String {
        format!("{}-{}", setting("COMPOSE_PROJECT_NAME"), self.0.file_name().unwrap().display()).replace('.', "-")
    }
}

impl Drop for FolderProject {
    fn drop(&mut self) {
        self.compose(&["down", "--volumes"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker"]
async fn generated_agent_starts_with_compose_and_undoes_a_delete() {
    let (place, ports) = InitDirectory::with_free_ports(&["127.0.0.1"]);
    let _node = place.start("127.0.0.1", ports[0]).await;
    place.client("causeway set cart/ann=tea").printed();
    let project = FolderProject(place.path("causeway-backup"));
    project.up();
    let until_succeeds = async |command: &str| {
        let run = || Run::of(project.shell(&format!("docker compose exec -T follower /causeway {command}")), b"");
        until(async || (run().code == Some(0)).then_some(()), async || run().err).await;
    };
    until_succeeds("backup --max-age 5m /data/archive").await;
    let deleted: Value = place.client("causeway delete --prefix cart/ --json").printed().parse().unwrap();
    until_succeeds(&format!("undo /data/archive {}", deleted["dot"])).await;
    assert_eq!(place.client("causeway get cart/ann").out, "tea");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker"]
async fn generated_folder_starts_with_compose_and_takes_new_files() {
    let (place, ports) = InitDirectory::with_free_ports(&["127.0.0.1", "127.0.0.2"]);
    let peer = place.start("127.0.0.1", ports[0]).await;
    let project = FolderProject(place.path("127.0.0.2"));
    let until_writes = async |token: &str| {
        let node = format!("https://127.0.0.2:{}", ports[0]);
        let write = || place.client(&format!("CAUSEWAY_TOKEN={token} causeway set a=1 --acks all --node {node}"));
        until(async || (write().code == Some(0)).then_some(()), async || write().err).await;
    };
    project.up();
    until_writes(place.read("admin.token").trim()).await;

    let token = place.shell("causeway token shop --scope write --add-to causeway-cluster/*/tokens").printed();
    project.up();
    until_writes(token.trim()).await;
    project.compose(&["exec", "-T", "node", "/causeway", "healthcheck"]);

    let at_container =
        |command: &str| place.client(&format!("causeway {command} --node https://127.0.0.2:{}", ports[0]));
    place.edit("127.0.0.2/causeway.toml", "data_dir", "max_value_bytes = 5\ndata_dir");
    project.up();
    let refuses = async || at_container("set long=123456").err.contains("CAUSEWAY_MAX_VALUE_BYTES").then_some(());
    until(refuses, async || "the changed setting has no effect".into()).await;

    at_container("backup --allow-behind causeway-cluster/127.0.0.2/nightly.backup").printed();
    peer.kill();
    project.type_section(BACKUP, "### With Compose");
    until(async || (at_container("get a").out == "1").then_some(()), async || at_container("get a").err).await;
}
