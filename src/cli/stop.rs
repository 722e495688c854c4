//! The signals with which a user stops a command.

use tokio::signal::unix::{Signal, SignalKind, signal};

use super::failure::CliError;

/// Receives SIGINT and SIGTERM. Once a `StopSignals` has been created, these signals no longer end the process.
pub(super) struct StopSignals {
    interrupt: Signal,
    terminate: Signal,
}

impl StopSignals {
    pub(super) fn new() -> Result<Self, CliError> {
        let catch = |kind| signal(kind).map_err(|error| CliError::Failed(format!("can't wait for signals: {error}")));
        Ok(Self { interrupt: catch(SignalKind::interrupt())?, terminate: catch(SignalKind::terminate())? })
    }

    pub(super) async fn next(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
        }
    }
}
