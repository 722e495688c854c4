//! `--add`, `--remove` and `--replace`: changes the members in all folders, and prints the steps that deploy the change to the hosts.

use std::collections::BTreeSet;
use std::path::Path;

use super::authority::ClusterAuthority;
use super::folder::{CA, CONFIG, HostFolder, SECRET, SharedFiles, TOKENS};
use super::host::SiteHost;
use super::plan::FilePlan;
use super::{
    CA_KEY, CLIENT_ENV, InitArgs, MIN_MAJORITY_HOSTS, backup_agent, client_env, own_settings, read_secret, read_text,
    shell_word,
};
use crate::failure::CliError;
use crate::output;

pub(super) fn change(init: &InitArgs, leaving: &[SiteHost], joining: &[SiteHost]) -> Result<(), CliError> {
    let dir = &init.dir;
    if let Some(host) = leaving.iter().find(|host| joining.contains(host)) {
        return Err(CliError::Usage(format!(
            "{host} keeps its name, so nothing changes here: copy its directory to the new machine, and start the node"
        )));
    }
    let (old, staying): (Vec<_>, Vec<_>) =
        HostFolder::read_all(dir)?.into_iter().partition(|folder| leaving.contains(&folder.host));
    let first = staying.first().ok_or_else(|| CliError::Usage("one host must stay, to keep the data".to_owned()))?;
    staying.iter().try_for_each(|member| member.check_same_cluster(first))?;
    let mut settings = first.settings.clone();
    let mut leaving_ids = Vec::new();
    for host in leaving {
        let (rest, id) = settings.without(host)?;
        settings = rest;
        leaving_ids.push(id);
    }
    settings.check_folders(dir, &staying)?;
    let left_out = settings.keep_common(&staying);
    let mut unclear = BTreeSet::new();
    let new = settings.join(joining, |host| own_settings::like_members(host, &staying, &mut unclear))?;
    if settings.redis_ordered_majority != 0 && settings.member_count() + new.len() < MIN_MAJORITY_HOSTS {
        return Err(CliError::Usage(format!(
            "redis_ordered_majority needs {MIN_MAJORITY_HOSTS} hosts: use --replace, or set it to 0 in each directory first"
        )));
    }
    let mut plan = FilePlan::new(dir);
    for folder in &new {
        let read = |name| read_text(&dir.join(first.file(name)));
        let secret = read_secret(&dir.join(first.file(SECRET)))?;
        let shared = SharedFiles { ca: read(CA)?, secret, tokens: read(TOKENS)? };
        let issued = ClusterAuthority::read(&dir.join(CA_KEY))?.issue(folder, &shared.ca, init.days)?;
        folder.create(&mut plan, &shared, issued);
    }
    for member in &staying {
        plan.replace(member.file(CONFIG), member.changed_config(dir, &leaving_ids, &new)?);
    }
    old.iter().for_each(|folder| plan.remove(&folder.name));
    plan.replace(CLIENT_ENV, client_env::changed(&read_text(&dir.join(CLIENT_ENV))?, leaving, &staying, &new));
    let mut steps = MemberChange { leaving, old: &old, staying: &staying, new: &new }.steps(dir)?;
    if !settings.shards().is_empty() {
        steps.push(
            "This cluster is a shard: change its servers in each site's HAProxy file, and reload HAProxy.".into(),
        );
    }
    let variables = backup_agent::file(backup_agent::VARIABLES);
    if dir.join(&variables).exists() {
        plan.replace(&variables, client_env::changed(&read_text(&dir.join(&variables))?, leaving, &staying, &new));
        steps.push(format!(
            "If the continuous backup runs, copy the directory {} again, and restart it.",
            backup_agent::FOLDER
        ));
    }
    plan.write()?;
    for setting in left_out.iter().filter(|_| !new.is_empty()) {
        output::note(format_args!(
            "the hosts have their own values for {setting}: add one to each new directory that needs it"
        ));
    }
    for setting in unclear {
        output::note(format_args!(
            "the hosts have their own values for {setting}, and each new directory has the default: change it before you start that node"
        ));
    }
    output::line("The hosts have not changed yet. Take these steps in this order:")?;
    steps.iter().zip(1..).try_for_each(|(step, number)| output::line(format_args!("{number}. {step}")))
}

struct MemberChange<'a> {
    leaving: &'a [SiteHost],
    /// The folders of the leaving hosts. A host whose folder is missing has no entry.
    old: &'a [HostFolder],
    staying: &'a [HostFolder],
    new: &'a [HostFolder],
}

impl MemberChange<'_> {
    /// Returns the steps for the operator, in order. A removed node stops first, because the other nodes reject its writes once they
    /// restart. A new node starts last, because it gets its data only from nodes that list it.
    fn steps(&self, dir: &Path) -> Result<Vec<String>, CliError> {
        let load_variables = format!("\n     . {}", shell_word(&dir.join(CLIENT_ENV))?);
        let mut steps = Vec::new();
        if !self.old.is_empty() {
            let drains = commands(self.old, "causeway drain --node");
            steps.push(format!(
                "Unless a node that leaves is dead, drain it, so that its last writes replicate:{load_variables}{drains}"
            ));
        }
        if !self.leaving.is_empty() {
            let hosts = Vec::from_iter(self.leaving.iter().map(SiteHost::to_string)).join(", ");
            steps.push(format!(
                "Make sure that no node runs on {hosts}, or starts there again:\n     \
                 systemctl disable --now causeway    (with Compose: docker compose down)"
            ));
        }
        steps.push(format!(
            "On one host at a time, copy its directory and restart its node:\n     \
             systemctl restart causeway    (with Compose: docker compose up -d --force-recreate)\n   \
             Continue with the next host only when its check has passed:{}",
            commands(self.staying, READY_CHECK)
        ));
        if !self.new.is_empty() {
            steps.push(format!(
                "Copy the directory of each new host to it, and start its node:\n     \
                 systemctl enable --now /etc/causeway/causeway.service    (with Compose: docker compose up -d)\n   \
                 It has all data when its check passes:{}",
                commands(self.new, READY_CHECK)
            ));
        }
        steps.push(format!("Check that all nodes agree:{load_variables}\n     causeway members"));
        Ok(steps)
    }
}

const READY_CHECK: &str = "causeway healthcheck --strict --wait 600 --node";

/// Returns an indented line for each host, with the command and the host's URL.
fn commands(folders: &[HostFolder], command: &str) -> String {
    folders.iter().map(|folder| format!("\n     {command} '{}'", folder.client_url())).collect()
}
