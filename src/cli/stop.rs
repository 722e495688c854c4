//! The signals with which a user stops a command.

use std::time::Duration;

use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::{Instant, timeout_at};

use super::failure::CliError;

/// Signals within this time count as one request to stop. GNU `timeout` sends its signal twice: to the command,
/// and to its process group.
const REPEAT_TIME: Duration = Duration::from_secs(1);

/// Receives SIGINT and SIGTERM. Once a `StopSignals` has been created, these signals no longer end the process.
pub(super) struct StopSignals {
    interrupt: Signal,
    terminate: Signal,
    /// Until this time, a further signal counts as a repetition of the last one, and is ignored.
    repeats_until: Option<Instant>,
}

impl StopSignals {
    pub(super) fn new() -> Result<Self, CliError> {
        let catch = |kind| signal(kind).map_err(|error| CliError::Failed(format!("can't wait for signals: {error}")));
        Ok(Self {
            interrupt: catch(SignalKind::interrupt())?,
            terminate: catch(SignalKind::terminate())?,
            repeats_until: None,
        })
    }

    /// Waits for the next request to stop.
    pub(super) async fn next(&mut self) {
        if let Some(deadline) = self.repeats_until {
            while timeout_at(deadline, self.receive()).await.is_ok() {}
            self.repeats_until = None;
        }
        self.receive().await;
        self.repeats_until = Some(Instant::now() + REPEAT_TIME);
    }

    async fn receive(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
        }
    }
}
