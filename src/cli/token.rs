//! `causeway token`: makes a token for a client, and the line for the nodes' file of tokens.

use clap::Args;

use super::failure::CliError;
use super::output;
use crate::security::auth;

/// The arguments of `causeway token`.
#[derive(Clone, Debug, Args)]
pub struct TokenArgs {
    /// The name of the token in the file and in refusals: letters, digits, '.', '_' and '-'
    name: String,
    /// The allowed uses of the token: read, write, status or admin; separate several by commas
    #[arg(long = "scope", required = true, value_name = "SCOPE", value_delimiter = ',')]
    scopes: Vec<String>,
    /// The token is only for keys that begin with PREFIX; can be repeated [default: all keys]
    #[arg(long = "prefix", value_name = "PREFIX")]
    prefixes: Vec<String>,
}

pub(super) fn run(token: &TokenArgs) -> Result<(), CliError> {
    token.prefixes.iter().try_for_each(|prefix| check_prefix(prefix)).map_err(CliError::Usage)?;
    let mut random = [0; 32];
    getrandom::fill(&mut random).map_err(|error| CliError::Failed(format!("no random bits: {error}")))?;
    let issued = auth::issue(random, &token.name, &token.scopes, &token.prefixes);
    let (secret, line) = issued.map_err(|wrong| CliError::Usage(format!("that {wrong}")))?;
    output::note("the first line is the token, which can't be shown again; add the second to CAUSEWAY_TOKENS_FILE");
    output::line(secret)?;
    output::line(line)
}

fn check_prefix(prefix: &str) -> Result<(), String> {
    if prefix == "*" {
        return Err("--prefix takes no pattern: leave it out for all keys".to_owned());
    }
    auth::check_prefix(prefix).map_err(|mistake| format!("--prefix has {mistake}. Only the file decodes such escapes"))
}
