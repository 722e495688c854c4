//! Turns steps and their session into a [`ForwardedBatch`], and back.
//!
//! The cache of the client's node decides which scripts exist, as for any other database. So that node caches the
//! script of each `EVAL`, and sends the primary the sources that the primary lacks.

use std::collections::BTreeSet;
use std::sync::Arc;

use causeway_net::security::auth::{Grant, Scope};
use causeway_protocol::format::forwarding::{ByteVec, ForwardedBatch, ForwardedRights, ForwardedStep, WatchedKey};
use causeway_protocol::types::key_name::DATABASES;

use crate::clients::session::{ClientSession, Watchlist};
use crate::commands::{self, Invocation, ScriptArgument, Step};
use crate::exec::shared_op;
use crate::server::ServerState;
use crate::wire::framing::RawCommand;
use crate::wire::reply::Resp;

/// How a command names a script.
enum ScriptReference<'a> {
    Evaluated(&'a [u8]),
    Loaded(&'a [u8]),
    Sha(&'a [u8]),
}

fn script_of(command: &Invocation) -> Option<ScriptReference<'_>> {
    let mut args = command.args();
    match command.spec.script? {
        ScriptArgument::Source => args.next().map(ScriptReference::Evaluated),
        ScriptArgument::Sha => args.next().map(ScriptReference::Sha),
        ScriptArgument::Load if args.next()?.eq_ignore_ascii_case(b"load") => args.next().map(ScriptReference::Loaded),
        ScriptArgument::Load => None,
    }
}

/// Encodes a batch for the primary. The result has no trace context and no memory reserved for replies yet. `missing` lists the
/// scripts whose sources the primary has asked for.
pub(super) async fn encode(
    server: &ServerState,
    steps: &[Step],
    session: &ClientSession,
    missing: &[ByteVec],
) -> ForwardedBatch {
    let mut encoded = Vec::with_capacity(steps.len());
    let mut has_unknown_script = false;
    let may_use_scripts = session.has(Scope::Read) || session.has(Scope::Write);
    let brings_script = |command| !matches!(script_of(command), None | Some(ScriptReference::Sha(_)));
    for step in steps {
        // An earlier `EVALSHA` names an unknown script, so end the batch before a step that carries a script's source. If this node
        // cached that script now, a retry of the `EVALSHA` could find it, although the client sent it only later.
        if has_unknown_script && step.commands().iter().any(brings_script) {
            break;
        }
        let mut commands = Vec::with_capacity(step.commands().len());
        for command in step.commands() {
            let is_known = !may_use_scripts || cache_script(server, command).await;
            has_unknown_script |= !is_known;
            commands.push(if is_known { command.raw.bytes().to_vec().into() } else { without_script(command) });
        }
        encoded.push(match step {
            Step::Command(_) => ForwardedStep::Command(commands.remove(0)),
            Step::Exec(Ok(_)) => ForwardedStep::Exec(commands),
            Step::Queued => ForwardedStep::Queued,
            Step::Exec(Err(_)) | Step::Fail(_) => break,
        });
    }
    let has_transaction = steps.iter().any(|step| matches!(step, Step::Exec(_)));
    let watchlist = session.watched.iter().filter(|_| has_transaction);
    let watched = watchlist.clone().flat_map(|watched| &watched.keys);
    let scripts = missing.iter().filter_map(|sha| server.scripts.cache.find(sha)?.source.clone());
    ForwardedBatch {
        steps: encoded,
        database: session.database as u8,
        speaks_resp3: session.resp == Resp::Three,
        rights: session.grant.as_deref().map(rights_of),
        watched: watched.map(|(key, version)| WatchedKey::new(key, version)).collect(),
        absent: Some(Vec::from_iter(watchlist.flat_map(|watched| watched.absent.clone()))).filter(|it| !it.is_empty()),
        scripts: scripts.map(|source| source.into_vec().into()).collect(),
        wants_debugger: session.wants_debugger,
        may_share_op: shared_op::joining_key(steps, session).map(|_| true),
        reply_bytes: 0,
        may_wait: true,
        trace: None,
    }
}

/// Caches the script whose text the command carries. Returns `false` if the command has the SHA-1 of an unknown script.
async fn cache_script(server: &ServerState, command: &Invocation) -> bool {
    match script_of(command) {
        Some(ScriptReference::Evaluated(source)) => commands::precompile(server, source, false).await,
        Some(ScriptReference::Loaded(source)) => commands::precompile(server, source, true).await,
        Some(ScriptReference::Sha(sha)) => return server.scripts.cache.find(sha).is_some(),
        None => {}
    }
    true
}

/// Returns a command such as `EVALSHA` with its SHA-1 replaced by an empty string. No script has that SHA-1, so the primary answers
/// `NOSCRIPT`.
fn without_script(command: &Invocation) -> ByteVec {
    let mut unknown = RawCommand::default();
    for (index, word) in command.raw.words().enumerate() {
        unknown.push_word(if index == 1 { b"" } else { word });
    }
    unknown.bytes().to_vec().into()
}

/// Returns the scripts that the steps name, and that this node does not know.
pub(super) fn missing_scripts(server: &ServerState, steps: &[Step]) -> Vec<ByteVec> {
    let missing = |command| match script_of(command)? {
        ScriptReference::Sha(sha @ [_, ..]) if server.scripts.cache.find(sha).is_none() => Some(sha.to_vec().into()),
        _ => None,
    };
    Vec::from_iter(BTreeSet::from_iter(steps.iter().flat_map(Step::commands).filter_map(missing)))
}

fn rights_of(grant: &Grant) -> ForwardedRights {
    ForwardedRights {
        name: grant.name().to_owned(),
        scopes: grant.scopes().iter().map(|scope| scope.name().to_owned()).collect(),
        prefixes: grant.prefixes().map(<[String]>::to_vec),
    }
}

/// Returns the steps and the session of a forwarded batch; `None` if the batch is malformed. Only the client's node
/// checks its token, so the primary trusts the rights that the batch names.
pub(super) fn decode(batch: ForwardedBatch) -> Option<(Vec<Step>, ClientSession)> {
    let steps = batch.steps.into_iter().map(decode_step).collect::<Option<Vec<_>>>().filter(|it| !it.is_empty())?;
    let keys = batch.watched.iter().map(|watched| (watched.key.as_str().into(), watched.version())).collect();
    let session = ClientSession {
        resp: if batch.speaks_resp3 { Resp::Three } else { Resp::Two },
        database: Some(batch.database.into()).filter(|database| *database < DATABASES.len())?,
        is_authenticated: true,
        grant: batch.rights.map(|rights| Grant::of_peer(rights.name, &rights.scopes, rights.prefixes).into()),
        // Always set a watchlist, even an empty one. If it is `None` after the batch, the primary knows that a step has ended the
        // `WATCH`.
        watched: Some(Arc::new(Watchlist { keys, absent: batch.absent.unwrap_or_default(), ..Watchlist::default() })),
        wants_debugger: batch.wants_debugger,
        ..ClientSession::default()
    };
    Some((steps, session))
}

/// Returns `None` if the step is malformed. A command that this release does not know becomes a step that replies with the usual
/// error.
fn decode_step(step: ForwardedStep) -> Option<Step> {
    let decode = |bytes: ByteVec| {
        let raw = RawCommand::from_bytes(bytes.into())?;
        Some(commands::look_up(raw.words()).map(|spec| Invocation { spec, raw }))
    };
    Some(match step {
        ForwardedStep::Command(command) => decode(command)?.map_or_else(Step::Fail, Step::Command),
        ForwardedStep::Queued => Step::Queued,
        ForwardedStep::Exec(commands) => {
            Step::Exec(commands.into_iter().map(decode).collect::<Option<Result<Vec<_>, _>>>()?.map(Into::into))
        }
    })
}
