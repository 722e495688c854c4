//! The text of `causeway --help`, and of `causeway settings`.

use clap::Command;

use super::config::{SETTINGS, Setting};

const GROUPS: [(&str, &[&str]); 5] = [
    ("Read and write keys", &["get", "set", "touch", "add", "delete", "keys", "conflicts", "watch", "receipt"]),
    ("Check a cluster", &["status", "members", "verify", "healthcheck"]),
    ("Maintain a cluster", &["backup", "undo", "restore", "drain", "fence", "bootstrap", "reset-cluster-id"]),
    ("Set up a cluster", &["init", "token", "secret", "copy"]),
    ("Reference", &["settings", "completions"]),
];

pub(super) const EXAMPLES: &str = "\
'causeway COMMAND --help' describes a command. Without arguments, a node runs with the settings in its environment, such as
CAUSEWAY_NODE_ID and CAUSEWAY_PEERS, or in the file that CAUSEWAY_CONFIG names.

Examples:
  causeway set greeting hello        writes a key at the node of this environment, else at 127.0.0.1:8000
  causeway status --node node1:8000  shows the cluster as that node knows it
  causeway init HOST1 HOST2 HOST3    writes the files for a cluster on three machines
  causeway 0 8000 8000               one node
  causeway 0 8000 '8000,8001' &      two nodes on this machine
  causeway 1 8001 '8000,8001' &

Exit codes of a command: 0 done, 1 done and the answer is no, 2 wrong command line, 3 no response or a rejection
Exit codes of a node: 0 stopped by a signal, 1 an error, 2 wrong configuration, 75 stopped for a changed file";

const OTHER_VARIABLES: &str = "\
CAUSEWAY_CONFIG
    A TOML file with the same settings, as node_id, cluster, ...; the environment overrides it
OTEL_EXPORTER_OTLP_ENDPOINT, OTEL_SERVICE_NAME, OTEL_TRACES_SAMPLER, ...
    Traces, as OpenTelemetry defines them; without an endpoint there are none";

/// Lists the commands in groups, which clap can't do by itself.
pub(super) fn grouped(program: Command) -> Command {
    let mut template = "{about}\n\n{usage-heading} {usage}\n".to_owned();
    for (heading, names) in GROUPS {
        template += &format!("\n{heading}:\n");
        for command in names.iter().filter_map(|name| program.find_subcommand(name)) {
            template += &format!("  {:16} {}\n", command.get_name(), command.get_about().unwrap_or_default());
        }
    }
    program.help_template(template + "\nArguments of a node:\n{positionals}\n\nOptions:\n{options}{after-help}")
}

pub(super) fn settings() -> String {
    let entry = |setting @ Setting { default, about, .. }: &Setting| {
        let default = default.map(|default| format!(" [default: {default}]")).unwrap_or_default();
        format!("{}\n    {about}{default}\n", setting.variable())
    };
    SETTINGS.iter().map(entry).collect::<String>() + OTHER_VARIABLES
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::CommandLine;

    #[test]
    fn each_command_is_in_one_group() {
        let program = CommandLine::command();
        let mut commands = Vec::from_iter(program.get_subcommands().map(Command::get_name));
        let mut grouped = GROUPS.map(|(_, names)| names).concat();
        commands.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, commands);
    }

    #[test]
    fn help_lists_every_setting_with_its_default() {
        let help = settings();
        for setting in SETTINGS {
            let default = setting.default.map_or(String::new(), |default| format!(" [default: {default}]"));
            let entry = format!("{}\n    {}{default}\n", setting.variable(), setting.about);
            assert!(help.contains(&entry), "{help}");
        }
    }
}
