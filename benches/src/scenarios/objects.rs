//! Many small objects, as hashes and as JSON strings: the cost to load, to store and to read them, beside Valkey and Kvrocks.

use std::path::{Path, PathBuf};

use causeway_testkit::redis::Client;
use causeway_testkit::tree;
use fastrand::Rng;

use crate::answers::{AnswerCheck, AnswerDigest};
use crate::bench::Bench;
use crate::compared::ComparedSystem;
use crate::load::{KEY, Keys, Request, Workload, batch};
use crate::report::Row;
use crate::servers::{KVROCKS, http_target};
use crate::waiting::{total_cpu_time, until};

const CONNECTIONS: usize = 4;
const OBJECTS_PER_PIPELINE: usize = 100;

/// A kind of object, and the commands for it.
struct ObjectKind {
    name: &'static str,
    count: u64,
    write: fn(u64) -> String,
    read_name: &'static str,
    read: fn() -> String,
    is_read_over_http: bool,
}

const KINDS: [ObjectKind; 2] = [
    ObjectKind {
        name: "hashes of ten fields",
        count: 100_000,
        write: |number| {
            let fields = fields(number).map(|(name, value)| format!("{name} {value}"));
            format!("HSET user:{number:09} {}", fields.join(" "))
        },
        read_name: "16 HGETALL",
        read: || vec![format!("HGETALL user:{KEY}"); 16].join("; "),
        is_read_over_http: false,
    },
    ObjectKind {
        name: "JSON strings",
        count: 300_000,
        write: |number| {
            let fields = fields(number).map(|(name, value)| format!(r#""{name}":"{value}""#));
            format!("SET user:{number:09} {{{}}}", fields[..7].join(","))
        },
        read_name: "MGET of 100",
        read: || batch("MGET", &format!("user:{KEY}")),
        is_read_over_http: true,
    },
];

/// Returns the fields of a user's record. Some are random, and others have few values.
fn fields(number: u64) -> [(&'static str, String); 10] {
    let mut random = Rng::with_seed(number);
    let name = String::from_iter((0..8).map(|_| random.lowercase()));
    let created = 1_700_000_000 + random.u32(..100_000_000);
    [
        ("id", number.to_string()),
        ("email", format!("{name}@example.com")),
        ("name", name),
        ("token", format!("{:016x}", random.u64(..))),
        ("created", created.to_string()),
        ("role", ["reader", "editor", "admin"][random.usize(..3)].to_owned()),
        ("locale", ["en-US", "de-DE", "fr-FR", "ja-JP"][random.usize(..4)].to_owned()),
        ("seen", (created + random.u32(..1_000_000)).to_string()),
        ("visits", random.u32(..1_000).to_string()),
        ("active", random.bool().to_string()),
    ]
}

pub(super) fn run(bench: &Bench) {
    for kind in &KINDS {
        for factor in [1, 10] {
            let count = factor * bench.size(kind.count, 200);
            let case = format!("{count} {}", kind.name);
            if bench.wants(&case) {
                compare(bench, &case, kind, count);
            }
        }
    }
}

fn compare(bench: &Bench, case: &str, kind: &ObjectKind, count: u64) {
    let mut systems = ComparedSystem::start_all(bench);
    let rows = systems.iter_mut().map(|system| load(bench, system, kind, count)).collect();
    bench.report.compare(&format!("{case}: loading"), rows);

    let read = (kind.read)();
    let targets = Vec::from_iter(systems.iter().map(ComparedSystem::target));
    let first_object = read.replace(KEY, &format!("{:09}", count - 1));
    let answer = |port| AnswerDigest::of(&Client::connect(port), &first_object).unwrap();
    let answers = Vec::from_iter(targets.iter().map(|target| answer(target.ports[0])));
    assert!(answers.iter().all(|it| it.matches(&answers[0], AnswerCheck::Unordered)), "{case}: {answers:#?}");
    let loads = Vec::from_iter(targets.iter().map(|it| it.load([Request::resp(&read, Keys::Uniform(count))])));
    bench.side_by_side(&format!("{case}: {}", kind.read_name), CONNECTIONS, &loads);
    if kind.is_read_over_http {
        let loads = systems.iter().zip(loads).map(|(system, load)| over_http(system, count).unwrap_or(load));
        bench.side_by_side(&format!("{case}: POST /read of 100, beside MGET"), CONNECTIONS, &Vec::from_iter(loads));
    }
}

/// Writes the objects, and restarts the server. The CPU time includes the compactions that follow.
fn load(bench: &Bench, system: &mut ComparedSystem, kind: &ObjectKind, count: u64) -> Row {
    let target = system.target();
    eprintln!("loading {}", target.name);
    let client = Client::connect(target.ports[0]);
    let cpu_before = total_cpu_time(&target.processes);
    for first in (0..count).step_by(OBJECTS_PER_PIPELINE) {
        // The keys come in no order, as those of sessions do. The factor is a prime, so each number comes once.
        let numbers = (first..count).take(OBJECTS_PER_PIPELINE).map(|index| index * 2_654_435_761 % count);
        let commands = Vec::from_iter(numbers.map(kind.write));
        AnswerDigest::of(&client, &commands.join("; ")).expect(target.name);
    }
    bench.settle(&target);
    let mut row = Row::new(target.name);
    row.add_cpu_time(total_cpu_time(&target.processes) - cpu_before, count);
    if let Some(bytes) = table_bytes(bench, system) {
        row.add("bytes of tables/object", bytes as f64 / count as f64);
    }
    system.restart();
    bench.settle(&system.target());
    row
}

/// Makes a system write all its data to tables, and returns their size. Valkey has no tables.
fn table_bytes(bench: &Bench, system: &ComparedSystem) -> Option<u64> {
    let target = system.target();
    let mut client = Client::connect(target.ports[0]);
    let size = |directory: &Path, is_table: fn(&PathBuf) -> bool| {
        tree(directory).into_iter().filter(is_table).filter_map(|file| Some(file.metadata().ok()?.len())).sum::<u64>()
    };
    match system {
        ComparedSystem::Nodes(nodes) => {
            let tables = nodes.cluster.launches[0].data_dir(0).join("store/keys/tables");
            let before = tree(&tables);
            // No command flushes the write buffer, so this fills it. Only the last of these values reaches the table.
            let filler = format!("SET filler {}", "v".repeat(15_000));
            let has_flushed = async || {
                (0..200).for_each(|_| drop(client.call(&filler)));
                (tree(&tables) != before).then_some(())
            };
            until(has_flushed, || "the node writes no table".to_owned());
            bench.settle(&target);
            Some(size(&tables, |_| true))
        }
        ComparedSystem::Other(KVROCKS, server) => {
            client.call("COMPACT");
            let is_done = async || client.call("INFO rocksdb").to_string().contains("is_compacting:no").then_some(());
            until(is_done, || "Kvrocks still compacts".to_owned());
            let directory = format!("/proc/{}/cwd/", server.id());
            Some(size(directory.as_ref(), |file| file.extension().is_some_and(|extension| extension == "sst")))
        }
        ComparedSystem::Other(..) => None,
    }
}

fn over_http(system: &ComparedSystem, count: u64) -> Option<Workload> {
    let ComparedSystem::Nodes(nodes) = system else { return None };
    let body = format!(r#"{{"keys":[{}]}}"#, vec![format!(r#""user:{KEY}""#); 100].join(","));
    let target = http_target(nodes.target.name, &nodes.cluster.nodes[0]);
    Some(target.load([Request::http_json("POST /read", &body, Keys::Uniform(count))]))
}
