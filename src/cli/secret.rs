//! `causeway secret`: makes the file with the secret that the nodes of a cluster share.

use std::path::PathBuf;

use causeway_net::security::secrets::{self, SecretOrigin};
use clap::Args;

use super::failure::CliError;
use super::output;

#[derive(Clone, Debug, Args)]
pub struct SecretArgs {
    /// The file; if it has secrets already, they stay
    file: PathBuf,
    /// If SOURCE exists, copies its secrets to FILE, and replaces those that FILE has
    #[arg(long, value_name = "SOURCE")]
    from: Option<PathBuf>,
    /// Allows the group of FILE to read it, too
    #[arg(long)]
    group: bool,
}

pub(super) fn run(secret: &SecretArgs) -> Result<(), CliError> {
    let SecretArgs { file, from, group } = secret;
    let mode = if *group { 0o640 } else { 0o600 };
    let provided = secrets::provide(file, from.as_deref(), mode).map_err(|bad| CliError::Failed(bad.to_string()))?;
    let what = match provided {
        SecretOrigin::Made => "a new secret".to_owned(),
        SecretOrigin::Copied(source) => format!("the secrets of {}", source.display()),
        SecretOrigin::Kept => "the secrets that it had".to_owned(),
    };
    output::line(format!("{} has {what}", file.display()))
}
