//! Runs the tables of examples in docs/redis/data-types.md and docs/internals/records.md on three processes.
//! Node 0 is A, and node 2 is B.
//!
//! A cell has [steps](Step) between commas. Each example runs once for each [way of sending](Sending), on its own key.

use std::time::Instant;

use causeway_testkit::redis::{Client, LAYOUT, cluster, cluster_with, is_error, until_newer};
use causeway_testkit::{Clocks, Cluster, until_reaping_ran};
use serde_json::Value;

const PAGES: [&str; 2] =
    [include_str!("../../../docs/redis/data-types.md"), include_str!("../../../docs/internals/records.md")];
const A: usize = 0;
const B: usize = 2;

#[derive(Clone, Copy, Debug)]
enum Sending {
    OneByOne,
    Pipeline,
    Transaction,
}

const SENDINGS: [Sending; 3] = [Sending::OneByOne, Sending::Pipeline, Sending::Transaction];

#[derive(Clone, Debug)]
struct ExampleCommand {
    text: &'static str,
    reply: Option<&'static str>,
}

#[derive(Debug)]
enum Step {
    /// Commands that follow each other. Only the first column names a node.
    Send(Vec<ExampleCommand>, Option<usize>),
    PassSecond,
    PassMinutes(u64),
    CountSiblings(usize),
}

impl Step {
    fn parse(text: &'static str) -> Self {
        let number = |before, after| text.strip_prefix(before)?.strip_suffix(after)?.parse::<u64>().ok();
        if let Some(minutes) = number("", " minutes pass") {
            return Self::PassMinutes(minutes);
        } else if let Some(siblings) = number("HTTP shows ", " siblings") {
            return Self::CountSiblings(siblings as usize);
        } else if text == "a second passes" {
            return Self::PassSecond;
        }
        let [before, command, after] = text.split('`').collect::<Vec<_>>()[..] else { panic!("no step: {text}") };
        let times = if before.is_empty() { 1 } else { before.strip_suffix(" × ").unwrap().parse().unwrap() };
        let (node, reply) = match after {
            "" => (None, None),
            " at B" => (Some(B), None),
            _ => (None, Some(after.strip_prefix(" → ").unwrap())),
        };
        Self::Send(vec![ExampleCommand { text: command, reply }; times], node)
    }
}

struct Example {
    row: &'static str,
    /// The prefix of the example's keys.
    number: usize,
    cells: [Vec<Step>; 4],
}

impl Example {
    fn all() -> Vec<Self> {
        let rows = PAGES.into_iter().flat_map(|page| {
            let (_, table) = page.split_once("| before | A | B | afterwards |\n").unwrap();
            table.lines().skip(1).take_while(|line| !line.is_empty())
        });
        let parse = |(number, row): (usize, &'static str)| {
            let cells: Vec<_> = row.trim_matches('|').split('|').map(Self::steps).collect();
            Self { row, number, cells: cells.try_into().unwrap() }
        };
        rows.enumerate().map(parse).collect()
    }

    fn steps(cell: &'static str) -> Vec<Step> {
        let mut steps = Vec::new();
        for step in cell.trim().split_terminator(", ").map(Step::parse) {
            match (steps.last_mut(), step) {
                (Some(Step::Send(commands, None)), Step::Send(more, None)) => commands.extend(more),
                (_, step) => steps.push(step),
            }
        }
        steps
    }

    fn sets_clocks(&self) -> bool {
        self.cells.iter().flatten().any(|step| matches!(step, Step::PassMinutes(_)))
    }

    /// Returns the name under which a run stores a key of the table.
    fn key(&self, sending: Sending, key: &str) -> String {
        format!("{}-{sending:?}-{key}", self.number)
    }
}

struct ExampleRun {
    cluster: Cluster,
    ports: [u16; 3],
    clients: [Client; 3],
    clocks: Option<Clocks>,
    began: Instant,
}

impl ExampleRun {
    fn new((cluster, ports): (Cluster, [u16; 3]), clocks: Option<Clocks>) -> Self {
        Self { cluster, ports, clients: ports.map(Client::connect), clocks, began: Instant::now() }
    }

    async fn run(mut self, examples: &[Example]) {
        self.column(examples, 0, &[A]).await;
        self.cluster.until_converged().await;
        self.cluster.isolate(B);
        self.column(examples, 1, &[A]).await;
        let [a, _, b] = &mut self.clients;
        until_newer(b, a).await;
        self.column(examples, 2, &[B]).await;
        self.cluster.heal();
        self.cluster.until_converged().await;
        self.column(examples, 3, &[0, 1, 2]).await;
    }

    async fn column(&mut self, examples: &[Example], column: usize, nodes: &[usize]) {
        for example in examples {
            for step in &example.cells[column] {
                let runs = nodes.iter().flat_map(|node| SENDINGS.map(|sending| (*node, sending)));
                match step {
                    Step::Send(commands, at) => {
                        runs.for_each(|(node, sending)| self.send(example, at.unwrap_or(node), sending, commands))
                    }
                    Step::CountSiblings(count) => {
                        for (node, sending) in runs {
                            let path = format!("/read?key={}&resolve=all&values=base64", example.key(sending, "k"));
                            let answer = self.cluster.api(node).get(&path).await.json();
                            assert_eq!(answer["siblings"].as_array().map(Vec::len), Some(*count), "{answer}");
                        }
                    }
                    Step::PassSecond => {
                        let now = self.clients[A].time_ms();
                        self.clients[B].until_after(now + 1_000).await;
                    }
                    Step::PassMinutes(minutes) => self.pass_minutes(*minutes, column == 2).await,
                }
            }
        }
    }

    /// Sets all clocks ahead, and lets the nodes reap what has expired.
    ///
    /// The monotonic clocks don't jump. So a running node would think that it has heard B a moment ago, after the jump.
    /// If B is partitioned, the others are therefore down meanwhile.
    async fn pass_minutes(&mut self, minutes: u64, is_b_partitioned: bool) {
        let now = self.clients.iter_mut().map(Client::time_ms).max().unwrap();
        let (restarted, connected) = if is_b_partitioned { (0..B, 0..B) } else { (0..0, 0..3) };
        restarted.clone().for_each(|node| self.cluster.nodes[node].crash());
        self.clocks.as_ref().unwrap().set_all(minutes as i64 * 60);
        for node in restarted {
            self.cluster.restart(node).await;
        }
        self.clients = self.ports.map(Client::connect);
        for node in connected {
            self.clients[node].until_after(now + minutes * 60_000).await;
            self.cluster.api(node).until_metric("causeway_horizon_lag_seconds", |lag| lag < 2.0).await;
        }
        until_reaping_ran(self.cluster.api(A)).await;
    }

    fn send(&mut self, example: &Example, node: usize, sending: Sending, commands: &[ExampleCommand]) {
        let with_key = |command: &ExampleCommand| {
            let (name, arguments) = command.text.split_once(' ').unwrap();
            format!("{name} {}", example.key(sending, arguments))
        };
        let (client, texts) = (&mut self.clients[node], Vec::from_iter(commands.iter().map(with_key)));
        let replies = match sending {
            Sending::OneByOne => texts.iter().map(|text| client.call(text)).collect(),
            Sending::Pipeline => client.pipeline(&texts.join("; ")),
            Sending::Transaction => {
                client.call(&format!("MULTI; {}; EXEC", texts.join("; "))).as_array().unwrap().clone()
            }
        };
        assert_eq!(replies.len(), commands.len());
        for (command, reply) in commands.iter().zip(&replies) {
            let is_right = match (command.reply, reply.as_u64()) {
                (None, _) => !is_error(reply),
                (Some(full), Some(left)) if command.text.starts_with("TTL") => {
                    let age = full.parse::<u64>().ok().and_then(|full| full.checked_sub(left));
                    age.is_some_and(|age| age <= self.began.elapsed().as_secs() + 1)
                }
                (Some(expected), _) => written(reply) == expected,
            };
            assert!(is_right, "node {node} answers {} with {reply} ({sending:?}):\n{}", command.text, example.row);
        }
    }
}

/// Returns a reply as the table writes it.
fn written(reply: &Value) -> String {
    match reply {
        Value::Null => "nil".to_owned(),
        Value::String(text) => text.trim_start_matches('+').to_owned(),
        Value::Array(items) => items.iter().map(written).collect::<Vec<_>>().join(" "),
        number => number.to_string(),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn documented_examples_hold() {
    let examples: Vec<_> = Example::all().into_iter().filter(|example| !example.sets_clocks()).collect();
    assert!(examples.len() >= 24, "{}", examples.len());
    ExampleRun::new(cluster(&LAYOUT).await, None).run(&examples).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs libfaketime"]
async fn documented_examples_hold_as_minutes_pass() {
    let examples: Vec<_> = Example::all().into_iter().filter(Example::sets_clocks).collect();
    assert!(examples.len() >= 4, "{}", examples.len());
    for example in examples {
        let clocks = Clocks::install();
        let cluster = cluster_with(|node, launch| clocks.attach(node, launch)).await;
        ExampleRun::new(cluster, Some(clocks)).run(&[example]).await;
    }
}
