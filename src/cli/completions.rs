//! `causeway completions`: prints a script that lets a shell complete commands and options.

use clap::Args;
use clap::CommandFactory;
use clap_complete::{Shell, generate};

use super::CommandLine;
use super::failure::CliError;
use super::output;

/// The arguments of `causeway completions`.
#[derive(Clone, Debug, Args)]
pub struct CompletionsArgs {
    /// The shell
    shell: Shell,
}

pub(super) fn run(completions: &CompletionsArgs) -> Result<(), CliError> {
    // Do not write the script directly to the output: if that is closed, the generator panics.
    let mut script = Vec::new();
    generate(completions.shell, &mut CommandLine::command(), "causeway", &mut script);
    output::bytes(&script)
}
