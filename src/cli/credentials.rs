//! `causeway token` makes a token for a client, and the line for the nodes' file of tokens. `causeway secret` makes the
//! file with the secret that the nodes of a cluster share.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use causeway_net::security::auth::{self, InvalidTokens, Tokens};
use causeway_net::security::secrets::{self, SecretOrigin};
use causeway_util::text;
use clap::Args;
use rustix::fs::{OFlags, fcntl_getfl};

use super::failure::CliError;
use super::output;

const USE_ADD_TO: &str = "--add-to FILE adds only the hash to the nodes' file, and prints the token";

#[derive(Clone, Debug, Args)]
pub struct TokenArgs {
    /// The name of the token in the file and in rejections: letters, digits, '.', '_' and '-'
    name: String,
    /// The allowed uses of the token: read, write, status or admin; separate several by commas
    #[arg(long = "scope", required = true, value_name = "SCOPE", value_delimiter = ',')]
    scopes: Vec<String>,
    /// The token is only for keys that begin with PREFIX; can be repeated [default: all keys]
    #[arg(long = "prefix", value_name = "PREFIX")]
    prefixes: Vec<String>,
    /// Appends the line to these files with tokens, or creates them, and prints only the token
    #[arg(long, value_name = "FILE", num_args = 1..)]
    add_to: Vec<PathBuf>,
}

pub(super) fn token(token: &TokenArgs) -> Result<(), CliError> {
    token.prefixes.iter().try_for_each(|prefix| check_prefix(prefix)).map_err(CliError::Usage)?;
    let output_file = fs::canonicalize("/dev/stdout").ok().filter(|path| path.is_file());
    if output_file.as_deref().is_some_and(appends_to_tokens) {
        return Err(CliError::Usage(format!(
            "'>>' would store the token in plaintext, so none was created: {USE_ADD_TO}"
        )));
    }
    let (secret, line) = issue_token(&token.name, &token.scopes, &token.prefixes)?;
    if !token.add_to.is_empty() {
        add_line(&token.add_to, &line)?;
        return output::line(secret);
    }
    output::note("the first line is the token, which can't be shown again; add the second to CAUSEWAY_TOKENS_FILE");
    if let Some(path) = output_file {
        output::progress(format!("{} has the token in plaintext, so nodes reject it: {USE_ADD_TO}", path.display()));
    }
    output::line(secret)?;
    output::line(line)
}

/// Returns a new token, and its line for the nodes' file.
pub(super) fn issue_token(name: &str, scopes: &[String], prefixes: &[String]) -> Result<(String, String), CliError> {
    let mut random = [0; 32];
    getrandom::fill(&mut random).map_err(|error| CliError::Failed(format!("can't get random bytes: {error}")))?;
    auth::issue(random, name, scopes, prefixes).map_err(|wrong| CliError::Usage(format!("that {wrong}")))
}

/// Whether the shell appends standard output (`>>`) to a file that looks like the nodes' tokens file. `output_file` is the path of
/// that output. Appending to any other file is fine: a script may use one to collect both the token and its line for the nodes.
fn appends_to_tokens(output_file: &Path) -> bool {
    let appends = fcntl_getfl(io::stdout()).is_ok_and(|flags| flags.contains(OFlags::APPEND));
    let configured = std::env::var_os("CAUSEWAY_TOKENS_FILE").and_then(|path| fs::canonicalize(path).ok());
    let is_named_so = output_file.ends_with("tokens") || configured.as_deref() == Some(output_file);
    appends && (is_named_so || secrets::read_tokens(output_file).is_ok())
}

/// Appends `line` to each file, after checking all files. The files are changed in place and not replaced, because a container that
/// mounts a file would keep seeing the old one.
fn add_line(paths: &[PathBuf], line: &str) -> Result<(), CliError> {
    paths.iter().try_for_each(|path| open_tokens(path).map(drop))?;
    for path in paths {
        let (mut file, text) = open_tokens(path)?;
        // Don't add the line twice if several paths lead to one file: nodes reject a file with a repeated line.
        if !text.contains(line) {
            let separator = if text.is_empty() || text.ends_with('\n') { "" } else { "\n" };
            let written = file.write_all(format!("{separator}{line}\n").as_bytes());
            written.and_then(|()| file.sync_all()).map_err(CliError::file(path))?;
        }
    }
    Ok(())
}

/// Opens or creates a tokens file for appending, and returns it with its content. Fails unless the file is empty or valid.
fn open_tokens(path: &Path) -> Result<(File, String), CliError> {
    let unusable = |why: String| CliError::Usage(format!("no token was created: {} {why}", path.display()));
    let opened = OpenOptions::new().read(true).append(true).create(true).mode(0o600).open(path);
    let mut file = opened.map_err(CliError::file(path))?;
    if !path.is_file() {
        return Err(unusable("is not a regular file".to_owned()));
    }
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes).map_err(CliError::file(path))?;
    // The new line is appended as UTF-8, which would damage a file in UTF-16.
    if str::from_utf8(&bytes).is_err() {
        return Err(unusable("must be saved as UTF-8".to_owned()));
    }
    let text = text::decode_lossy(&bytes).into_owned();
    match Tokens::parse(&text) {
        Ok(_) | Err(InvalidTokens::Empty) => Ok((file, text)),
        Err(why) => Err(unusable(why.to_string())),
    }
}

fn check_prefix(prefix: &str) -> Result<(), String> {
    if prefix == "*" {
        return Err("--prefix takes no pattern: leave it out for all keys".to_owned());
    }
    auth::check_prefix(prefix).map_err(|mistake| format!("--prefix has {mistake}. Only the file decodes such escapes"))
}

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

pub(super) fn secret(secret: &SecretArgs) -> Result<(), CliError> {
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
