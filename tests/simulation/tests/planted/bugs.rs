//! The planted bugs. Each changes one or more places of the product, or of the simulator where that stands in for the
//! node. A place is some text that occurs once in its file, with « and » around the expression to replace.

pub(crate) struct Bug {
    /// The value of `CAUSEWAY_PLANTED` that activates it.
    pub name: &'static str,
    pub places: &'static [Place],
}

pub(crate) struct Place {
    /// The path from the root of the workspace.
    pub file: &'static str,
    /// The bracketed expression with the text around it.
    pub find: &'static str,
    pub instead: &'static str,
}

pub(crate) const WRITE: &str = "src/protocol/replica/write.rs";
pub(crate) const STAGING: &str = "src/protocol/replica/staging.rs";
pub(crate) const OVERLAY: &str = "src/protocol/replica/overlay.rs";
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
const REQUESTS: &str = "tests/simulation/src/world/requests.rs";
const FAULTS: &str = "tests/simulation/src/world/faults.rs";
const SIMULATED_TRANSFER: &str = "tests/simulation/src/world/state_transfer.rs";
const WORLD: &str = "tests/simulation/src/world/mod.rs";
const TRIMMING: &str = "tests/simulation/src/world/trimming.rs";

pub(crate) const fn one(name: &'static str, places: &'static [Place; 1]) -> Bug {
    Bug { name, places }
}

pub(crate) const fn at(file: &'static str, find: &'static str, instead: &'static str) -> Place {
    Place { file, find, instead }
}

pub(crate) const BUGS: &[Bug] = &[
    // Idempotency keys.
    one("repeat-taken-as-new", &[at(IDEMPOTENCY, "«self.entries.get(key).cloned()»", "None")]),
    one("names-lost-at-a-start", &[at(REPLICA, "IdempotencyCache::new(«keyed»)", "KeyedOps::default()")]),
    one(
        "repeat-answered-before-it-is-durable",
        &[at(IDEMPOTENCY, "if «position <= log.applied().position» {", "true")],
    ),
    one(
        "context-of-a-repeat-covers-the-state",
        &[at(
            IDEMPOTENCY,
            "«once.context.clone().after_write(dot, log.ancestry())»",
            "crate::causality::CausalContext::of_state(log.applied().vector.clone())",
        )],
    ),
    // Duplicate node ids.
    one(
        "restart-taken-for-a-duplicate-id",
        &[at(DUPLICATE_IDS, "«self.echoed > other.first_contact»", "self.echoed > 0")],
    ),
    one(
        "duplicate-id-not-reported",
        &[at(DUPLICATE_IDS, "«Some(now.mono.since(other)).filter(|age_ms| *age_ms < PROOF_MS)»", "None")],
    ),
    // Dots and incarnations.
    one("incarnations-share-a-name", &[at(OWN_OPS, "«random.incarnation()»", "crate::causality::Incarnation(1)")]),
    one(
        "counter-goes-on-after-a-restart",
        &[at(
            OWN_OPS,
            "match («self.origin», own",
            "self.origin.or(log.staged().vector.entries_of(self.node).next().map(|dot| dot.origin))",
        )],
    ),
    one("incarnation-without-parents", &[at(OWN_OPS, "(origin.dot(1), «own»)", "Parents::new()")]),
    one(
        "incarnation-without-dependencies",
        &[at(
            OWN_OPS,
            "self.changed = «log.staged().vector.entries().map(|dot| (dot.origin, dot.counter)).collect()»;",
            "std::collections::BTreeMap::new()",
        )],
    ),
    one(
        "folding-by-ordinals",
        &[at(
            ANCESTRY,
            "filter(|dot| «self.implied_up_to(vector, dot.origin) >= dot.counter»)",
            "self.implied_up_to(vector, dot.origin) > 0",
        )],
    ),
    one(
        "folding-one-generation",
        &[at(LINEAGE, "if «is_reached(&next)» {", "reached.get(&next.chain) == Some(&next.place)")],
    ),
    one("commit-failure-ignored", &[at(LOG, "self.read_only = «true»;", "false")]),
    // Causal delivery.
    one(
        "dependency-dropped",
        &[at(
            OWN_OPS,
            "«log.staged().vector.get(*origin) == *counter»",
            "origin.node.0 != 0 && log.staged().vector.get(*origin) == *counter",
        )],
    ),
    one("dependencies-not-awaited", &[at(OP, "chain(«self.deps.iter()»", "self.deps[..0].iter()")]),
    one("parents-not-awaited", &[at(OP, "chain(«self.parents.iter()»", "self.parents[..0].iter()")]),
    one(
        "late-op-taken-again",
        &[at(RECEIVE, "if «self.log.has_staged(dot)» ||", "self.log.staged().vector.get(dot.origin) >= dot.counter")],
    ),
    // Staging and the disk.
    one(
        "earlier-write-of-the-commit-unknown",
        &[at(OVERLAY, "«self.0.get(key)».map(|staged| &staged.siblings)", "self.0.get(key).filter(|_| false)")],
    ),
    one("cached-dots-outlive-a-state-transfer", &[at(STATE_TRANSFER, "«self.keys.clear()»;", "()")]),
    one("overlay-dropped-too-early", &[at(OVERLAY, "«staged.position > through»\n        });", "false")]),
    one(
        "acknowledged-before-it-is-durable",
        &[at(
            WRITE,
            "«self.stage(op, before, OpSource::Client(request, replaces, results), self.now, effects)»;",
            "{
                self.stage(op, before, OpSource::Client(request, replaces, results.clone()), self.now, effects);
                let context = crate::causality::CausalContext::of_state(self.log.staged().vector.clone());
                let outcome = Ok(super::effect::AcceptedWrite { dot, context, replayed: false, results });
                effects.push(Effect::Written { request, outcome });
            }",
        )],
    ),
    one("position-not-kept", &[at(LOG, "staged: «applied.clone()»", "LogPrefix { position: 0, ..applied.clone() }")]),
    one(
        "vector-ahead-of-the-data",
        &[at(
            FAULTS,
            "0 => «coverage.count(\"unsynced commit lost\")»,",
            "volume.apply(&crate::volume::Commit::new(Vec::new(), process.replica.checkpoint()), now)",
        )],
    ),
    one(
        "siblings-of-another-key",
        &[at(
            STAGING,
            "zip(«keys»)",
            "{
                let mut keys = keys;
                let summaries: Vec<_> = keys.iter().map(|key| key.summary).collect();
                keys.reverse();
                keys.iter_mut().zip(summaries).for_each(|(key, summary)| key.summary = summary);
                keys
            }",
        )],
    ),
    // Siblings.
    one("delete-replaces-nothing", &[at(WRITE, "_ => Entry::new(key, None, «dots»)", "Vec::new()")]),
    one(
        "one-sibling-replaced",
        &[at(SIBLINGS, "«!replaced.contains(&sibling.dot)»", "replaced.first() != Some(&sibling.dot)")],
    ),
    one("replaces-what-it-did-not-name", &[at(SIBLINGS, "«!replaced.contains(&sibling.dot)»", "replaced.is_empty()")]),
    one(
        "siblings-that-stay-are-dropped",
        &[at(
            STAGED_KEYS,
            "«dots.iter().all(|dot| entry.replaces.contains(dot))»",
            "dots.iter().any(|dot| entry.replaces.contains(dot))",
        )],
    ),
    one("latest-is-the-first", &[at(SIBLINGS, "«self.as_slice().last()»", "self.as_slice().first()")]),
    one(
        "newest-is-the-latest",
        &[at(SIBLINGS, "«self.iter().max_by_key(|sibling| sibling.age())»", "self.as_slice().last()")],
    ),
    // Causal contexts.
    one(
        "context-covers-what-was-not-seen",
        &[at(
            STAGING,
            "«context.after_write(op.dot, self.log.ancestry())»",
            "{ let _ = context; CausalContext::of_state(self.log.applied().vector.clone()) }",
        )],
    ),
    one(
        "context-covers-the-dots-between",
        &[at(CONTEXT, "if «entry > 0 && entry + 1 == dot.counter»", "entry > 0 && entry < dot.counter")],
    ),
    one(
        "seen-by-counters-alone",
        &[at(
            CONTEXT,
            "«self.dots.contains(&dot)» ||",
            "self.dots.iter().any(|seen| seen.origin.node == dot.origin.node && seen.counter >= dot.counter)",
        )],
    ),
    one(
        "context-half-reached",
        &[at(
            ANCESTRY,
            "«other.entries().all(|dot| self.covers(vector, dot))»",
            "other.is_empty() || other.entries().any(|dot| self.covers(vector, dot))",
        )],
    ),
    one(
        "value-and-context-of-two-snapshots",
        &[at(
            REQUESTS,
            "of_state(«volume.vector()»)",
            "self.machines[machine].process.as_ref().map_or_else(|| volume.vector(), |process| process.replica.checkpoint().vector)",
        )],
    ),
    // Anti-entropy.
    Bug {
        name: "statements-merged",
        places: &[
            at(LINK, "take_if(|old| «old.statement.boot == statement.boot»)", "false"),
            at(
                LINK,
                "replace(«PeerProgress::new(statement, implied, answered)»)",
                "{
                    let mut statement = statement;
                    for dot in self.progress.iter().flat_map(|old| old.statement.vector.entries()) {
                        statement.vector.raise(dot);
                    }
                    PeerProgress::new(statement, implied, answered)
                }",
            ),
        ],
    },
    one("parents-never-offered", &[at(PEER_PROGRESS, "«open.extend(ancestry.parents(last.origin))»;", "()")]),
    one("never-forwards", &[at(LINK, "range.origin.node != own && «stuck_ms >= forward_after_ms»", "false")]),
    Bug {
        name: "buffer-dropped-after-it-was-taken",
        places: &[
            at(STAGING, "«self.buffer.put_back(waiting, missing)»,", "{ let _ = (waiting, missing); }"),
            at(LINK, "= |sent: &SentOps| «now.since(sent.since) >= RESEND_AFTER_MS»;", "false"),
        ],
    },
    one("ops-in-flight-sent-again", &[at(LINK, "«self.window.last_ordered(range.origin)»", "0")]),
    one("window-never-falls-back", &[at(WINDOW, "self.has_fallen_back = «true»;", "false")]),
    // Trimming and state transfer.
    one(
        "state-never-offered",
        &[at(LINK, "«peer_progress::is_trimmed(&wanted, log.floor(), log.ancestry())»", "false")],
    ),
    one(
        "state-offered-for-anything",
        &[at(LINK, "«peer_progress::is_trimmed(&wanted, log.floor(), log.ancestry())»", "!wanted.is_empty()")],
    ),
    one(
        "floor-lost-at-a-start",
        &[at(
            REPLICA,
            "let Recovered { checkpoint, ancestry, keyed, floor } = «recovered»;",
            "Recovered { floor: Default::default(), ..recovered }",
        )],
    ),
    one(
        "merge-keeps-what-was-replaced",
        &[at(STATE_MERGE, "has(theirs, sibling) || «!self.theirs.covers(sibling.dot)»", "true")],
    ),
    one(
        "merge-drops-what-the-peer-never-had",
        &[at(STATE_MERGE, "has(theirs, sibling) || «!self.theirs.covers(sibling.dot)»", "false")],
    ),
    one(
        "merge-brings-back-what-was-replaced",
        &[at(STATE_MERGE, "!has(own, sibling) && «!self.own.covers(sibling.dot)»", "true")],
    ),
    one("state-arrives-before-what-came-meanwhile", &[at(STATE_MERGE, "arrival: «position + LEAP»", "position")]),
    one(
        "floor-not-raised-by-a-state",
        &[at(
            INCOMING_STATE,
            "«self.theirs.entries().filter(|dot| !self.ancestry.covers(&own.vector, *dot)).collect()»;",
            "VersionVector::new()",
        )],
    ),
    one(
        "replay-takes-again-what-the-state-has",
        &[at(INCOMING_STATE, "if «self.merge.covers(op.dot)» { &nothing }", "false")],
    ),
    one(
        "replay-moves-what-came-meanwhile",
        &[at(
            INCOMING_STATE,
            "«update.siblings.arrived(op.dot, position)»;",
            "if !self.merge.covers(op.dot) { update.siblings.arrived(op.dot, position) }",
        )],
    ),
    one("no-dependency-on-a-state", &[at(STATE_TRANSFER, "«self.own.note_dependency(last)»", "()")]),
    one(
        "waiting-ops-forgotten-at-an-installation",
        &[at(STATE_TRANSFER, "«self.retry_buffered_ops(states, effects)»;", "{ let _ = states; }")],
    ),
    one(
        "installed-in-the-middle-of-staged-ops",
        &[at(
            WORLD,
            "if «process.staged.is_empty()» {\n            self.begin_installation",
            "process.installation.is_some()",
        )],
    ),
    one(
        "log-trimmed-under-a-state",
        &[at(
            TRIMMING,
            "let held = «outgoing.chain(incoming).chain(installing).min()»;",
            "outgoing.chain(incoming).chain(installing).min().filter(|_| false)",
        )],
    ),
    one(
        "two-states-under-one-id",
        &[at(SIMULATED_TRANSFER, "if «incoming.boot != boot» &&", "incoming.sender != sender")],
    ),
    one(
        "state-goes-on-behind-what-is-missing",
        &[at(SIMULATED_TRANSFER, "if «chunk.after != incoming.through» {", "chunk.after < incoming.through")],
    ),
];
