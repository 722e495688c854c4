//! The planted bugs. Each changes one or more places of the product, or of the simulator where that stands in for the
//! node. A place is some text that occurs once in its file, with « and » around the expression to replace.

/// One place of a bug. A bug with several places has adjacent entries with the same name.
pub(crate) struct Bug {
    /// The value of `CAUSEWAY_PLANTED` that activates it.
    pub name: &'static str,
    /// The path from the root of the workspace.
    pub file: &'static str,
    /// The bracketed expression with the text around it.
    pub find: &'static str,
    pub instead: &'static str,
}

pub(crate) const fn bug(name: &'static str, file: &'static str) -> Bug {
    Bug { name, file, find: "", instead: "" }
}

impl Bug {
    pub(crate) const fn replace(self, find: &'static str, instead: &'static str) -> Self {
        Self { find, instead, ..self }
    }
}

pub(crate) const WRITE: &str = "src/protocol/replica/write.rs";
pub(crate) const STAGING: &str = "src/protocol/replica/staging.rs";
pub(crate) const OVERLAY: &str = "src/protocol/replica/overlay.rs";
const PREPARATION: &str = "src/protocol/replica/preparation.rs";
const LOG: &str = "src/protocol/replica/log.rs";
pub(crate) const OWN_OPS: &str = "src/protocol/replica/own_ops.rs";
const STAGED_KEYS: &str = "src/protocol/replica/staged_keys.rs";
const RECEIVE: &str = "src/protocol/replica/receive.rs";
const LINK: &str = "src/protocol/replica/link.rs";
const WINDOW: &str = "src/protocol/replica/window.rs";
const PEER_PROGRESS: &str = "src/protocol/replica/peer_progress.rs";
const OP: &str = "src/protocol/replica/op.rs";
pub(crate) const IDEMPOTENCY: &str = "src/protocol/replica/idempotency.rs";
pub(crate) const SIBLINGS: &str = "src/protocol/types/record/siblings.rs";
const DUPLICATE_IDS: &str = "src/protocol/replica/duplicate_ids.rs";
const REPLICA: &str = "src/protocol/replica/mod.rs";
const STATE_TRANSFER: &str = "src/protocol/replica/state_transfer/mod.rs";
pub(crate) const STATE_MERGE: &str = "src/protocol/replica/state_transfer/merge.rs";
pub(crate) const INCOMING_STATE: &str = "src/protocol/replica/state_transfer/incoming.rs";
const ANCESTRY: &str = "src/protocol/causality/ancestry.rs";
const LINEAGE: &str = "src/protocol/causality/lineage.rs";
const CONTEXT: &str = "src/protocol/causality/context.rs";
const REQUESTS: &str = "tests/crates/simulation/src/world/requests.rs";
const FAULTS: &str = "tests/crates/simulation/src/world/faults.rs";
const SIMULATED_TRANSFER: &str = "tests/crates/simulation/src/world/state_transfer.rs";
const COMMITS: &str = "tests/crates/simulation/src/world/commits.rs";
const TRIMMING: &str = "tests/crates/simulation/src/world/trimming.rs";

pub(crate) const BUGS: &[Bug] = &[
    // Idempotency keys.
    bug("repeat-taken-as-new", IDEMPOTENCY).replace("«self.entries.get(key).cloned()»", "None"),
    bug("names-lost-at-a-start", REPLICA).replace("IdempotencyCache::new(«keyed»)", "KeyedOps::default()"),
    bug("repeat-answered-before-it-is-durable", IDEMPOTENCY)
        .replace("if «position <= log.applied().position» {", "true"),
    bug("context-of-a-repeat-covers-the-state", IDEMPOTENCY).replace(
        "«once.context.clone().after_write(dot, log.ancestry())»",
        "crate::causality::CausalContext::of_state(log.applied().vector.clone())",
    ),
    // Duplicate node ids.
    bug("restart-taken-for-a-duplicate-id", DUPLICATE_IDS)
        .replace("«self.echoed > other.first_contact»", "self.echoed > 0"),
    bug("duplicate-id-not-reported", DUPLICATE_IDS)
        .replace("«Some(now.mono.since(other)).filter(|age_ms| *age_ms < PROOF_MS)»", "None"),
    // Dots and incarnations.
    bug("incarnations-share-a-name", OWN_OPS).replace("«random.incarnation()»", "crate::causality::Incarnation(1)"),
    bug("counter-goes-on-after-a-restart", OWN_OPS).replace(
        "match («self.origin», own",
        "self.origin.or(log.staged().vector.entries_of(self.node).next().map(|dot| dot.origin))",
    ),
    bug("incarnation-without-parents", OWN_OPS).replace("(origin.dot(1), «own»)", "Parents::new()"),
    bug("incarnation-without-dependencies", OWN_OPS).replace(
        "self.changed = «log.staged().vector.entries().map(|dot| (dot.origin, dot.counter)).collect()»;",
        "std::collections::BTreeMap::new()",
    ),
    bug("folding-by-ordinals", ANCESTRY).replace(
        "filter(|dot| «self.implied_up_to(vector, dot.origin) >= dot.counter»)",
        "self.implied_up_to(vector, dot.origin) > 0",
    ),
    bug("folding-one-generation", LINEAGE)
        .replace("if «is_reached(&next)» {", "reached.get(&next.chain) == Some(&next.place)"),
    bug("commit-failure-ignored", LOG).replace("self.read_only = «true»;", "false"),
    // Causal delivery.
    bug("dependency-dropped", OWN_OPS).replace(
        "«log.staged().vector.get(*origin) == *counter»",
        "origin.node.0 != 0 && log.staged().vector.get(*origin) == *counter",
    ),
    bug("dependencies-not-awaited", OP).replace("chain(«self.deps.iter()»", "self.deps[..0].iter()"),
    bug("parents-not-awaited", OP).replace("chain(«self.parents.iter()»", "self.parents[..0].iter()"),
    bug("late-op-taken-again", RECEIVE)
        .replace("«self.log.has_staged(dot)» ||", "self.log.staged().vector.get(dot.origin) >= dot.counter"),
    // Staging and the disk.
    bug("earlier-write-of-the-commit-unknown", OVERLAY)
        .replace("«self.0.get(key)».map(|staged| &staged.siblings)", "self.0.get(key).filter(|_| false)"),
    bug("cached-dots-outlive-a-state-transfer", STATE_TRANSFER).replace("«self.keys.clear()»;", "()"),
    bug("overlay-dropped-too-early", OVERLAY).replace("«staged.position > through»\n        });", "false"),
    bug("acknowledged-before-it-is-durable", WRITE).replace(
        "«self.stage(op, before, source, self.now, effects)»;",
        "{
            let results = if let OpSource::Client(_, _, results) = &source { results.clone() } else { None };
            self.stage(op, before, source, self.now, effects);
            let context = crate::causality::CausalContext::of_state(self.log.staged().vector.clone());
            let outcome = Ok(super::effect::AcceptedWrite { dot, context, replayed: false, results });
            effects.extend(request.map(|request| Effect::Written { request, outcome }));
        }",
    ),
    bug("position-not-kept", LOG).replace("staged: «applied.clone()»", "LogPrefix { position: 0, ..applied.clone() }"),
    bug("vector-ahead-of-the-data", FAULTS).replace(
        "0 => «coverage.count(\"unsynced commit lost\")»,",
        "volume.apply(&crate::volume::Commit::new(Vec::new(), process.replica.checkpoint()), now)",
    ),
    bug("siblings-of-another-key", STAGING).replace(
        "zip(«keys»)",
        "{
            let mut keys = keys;
            let summaries: Vec<_> = keys.iter().map(|key| key.summary).collect();
            keys.reverse();
            keys.iter_mut().zip(summaries).for_each(|(key, summary)| key.summary = summary);
            keys
        }",
    ),
    // Siblings.
    bug("delete-replaces-nothing", PREPARATION).replace("_ => Entry::new(key, None, «dots»)", "Vec::new()"),
    bug("one-sibling-replaced", SIBLINGS)
        .replace("«!replaced.contains(&sibling.dot)»", "replaced.first() != Some(&sibling.dot)"),
    bug("replaces-what-it-did-not-name", SIBLINGS).replace("«!replaced.contains(&sibling.dot)»", "replaced.is_empty()"),
    bug("siblings-that-stay-are-dropped", STAGED_KEYS).replace(
        "«dots.iter().all(|dot| entry.replaces.contains(dot))»",
        "dots.iter().any(|dot| entry.replaces.contains(dot))",
    ),
    bug("latest-is-the-first", SIBLINGS).replace("«self.as_slice().last()»", "self.as_slice().first()"),
    bug("newest-is-the-latest", SIBLINGS)
        .replace("«self.iter().max_by_key(|sibling| sibling.age())»", "self.as_slice().last()"),
    // Causal contexts.
    bug("context-covers-what-was-not-seen", STAGING).replace(
        "«context.after_write(op.dot, self.log.ancestry())»",
        "{ let _ = context; CausalContext::of_state(self.log.applied().vector.clone()) }",
    ),
    bug("context-covers-the-dots-between", CONTEXT)
        .replace("if «entry > 0 && entry + 1 == dot.counter»", "entry > 0 && entry < dot.counter"),
    bug("seen-by-counters-alone", CONTEXT).replace(
        "«self.dots.contains(&dot)» ||",
        "self.dots.iter().any(|seen| seen.origin.node == dot.origin.node && seen.counter >= dot.counter)",
    ),
    bug("context-half-reached", ANCESTRY).replace(
        "«other.entries().all(|dot| self.covers(vector, dot))»",
        "other.is_empty() || other.entries().any(|dot| self.covers(vector, dot))",
    ),
    bug("value-and-context-of-two-snapshots", REQUESTS).replace(
        "of_state(«volume.vector()»)",
        "self.machines[machine].process.as_ref()
            .map_or_else(|| volume.vector(), |process| process.replica.checkpoint().vector)",
    ),
    // Anti-entropy.
    bug("statements-merged", LINK).replace("take_if(|old| «old.peer_state.boot == peer_state.boot»)", "false"),
    bug("statements-merged", LINK).replace(
        "replace(«PeerProgress::new(peer_state, implied, answered)»)",
        "{
            let mut peer_state = peer_state;
            for dot in self.progress.iter().flat_map(|old| old.peer_state.vector.entries()) {
                peer_state.vector.raise(dot);
            }
            PeerProgress::new(peer_state, implied, answered)
        }",
    ),
    bug("parents-never-offered", PEER_PROGRESS).replace("«open.extend(ancestry.parents(last.origin))»;", "()"),
    bug("never-forwards", LINK).replace("range.origin.node != own && «stuck_ms >= forward_after_ms»", "false"),
    bug("buffer-dropped-after-it-was-taken", STAGING)
        .replace("«self.buffer.put_back(waiting, missing)»,", "{ let _ = (waiting, missing); }"),
    bug("buffer-dropped-after-it-was-taken", LINK)
        .replace("= |sent: &SentOps| «now.since(sent.since) >= RESEND_AFTER_MS»;", "false"),
    bug("ops-in-flight-sent-again", LINK).replace("«self.window.last_ordered(range.origin)»", "0"),
    bug("window-never-falls-back", WINDOW).replace("self.has_fallen_back = «true»;", "false"),
    // Trimming and state transfer.
    bug("state-never-offered", LINK)
        .replace("«peer_progress::is_trimmed(&wanted, log.log_start_vector(), log.ancestry())»", "false"),
    bug("state-offered-for-anything", LINK)
        .replace("«peer_progress::is_trimmed(&wanted, log.log_start_vector(), log.ancestry())»", "!wanted.is_empty()"),
    bug("floor-lost-at-a-start", REPLICA).replace(
        "let Recovered { checkpoint, ancestry, keyed, log_start_vector } = «recovered»;",
        "Recovered { log_start_vector: Default::default(), ..recovered }",
    ),
    bug("merge-keeps-what-was-replaced", STATE_MERGE)
        .replace("has(theirs, sibling) || «!self.theirs.covers(sibling.dot)»", "true"),
    bug("merge-drops-what-the-peer-never-had", STATE_MERGE)
        .replace("has(theirs, sibling) || «!self.theirs.covers(sibling.dot)»", "false"),
    bug("merge-brings-back-what-was-replaced", STATE_MERGE)
        .replace("!has(own, sibling) && «!self.own.covers(sibling.dot)»", "true"),
    bug("state-arrives-before-what-came-meanwhile", STATE_MERGE).replace("arrival: «position + LEAP»", "position"),
    bug("floor-not-raised-by-a-state", INCOMING_STATE).replace(
        "«self.vector.entries().filter(|dot| !self.ancestry.covers(&own.vector, *dot)).collect()»;",
        "VersionVector::new()",
    ),
    bug("replay-takes-again-what-the-state-has", INCOMING_STATE)
        .replace("if «self.merge.covers(op.dot)» { &nothing }", "false"),
    bug("replay-moves-what-came-meanwhile", INCOMING_STATE).replace(
        "«update.siblings.arrived(op.dot, position)»;",
        "if !self.merge.covers(op.dot) { update.siblings.arrived(op.dot, position) }",
    ),
    bug("no-dependency-on-a-state", STATE_TRANSFER).replace("«self.own.record_dependency(last)»", "()"),
    bug("waiting-ops-forgotten-at-an-installation", STATE_TRANSFER)
        .replace("«self.retry_buffered_ops(states, effects)»;", "{ let _ = states; }"),
    bug("installed-in-the-middle-of-staged-ops", COMMITS).replace(
        "if «process.staged.is_empty()» {\n            self.begin_installation",
        "process.installation.is_some()",
    ),
    bug("log-trimmed-under-a-state", TRIMMING).replace(
        "let held = «outgoing.chain(incoming).chain(installing).min()»;",
        "outgoing.chain(incoming).chain(installing).min().filter(|_| false)",
    ),
    bug("two-states-under-one-id", SIMULATED_TRANSFER)
        .replace("if «incoming.boot != boot» &&", "incoming.sender != sender"),
    bug("state-goes-on-behind-what-is-missing", SIMULATED_TRANSFER)
        .replace("if «chunk.after != incoming.through» {", "chunk.after < incoming.through"),
];
