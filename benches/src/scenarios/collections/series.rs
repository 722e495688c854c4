//! The rounds of one use on one system.

use std::collections::VecDeque;
use std::thread;
use std::time::{Duration, Instant};

use causeway_testkit::redis::{Client, encode, strings};

use super::uses::{CollectionUse, UseKind};
use crate::answers::AnswerDigest;
use crate::bench::Bench;
use crate::load::Target;
use crate::report::{Row, ms};
use crate::waiting::with_cpu_time;

const READS_PER_PIPELINE: usize = 16;
const WRITERS: usize = 32;
/// After this time, a node has begun to free the elements of a deleted key.
const GC_PASS_DELAY: Duration = Duration::from_millis(400);

pub(super) struct UseSeries<'a> {
    bench: &'a Bench,
    target: &'a Target,
    case: &'a CollectionUse,
    clients: VecDeque<Client>,
    sent_uses: u64,
    /// The CPU time of one use in each round so far.
    pub(super) cpu_micros: Vec<f64>,
}

impl<'a> UseSeries<'a> {
    pub(super) fn new(bench: &'a Bench, target: &'a Target, case: &'a CollectionUse) -> Self {
        let connections = if matches!(case.kind, UseKind::SmallWrite | UseKind::Pop) { WRITERS } else { 1 };
        let clients = (0..connections).map(|_| Client::connect(target.ports[0])).collect();
        Self { bench, target, case, clients, sent_uses: 0, cpu_micros: Vec::new() }
    }

    /// Runs the use once.
    pub(super) fn answer(&mut self) -> AnswerDigest {
        let commands = self.next_commands();
        AnswerDigest::of(&self.clients[0], &commands).expect(self.target.name)
    }

    /// Measures one round, and adds its results to `row`.
    pub(super) fn measure(&mut self, row: &mut Row) {
        let time = self.bench.round_time();
        if matches!(self.case.kind, UseKind::Delete | UseKind::Rename) {
            self.settle();
        } else {
            self.play(time / 5);
        }
        let uses_before = self.sent_uses;
        let ((), cpu_time) = with_cpu_time(self.target.processes[0], || self.play(time));
        let uses = self.sent_uses - uses_before;
        row.add_cpu_time(cpu_time, uses);
        self.cpu_micros.push(cpu_time.as_secs_f64() * 1e6 / uses as f64);
        self.settle();
        if self.case.kind == UseKind::Delete {
            row.add("longest wait of a writer, ms", ms(self.longest_wait()));
            self.settle();
        }
    }

    /// Waits for the background work that the use has caused.
    fn settle(&self) {
        if matches!(self.case.kind, UseKind::Delete | UseKind::Rename) && !self.bench.options.smoke {
            thread::sleep(GC_PASS_DELAY);
        }
        self.bench.settle(self.target);
    }

    fn next_commands(&mut self) -> String {
        self.sent_uses += 1;
        self.case.commands(&self.bench.options.dataset, self.sent_uses - 1)
    }

    /// Runs the use at least once. Repeats it for about `time` if the data allows that.
    fn play(&mut self, time: Duration) {
        let end = Instant::now() + time;
        let options = &self.bench.options;
        match self.case.kind {
            UseKind::Read => self.repeat(READS_PER_PIPELINE, u64::MAX, end),
            UseKind::SmallWrite | UseKind::LargeWrite => self.repeat(1, u64::MAX, end),
            // All rounds and their warm-ups take at most a fifth of the set.
            UseKind::Pop => self.repeat(1, options.dataset.scaled(5_000).div_ceil(options.rounds as u64), end),
            UseKind::Delete => self.repeat(1, 1, end),
            UseKind::Rename => {
                self.repeat(1, 1, end);
                self.settle();
            }
            UseKind::Scan => {
                self.scan();
                while Instant::now() < end {
                    self.scan();
                }
            }
        }
    }

    /// Keeps one pipeline in flight on each connection, until `end` or until `max_pipelines` are sent. Each pipeline repeats
    /// the use `uses` times.
    fn repeat(&mut self, uses: usize, max_pipelines: u64, end: Instant) {
        let name = self.target.name;
        let replies = uses * self.case.template.split("; ").count();
        let answered = |client: Client| {
            AnswerDigest::read(&client, replies).expect(name);
            client
        };
        let mut waiting = VecDeque::new();
        for _ in (0..max_pipelines).take_while(|sent| *sent == 0 || Instant::now() < end) {
            let pipeline = encode(&Vec::from_iter((0..uses).map(|_| self.next_commands())).join("; "));
            let mut client = self.clients.pop_front().or_else(|| waiting.pop_front().map(answered)).unwrap();
            client.send(&pipeline);
            waiting.push_back(client);
        }
        self.clients.extend(waiting.into_iter().map(answered));
    }

    /// Scans all keys, of which each hundredth matches.
    fn scan(&mut self) {
        let keys = self.bench.options.dataset.scaled(100_000);
        let options = self.next_commands();
        let mut cursor = "0".to_owned();
        let mut matches = 0;
        for _ in 0..keys {
            let page = self.clients[0].call(&format!("SCAN {cursor} {options}"));
            matches += strings(&page[1]).len() as u64;
            cursor = page[0].as_str().unwrap().to_owned();
            if cursor == "0" {
                break;
            }
        }
        assert_eq!((cursor.as_str(), matches), ("0", keys / 100), "the scan of {}", self.target.name);
    }

    /// Runs the use once, and returns the longest wait of a client that writes meanwhile.
    fn longest_wait(&mut self) -> Duration {
        let mut writer = Client::connect(self.target.ports[0]);
        let mut write = || {
            let began = Instant::now();
            writer.call("INCR bystander");
            began.elapsed()
        };
        write();
        let commands = self.next_commands();
        let client = &mut self.clients[0];
        thread::scope(|scope| {
            let run = scope.spawn(|| client.call(&commands));
            let mut longest = write();
            while !run.is_finished() {
                longest = longest.max(write());
            }
            longest
        })
    }
}
