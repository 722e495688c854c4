//! Batches with scripts: on which thread they run, and in which [turn](ScriptTurn).

use super::{BatchOutcome, CommandBatch, bug};
use crate::redis::ServerState;
use crate::redis::commands::Access;
use crate::redis::error::{Result, refusal};
use crate::redis::memory::ReplyMemory;
use crate::redis::pipeline::Step;
use crate::redis::scripts::ScriptTurn;
use crate::replica::TraceContext;
use crate::security::auth::Scope;

impl CommandBatch {
    /// If a script needs a long turn, the steps before it run again without it. Then it runs alone.
    pub(super) async fn submit_with_scripts(
        mut self,
        server: &ServerState,
        op_bytes: usize,
        trace: Option<TraceContext>,
    ) -> Result<BatchOutcome> {
        let (is_one_step, turns) = (self.range.len() == 1, &server.scripts.long_turns);
        let (mut long_turn, mut trials) = (None, 0);
        loop {
            let again = self.duplicate();
            let outcome = self.attempt(server, long_turn.is_some(), op_bytes, trace).await?;
            if !outcome.needs_long_turn {
                return Ok(outcome);
            }
            self = Self { reply_memory: outcome.memory, ..again };
            trials += 1;
            if outcome.finished > 0 {
                self.range.end = self.range.start + outcome.finished;
            } else if !is_one_step {
                // After a refusal, the connection runs the steps one by one.
                return Err(refusal("ERR", "a slow script must run alone"));
            } else if trials > 1 || !turns.is_taken() {
                // A quick script fails its trial if its thread loses the CPU, so it gets a second one before it must queue.
                server.options.metrics.slow_scripts.inc();
                long_turn = Some(turns.wait(server.options.limits.scripts).await?);
                // Only `DBSIZE` needs this, and it reports an error itself.
                let _ = server.node.until_keys_are_counted().await;
            }
        }
    }

    fn duplicate(&self) -> Self {
        let (server, steps, session) = (self.server.clone(), self.steps.clone(), self.session.clone());
        Self { server, steps, range: self.range.clone(), session, reply_memory: ReplyMemory::default(), is_long: false }
    }

    /// Scripts that can't write run on a snapshot.
    async fn attempt(
        self,
        server: &ServerState,
        is_long: bool,
        op_bytes: usize,
        trace: Option<TraceContext>,
    ) -> Result<BatchOutcome> {
        let commands = || self.steps[self.range.clone()].iter().flat_map(Step::commands);
        let has = |access| commands().any(|command| command.spec.access == access);
        let may_write = has(Access::Script) && self.session.grant.as_ref().is_none_or(|grant| grant.has(Scope::Write));
        let must_write = has(Access::Write) || has(Access::Update);
        let write_refusal = (may_write && !must_write).then(|| server.node.check_writable().err()).flatten();
        let turn = ScriptTurn { is_long, write_refusal: write_refusal.map(Into::into) };
        if must_write || (may_write && turn.write_refusal.is_none()) {
            self.write(server, op_bytes, trace, turn).await
        } else {
            server.scripts.thread.run(move || self.read(&turn)).await.unwrap_or_else(|| Err(bug()))
        }
    }
}
