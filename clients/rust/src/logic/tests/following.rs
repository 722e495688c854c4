//! The requests of a watch, and the events that it reports.

use super::Action::{Answers, Ends, Opens, Sends};
use super::*;
use crate::Event;
use crate::logic::watching::{WatchedKeys, Watching};

fn text(event: &str, id: &str, data: &Value) -> Action {
    Sends(format!("event: {event}\nid: {id}\ndata: {data}\n\n"))
}

fn start(id: &str) -> Action {
    text("start", id, &json!({"node": 0, "context": "c"}))
}

fn change(id: &str, dot: &str) -> Action {
    let entries = json!([{"key": "k", "value": "v", "replaces": []}]);
    let written_at = "2026-11-24T14:08:11.532Z";
    let data = json!({"dot": dot, "node": 0, "written_at": written_at, "trace_id": null, "entries": entries});
    text("change", id, &data)
}

fn told(event: &Event) -> String {
    match event {
        Event::Start { cursor, .. } => format!("start {cursor}"),
        Event::Change(change) => format!("{} {}", change.dot, change.cursor),
        Event::Reset => "reset".to_owned(),
    }
}

impl World {
    /// Runs the watch until `actions` is used up. Returns the events, and the error if there was one.
    fn follow(&mut self, watch: &mut Watching<()>, actions: Vec<Action>) -> (Vec<String>, Option<Error>) {
        let script = Script::new(self, actions);
        let mut events = Vec::new();
        loop {
            match watch.next(&script).now_or_never() {
                Some(Ok(event)) => events.push(told(&event)),
                end => return (events, end.and_then(Result::err)),
            }
        }
    }

    fn watch(&self) -> Watching<()> {
        Watching::new(self.settings.clone(), WatchedKeys::Prefix("p/".to_owned()))
    }
}

fn urls(world: &World) -> Vec<&str> {
    world.requests.iter().map(|request| request.url.as_str()).collect()
}

#[test]
fn watch_resumes_after_its_last_event() {
    let mut world = World::new();
    let mut watch = world.watch();
    let actions = vec![
        Opens,
        start("1-x"),
        change("2-x", "d2"),
        Ends,
        Answers(no_connection()),
        Opens,
        start("2-x"),
        text("cursor", "5-x", &json!({})),
        text("closed", "", &json!({"reason": "stopping"})),
        Opens,
        start("5-x"),
        change("6-x", "d6"),
    ];
    let (events, error) = world.follow(&mut watch, actions);
    assert!(error.is_none());
    assert_eq!(events, ["start 1-x@http://a", "d2 2-x@http://a", "d6 6-x@http://a"]);
    assert_eq!(watch.state.lock().cursor().as_deref(), Some("6-x@http://a"));
    let watch = format!("{A}/watch?prefix=p%2F");
    let wanted = ["", "&after=2-x", "&after=2-x", "&after=5-x"].map(|after| format!("{watch}{after}"));
    assert_eq!(urls(&world), wanted);
    assert_eq!(world.when(), [(A, 0), (A, 50), (A, 150), (A, 200)]);
}

#[test]
fn watch_fails_over_after_half_its_timeout() {
    let mut world = World::new();
    let mut watch = world.watch();
    let mut actions = vec![Opens, start("1-x"), Ends];
    // Pauses of 0.05, 0.1, … 1.6 seconds; the next one ends at half of the timeout.
    actions.extend((0..6).map(|_| Answers(no_connection())));
    actions.extend([Opens, start("8-y"), change("9-y", "d9")]);
    let (events, error) = world.follow(&mut watch, actions);
    assert!(error.is_none(), "{error:?}");
    assert_eq!(events, ["start 1-x@http://a", "reset", "start 8-y@http://b", "d9 9-y@http://b"]);
    assert_eq!(urls(&world).last(), Some(&"http://b/watch?prefix=p%2F"));
    assert_eq!(world.when().last(), Some(&(B, 5000)));
}

#[test]
fn watch_restarts_after_gone_cursor_or_reset() {
    let mut world = World::new();
    let mut watch = world.watch();
    watch.state.lock().resume_after("7-x@http://b");
    let gone = no("cursor-gone", 410);
    let actions = vec![Answers(gone), Opens, start("1-y"), text("reset", "", &json!({})), Opens, start("4-y")];
    let (events, _) = world.follow(&mut watch, actions);
    assert_eq!(events, ["reset", "start 1-y@http://b", "reset", "start 4-y@http://b"]);
    let watch = format!("{B}/watch?prefix=p%2F");
    assert_eq!(urls(&world), [format!("{watch}&after=7-x"), watch.clone(), watch]);
}

#[test]
fn cursor_of_unknown_node_resets_the_watch() {
    let mut world = World::new();
    let mut watch = world.watch();
    watch.state.lock().resume_after("7-x@http://elsewhere");
    let (events, _) = world.follow(&mut watch, vec![Opens, start("1-y")]);
    assert_eq!(events, ["reset", "start 1-y@http://a"]);
    assert_eq!(urls(&world), [format!("{A}/watch?prefix=p%2F")]);
}

#[test]
fn watch_from_log_start_yields_start_event() {
    let mut world = World::new();
    let mut watch = world.watch();
    watch.state.lock().resume_after("0");
    let (events, _) = world.follow(&mut watch, vec![Opens, start("0-x"), change("1-x", "d1")]);
    assert_eq!(events, ["start 0-x@http://a", "d1 1-x@http://a"]);
    assert_eq!(urls(&world), [format!("{A}/watch?prefix=p%2F&after=0")]);
}

#[test]
fn watch_reports_unreachable_and_can_resume() {
    let mut world = World::new();
    let mut watch = world.watch();
    world.follow(&mut watch, vec![Opens, start("1-x")]);
    let mut actions = vec![Ends];
    actions.extend((0..1000).map(|_| Answers(no_connection())));
    let (_, error) = world.follow(&mut watch, actions);
    assert!(matches!(error, Some(Error::Unreachable { .. })), "{error:?}");
    let (events, _) = world.follow(&mut watch, vec![Opens, start("1-x"), change("2-x", "d2")]);
    assert_eq!(events, ["d2 2-x@http://a"]);
    assert_eq!(urls(&world).last(), Some(&"http://a/watch?prefix=p%2F&after=1-x"));
}

#[test]
fn watch_fails_on_refusal_and_skips_busy_node() {
    let mut world = World::new();
    let mut watch = world.watch();
    let (_, error) = world.follow(&mut watch, vec![Answers(no("bad-cursor", 400))]);
    assert_eq!(error.unwrap().kind(), Some(ProblemKind::BadRequest));
    let actions = vec![Answers(no_until("overloaded", 503, "1")), Opens, start("1-y")];
    assert_eq!(world.follow(&mut watch, actions).0, ["start 1-y@http://b"]);
}
