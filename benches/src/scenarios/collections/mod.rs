//! The CPU time of everyday uses of collections, beside Valkey and Kvrocks.

mod data;
mod series;
mod uses;

use std::time::Duration;

use causeway_testkit::redis::Client;

pub(crate) use self::data::Dataset;
use self::data::DatasetOrigin;
use self::series::UseSeries;
use self::uses::{CollectionUse, JOB_SCRIPT, UseKind};
use crate::bench::Bench;
use crate::compared::ComparedSystem;
use crate::load::Target;
use crate::report::Row;
use crate::servers::RespCluster;

pub(super) fn run(bench: &Bench) {
    let uses = Vec::from_iter(CollectionUse::all().filter(|case| bench.wants(case.name)));
    if uses.is_empty() {
        return;
    }
    let mut systems = match bench.options.dataset.history {
        DatasetOrigin::ThreeNodes => {
            ComparedSystem::start_with(bench, |build| RespCluster::start(&build, Duration::ZERO, &[]))
        }
        DatasetOrigin::Restarted | DatasetOrigin::Fresh => ComparedSystem::start_all(bench),
    };
    for system in &mut systems {
        load(bench, &system.target(), &uses);
        if bench.options.dataset.history != DatasetOrigin::Fresh {
            system.restart();
        }
        Client::connect(system.target().ports[0]).loaded(JOB_SCRIPT);
        bench.settle(&system.target());
    }
    let targets = Vec::from_iter(systems.iter().map(ComparedSystem::target));
    let summary = uses.iter().map(|case| compare(bench, &targets, case)).collect();
    bench.report.add("the CPU time of one use", summary);
}

/// Writes the data of the uses. The nodes of a cluster take turns.
fn load(bench: &Bench, target: &Target, uses: &[CollectionUse]) {
    eprintln!("loading {}", target.name);
    let mut clients = Vec::from_iter(target.ports.iter().copied().map(Client::connect));
    let peers = clients.len() - 1;
    let is_wanted = |key: &str| uses.iter().any(|case| case.template.contains(key));
    bench.options.dataset.load(is_wanted, bench.options.rounds as u64, |command| {
        clients[0].call(command);
        if peers > 0 {
            clients[0].call(&format!("WAIT {peers} 0"));
        }
        clients.rotate_left(1);
    });
    bench.settle(target);
}

/// Checks and measures a use on all systems. Returns its row of the summary.
fn compare(bench: &Bench, targets: &[Target], case: &CollectionUse) -> Row {
    let mut all = Vec::from_iter(targets.iter().map(|target| UseSeries::new(bench, target, case)));
    // The pages of a scan differ between systems, so each scan checks its number of keys.
    if case.kind != UseKind::Scan {
        let answers = Vec::from_iter(all.iter_mut().map(UseSeries::answer));
        let agree = answers.iter().all(|answer| answer.matches(&answers[0], case.check));
        assert!(agree, "the answers to {} differ: {answers:#?}", case.name);
    }
    let names = targets.iter().map(|target| target.name);
    bench.compare(case.name, names.zip(&mut all), |series, row| series.measure(row));
    let mut summary = Row::new(case.name);
    for (round, micros) in all[0].cpu_micros.iter().enumerate() {
        summary.add("µs", *micros);
        for (target, other) in targets.iter().zip(&all).skip(1) {
            summary.add(&format!("× {}", target.name), micros / other.cpu_micros[round]);
        }
    }
    summary
}
