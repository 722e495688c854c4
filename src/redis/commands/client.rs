//! `CLIENT`: names, describes and ends connections. Without the scope `status`, a client sees only those of its own token.

use std::collections::BTreeSet;
use std::sync::Arc;

use causeway_net::security::auth::Scope;

use super::server::subcommand_error;
use super::{Call, tracking};
use crate::clients::session::{ClientLibrary, ClientSession, ReplyMode};
use crate::clients::tracking_options::TrackingMode;
use crate::clients::{ClientActivity, ClientBuffers, ClientEntry, Unblocking};
use crate::error::{Result, SYNTAX, error, shown};
use crate::wire::numbers::integer;
use crate::wire::reply::{OK, Reply};

const MAX_NAME_BYTES: usize = 1_024;

pub(super) fn client(call: &mut Call) -> Result<Reply> {
    let subcommand = call.bytes()?;
    let id = call.session.id;
    match (&subcommand.to_ascii_lowercase()[..], call.args.len()) {
        (b"id", 0) => Ok(id.cast_signed().into()),
        (b"getname", 0) => Ok(call.session.name.as_deref().into()),
        (b"info", 0) => describe(call, "client|info", call.server.clients.find(id)),
        (b"list", _) => selected(call).and_then(|entries| describe(call, "client|list", entries)),
        (b"setname", 1) => take_name(call).map(|name| call.session.name = name).map(|()| OK),
        (b"setinfo", 2) => set_library(call).map(|()| OK),
        (b"reply", 1) => set_reply_mode(call),
        (b"no-evict", 1) => switch(call).map(|is_on| call.session.has_no_evict = is_on).map(|()| OK),
        (b"no-touch", 1) => switch(call).map(|is_on| call.session.has_no_touch = is_on).map(|()| OK),
        (b"kill", 1) => kill_by_address(call),
        (b"kill", 2..) => kill_by_filters(call),
        (b"unblock", 1..) => unblock(call),
        (b"tracking", 1..) => tracking::tracking(call),
        (b"caching", 1) => tracking::caching(call),
        (b"getredir", 0) => Ok(tracking::redirect_id(call.session.tracking.as_deref()).into()),
        (b"trackinginfo", 0) => Ok(tracking::tracking_info(call)),
        _ => Err(subcommand_error(call, subcommand)),
    }
}

fn switch(call: &mut Call) -> Result<bool> {
    match call.option().as_deref() {
        Some("on") => Ok(true),
        Some("off") => Ok(false),
        _ => Err(SYNTAX),
    }
}

fn set_reply_mode(call: &mut Call) -> Result<Reply> {
    call.session.reply_mode = match call.option().as_deref() {
        Some("on") => ReplyMode::On,
        // If replies were suppressed inside a transaction, the array that `EXEC` returns would lack items.
        Some("off" | "skip") if call.transaction.is_some() => {
            return Err(error("CLIENT REPLY is not allowed in a transaction"));
        }
        Some("skip") if call.session.reply_mode != ReplyMode::Off => ReplyMode::SkipTwo,
        Some("off" | "skip") => ReplyMode::Off,
        _ => return Err(SYNTAX),
    };
    Ok(OK)
}

fn kill_by_address(call: &mut Call) -> Result<Reply> {
    let address = call.bytes()?;
    let mut clients = call.server.clients.all();
    clients.retain(|client| client.endpoints.remote.to_string().as_bytes() == address);
    if kill(call, clients) > 0 { Ok(OK) } else { Err(error("No such client")) }
}

fn kill_by_filters(call: &mut Call) -> Result<Reply> {
    let mut clients = call.server.clients.all();
    let mut spared = Some(call.session.id);
    while let Some(filter) = call.option() {
        let value = call.bytes()?;
        match &filter[..] {
            "id" => {
                let id = integer(value).filter(|id| *id > 0).ok_or(error("client-id should be greater than 0"))?;
                clients.retain(|client| client.id == id.cast_unsigned());
            }
            "type" => clients = of_type(clients, value)?,
            "addr" => clients.retain(|client| client.endpoints.remote.to_string().as_bytes() == value),
            "laddr" => clients.retain(|client| client.endpoints.local.to_string().as_bytes() == value),
            "user" if value != b"default" && call.session.grant.is_none() => {
                return Err(format!("No such user '{}'", shown(value)).into());
            }
            "user" => clients.retain(|client| user(&client.activity().session).as_bytes() == value),
            "skipme" if value.eq_ignore_ascii_case(b"yes") => spared = Some(call.session.id),
            "skipme" if value.eq_ignore_ascii_case(b"no") => spared = None,
            _ => return Err(SYNTAX),
        }
    }
    clients.retain(|client| Some(client.id) != spared);
    Ok(kill(call, clients).into())
}

/// Closes these connections, and returns their number.
fn kill(call: &mut Call, mut clients: Vec<Arc<ClientEntry>>) -> usize {
    clients.retain(|client| may_manage(call, client));
    for client in &clients {
        if client.id == call.session.id {
            call.session.is_killed = true;
        } else {
            call.server.clients.kill(client);
        }
    }
    clients.len()
}

fn unblock(call: &mut Call) -> Result<Reply> {
    let id = call.integer();
    let how = match call.option().as_deref() {
        _ if call.args.len() > 0 => return Err(SYNTAX),
        None | Some("timeout") => Unblocking::Timeout,
        Some("error") => Unblocking::Error,
        Some(_) => return Err(error("CLIENT UNBLOCK reason should be TIMEOUT or ERROR")),
    };
    let client = call.server.clients.find(id?.cast_unsigned());
    Ok(client.is_some_and(|client| may_manage(call, &client) && client.unblock(how)).into())
}

fn may_manage(call: &Call, client: &ClientEntry) -> bool {
    call.may_manage(client.activity().session.grant.as_ref())
}

fn user(session: &ClientSession) -> &str {
    session.grant.as_ref().map_or("default", |grant| grant.name())
}

fn of_type(mut clients: Vec<Arc<ClientEntry>>, name: &[u8]) -> Result<Vec<Arc<ClientEntry>>> {
    match &name.to_ascii_lowercase()[..] {
        b"normal" => clients.retain(|client| !client.activity().session.is_subscribed()),
        b"pubsub" => clients.retain(|client| client.activity().session.is_subscribed()),
        b"master" | b"replica" | b"slave" => clients.clear(),
        _ => return Err(format!("Unknown client type '{}'", shown(name)).into()),
    }
    Ok(clients)
}

/// Takes a client's name from the arguments. An empty name means none.
pub(super) fn take_name(call: &mut Call) -> Result<Option<Arc<str>>> {
    let name = call.bytes()?;
    if !name.iter().all(u8::is_ascii_graphic) {
        return Err(error("Client names cannot contain spaces, newlines or special characters."));
    }
    if name.len() > MAX_NAME_BYTES {
        return Err(format!("a client name may have {MAX_NAME_BYTES} bytes").into());
    }
    Ok((!name.is_empty()).then(|| String::from_utf8_lossy(name).into()))
}

/// `CLIENT SETINFO`. Accepts any value, because libraries send the command while they connect. Replaces spaces and line
/// breaks, which would forge fields of `CLIENT LIST`.
fn set_library(call: &mut Call) -> Result<()> {
    let attribute = call.option();
    let value = shown(call.bytes()?).replace(|it: char| !it.is_ascii_graphic(), "_");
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
        (Some("type"), 1) => of_type(clients.all(), call.bytes()?),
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
    let sees_all = call.session.has(Scope::Status);
    let mut lines = String::new();
    for entry in entries {
        let mut activity = entry.activity().clone();
        if entry.id == call.session.id {
            // For the caller's own connection, use the current session. The registry is updated only after the batch, so it lacks
            // the effects of the batch's earlier commands.
            (activity.session, activity.command) = (call.session.clone(), Some(command));
        }
        if sees_all || activity.session.grant == call.session.grant {
            call.supervisor.check_reply(lines.len())?;
            lines += &line(&entry, &activity);
        }
    }
    Ok(Reply::Verbatim(lines))
}

fn flags(activity: &ClientActivity) -> String {
    let session = &activity.session;
    let tracking = activity.session.tracking.as_deref();
    let all = [
        ('O', session.is_monitor),
        ('P', session.is_subscribed()),
        ('x', activity.queued.is_some()),
        ('b', activity.is_blocked),
        ('t', tracking.is_some()),
        ('R', tracking.is_some_and(|options| options.is_redirect_broken())),
        ('B', tracking.is_some_and(|options| options.mode == TrackingMode::Broadcast)),
        ('e', session.has_no_evict),
        ('T', session.has_no_touch),
    ];
    let set: String = all.into_iter().filter_map(|(letter, is_set)| is_set.then_some(letter)).collect();
    if set.is_empty() { "N".to_owned() } else { set }
}

/// Formats a line of `CLIENT LIST`. `qbuf-free` and `obl` are always 0, because the node has no buffers of a fixed size.
fn line(ClientEntry { id, endpoints, opened, .. }: &ClientEntry, activity: &ClientActivity) -> String {
    let ClientSession { name, library, database, resp, subscriptions: [channels, patterns, shard_channels], .. } =
        &*activity.session;
    let ClientBuffers { input, incomplete, running, queued, output, output_chunks, .. } = activity.buffers;
    let input = input + incomplete;
    let ClientLibrary { name: library, version } = library.as_deref().cloned().unwrap_or_default();
    format!(
        "id={id} addr={remote} laddr={local} fd={descriptor} name={name} age={age} idle={idle} flags={flags} db={database} \
         sub={channels} psub={patterns} ssub={shard_channels} multi={multi} qbuf={input} qbuf-free=0 argv-mem={running} \
         multi-mem={queued} obl=0 oll={output_chunks} omem={output} tot-mem={total} cmd={command} user={user} \
         redir={redirect} resp={resp} lib-name={library} lib-ver={version}\n",
        flags = flags(activity),
        redirect = tracking::redirect_id(activity.session.tracking.as_deref()),
        remote = endpoints.remote,
        local = endpoints.local,
        descriptor = endpoints.descriptor,
        name = name.as_deref().unwrap_or_default(),
        age = opened.elapsed().as_secs(),
        idle = activity.active.elapsed().as_secs(),
        multi = activity.queued.map_or(-1, |commands| commands as i64),
        total = input + running + queued + output,
        command = activity.command.unwrap_or("NULL"),
        user = user(&activity.session),
        resp = *resp as u8,
    )
}
