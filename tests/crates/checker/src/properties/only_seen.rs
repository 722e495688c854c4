//! Only seen: when a client writes with `Replaces::Seen`, or repeats a write, the answered context covers only the
//! context sent and the write itself. If it covered more, the client's next write would replace siblings that the
//! client never saw.
//!
//! K2V and Riak have a similar trap: a context that is too new silently loses data (Preguiça, Baquero et al., "Dotted
//! Version Vectors", 2010).

use crate::history::{Call, Context, Dot, Event, Outcome, Replaces};
use crate::report::{Property, Verdict};

/// The context of a client that sends none.
static NOTHING: Context = Context { wait: Vec::new(), seen: Vec::new(), dots: Vec::new(), chars: 0 };

pub(crate) fn check(events: &[Event], verdict: &mut Verdict) {
    for (index, event) in (0..).zip(events) {
        let Event::Request(request) = event else { continue };
        let (dot, context) = match (&request.outcome, &request.call) {
            (Outcome::Written { dot, context }, Call::Write { replaces: Replaces::Seen, .. }) => (dot, context),
            (Outcome::Repeated { dot, context }, _) => (dot, context),
            _ => continue,
        };
        let sent = request.context.as_deref().unwrap_or(&NOTHING);
        verdict.count(Property::OnlySeen, 1);
        if let Some(unseen) = first_unseen(sent, context, *dot) {
            verdict.fail(Property::OnlySeen, &[index], || {
                format!("the answer to a write claims {unseen:?} as seen, which its client had not seen")
            });
        }
    }
}

fn first_unseen(sent: &Context, answered: &Context, own: Dot) -> Option<Dot> {
    // The write may raise an entry by one. Other entries of the sent vector stay as they are, or are left out.
    let entry = |dot: &Dot| sent.seen.iter().find(|old| old.origin == dot.origin).map_or(0, |old| old.counter);
    let was_seen = |dot: &Dot| entry(dot) >= dot.counter || (*dot == own && entry(dot) + 1 == own.counter);
    let had_dot = |dot: &Dot| *dot == own || sent.dots.contains(dot) || was_seen(dot);
    let of_vector = answered.seen.iter().find(|dot| !was_seen(dot));
    of_vector.or_else(|| answered.dots.iter().find(|dot| !had_dot(dot))).copied()
}
