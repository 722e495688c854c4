//! The clock of a run, its trace, its violations, and which rare situations occurred.
//!
//! A run has one thread, so all of this is local to the thread. The product's log lines and panics arrive here, too.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt::{self, Write};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use causeway_checker::Violation;
use tokio::time::Instant;
use tracing::field::Field;
use tracing::level_filters::LevelFilter;
use tracing::{Event, Metadata, Subscriber, span};

use crate::coverage::{self, LOGGED};

/// Milliseconds since the run began.
pub(crate) type Millis = u64;

/// An error with one of these words in the product's log shows a bug, unless [a fault explains it](is_explained_by_a_fault).
const BUG_WORDS: [&str; 2] = ["Raft has stopped", "DAMAGED"];

#[derive(Default)]
pub(crate) struct Record {
    /// `None` unless the run is traced.
    pub(crate) trace: Option<String>,
    /// A hash of the time and the bytes of each call and each write of a journal. Two runs of one seed must have the same hash.
    pub(crate) digest: DefaultHasher,
    pub(crate) coverage: BTreeMap<&'static str, u64>,
    pub(crate) violation: Option<Violation>,
    /// The first [missed deadline](miss_deadline).
    pub(crate) lateness: Option<Violation>,
    pub(crate) length: Millis,
}

/// Each process has a tokio clock of its own.
#[derive(Clone, Copy)]
pub(crate) struct ProcessClock {
    pub(crate) node: usize,
    pub(crate) started: Millis,
    pub(crate) origin: Instant,
}

impl ProcessClock {
    pub(crate) fn instant(self, at: Millis) -> Instant {
        self.origin + Duration::from_millis(at.saturating_sub(self.started))
    }
}

thread_local! {
    static RECORD: RefCell<Record> = RefCell::default();
    static RUNNING: Cell<Option<ProcessClock>> = const { Cell::new(None) };
}

pub(crate) fn begin(is_traced: bool) {
    RUNNING.set(None);
    RECORD.set(Record { trace: is_traced.then(String::new), ..Record::default() });
}

pub(crate) fn end() -> Record {
    RECORD.take()
}

/// Sets the time that [`now`] returns while no process is running.
pub(crate) fn set_time(now: Millis) {
    RECORD.with_borrow_mut(|record| record.length = now);
}

/// Names the process whose tasks run from here on.
pub(crate) fn set_running(clock: Option<ProcessClock>) {
    RUNNING.set(clock);
}

pub(crate) fn now() -> Millis {
    match RUNNING.get() {
        Some(clock) => clock.started + clock.origin.elapsed().as_millis() as u64,
        None => RECORD.with_borrow(|record| record.length),
    }
}

pub(crate) async fn sleep_until(at: Millis) {
    if at > now() {
        tokio::time::sleep_until(RUNNING.get().expect("only a process sleeps").instant(at)).await;
    }
}

pub(crate) async fn sleep(length: Millis) {
    sleep_until(now() + length).await;
}

pub(crate) fn say(line: impl FnOnce() -> String) {
    if RECORD.with_borrow(|record| record.trace.is_some()) {
        let speaker = RUNNING.get().map_or("-----".to_owned(), |clock| format!("node{}", clock.node));
        let line = format!("{:>6} {speaker} {}\n", now(), line());
        RECORD.with_borrow_mut(|record| record.trace.get_or_insert_default().push_str(&line));
    }
}

pub(crate) fn digest(bytes: &[u8]) {
    let now = now();
    RECORD.with_borrow_mut(|record| (now, bytes).hash(&mut record.digest));
}

pub(crate) fn count(situation: &'static str) {
    debug_assert!(coverage::is_listed(situation), "'{situation}' is not in the list");
    RECORD.with_borrow_mut(|record| *record.coverage.entry(situation).or_default() += 1);
}

pub(crate) fn count_if(has_occurred: bool, situation: &'static str) {
    if has_occurred {
        count(situation);
    }
}

/// Call it before borrowing the record, which holds the clock.
fn violation_now(property: &'static str, message: impl fmt::Display) -> Violation {
    Violation { property, events: Vec::new(), message: format!("at {} ms, {message}", now()) }
}

/// Records a violation that a long run tolerates in a few schedules. The schedule goes on, so its other properties are still checked.
pub(crate) fn miss_deadline(property: &'static str, message: &str) {
    let violation = violation_now(property, message);
    RECORD.with_borrow_mut(|record| _ = record.lateness.get_or_insert(violation));
}

/// Only the first violation of a run counts.
pub(crate) fn violate(property: &'static str, message: String) {
    say(|| format!("BREAKS '{property}'"));
    let violation = violation_now(property, message);
    RECORD.with_borrow_mut(|record| _ = record.violation.get_or_insert(violation));
}

pub(crate) fn has_violation() -> bool {
    RECORD.with_borrow(|record| record.violation.is_some())
}

/// Whether this run has rolled a data directory back. That voter forgets its votes and entries, which can fail assertions of
/// `openraft`. A failure of Raft is then no violation, and the operator removes the journal.
pub(crate) fn has_rolled_back() -> bool {
    RECORD.with_borrow(|record| record.coverage.contains_key("directory rolled back"))
}

impl Record {
    pub(crate) fn fingerprint(&self) -> u64 {
        self.digest.finish()
    }
}

/// Whether this line of the log reports a stop of Raft that a fault of this run has caused. After a failed commit, a node can't sync
/// the ops of its journal. So it must keep that journal, and can't leave its group before a restart.
fn is_explained_by_a_fault(line: &str) -> bool {
    let has_failed_commit = RECORD.with_borrow(|record| record.coverage.contains_key("commit failed"));
    line.starts_with("Raft has stopped")
        && (has_rolled_back() || (has_failed_commit && line.contains("the store can't sync")))
}

/// Installs a panic hook that records panics as violations, because tokio would hide the panics of tasks. Also subscribes to the
/// product's log, and with `shows_library` to that of `openraft`.
pub(crate) fn install(shows_library: bool) {
    std::panic::set_hook(Box::new(|panic| {
        if has_rolled_back() && panic.location().is_some_and(|place| place.file().contains("/openraft-")) {
            return say(|| panic.to_string());
        }
        violate("no-panic", panic.to_string());
    }));
    tracing::subscriber::set_global_default(LogReader { shows_library }).expect("there is no other subscriber");
}

struct LogReader {
    shows_library: bool,
}

impl Subscriber for LogReader {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.is_event() && (self.shows_library || metadata.target().starts_with("causeway"))
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(LevelFilter::INFO)
    }

    fn event(&self, event: &Event<'_>) {
        let mut line = String::new();
        event.record(&mut |_: &Field, value: &dyn fmt::Debug| _ = write!(line, "{value:?} "));
        say(|| format!("logs: {line}"));
        if event.metadata().target().starts_with("causeway") {
            LOGGED.iter().for_each(|(words, situation)| count_if(line.contains(words), situation));
            if !is_explained_by_a_fault(&line) && BUG_WORDS.iter().any(|words| line.contains(words)) {
                violate("no-panic", line);
            }
        }
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}
    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}
    fn enter(&self, _: &span::Id) {}
    fn exit(&self, _: &span::Id) {}
}
