//! Puts the text of a script into the cache, within the limits.

use std::sync::Arc;

use super::cache::{Script, sha_of};
use super::compiler::MAX_SOURCE_BYTES;
use super::limits::StopReason;
use super::run::past_limit;
use crate::ServerState;
use crate::call::Call;
use crate::error::{Need, Result, over_limit};
use crate::limits::NO_SETTING;
use crate::turn::TurnPermits;

/// A longer script needs a long turn to be compiled.
const MAX_TRIAL_SOURCE_BYTES: usize = 8 << 10;
/// A longer script also needs a large turn, because the compiler can take 170 times as much memory as the text.
const MAX_ORDINARY_SOURCE_BYTES: usize = 64 << 10;

/// Returns the script with this text. The cache keeps it while it has room.
pub(crate) fn load(call: &Call, source: &[u8]) -> Result<Arc<Script>> {
    if source.len() > MAX_SOURCE_BYTES {
        return Err(over_limit(MAX_SOURCE_BYTES, "bytes in a script", NO_SETTING));
    }
    let (cache, sha) = (&call.server.scripts.cache, sha_of(source));
    if let Some(script) = cache.find(&sha) {
        return Ok(script);
    }
    if source.len() > MAX_TRIAL_SOURCE_BYTES {
        call.turn.require_long()?;
    }
    let max_memory_bytes = call.server.options.limits.scripts.memory_bytes;
    if source.len() > MAX_ORDINARY_SOURCE_BYTES && call.turn.take_script_memory() < max_memory_bytes {
        return Err(Need::LargeTurn.into());
    }
    if call.transaction.is_some_and(|began| began.elapsed() > call.turn.script_time()) {
        return Err(past_limit(call, StopReason::Time));
    }
    let script = Arc::new(Script::compile(sha, source, call.server.forwarding.is_on())?);
    cache.insert(script.clone());
    Ok(script)
}

/// Puts a script into the cache, outside of a batch. An invalid one is left out: the command that runs it gets the error.
pub(crate) async fn learn(server: &ServerState, source: &[u8], pins: bool) {
    if source.len() > MAX_SOURCE_BYTES {
        return;
    }
    let (cache, sha) = (&server.scripts.cache, sha_of(source));
    let mut script = cache.find(&sha);
    if script.is_none() {
        let mut permits = TurnPermits::default();
        if source.len() > MAX_ORDINARY_SOURCE_BYTES {
            server.turns.wait_for_large(&mut permits).await;
        }
        let source = source.to_vec();
        let compiled = server.scripts.thread.run(move || Script::compile(sha, &source, true).ok()).await;
        script = compiled.flatten().map(Arc::new).inspect(|script| cache.insert(script.clone()));
    }
    if let Some(script) = script.filter(|_| pins) {
        cache.pin(&script);
    }
}
