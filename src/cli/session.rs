//! Causal sessions: the causal context that a command sends, and the file that keeps it for the next command.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use causeway_client::{Lack, Problem, RawRequest, RawResponse};
use causeway_protocol::causality::NodeId;
use causeway_util::text;
use clap::Args;

use super::client::{TIMEOUT, check_status};
use super::failure::CliError;

/// If a node lacks ops of the causal context, the error message names at most this many origins of those ops.
const MAX_LACKING: usize = 4;

/// The options for a causal session.
#[derive(Clone, Debug, Args)]
pub(super) struct SavedSession {
    /// The causal context to send: the Causal-Context of an earlier response
    ///
    /// The node waits until it has everything in this context, so that you read your own writes at any node. A write
    /// replaces only the values that the context includes.
    #[arg(long, value_name = "CONTEXT", conflicts_with = "context_file")]
    context: Option<String>,
    /// A file with the context to send; the context of the response replaces it
    ///
    /// The file need not exist yet. Commands that use the same file form one causal session.
    #[arg(long, value_name = "FILE")]
    context_file: Option<PathBuf>,
    /// How long the node may wait for everything in the context [default: the node's own limit, 2]
    #[arg(long, value_name = "SECONDS", value_parser = seconds)]
    wait: Option<f64>,
}

pub(super) fn seconds(text: &str) -> Result<f64, String> {
    let seconds: Option<f64> = text.parse().ok();
    let bounded = seconds.filter(|seconds| (0.0..=86_400.0).contains(seconds));
    bounded.ok_or_else(|| "expected a number of seconds, at most a day".to_owned())
}

impl SavedSession {
    /// Adds the causal context to a request, and how long the node may wait for the ops of that context.
    pub(super) fn apply(&self, mut request: RawRequest) -> Result<RawRequest, CliError> {
        if let Some(context) = self.context()? {
            request = request.header("causal-context", context);
        }
        if let Some(wait) = self.wait {
            request = request.header("prefer", format!("wait={wait}")).timeout(TIMEOUT + Duration::from_secs_f64(wait));
        }
        Ok(request)
    }

    /// Returns the context to send, if there is one.
    pub(super) fn context(&self) -> Result<Option<String>, CliError> {
        let (text, place) = match (&self.context, &self.context_file) {
            (Some(text), _) => (text.clone(), "--context".to_owned()),
            (None, Some(path)) => (read_or_empty(path)?, path.display().to_string()),
            (None, None) => return Ok(None),
        };
        let text = text.trim();
        if !text.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(CliError::Usage(format!(
                "{place}: not a context: a context has only visible ASCII characters"
            )));
        }
        Ok(Some(text.to_owned()).filter(|text| !text.is_empty()))
    }

    /// Saves the context of a successful response. Turns an error response into an error, with a hint if the problem
    /// concerns the context.
    pub(super) fn accept(&self, answer: &RawResponse) -> Result<(), CliError> {
        check_status(answer, answer.problem().and_then(|problem| self.hint(&problem)))?;
        self.save(answer)
    }

    fn hint(&self, problem: &Problem) -> Option<String> {
        match &*problem.problem_type {
            "/problems/bad-context" => {
                self.context_file.as_ref().map(|path| format!("the context is from the file {}", path.display()))
            }
            "/problems/context-not-reached" => {
                let lacking = problem.lacking();
                let waiting = lacking.iter().any(|lacking| lacking.obtainable);
                let mut hints: Vec<String> = lacking.iter().take(MAX_LACKING).map(describe).collect();
                let more = lacking.len().saturating_sub(MAX_LACKING);
                hints.extend((more > 0).then(|| format!("{more} more origins")));
                hints.extend(waiting.then(|| "--wait SECONDS lets the node wait longer".to_owned()));
                Some(hints.join("; "))
            }
            "/problems/too-many-siblings" => {
                Some("to replace the siblings, get and then set the key with the same --context-file".to_owned())
            }
            _ => None,
        }
    }

    /// Writes the response's context to the context file, if there is one. A response without a context is an error, because it
    /// can't be from a node.
    pub(super) fn save(&self, answer: &RawResponse) -> Result<(), CliError> {
        let context = answer.header("causal-context");
        let context = context.ok_or_else(|| CliError::bad_answer(answer, "it has no Causal-Context"))?;
        match &self.context_file {
            Some(path) => fs::write(path, format!("{context}\n")).map_err(CliError::file(path)),
            None => Ok(()),
        }
    }
}

fn read_or_empty(path: &Path) -> Result<String, CliError> {
    let bytes = match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(String::new()),
        read => read.map_err(CliError::file(path))?,
    };
    Ok(text::decode_lossy(&bytes).into_owned())
}

fn describe(Lack { origin, wanted, have, obtainable, .. }: &Lack) -> String {
    let outlook = if *obtainable { "the rest may still arrive" } else { "no node has the rest any more" };
    match origin.strip_prefix(&format!("{}.", NodeId::GROUP)) {
        Some(incarnation) => {
            format!("the node has {have} of {wanted} ordered ops of incarnation {incarnation}, {outlook}")
        }
        None => format!("the node has {have} of {wanted} ops of origin {origin}, {outlook}"),
    }
}
