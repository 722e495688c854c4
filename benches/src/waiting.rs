//! Waits for conditions, and runs a second thread for as long as some work takes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

/// How long a system may take to start, to answer, to recover or to stop.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(120);

/// Repeats a check, with pauses, until it passes. If it doesn't in time, returns its last error.
pub fn until<T>(what: &str, pause: Duration, mut check: impl FnMut() -> Result<T>) -> Result<T> {
    let began = Instant::now();
    loop {
        match check() {
            Err(_) if began.elapsed() < WAIT_TIMEOUT => thread::sleep(pause),
            result => return result.with_context(|| format!("waited in vain until {what}")),
        }
    }
}

/// Runs `background` on another thread while this one works. Then sets its flag, unparks it, and waits for its end.
pub fn beside<B: Send, T>(
    background: impl FnOnce(&Arc<AtomicBool>) -> Result<B> + Send,
    work: impl FnOnce() -> Result<T>,
) -> Result<(B, T)> {
    let is_done = Arc::default();
    thread::scope(|scope| {
        let running = scope.spawn(|| background(&is_done));
        let worked = work();
        is_done.store(true, Ordering::Relaxed);
        running.thread().unpark();
        Ok((running.join().expect("it ends with an error, not with a panic")?, worked?))
    })
}

/// Takes a sample in each interval of some work, and one after it.
pub fn sampling<S: Send, T>(
    interval: Duration,
    sample: impl Fn() -> Result<S> + Sync,
    work: impl FnOnce() -> Result<T>,
) -> Result<(Vec<S>, T)> {
    let take_all = |is_done: &Arc<AtomicBool>| {
        let mut samples = vec![sample()?];
        while !is_done.load(Ordering::Relaxed) {
            thread::park_timeout(interval);
            samples.push(sample()?);
        }
        Ok(samples)
    };
    beside(take_all, work)
}
