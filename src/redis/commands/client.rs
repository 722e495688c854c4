//! `CLIENT`: names and describes connections. Without the scope `status`, a client sees only those of its own token.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::server::subcommand_error;
use crate::redis::call::{Call, ClientLibrary, ClientSession};
use crate::redis::clients::{ClientActivity, ClientBuffers, ClientEntry};
use crate::redis::error::{Result, SYNTAX, error, shown};
use crate::redis::numbers::integer;
use crate::redis::reply::{OK, Reply, check_size};
use crate::security::auth::Scope;

const MAX_NAME_BYTES: usize = 1_024;

pub(super) fn client(call: &mut Call) -> Result<Reply> {
    let (subcommand, id) = (call.bytes()?, call.session.id);
    match (&subcommand.to_ascii_lowercase()[..], call.args.len()) {
        (b"id", 0) => Ok(id.cast_signed().into()),
        (b"getname", 0) => Ok(call.session.name.as_deref().into()),
        (b"info", 0) => describe(call, "client|info", call.server.clients.find(id)),
        (b"list", _) => selected(call).and_then(|entries| describe(call, "client|list", entries)),
        (b"setname", 1) => set_name(call).map(|()| OK),
        (b"setinfo", 2) => set_library(call).map(|()| OK),
        _ => Err(subcommand_error(call, subcommand)),
    }
}

pub(super) fn set_name(call: &mut Call) -> Result<()> {
    let name = call.bytes()?;
    if !name.iter().all(u8::is_ascii_graphic) {
        return Err(error("Client names cannot contain spaces, newlines or special characters."));
    }
    if name.len() > MAX_NAME_BYTES {
        return Err(format!("a client name may have {MAX_NAME_BYTES} bytes").into());
    }
    call.session.name = (!name.is_empty()).then(|| String::from_utf8_lossy(name).into());
    Ok(())
}

/// Refuses nothing, because libraries send this while they connect. A blank or a line break would forge fields of a list.
fn set_library(call: &mut Call) -> Result<()> {
    let (attribute, value) = (call.option(), shown(call.bytes()?).replace(|it: char| !it.is_ascii_graphic(), "_"));
    let library = Arc::make_mut(call.session.library.get_or_insert_default());
    match attribute.as_deref() {
        Some("lib-name") => library.name = value,
        Some("lib-ver") => library.version = value,
        _ => {}
    }
    Ok(())
}

/// Takes the options of `CLIENT LIST`.
fn selected(call: &mut Call) -> Result<Vec<Arc<ClientEntry>>> {
    let clients = &call.server.clients;
    match (call.option().as_deref(), call.args.len()) {
        (None, _) => Ok(clients.all()),
        (Some("type"), 1) => match &*call.option().unwrap_or_default() {
            kind @ ("normal" | "pubsub") => {
                let is_of_kind =
                    |entry: &Arc<ClientEntry>| entry.activity().session.is_subscribed() == (kind == "pubsub");
                Ok(clients.all().into_iter().filter(is_of_kind).collect())
            }
            "master" | "replica" | "slave" => Ok(Vec::new()),
            other => Err(format!("Unknown client type '{other}'").into()),
        },
        (Some("id"), count @ 1..) => {
            call.check_key_count(count)?;
            let ids: Option<BTreeSet<_>> = call.args.clone().map(integer).collect();
            let ids = ids.ok_or(error("Invalid client ID"))?;
            Ok(ids.into_iter().filter_map(|id| clients.find(id.cast_unsigned())).collect())
        }
        _ => Err(SYNTAX),
    }
}

fn describe(call: &Call, command: &'static str, entries: impl IntoIterator<Item = Arc<ClientEntry>>) -> Result<Reply> {
    let (sees_all, mut lines) = (call.has(Scope::Status), String::new());
    for entry in entries {
        let mut activity = entry.activity().clone();
        if entry.id == call.session.id {
            // Earlier commands of this batch are not in the entry yet.
            (activity.session, activity.command) = (call.session.clone(), Some(command));
        }
        if sees_all || activity.session.grant == call.session.grant {
            check_size(lines.len(), call.server.options.limits.answer_bytes)?;
            lines += &line(&entry, &activity);
        }
    }
    Ok(Reply::Verbatim(lines))
}

/// The node has no tracking, and no buffers of a fixed size, so their fields are constant.
fn line(ClientEntry { id, endpoints, opened, .. }: &ClientEntry, activity: &ClientActivity) -> String {
    let ClientSession {
        name, library, database, resp, grant, subscriptions: [channels, patterns, shard_channels], ..
    } = &activity.session;
    let ClientBuffers { input, incomplete, running, queued, output, output_chunks } = activity.buffers;
    let input = input + incomplete;
    let ClientLibrary { name: library, version } = library.as_deref().cloned().unwrap_or_default();
    let flags = match activity {
        ClientActivity { is_blocked: true, .. } => 'b',
        ClientActivity { queued: Some(_), .. } => 'x',
        _ if activity.session.is_subscribed() => 'P',
        _ => 'N',
    };
    format!(
        "id={id} addr={remote} laddr={local} fd={descriptor} name={name} age={age} idle={idle} flags={flags} db={database} \
         sub={channels} psub={patterns} ssub={shard_channels} multi={multi} qbuf={input} qbuf-free=0 argv-mem={running} \
         multi-mem={queued} obl=0 oll={output_chunks} omem={output} tot-mem={total} cmd={command} user={user} \
         redir=-1 resp={resp} lib-name={library} lib-ver={version}\n",
        remote = endpoints.remote,
        local = endpoints.local,
        descriptor = endpoints.descriptor,
        name = name.as_deref().unwrap_or_default(),
        age = opened.elapsed().as_secs(),
        idle = activity.active.elapsed().as_secs(),
        multi = activity.queued.map_or(-1, |commands| commands as i64),
        total = input + running + queued + output,
        command = activity.command.unwrap_or("NULL"),
        user = grant.as_ref().map_or("default", |grant| grant.name()),
        resp = *resp as u8,
    )
}
