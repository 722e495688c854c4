//! The folder that runs `causeway backup --follow` as a service.
//!
//! This folder is separate from the hosts' folders. So the backup machine does not need the nodes' secrets, and
//! `docker compose down --volumes` for a node can't delete the archive.

use std::path::{Path, PathBuf};

use super::folder::{CA, COMPOSE, HostFolder, TOKENS};
use super::new_cluster::NewToken;
use super::plan::FilePlan;
use super::{client_env, read_text};
use crate::failure::CliError;
use crate::output;

pub(super) const FOLDER: &str = "causeway-backup";
pub(super) const UNIT: &str = "causeway-backup.service";
pub(super) const VARIABLES: &str = "backup.env";
pub(super) const TOKEN: &str = "backup.token";

/// The files that the service reads.
pub(super) const FILES: [&str; 3] = [VARIABLES, TOKEN, CA];

pub(super) const HOW_TO_START: &str = "For a continuous backup, copy the directory causeway-backup into /etc of any machine, \
     and start it with one of:\n  \
     systemctl enable --now /etc/causeway-backup/causeway-backup.service\n  docker compose up -d\n\
     Once it runs, add this line to causeway.toml in each host's directory, so that a stopped backup agent is reported as a finding:\n  \
     backup_max_age_ms = 300000\n\
     On one host at a time, copy its directory again, and run 'systemctl reload causeway' or 'docker compose up -d'.";

/// Returns the path of a file in the backup agent's folder, relative to the cluster's directory.
pub(super) fn file(name: &str) -> PathBuf {
    Path::new(FOLDER).join(name)
}

/// Issues the backup agent's token. It also gets the scope `write`, because `causeway undo` runs on the backup machine
/// with the same token.
pub(super) fn new_token() -> Result<NewToken, CliError> {
    NewToken::issue("backup", &["write", "admin"])
}

/// Adds the folder's files to `plan`.
pub(super) fn create(plan: &mut FilePlan, ca: &str, members: &[HostFolder], token: &str) -> Result<(), CliError> {
    if members.iter().any(|member| member.name == Path::new(FOLDER)) {
        return Err(CliError::Usage(format!(
            "{FOLDER} names the backup's directory: use the host's full name or its address"
        )));
    }
    let paths =
        format!("export CAUSEWAY_TLS_CA_FILE=/etc/{FOLDER}/{CA}\nexport CAUSEWAY_TOKEN_FILE=/etc/{FOLDER}/{TOKEN}\n");
    plan.create(file(VARIABLES), client_env::changed(&paths, &[], &[], members));
    plan.create(file(CA), ca);
    plan.create(file(UNIT), concat!(include_str!("follower.service"), include_str!("sandbox.service")));
    plan.create(file(COMPOSE), include_str!("follower.yml").replace("VERSION", env!("CARGO_PKG_VERSION")));
    plan.create(file(TOKEN), token);
    Ok(())
}

/// Adds the folder to a cluster that lacks it.
pub(super) fn add(dir: &Path) -> Result<(), CliError> {
    let members = HostFolder::read_all(dir)?;
    members[0].settings.check_folders(dir, &members)?;
    let mut plan = FilePlan::new(dir);
    let token = new_token()?;
    create(&mut plan, &read_text(&dir.join(members[0].file(CA)))?, &members, &token.file)?;
    for tokens in members.iter().map(|member| member.file(TOKENS)) {
        plan.replace(&tokens, format!("{}\n{}", read_text(&dir.join(&tokens))?.trim_end(), token.line));
    }
    plan.write()?;
    output::line(format!(
        "Copy each host's directory to it, and run 'systemctl reload causeway' or 'docker compose up -d' there.\n{HOW_TO_START}"
    ))
}
