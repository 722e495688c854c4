//! `causeway backup --list`, `--check` and `--max-age` for an archive.

use std::path::Path;
use std::time::Duration;

use causeway_protocol::causality::{NodeId, WallMs};
use causeway_protocol::format::archive::KeyDeletes;
use causeway_protocol::types::key_name::{DATABASES, name_of};
use causeway_storage::backup::archive::{Archive, ArchiveSurvey, ListedDelete, SurveyDepth};
use causeway_util::text::trim_pasted;
use itertools::Itertools;
use serde_json::{Value, json};

use super::times::{self, shown};
use crate::clock;
use crate::failure::CliError;
use crate::output::{self, Table, counted};

/// The tolerance for a file's modification time. Some file systems store that time only in steps of two seconds.
const FILE_TIME_ERROR_MS: u64 = 2_000;

pub(super) fn check_age(directory: &Path, max_age: Duration) -> Result<(), CliError> {
    let archive = Archive::open(directory)?;
    let end = archive.end()?;
    let directory = directory.display();
    // The *horizon* is the time up to which the archive has the cluster's writes. If the backup agent stopped while the cluster's
    // clocks were ahead, the stored horizon is later than the truth. So cap it at the time of the archive's last modification.
    let horizon = end.start.horizon.min(clock::of_system(archive.modified()?).plus(FILE_TIME_ERROR_MS));
    let why = if end.backup.is_none() {
        "has no complete backup for its newest writes".to_owned()
    } else if horizon == WallMs(0) {
        "may lack writes: its node has not reached most of the others".to_owned()
    } else if end.start.horizon > clock::now().plus(times::CLOCK_TOLERANCE_MS) {
        format!("ends in the future, at {}: a clock is wrong, or was", shown(end.start.horizon))
    } else if horizon < times::earlier(clock::now(), max_age) {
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
    match (survey.faults.len(), depth) {
        (0, SurveyDepth::Deletes(prefix)) if survey.deletes.is_empty() => {
            mistake_in(prefix)
                .into_iter()
                .for_each(|remedy| output::note(format_args!("--deleted finds nothing: {remedy}")));
            printed
        }
        (0, _) => printed,
        (count, _) => Err(CliError::Negative(format!("the archive has {}", counted(count as u64, "fault")))),
    }
}

fn mistake_in(prefix: &str) -> Option<&'static str> {
    if trim_pasted(prefix) != prefix {
        Some("leave out the quotes, blanks and line breaks at its ends")
    } else {
        prefix.contains(['*', '?', '[']).then_some("a prefix is plain text, so leave out the wildcards")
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
        SurveyDepth::Flushes if survey.deletes.is_empty() => return format!("{times}\n\nno flushes in this period"),
        SurveyDepth::Deletes(_) if survey.deletes.is_empty() => {
            return format!("{times}\n\nno such deletes in this period");
        }
        SurveyDepth::Flushes => Table::new(&["FLUSHED AT", "DATABASES", "KEYS", "NODE", "FIRST DOT"]),
        SurveyDepth::Deletes(_) => Table::new(&["DELETED AT", "DATABASES", "KEYS", "NODE", "DOT", "SUCH AS"]),
    };
    for delete @ ListedDelete { summary, date, names } in &survey.deletes {
        let node = node_of(summary).map_or("primary".to_owned(), |node| node.to_string());
        let cells =
            [shown(*date), databases_of(summary).join(","), summary.keys.to_string(), node, summary.dot.to_string()];
        let examples = (!names.is_empty()).then(|| names_of(delete).map(|name| output::shown(&name)).join(" "));
        deletes.row(cells.into_iter().chain(examples).map(Into::into).collect());
    }
    format!("{times}\n\n{deletes}")
}

fn as_json(survey: &ArchiveSurvey) -> Value {
    let covered =
        survey.covered.iter().map(|times| json!({"from": shown(*times.start()), "until": shown(*times.end())}));
    let deletes = survey.deletes.iter().map(|delete @ ListedDelete { summary, date, .. }| {
        json!({
            "at": shown(*date), "databases": Value::from_iter(databases_of(summary)), "keys": summary.keys,
            "node": node_of(summary), "dot": summary.dot.to_string(), "names": Value::from_iter(names_of(delete)),
        })
    });
    let faults = survey.faults.iter().map(ToString::to_string);
    json!({"covered": Value::from_iter(covered), "deletes": Value::from_iter(deletes), "faults": Value::from_iter(faults)})
}

/// Returns the node at which a client sent the delete. Returns `None` for an ordered database, whose ops have the group as origin.
fn node_of(delete: &KeyDeletes) -> Option<u32> {
    Some(delete.dot.origin.node).filter(|node| *node != NodeId::GROUP).map(|node| node.0)
}

fn names_of(delete: &ListedDelete) -> impl Iterator<Item = String> {
    delete.names.iter().map(|key| String::from_utf8_lossy(&name_of(key)).into_owned())
}

fn databases_of(delete: &KeyDeletes) -> impl Iterator<Item = usize> {
    (0..DATABASES.len()).filter(|database| delete.databases >> database & 1 == 1)
}
