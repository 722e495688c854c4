//! The planted bugs that only schedules with messages can find.

use crate::bugs::{Bug, STAGING, WRITE, at, one};

const EFFECT: &str = "src/protocol/replica/effect.rs";
const OP_FORMAT: &str = "src/protocol/format/op.rs";

const MADE_VISIBLE: &str = "«effects.push(Effect::Visible(Visible { op, from, received, is_late, concurrent_with }))»;";

pub(crate) const MESSAGE_BUGS: &[Bug] = &[
    // Delivery.
    Bug {
        name: "message-heard-before-it-is-durable",
        places: &[
            at(
                STAGING,
                "«self.idempotency.note(received, position, &op)»;",
                "{
                    self.idempotency.note(received, position, &op);
                    let early = Visible { op: op.clone(), from: None, received: received.wall, is_late: false, concurrent_with: None };
                    effects.push(Effect::Visible(early));
                }",
            ),
            at(STAGING, MADE_VISIBLE, "()"),
        ],
    },
    one(
        "messages-of-a-commit-reversed",
        &[at(STAGING, MADE_VISIBLE, "effects.insert(0, Effect::Visible(Visible { op, from, received, is_late, concurrent_with }))")],
    ),
    one(
        "forwarded-message-heard-twice",
        &[at(
            STAGING,
            MADE_VISIBLE,
            "{
                let times = 1 + usize::from(from.is_some_and(|from| from != op.dot.origin.node));
                effects.extend(vec![Effect::Visible(Visible { op, from, received, is_late, concurrent_with }); times]);
            }",
        )],
    ),
    one(
        "peers-get-one-message-of-an-op",
        &[at(OP_FORMAT, "«List::Borrowed(messages)»", "List::Borrowed(&messages[..1])")],
    ),
    one(
        "message-without-dependencies",
        &[at(
            WRITE,
            "let deps = «self.own.take_deps(&self.log)»;",
            "if entries.is_empty() { Vec::new() } else { self.own.take_deps(&self.log) }",
        )],
    ),
    // Lateness.
    one("late-message-heard", &[at(EFFECT, "if «self.is_late» {", "false")]),
    one("own-message-late", &[at(STAGING, "«from.is_some()» && self.is_late", "true")]),
    one("late-ops-counted", &[at(STAGING, "«op.messages().len() as u64»", "1")]),
    one("message-dated-by-the-own-clock", &[at(WRITE, "«self.undisputed_time()»", "Some(self.now.wall)")]),
    one("message-late-by-the-own-clock", &[at(STAGING, "«self.undisputed_time()»", "Some(self.now.wall)")]),
];
