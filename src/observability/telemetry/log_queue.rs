//! The queue between the threads that log and standard error. A write to a pipe that nobody reads blocks forever, so only the
//! thread `log` writes. A full queue drops new lines, and that thread later logs how many were lost.
//!
//! The crate `tracing-appender` does not fit: it limits the number of lines but not their bytes, and prints to standard output if
//! its last flush times out.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::io::{self, Write};
use std::sync::Arc;
use std::time::Duration;
use std::{mem, panic, thread};

use parking_lot::{Condvar, Mutex};
use prometheus::{IntCounter, Registry};

use crate::register::VALID;

const THREAD: &str = "log";
/// The limit for the total size of the lines that are not written yet.
const MAX_BYTES: usize = 1 << 20;
const LAST_LINES_TIMEOUT: Duration = Duration::from_secs(1);

pub struct LogQueue {
    unwritten: Mutex<UnwrittenLines>,
    changed: Condvar,
    lost: IntCounter,
}

#[derive(Default)]
struct UnwrittenLines {
    lines: Vec<Vec<u8>>,
    /// The total size of `lines`, and of the batch that the thread `log` is still writing.
    bytes: usize,
}

impl LogQueue {
    /// Starts the thread that writes to `output`. It lasts as long as the process.
    pub fn start(output: impl Write + Send + 'static) -> io::Result<Arc<Self>> {
        let lost = IntCounter::new("causeway_lost_log_lines_total", "Log lines that standard error did not accept.");
        let queue = Arc::new(Self { unwritten: Mutex::default(), changed: Condvar::new(), lost: lost.expect(VALID) });
        let writing = queue.clone();
        thread::Builder::new().name(THREAD.to_owned()).spawn(move || writing.keep_writing(output))?;
        Ok(queue)
    }

    pub fn register(&self, registry: &Registry) {
        registry.register(Box::new(self.lost.clone())).expect(VALID);
    }

    pub fn lost_lines(&self) -> IntCounter {
        self.lost.clone()
    }

    /// Replaces Rust's hook for panics, which writes to standard error itself.
    pub fn log_panics(self: Arc<Self>) {
        panic::set_hook(Box::new(move |panic| {
            self.push(format!("thread '{}' {panic}\n", thread::current().name().unwrap_or("<unnamed>")));
            let backtrace = Backtrace::capture();
            if backtrace.status() == BacktraceStatus::Captured {
                self.push(backtrace.to_string());
            }
            // The panic may end the process, so give the thread `log` time to write the message.
            self.wait_for_last_lines();
        }));
    }

    /// Queues a text that ends with a line break, or counts it as lost.
    pub fn push(&self, line: impl Into<Vec<u8>>) {
        let line = line.into();
        let mut unwritten = self.unwritten.lock();
        // The thread `log` may exceed the limit, so that its notice of lost lines is never lost itself.
        if unwritten.bytes + line.len() > MAX_BYTES && thread::current().name() != Some(THREAD) {
            return self.lost.inc();
        }
        unwritten.bytes += line.len();
        unwritten.lines.push(line);
        drop(unwritten);
        self.changed.notify_all();
    }

    /// Waits until all lines are written, but at most a second.
    pub fn wait_for_last_lines(&self) {
        self.changed.wait_while_for(&mut self.unwritten.lock(), |unwritten| unwritten.bytes > 0, LAST_LINES_TIMEOUT);
    }

    fn keep_writing(&self, mut output: impl Write) {
        let mut reported = 0;
        loop {
            let lines = self.take_lines();
            let mut has_failed = false;
            // With one write for each line, the lines of processes that share a pipe stay whole.
            for line in &lines {
                has_failed = output.write_all(line).is_err();
                self.lost.inc_by(has_failed.into());
            }
            let lost = self.lost.get() - reported;
            if lost > 0 && !has_failed {
                tracing::error!(lost, "{lost} log lines were lost, because standard error did not accept them");
                reported += lost;
            }
            self.unwritten.lock().bytes -= lines.iter().map(Vec::len).sum::<usize>();
            self.changed.notify_all();
        }
    }

    fn take_lines(&self) -> Vec<Vec<u8>> {
        let mut unwritten = self.unwritten.lock();
        self.changed.wait_while(&mut unwritten, |unwritten| unwritten.lines.is_empty());
        mem::take(&mut unwritten.lines)
    }
}

/// Queues each write as one line. That is correct because the `tracing` subscriber passes a whole line in each call.
impl Write for &LogQueue {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.push(line);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::io::{BufRead, BufReader};

    use super::*;

    fn line_of(bytes: usize) -> String {
        "x".repeat(bytes - 1) + "\n"
    }

    fn until_written(queue: &LogQueue) {
        queue.changed.wait_while(&mut queue.unwritten.lock(), |unwritten| unwritten.bytes > 0);
    }

    #[test]
    fn queue_holds_one_mebibyte_until_it_is_read() {
        let (reader, writer) = io::pipe().unwrap();
        let queue = LogQueue::start(writer).unwrap();
        for bytes in [MAX_BYTES - 5, 6, 5, 1] {
            queue.push(line_of(bytes));
        }
        assert_eq!(queue.lost.get(), 2);
        let mut lengths = BufReader::new(reader).lines().map(|line| line.unwrap().len() + 1);
        assert_eq!([lengths.next(), lengths.next()], [Some(MAX_BYTES - 5), Some(5)]);
        until_written(&queue);
        queue.push(line_of(MAX_BYTES));
        assert_eq!((lengths.next(), queue.lost.get()), (Some(MAX_BYTES), 2));
    }

    #[test]
    fn line_for_a_closed_pipe_counts_as_lost() {
        let (_, writer) = io::pipe().unwrap();
        let queue = LogQueue::start(writer).unwrap();
        queue.push("line\n");
        until_written(&queue);
        assert_eq!(queue.lost.get(), 1);
    }

    #[test]
    fn panic_ends_its_thread_while_the_pipe_is_full() {
        let (reader, writer) = io::pipe().unwrap();
        let queue = LogQueue::start(writer).unwrap();
        queue.push(line_of(MAX_BYTES / 2));
        let usual_hook = panic::take_hook();
        queue.log_panics();
        let faulty = thread::Builder::new().name("faulty".to_owned()).spawn(|| panic!("on purpose"));
        faulty.unwrap().join().unwrap_err();
        panic::set_hook(usual_hook);
        let lines = Vec::from_iter(BufReader::new(reader).lines().skip(1).take(2).map(Result::unwrap));
        assert!(lines[0].starts_with("thread 'faulty' panicked at ") && lines[1] == "on purpose", "{lines:?}");
    }
}
