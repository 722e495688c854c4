//! Commands that set up a connection.

use std::sync::Once;

use tracing::warn;

use super::Call;
use super::client::take_name;
use super::replication::role_in_hello;
use crate::clients::session::{ClientSession, ReplyMode};
use crate::error::{CommandError, Result, SYNTAX, coded, error, shown, wrong_arity};
use crate::wire::numbers::integer;
use crate::wire::reply::{OK, Reply, Resp};

/// `HELLO` reports a newer version than `INFO`, because redis-py refuses client-side caching with an older server, and asks only
/// `HELLO`. Libraries that choose their commands by the version ask `INFO`.
const VERSION_IN_HELLO: &str = "7.4.0";

const WRONG_PASSWORD: CommandError = coded("WRONGPASS", "invalid username-password pair or user is disabled.");

/// A `HELLO` that fails leaves the session unchanged.
pub(super) fn hello(call: &mut Call) -> Result<Reply> {
    let resp = match call.args.next().map(integer) {
        None => call.session.resp,
        Some(Some(2)) => Resp::Two,
        Some(Some(3)) => Resp::Three,
        Some(Some(_)) => return Err(coded("NOPROTO", "unsupported protocol version")),
        Some(None) => return Err(error("Protocol version is not an integer or out of range")),
    };
    let mut password = None;
    let mut name = call.session.name.clone();
    while let Some(option) = call.args.next() {
        match (&option.to_ascii_lowercase()[..], call.args.len()) {
            (b"auth", 2..) => password = Some(password_after_user(call)?),
            (b"setname", 1..) => name = take_name(call)?,
            _ => return Err(format!("Syntax error in HELLO option '{}'", shown(option)).into()),
        }
    }
    if let Some(password) = password {
        authenticate(call, password)?;
    }
    if !call.session.is_authenticated {
        return Err(coded(
            "NOAUTH",
            "HELLO must be called with the client already authenticated, otherwise the HELLO AUTH <user> <pass> option \
             can be used to authenticate the client and select the RESP protocol version at the same time",
        ));
    }
    call.session.name = name;
    call.session.resp = resp;
    let mut fields: Vec<(&str, Reply)> = vec![
        ("server", "redis".into()),
        ("version", VERSION_IN_HELLO.into()),
        ("proto", Reply::Integer(resp as i64)),
        ("id", call.session.id.cast_signed().into()),
        ("mode", call.server.mode().into()),
    ];
    if !call.server.options.only_sentinel {
        fields.push(("role", role_in_hello(call).into()));
    }
    fields.push(("modules", Reply::Array(Vec::new())));
    Ok(Reply::map(fields))
}

pub(super) fn auth(call: &mut Call) -> Result<Reply> {
    let password = match call.args.len() {
        1 if call.server.options.clients.tokens().is_none() => {
            warn_of_unchecked_password();
            return Err(error(
                "AUTH <password> called without any password configured for the default user. Are you sure your \
                 configuration is correct?",
            ));
        }
        1 => call.bytes()?,
        2 => password_after_user(call)?,
        _ => return Err(SYNTAX),
    };
    authenticate(call, password).map(|()| OK)
}

/// Takes the user name and the password of a login, and returns the password. As in Redis, a node without tokens accepts only the
/// user `default`. With `CAUSEWAY_ALLOW_ANONYMOUS`, it accepts any user, so that an operator can give tokens to the clients first,
/// and to the nodes later.
fn password_after_user<'a>(call: &mut Call<'a, '_>) -> Result<&'a [u8]> {
    let options = &call.server.options;
    let accepts_any_user = options.clients.tokens().is_some() || options.allows_anonymous;
    if call.bytes()? != b"default" && !accepts_any_user {
        warn_of_unchecked_password();
        return Err(WRONG_PASSWORD);
    }
    call.bytes()
}

fn authenticate(call: &mut Call, password: &[u8]) -> Result<()> {
    let password = String::from_utf8_lossy(password);
    let Some(tokens) = call.server.options.clients.tokens() else {
        warn_of_unchecked_password();
        return Ok(());
    };
    // A password that was read from a file may have a byte order mark and a line break.
    let grant = tokens.find(password.trim_start_matches(causeway_util::text::BOM).trim());
    call.session.grant = Some(grant.ok_or(WRONG_PASSWORD)?);
    call.session.is_authenticated = true;
    call.session.is_monitor = call.session.is_monitor && call.session.may_monitor();
    Ok(())
}

fn warn_of_unchecked_password() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        warn!(
            "a Redis client sent a password, but this node checks none and accepts all clients: set CAUSEWAY_TOKENS_FILE"
        );
    });
}

pub(super) fn select(call: &mut Call) -> Result<Reply> {
    call.session.database = call.database()?;
    Ok(OK)
}

pub(super) fn ping(call: &mut Call) -> Result<Reply> {
    match call.args.len() {
        0 | 1 if call.session.is_in_subscriber_mode() => {
            Ok(Reply::array([b"pong", call.args.next().unwrap_or_default()]))
        }
        0 => Ok(Reply::Status("PONG")),
        1 => echo(call),
        _ => Err(wrong_arity(call.spec.name)),
    }
}

pub(super) fn echo(call: &mut Call) -> Result<Reply> {
    call.bytes().map(Reply::from)
}

pub(super) fn reset(call: &mut Call) -> Result<Reply> {
    let library = call.session.library.clone();
    // As in Redis, a preceding `CLIENT REPLY SKIP` still suppresses the reply of `RESET`.
    let reply_mode = if call.session.skips_reply() { ReplyMode::SkipOne } else { ReplyMode::On };
    *call.session =
        ClientSession { library, reply_mode, ..ClientSession::new(call.session.id, &call.server.options.clients) }
            .into();
    Ok(Reply::Status("RESET"))
}
