//! The folder for the continuous backup.

use std::fs;

use causeway_net::security::auth::{Scope, Tokens};
use causeway_testkit::init::InitDirectory;

fn followed_nodes(place: &InitDirectory) -> String {
    place.shell(". causeway-cluster/causeway-backup/backup.env; echo $CAUSEWAY_NODE").printed()
}

fn knows_backup_token(place: &InitDirectory, host: &str) -> bool {
    let tokens = Tokens::parse(&place.read(&format!("{host}/tokens"))).unwrap();
    tokens.find(place.read("causeway-backup/backup.token").trim()).is_some_and(|grant| grant.has(Scope::Admin))
}

#[test]
fn agent_learns_of_changed_members() {
    let place = InitDirectory::with(&["a", "b"]);
    assert!(place.init(&["--replace", "a", "c"]).out.contains("copy the directory causeway-backup again"));
    assert_eq!(followed_nodes(&place), "https://b:8000,https://c:8000\n");
    assert!(knows_backup_token(&place, "c"));
}

#[test]
fn older_cluster_gets_the_folder_only_on_request() {
    let place = InitDirectory::with(&["a"]);
    fs::remove_dir_all(place.path("causeway-backup")).unwrap();
    fs::write(place.path("a/tokens"), place.read("a/tokens").lines().next().unwrap()).unwrap();
    place.init_succeeds(&["--add", "b"]);
    assert!(!place.path("causeway-backup").exists());

    let before = place.files();
    place.init_succeeds(&["--add-backup"]);
    assert_eq!(place.replaced(before, 2), ["a/tokens", "b/tokens"]);
    assert_eq!(followed_nodes(&place), "https://a:8000,https://b:8000\n");
    assert!(knows_backup_token(&place, "a") && knows_backup_token(&place, "b"));
}

#[test]
fn install_copies_the_files_of_the_agent() {
    let install = "causeway init --install causeway-cluster/causeway-backup --dir volume >/dev/null";
    let run = InitDirectory::with(&["a"]).shell(&format!("mkdir volume && {install} && {install} && ls volume"));
    assert_eq!(run.printed(), "backup.env\nbackup.token\nca.pem\n");
}
