//! Turns steps and their session into a [`ForwardedBatch`], and back.
//!
//! The cache of the client's node decides which scripts exist, as for a local database. So that node learns the script of
//! each `EVAL`, and gives the primary the texts that it lacks.

use std::collections::BTreeSet;
use std::sync::Arc;

use causeway_net::security::auth::{Grant, Scope};
use causeway_protocol::format::forwarding::{ByteVec, ForwardedBatch, ForwardedRights, ForwardedStep, WatchedKey};
use causeway_protocol::types::key_name::DATABASES;

use crate::call::{ClientSession, Watchlist};
use crate::framing::RawCommand;
use crate::pipeline::{Invocation, Step};
use crate::reply::Resp;
use crate::{ServerState, commands, scripts};

/// How a command names a script.
pub(super) enum ScriptReference<'a> {
    Evaluated(&'a [u8]),
    Loaded(&'a [u8]),
    Sha(&'a [u8]),
}

pub(super) fn script_of(command: &Invocation) -> Option<ScriptReference<'_>> {
    let mut args = command.raw.words().skip(1);
    match command.spec.name {
        "eval" | "eval_ro" => args.next().map(ScriptReference::Evaluated),
        "evalsha" | "evalsha_ro" => args.next().map(ScriptReference::Sha),
        "script" if args.next()?.eq_ignore_ascii_case(b"load") => args.next().map(ScriptReference::Loaded),
        _ => None,
    }
}

/// Steps whose scripts this node has learned. That can take long, so it comes before the write is open, and only once.
pub(super) struct OutgoingSteps<'a> {
    server: &'a ServerState,
    steps: &'a [Step],
    session: &'a ClientSession,
    /// The numbers of the commands that name an unknown script. A later command may have loaded it.
    without_script: BTreeSet<usize>,
}

impl<'a> OutgoingSteps<'a> {
    pub(super) async fn new(server: &'a ServerState, steps: &'a [Step], session: &'a ClientSession) -> Self {
        let mut outgoing = Self { server, steps, session, without_script: BTreeSet::new() };
        for (number, command) in steps.iter().flat_map(Step::commands).enumerate() {
            match outgoing.allowed_script(command) {
                Some(ScriptReference::Evaluated(source)) => scripts::learn(server, source, false).await,
                Some(ScriptReference::Loaded(source)) => scripts::learn(server, source, true).await,
                Some(ScriptReference::Sha(_)) if outgoing.lacks_script(command) => {
                    _ = outgoing.without_script.insert(number)
                }
                Some(ScriptReference::Sha(_)) | None => {}
            }
        }
        outgoing
    }

    fn allowed_script<'c>(&self, command: &'c Invocation) -> Option<ScriptReference<'c>> {
        script_of(command).filter(|_| self.session.has(Scope::Read) || self.session.has(Scope::Write))
    }

    fn lacks_script(&self, command: &Invocation) -> bool {
        let Some(ScriptReference::Sha(sha)) = self.allowed_script(command) else { return false };
        self.server.scripts.cache.find(sha).is_none()
    }

    /// Returns a batch without a trace, and without room for replies. `lacking` names the scripts that the primary has asked for.
    pub(super) fn encode(&self, lacking: &[ByteVec]) -> ForwardedBatch {
        let Self { server, steps, session, .. } = self;
        let mut encoded = Vec::with_capacity(steps.len());
        let mut number = 0;
        for step in *steps {
            encoded.push(match step {
                Step::Command(command) => ForwardedStep::Command(self.encode_command(command, number)),
                Step::Exec(Ok(queued)) => {
                    let commands =
                        queued.iter().zip(number..).map(|(command, number)| self.encode_command(command, number));
                    ForwardedStep::Exec(commands.collect())
                }
                Step::Queued => ForwardedStep::Queued,
                Step::Exec(Err(_)) | Step::Fail(_) => break,
            });
            number += step.commands().len();
        }
        let has_transaction = steps.iter().any(|step| matches!(step, Step::Exec(_)));
        let watched = session.watched.iter().filter(|_| has_transaction).flat_map(|watched| &watched.keys);
        let scripts = lacking.iter().filter_map(|sha| server.scripts.cache.find(sha)?.source.clone());
        ForwardedBatch {
            steps: encoded,
            database: session.database as u8,
            speaks_resp3: session.resp == Resp::Three,
            rights: session.grant.as_deref().map(rights_of),
            watched: watched.map(|(key, version)| WatchedKey::new(key, version)).collect(),
            scripts: scripts.map(|source| source.into_vec().into()).collect(),
            wants_debugger: session.wants_debugger,
            reply_bytes: 0,
            is_alone: false,
            trace: None,
        }
    }

    fn encode_command(&self, command: &Invocation, number: usize) -> ByteVec {
        // Another client may have flushed the script meanwhile.
        if !self.without_script.contains(&number) && !self.lacks_script(command) {
            return command.raw.bytes().to_vec().into();
        }
        // No script has an empty name, so the primary answers `NOSCRIPT`.
        let mut unknown = RawCommand::default();
        for (index, word) in command.raw.words().enumerate() {
            unknown.push_word(if index == 1 { b"" } else { word });
        }
        unknown.bytes().to_vec().into()
    }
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
    let keys = batch.watched.iter().map(|watched| (watched.key.as_str().into(), watched.version())).collect();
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
