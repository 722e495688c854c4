//! The causal context of a session over several calls.

use super::*;

#[test]
fn call_fails_after_all_reachable_nodes_waited() {
    let silent = || Err(Failure { sent: true, silent: true, reason: "no response in time".to_owned(), cause: None });
    for away in [no_connection, silent] {
        let mut world = World::new();
        // Even a node that was unavailable for long is asked: it may have the context.
        for _ in 0..10 {
            world.settings.nodes.failed(0, world.now, Duration::ZERO, false);
        }
        let error = world.read(&mut seen("before"), vec![lacks(true), lacks(true), away()]).unwrap_err();
        assert_eq!(error.kind(), Some(ProblemKind::ContextNotReached));
        world.now += Duration::from_secs(60);
        let error = world.read(&mut seen("before"), vec![away(), lacks(true), lacks(true)]).unwrap_err();
        assert_eq!(error.kind(), Some(ProblemKind::ContextNotReached));
        assert_eq!(world.who(), [B, C, A, A, B, C]);
    }
    let mut world = World::new();
    let error = world.write(&mut seen("before"), vec![no_connection(), lacks(true), lacks(true)]).unwrap_err();
    assert_eq!(error.kind(), Some(ProblemKind::ContextNotReached));
}

#[test]
fn busy_node_is_retried_when_others_lack_the_context() {
    let mut world = World::new();
    let busy = no_until("overloaded", 503, "1");
    world.write(&mut seen("before"), vec![lacks(true), busy, lacks(true), done()]).unwrap();
    assert_eq!(world.when(), [(A, 0), (B, 0), (C, 0), (B, 1000)]);
    // A node whose answer was lost is asked again, too.
    world.read(&mut seen("before"), vec![lacks(true), lacks(true), lost(), found(&["v"])]).unwrap();
    assert_eq!(world.who()[4..], [A, B, C, C]);
    // A write that may have been made is retried at its node, even if this lacks the context.
    world.write(&mut seen("before"), vec![lost(), lacks(true), done()]).unwrap();
    assert_eq!(world.who()[8..], [A; 3]);
}

#[test]
fn zero_wait_is_sent_to_nodes() {
    let mut world = World::new();
    Arc::get_mut(&mut world.settings).unwrap().wait = Duration::ZERO;
    world.read(&mut seen("before"), vec![found(&["v"])]).unwrap();
    let wait = WriteOptions::new().wait(Duration::ZERO);
    let update = async |it: &mut Operation<'_, Script<'_>>| it.update("k", &wait, |_| Ok::<_, Error>(None)).await;
    world.run(&mut seen("before"), None, [found(&["v"]), done()], update).unwrap();
    assert_eq!(world.headers("prefer"), [Some("wait=0.000"); 3]);
}

#[test]
fn deferred_context_is_restored_once_reached() {
    let mut world = World::new();
    let mut session = seen("first");
    session.defer();
    session.defer();
    // The node that answers is also asked with the deferred context.
    world.read(&mut session, vec![found(&["old"]), lacks(true)]).unwrap();
    assert_eq!((world.headers("causal-context"), world.who()), (vec![None, Some("first")], vec![A, A]));
    assert_eq!(header(&world.requests[1], "prefer"), Some("wait=0.000"));
    world.write(&mut session, vec![done()]).unwrap();
    assert_eq!(world.headers("causal-context")[2..], [Some("seen-1")]);
    // The text of the context includes the deferred one.
    let mut later = seen(session.context.as_deref().unwrap());
    let answers = vec![no_connection(), found(&["old"]), found(&["new", "old"])];
    assert_eq!(world.read(&mut later, answers).unwrap().value(), Some("new"));
    assert_eq!(world.headers("causal-context")[3..], [Some("after"), Some("after"), Some("first")]);
    assert_eq!((&world.who()[3..], later.context.as_deref()), (&[A, B, B][..], Some("seen-2")));
    // A deferred context that no node has any more is dropped.
    later.defer();
    world.read(&mut later, vec![found(&["v"]), lacks(false)]).unwrap();
    assert_eq!(later.context.as_deref(), Some("seen-1"));
}

#[test]
fn altered_context_is_refused_locally() {
    let mut world = World::new();
    for altered in ["AQABAJx\u{e9}", "AQAB\nAJx3", "\0"] {
        for context in [altered.to_owned(), format!("AQAB.{altered}")] {
            let error = world.read(&mut seen(&context), vec![]).unwrap_err();
            assert!(matches!(error, Error::Unusable(_)), "{error}");
        }
    }
    let error = world.read(&mut seen("AQAB.altered"), vec![found(&["v"]), no("bad-context", 400)]);
    assert_eq!(error.unwrap_err().kind(), Some(ProblemKind::BadRequest));
}
