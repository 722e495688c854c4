//! Tells the requests of people from those of programs, by the pause before them.

use std::time::{Duration, Instant};

/// No person sends requests more often than this.
const PAUSE: Duration = Duration::from_millis(100);

/// The time of a connection's last request.
#[derive(Default)]
pub struct LastRequest(Option<Instant>);

/// An HTTP request has this extension if it [follows a pause](LastRequest::follows_pause).
#[derive(Clone, Copy)]
pub struct AfterPause;

impl LastRequest {
    /// Records a request. Returns whether it is the connection's first, or follows a pause.
    pub fn follows_pause(&mut self, now: Instant) -> bool {
        self.0.replace(now).is_none_or(|last| now >= last + PAUSE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pause_counts_from_the_last_request() {
        let start = Instant::now();
        let mut last = LastRequest::default();
        let paused = [0, 99, 198, 298].map(|ms| last.follows_pause(start + Duration::from_millis(ms)));
        assert_eq!(paused, [true, false, false, true]);
    }
}
