//! The subcommands of `CLIENT` for [tracking](crate::tracking), and `MONITOR`. They only change the session. The connection
//! starts or stops the tracking or monitoring after the batch.

use std::sync::Arc;

use causeway_net::security::auth::Scope;

use super::Call;
use crate::clients::ClientEntry;
use crate::clients::tracking_options::{TrackingMode, TrackingOptions};
use crate::error::{Result, SYNTAX, error, refusal, shown};
use crate::wire::reply::{OK, Reply};

/// The limit for all prefixes of one client. Each prefix counts as its length plus 64 bytes.
const MAX_PREFIX_BYTES: usize = 128 << 10;
const SETTING: &str = "CAUSEWAY_MAX_PUBSUB_BYTES";

#[derive(Default)]
struct TrackingRequest<'a> {
    redirect: Option<Arc<ClientEntry>>,
    prefixes: Vec<&'a [u8]>,
    is_broadcast: bool,
    is_opt_in: bool,
    is_opt_out: bool,
    skips_own_writes: bool,
}

impl<'a> TrackingRequest<'a> {
    fn take(call: &mut Call<'a, '_>) -> Result<Self> {
        let mut request = Self::default();
        while let Some(option) = call.option() {
            match (&option[..], call.args.len()) {
                ("redirect", 1..) if request.redirect.is_some() => {
                    return Err(error("A client can only redirect to a single other client"));
                }
                ("redirect", 1..) => request.redirect = Some(take_target(call)?),
                ("prefix", 1..) => request.prefixes.push(call.bytes()?),
                ("bcast", _) => request.is_broadcast = true,
                ("optin", _) => request.is_opt_in = true,
                ("optout", _) => request.is_opt_out = true,
                ("noloop", _) => request.skips_own_writes = true,
                _ => return Err(SYNTAX),
            }
        }
        Ok(request)
    }

    /// Returns the requested mode. `current` is the client's mode if it is already tracking.
    fn mode(&self, current: Option<TrackingMode>) -> Result<TrackingMode> {
        use TrackingMode::{Broadcast, OptIn, OptOut, Reads};
        if !self.is_broadcast && !self.prefixes.is_empty() {
            return Err(error("PREFIX option requires BCAST mode to be enabled"));
        }
        if current.is_some_and(|current| (current == Broadcast) != self.is_broadcast) {
            return Err(error(
                "You can't switch BCAST mode on/off before disabling tracking for this client, and then re-enabling it with \
                 a different mode.",
            ));
        }
        match (self.is_broadcast, self.is_opt_in, self.is_opt_out, current) {
            (true, false, false, _) => Ok(Broadcast),
            (true, ..) => Err(error("OPTIN and OPTOUT are not compatible with BCAST")),
            (_, true, true, _) => Err(error("You can't specify both OPTIN mode and OPTOUT mode")),
            (_, true, _, Some(OptOut)) | (_, _, true, Some(OptIn)) => Err(error(
                "You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, and then re-enabling it with \
                 a different mode.",
            )),
            (_, true, ..) => Ok(OptIn),
            (_, _, true, _) => Ok(OptOut),
            _ => Ok(Reads),
        }
    }
}

/// Takes the id after `REDIRECT`, and returns its connection. A connection that the client may not manage is reported
/// as missing.
fn take_target(call: &mut Call) -> Result<Arc<ClientEntry>> {
    let target = call.server.clients.find(call.integer()?.cast_unsigned());
    let target = target.filter(|target| call.may_manage(target.activity().session.grant.as_ref()));
    target.ok_or(error("The client ID you want redirect to does not exist"))
}

pub(super) fn tracking(call: &mut Call) -> Result<Reply> {
    let switch = call.option();
    let request = TrackingRequest::take(call)?;
    match switch.as_deref() {
        // The keys that the transaction reads afterwards would not be tracked.
        Some("on") if call.transaction.is_some() => Err(error("CLIENT TRACKING ON is not allowed in a transaction")),
        Some("on") => turn_on(call, request).map(|()| OK),
        Some("off") => {
            (call.session.tracking, call.session.has_chosen_caching) = (None, false);
            Ok(OK)
        }
        _ => Err(SYNTAX),
    }
}

fn turn_on(call: &mut Call, request: TrackingRequest) -> Result<()> {
    let current = call.session.tracking.as_deref();
    let mode = request.mode(current.map(|current| current.mode))?;
    call.require(Scope::Read)?;
    let mut prefixes = current.map(|current| current.prefixes.clone()).unwrap_or_default();
    let all = prefixes.iter().map(|prefix| &prefix[..]).chain(request.prefixes.iter().copied());
    if all.map(|prefix| 64 + prefix.len()).sum::<usize>() > MAX_PREFIX_BYTES {
        return Err(
            format!("the prefixes of a client may take {MAX_PREFIX_BYTES} bytes: use fewer and shorter ones").into()
        );
    }
    let overlap = |one: &[u8], other: &[u8]| one.starts_with(other) || other.starts_with(one);
    for (index, new) in request.prefixes.iter().enumerate() {
        let earlier = prefixes.iter().map(|old| ("an existing", &old[..]));
        let later = request.prefixes[index + 1..].iter().map(|other| ("another provided", *other));
        if let Some((kind, other)) = earlier.chain(later).find(|(_, other)| overlap(new, other)) {
            let new = shown(new);
            let other = shown(other);
            let rule = "Prefixes for a single client must not overlap.";
            return Err(format!("Prefix '{new}' overlaps with {kind} prefix '{other}'. {rule}").into());
        }
    }
    if mode == TrackingMode::Broadcast && request.prefixes.is_empty() {
        // The empty prefix covers all others.
        prefixes = [Arc::default()].into();
    }
    prefixes.extend(request.prefixes.iter().map(|prefix| Arc::from(*prefix)));
    let no_capacity =
        || refusal("OOM", format!("the prefixes of all clients fill their memory ({SETTING})")).by_limit(SETTING);
    let _prefix_memory = call.server.tracking.reserve_for(prefixes.iter()).ok_or_else(no_capacity)?;
    let TrackingRequest { redirect, skips_own_writes, .. } = request;
    call.session.tracking = Some(TrackingOptions { mode, prefixes, _prefix_memory, redirect, skips_own_writes }.into());
    Ok(())
}

pub(super) fn caching(call: &mut Call) -> Result<Reply> {
    let Some(mode) = call.session.tracking.as_ref().map(|options| options.mode) else {
        return Err(error(
            "CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled",
        ));
    };
    match (call.option().as_deref(), mode) {
        (Some("yes"), TrackingMode::OptIn) | (Some("no"), TrackingMode::OptOut) => {}
        (Some("yes"), _) => Err(error("CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode."))?,
        (Some("no"), _) => Err(error("CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode."))?,
        _ => Err(SYNTAX)?,
    }
    call.session.has_chosen_caching = true;
    Ok(OK)
}

/// Returns the id of the connection that gets this client's invalidations: 0 if the client does not redirect them, and -1 if
/// tracking is off.
pub(super) fn redirect_id(options: Option<&TrackingOptions>) -> i64 {
    options.map_or(-1, |options| options.redirect.as_ref().map_or(0, |target| target.id.cast_signed()))
}

pub(super) fn tracking_info(call: &Call) -> Reply {
    let options = call.session.tracking.as_deref();
    let mut flags = vec![if options.is_some() { "on" } else { "off" }];
    if let Some(options) = options {
        let (mode, choice) = match options.mode {
            TrackingMode::Reads => (None, None),
            TrackingMode::Broadcast => (Some("bcast"), None),
            TrackingMode::OptIn => (Some("optin"), Some("caching-yes")),
            TrackingMode::OptOut => (Some("optout"), Some("caching-no")),
        };
        flags.extend(mode.into_iter().chain(choice.filter(|_| call.session.has_chosen_caching)));
        flags.extend(options.skips_own_writes.then_some("noloop"));
        flags.extend(options.is_redirect_broken().then_some("broken_redirect"));
    }
    let prefixes = options.into_iter().flat_map(|options| &options.prefixes).cloned();
    Reply::map([
        ("flags", Reply::Set(flags.into_iter().map(Reply::from).collect())),
        ("redirect", redirect_id(options).into()),
        ("prefixes", Reply::array(prefixes)),
    ])
}

pub(super) fn monitor(call: &mut Call) -> Result<Reply> {
    call.require(Scope::Read)?;
    if !call.session.may_monitor() {
        return Err(refusal("NOPERM", "MONITOR shows all keys, so it needs a token without prefixes"));
    }
    if call.transaction.is_some() {
        return Err(error("MONITOR is not allowed in a transaction"));
    }
    call.session.is_monitor = true;
    Ok(OK)
}
