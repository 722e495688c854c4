//! Turns steps and their session into a [`ForwardedBatch`], and back.
//!
//! The cache of the client's node decides which scripts exist, as for a local database. So that node learns the script of
//! each `EVAL`, and gives the primary the texts that it lacks.

use std::sync::Arc;

use crate::format::forwarding::{ByteVec, ForwardedBatch, ForwardedRights, ForwardedStep};
use crate::redis::call::{ClientSession, Watchlist};
use crate::redis::framing::RawCommand;
use crate::redis::pipeline::{Invocation, Step};
use crate::redis::reply::Resp;
use crate::redis::{ServerState, commands, scripts};
use crate::security::auth::{Grant, Scope};
use crate::types::key_name::DATABASES;

/// How a command names a script.
pub(super) enum ScriptMention<'a> {
    Evaluated(&'a [u8]),
    Loaded(&'a [u8]),
    Sha(&'a [u8]),
}

pub(super) fn script_of(command: &Invocation) -> Option<ScriptMention<'_>> {
    let mut args = command.raw.words().skip(1);
    match command.spec.name {
        "eval" | "eval_ro" => args.next().map(ScriptMention::Evaluated),
        "evalsha" | "evalsha_ro" => args.next().map(ScriptMention::Sha),
        "script" if args.next()?.eq_ignore_ascii_case(b"load") => args.next().map(ScriptMention::Loaded),
        _ => None,
    }
}

/// Returns a batch without a trace, and without room for replies. `lacking` names the scripts that the primary has asked for.
pub(super) async fn encode(
    server: &ServerState,
    steps: &[Step],
    session: &ClientSession,
    lacking: &[ByteVec],
) -> ForwardedBatch {
    let mut encoded = Vec::with_capacity(steps.len());
    for step in steps {
        encoded.push(match step {
            Step::Command(command) => ForwardedStep::Command(encode_command(server, command, session).await),
            Step::Exec(Ok(queued)) => {
                let mut commands = Vec::with_capacity(queued.len());
                for command in queued {
                    commands.push(encode_command(server, command, session).await);
                }
                ForwardedStep::Exec(commands)
            }
            Step::Queued => ForwardedStep::Queued,
            Step::Exec(Err(_)) | Step::Fail(_) => break,
        });
    }
    let has_transaction = steps.iter().any(|step| matches!(step, Step::Exec(_)));
    let watched = session.watched.iter().filter(|_| has_transaction).flat_map(|watched| &watched.keys);
    let scripts = lacking.iter().filter_map(|sha| server.scripts.cache.find(sha)?.source.clone());
    ForwardedBatch {
        steps: encoded,
        database: session.database as u8,
        speaks_resp3: session.resp == Resp::Three,
        rights: session.grant.as_deref().map(rights_of),
        watched: watched.map(|(key, version)| (key.to_string(), version.clone())).collect(),
        scripts: scripts.map(|source| source.into_vec().into()).collect(),
        wants_debugger: session.wants_debugger,
        reply_bytes: 0,
        is_alone: false,
        trace: None,
    }
}

async fn encode_command(server: &ServerState, command: &Invocation, session: &ClientSession) -> ByteVec {
    match script_of(command).filter(|_| session.has(Scope::Read) || session.has(Scope::Write)) {
        Some(ScriptMention::Evaluated(source)) => scripts::learn(server, source, false).await,
        Some(ScriptMention::Loaded(source)) => scripts::learn(server, source, true).await,
        Some(ScriptMention::Sha(sha)) if server.scripts.cache.find(sha).is_none() => {
            // No script has an empty name, so the primary answers `NOSCRIPT`.
            let mut unknown = RawCommand::default();
            for (index, word) in command.raw.words().enumerate() {
                unknown.push_word(if index == 1 { b"" } else { word });
            }
            return unknown.bytes().to_vec().into();
        }
        Some(ScriptMention::Sha(_)) | None => {}
    }
    command.raw.bytes().to_vec().into()
}

fn rights_of(grant: &Grant) -> ForwardedRights {
    ForwardedRights {
        name: grant.name().to_owned(),
        scopes: grant.scopes().iter().map(|scope| scope.name().to_owned()).collect(),
        prefixes: grant.prefixes().map(<[String]>::to_vec),
    }
}

/// Returns `None` if no node would have sent the batch.
pub(super) fn decode(batch: ForwardedBatch) -> Option<(Vec<Step>, ClientSession)> {
    let steps = batch.steps.into_iter().map(decode_step).collect::<Option<Vec<_>>>().filter(|it| !it.is_empty())?;
    let keys = batch.watched.into_iter().map(|(key, version)| (key.into(), version)).collect();
    let session = ClientSession {
        resp: if batch.speaks_resp3 { Resp::Three } else { Resp::Two },
        database: Some(batch.database.into()).filter(|database| *database < DATABASES.len())?,
        is_authenticated: true,
        grant: batch.rights.map(|rights| Grant::of_peer(rights.name, &rights.scopes, rights.prefixes).into()),
        // Even an empty list shows afterwards whether a step has ended the watch.
        watched: Some(Arc::new(Watchlist { keys, ..Watchlist::default() })),
        wants_debugger: batch.wants_debugger,
        ..ClientSession::default()
    };
    Some((steps, session))
}

/// A command that this release lacks gets the usual error.
fn decode_step(step: ForwardedStep) -> Option<Step> {
    let decode = |bytes: ByteVec| {
        let raw = RawCommand::from_bytes(bytes.into())?;
        Some(commands::look_up(raw.words()).map(|spec| Invocation { spec, raw }))
    };
    Some(match step {
        ForwardedStep::Command(command) => decode(command)?.map_or_else(Step::Fail, Step::Command),
        ForwardedStep::Queued => Step::Queued,
        ForwardedStep::Exec(commands) => Step::Exec(commands.into_iter().map(decode).collect::<Option<_>>()?),
    })
}
