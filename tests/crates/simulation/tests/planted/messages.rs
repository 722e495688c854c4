//! The planted bugs that only schedules with messages can find.

use crate::bugs::{Bug, STAGING, WRITE, bug};

const EFFECT: &str = "src/protocol/replica/effect.rs";
const OP_FORMAT: &str = "src/protocol/format/op.rs";

const MADE_VISIBLE: &str = "«effects.push(Effect::Visible(Visible { op, from, received, is_late, concurrent_with }))»;";

pub(crate) const MESSAGE_BUGS: &[Bug] = &[
    // Delivery.
    bug("message-heard-before-it-is-durable", STAGING).replace(
        "«self.idempotency.record(received, position, &op)»;",
        "{
            self.idempotency.record(received, position, &op);
            let early = Visible { op: op.clone(), from: None, received: received.wall, is_late: false,
                concurrent_with: None };
            effects.push(Effect::Visible(early));
        }",
    ),
    bug("message-heard-before-it-is-durable", STAGING).replace(MADE_VISIBLE, "()"),
    bug("messages-of-a-commit-reversed", STAGING).replace(
        MADE_VISIBLE,
        "effects.insert(0, Effect::Visible(Visible { op, from, received, is_late, concurrent_with }))",
    ),
    bug("forwarded-message-heard-twice", STAGING).replace(
        MADE_VISIBLE,
        "{
            let times = 1 + usize::from(from.is_some_and(|from| from != op.dot.origin.node));
            effects.extend(vec![Effect::Visible(Visible { op, from, received, is_late, concurrent_with }); times]);
        }",
    ),
    bug("peers-get-one-message-of-an-op", OP_FORMAT)
        .replace("«List::Borrowed(messages)»", "List::Borrowed(&messages[..1])"),
    bug("message-without-dependencies", WRITE).replace(
        "let deps = «self.own.take_deps(&self.log)»;",
        "if entries.is_empty() { Vec::new() } else { self.own.take_deps(&self.log) }",
    ),
    // Lateness.
    bug("late-message-heard", EFFECT).replace("if «self.is_late» {", "false"),
    bug("own-message-late", STAGING).replace("«from.is_some()» && self.is_late", "true"),
    bug("late-ops-counted", STAGING).replace("«op.messages().len() as u64»", "1"),
    bug("message-dated-by-the-own-clock", WRITE).replace("«self.undisputed_time()»", "Some(self.now.wall)"),
    bug("message-late-by-the-own-clock", STAGING).replace("«self.undisputed_time()»", "Some(self.now.wall)"),
];
