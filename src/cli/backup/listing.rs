//! `causeway backup --list`, `--check` and `--max-age` for an archive.

use std::path::Path;
use std::time::Duration;

use causeway_protocol::causality::{NodeId, WallMs};
use causeway_protocol::format::archive::KeyDeletes;
use causeway_protocol::types::key_name::DATABASES;
use causeway_storage::backup::archive::{Archive, ArchiveSurvey, SurveyDepth};
use itertools::Itertools;
use serde_json::{Value, json};

use super::times::{self, shown};
use crate::failure::CliError;
use crate::output::{self, Table, counted};

pub(super) fn check_age(directory: &Path, max_age: Duration) -> Result<(), CliError> {
    let end = Archive::open(directory)?.end()?;
    let directory = directory.display();
    let horizon = end.start.horizon;
    let why = if end.backup.is_none() {
        "has no whole backup for its newest writes".to_owned()
    } else if horizon == WallMs(0) {
        "may lack writes: its node has not reached most of the others".to_owned()
    } else if horizon < times::earlier(times::now(), max_age) {
        format!("is too old: it may lack the writes since {}", shown(horizon))
    } else {
        return output::line(format_args!("{directory} has the writes up to {}", shown(horizon)));
    };
    Err(CliError::Negative(format!("{directory} {why}; see the output of 'causeway backup --follow'")))
}

pub(super) fn print(archive: &Archive, depth: SurveyDepth<'_>, json: bool) -> Result<(), CliError> {
    let survey = archive.survey(depth);
    let printed = output::line(if json { as_json(&survey).to_string() } else { as_text(&survey, depth) });
    survey.faults.iter().for_each(output::note);
    match survey.faults.len() {
        0 => printed,
        count => Err(CliError::Negative(format!("the archive has {}", counted(count as u64, "fault")))),
    }
}

fn as_text(survey: &ArchiveSurvey, depth: SurveyDepth<'_>) -> String {
    let mut times = Table::new(&["FROM", "UNTIL", "MOMENTS"]);
    let mut last_end = None;
    for covered in &survey.covered {
        if let Some(end) = last_end.replace(*covered.end()) {
            times.row(vec![shown(end).into(), shown(*covered.start()).into(), "gap".into()]);
        }
        times.row(vec![shown(*covered.start()).into(), shown(*covered.end()).into(), "covered".into()]);
    }
    let mut deletes = match depth {
        SurveyDepth::AllBytes if survey.faults.is_empty() => return format!("{times}\n\nall files are intact"),
        SurveyDepth::AllBytes => return times.to_string(),
        SurveyDepth::Flushes if survey.deletes.is_empty() => return format!("{times}\n\nno flushes in these times"),
        SurveyDepth::Deletes(_) if survey.deletes.is_empty() => {
            return format!("{times}\n\nno such deletes in these times");
        }
        SurveyDepth::Flushes => Table::new(&["FLUSHED AT", "DATABASES", "KEYS", "NODE", "FIRST DOT"]),
        SurveyDepth::Deletes(_) => Table::new(&["DELETED AT", "DATABASES", "KEYS", "NODE", "DOT"]),
    };
    for delete in &survey.deletes {
        let node = node_of(delete).map_or("primary".to_owned(), |node| node.to_string());
        let cells = [
            shown(delete.times.0),
            databases_of(delete).join(","),
            delete.keys.to_string(),
            node,
            delete.dot.to_string(),
        ];
        deletes.row(cells.map(Into::into).into());
    }
    format!("{times}\n\n{deletes}")
}

fn as_json(survey: &ArchiveSurvey) -> Value {
    let covered =
        survey.covered.iter().map(|times| json!({"from": shown(*times.start()), "until": shown(*times.end())}));
    let deletes = survey.deletes.iter().map(|delete| {
        json!({
            "at": shown(delete.times.0), "databases": Value::from_iter(databases_of(delete)), "keys": delete.keys,
            "node": node_of(delete), "dot": delete.dot.to_string(),
        })
    });
    let faults = survey.faults.iter().map(ToString::to_string);
    json!({"covered": Value::from_iter(covered), "deletes": Value::from_iter(deletes), "faults": Value::from_iter(faults)})
}

/// Returns the node at which a client sent the delete. Returns `None` for an ordered database, whose ops have the group as origin.
fn node_of(delete: &KeyDeletes) -> Option<u32> {
    Some(delete.dot.origin.node).filter(|node| *node != NodeId::GROUP).map(|node| node.0)
}

fn databases_of(delete: &KeyDeletes) -> impl Iterator<Item = usize> {
    (0..DATABASES.len()).filter(|database| delete.databases >> database & 1 == 1)
}
