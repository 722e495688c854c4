//! A folder of `causeway init` with Compose, and its peer without.

use std::path::PathBuf;
use std::process::Command;

use causeway_testkit::init::InitDirectory;
use causeway_testkit::pages::lines_to_type;
use causeway_testkit::{free_ports, setting, succeed, until};

use super::cluster::compose;
use crate::deploy::sites::SITES;

/// The containers and volumes of a folder, removed on drop.
struct FolderProject(PathBuf);

impl FolderProject {
    fn compose(&self, arguments: &[&str]) {
        let name = format!("{}-site", setting("COMPOSE_PROJECT_NAME"));
        let file = self.0.join("docker-compose.yml");
        compose(arguments, &[("COMPOSE_PROJECT_NAME", &name), ("COMPOSE_FILE", file.to_str().unwrap())]);
    }

    /// The folder belongs to neither root nor the node's user, as after `scp`.
    fn up(&self) {
        if rustix::process::geteuid().is_root() {
            succeed(Command::new("chown").args(["-R", "1000:1000"]).arg(&self.0));
        }
        let line = lines_to_type(SITES, "## With Compose").next().unwrap();
        self.compose(&line.strip_prefix("docker compose ").unwrap().split(' ').collect::<Vec<_>>());
    }
}

impl Drop for FolderProject {
    fn drop(&mut self) {
        self.compose(&["down", "--volumes"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Docker"]
async fn generated_folder_starts_with_compose_and_takes_new_files() {
    let place = InitDirectory::with(&["127.0.0.1", "127.0.0.2"]);
    let ports = free_ports();
    place.use_ports(ports);
    let _peer = place.start("127.0.0.1", ports[0]).await;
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
}
