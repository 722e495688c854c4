//! The errors of commands. Each has one sentence for people, and an exit code for scripts.

use std::path::{Path, PathBuf};
use std::{fmt, io};

use causeway_client::RawResponse;

/// The reason why a command has ended early, has failed, or has a negative result, such as a missing key.
#[derive(Debug, thiserror::Error)]
pub(super) enum CliError {
    /// The command was executed, and the result is negative: there is no such key, or nodes differ.
    #[error("{0}")]
    Negative(String),
    /// The command line is invalid, or names something that can't be used.
    #[error("{0}")]
    Usage(String),
    /// The command failed for another reason.
    #[error("{0}")]
    Failed(String),
    #[error(transparent)]
    NoAnswer(#[from] NoAnswer),
    /// A node rejected the request.
    #[error("{url} responded with {status}: {why}")]
    Refused { url: String, status: u16, why: String },
    /// A file named by the command line can't be used.
    #[error("{}: {source}", path.display())]
    File { path: PathBuf, source: io::Error },
    #[error("can't write the output: {0}")]
    Output(#[source] io::Error),
    /// The program that reads the output has closed it, as `head` does. This is a success.
    #[error("the output was closed")]
    Closed,
}

/// No node responded to the request.
#[derive(Debug, thiserror::Error)]
#[error("no response from {tried}")]
pub(super) struct NoAnswer {
    /// The nodes that were tried, each with the reason why it did not respond.
    pub(super) tried: String,
    /// Whether the request may have reached a node.
    pub(super) sent: bool,
}

impl CliError {
    /// Returns the error for a response that no node would send.
    pub(super) fn bad_answer(answer: &RawResponse, why: impl fmt::Display) -> Self {
        Self::Failed(format!("{}: not a Causeway response: {why}", answer.url))
    }

    /// Returns the error for an event or a list entry that no node would send.
    pub(super) fn bad_json(error: serde_json::Error) -> Self {
        Self::Failed(format!("not a Causeway response: {error}"))
    }

    /// Returns a function that adds the path to an I/O error.
    pub(super) fn file(path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::File { path: path.to_owned(), source }
    }

    /// Returns the exit code, as `--help` and `docs/operating/cli.md` list it.
    pub(super) fn code(&self) -> u8 {
        match self {
            Self::Closed => 0,
            Self::Negative(_) => 1,
            Self::Usage(_) => 2,
            Self::Failed(_) | Self::NoAnswer(_) | Self::Refused { .. } | Self::File { .. } | Self::Output(_) => 3,
        }
    }
}

impl From<io::Error> for CliError {
    /// Converts an error from a write to the output.
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::BrokenPipe => Self::Closed,
            _ => Self::Output(error),
        }
    }
}
