//! Retries: which node is asked, and when.

use std::iter::{once, repeat};

use super::*;

#[test]
fn unreachable_node_is_skipped_and_avoided() {
    let mut world = World::new();
    let mut session = new_session();
    world.write(&mut session, vec![no_connection(), no_connection(), done()]).unwrap();
    assert_eq!(world.when(), [(A, 0), (B, 0), (C, 0)]);
    // A session stays with the node that answered. A new one does not begin with an unavailable node.
    world.write(&mut session, vec![done()]).unwrap();
    world.write(&mut new_session(), vec![done()]).unwrap();
    assert_eq!(world.who()[3..], [C, C]);
    world.now += Duration::from_secs(60);
    world.write(&mut new_session(), vec![done()]).unwrap();
    world.write(&mut session, vec![done()]).unwrap();
    assert_eq!(world.who()[5..], [A, C]);
}

#[test]
fn retries_reuse_idempotency_key_and_context() {
    let mut world = World::new();
    let mut session = seen("before");
    world.write(&mut session, vec![no_connection(), done()]).unwrap();
    world.write(&mut session, vec![done()]).unwrap();
    let keys: Vec<_> = world.requests.iter().map(|request| header(request, "idempotency-key").unwrap()).collect();
    assert_eq!(keys[0], keys[1]);
    assert_ne!(keys[1], keys[2]);
    assert_eq!(world.headers("causal-context"), [Some("before"), Some("before"), Some("after")]);
}

#[test]
fn uncertain_write_is_retried_on_one_node_only() {
    let unknown = [
        lost(),
        no("outcome-unknown", 500),
        no("internal", 500),
        no("stopping", 503),
        Ok(answer(502, &[], "")),
        Ok(answer(503, &[], "")),
    ];
    for unknown in unknown {
        let mut world = World::new();
        let answers = vec![unknown, no_connection(), no("overloaded", 503), lost(), done()];
        world.write(&mut new_session(), answers).unwrap();
        assert_eq!(world.who(), [A; 5]);
        assert_eq!(world.headers("idempotency-key"), [header(&world.requests[0], "idempotency-key"); 5]);
    }
}

#[test]
fn unresolved_write_reports_unknown_outcome() {
    let mut world = World::new();
    let answers = once(lost()).chain(repeat(no_connection()));
    let unknown = world.write_with(&mut new_session(), WriteOptions::new(), Some(5), answers);
    let Err(Error::OutcomeUnknown(unknown)) = unknown else { panic!("{unknown:?}") };
    assert_eq!((unknown.node.as_str(), unknown.reason.as_str()), (A, "refused"));
    assert_eq!(unknown.values, Values::new().set("k", "v"));
    assert_eq!(Some(unknown.idempotency_key.as_str()), header(&world.requests[0], "idempotency-key"));
    assert!(world.who().iter().all(|node| *node == A));
    let took = world.now - world.began;
    assert!(took > Duration::from_secs(3) && took <= Duration::from_secs(5), "{took:?}");
    // The caller can send it to another node.
    let options = WriteOptions::new().idempotency_key(&unknown.idempotency_key);
    world.write_with(&mut new_session(), options, None, [done()]).unwrap();
    assert_eq!(world.who().last(), Some(&B));
}

#[test]
fn later_refusal_leaves_outcome_unknown() {
    let mut world = World::new();
    let unknown = world.write(&mut new_session(), vec![lost(), no("token", 401)]);
    let Err(Error::OutcomeUnknown(unknown)) = unknown else { panic!("{unknown:?}") };
    assert_eq!(unknown.refusal.unwrap().kind(), ProblemKind::NotAllowed);
}

#[test]
fn failed_read_is_retried_on_another_node() {
    let mut world = World::new();
    for failed in [lost(), no("internal", 500), no("storage-unreadable", 500), Ok(answer(503, &[], ""))] {
        assert_eq!(world.read(&mut new_session(), vec![failed, found(&[])]).unwrap().value(), None);
        world.now += Duration::from_secs(100);
    }
    assert_eq!(world.who(), [A, B].repeat(4));
}

#[test]
fn draining_node_still_gets_reads() {
    let mut world = World::new();
    world.write(&mut new_session(), vec![no_until("draining", 503, "1"), done()]).unwrap();
    world.read(&mut new_session(), vec![found(&[])]).unwrap();
    world.write(&mut new_session(), vec![done()]).unwrap();
    assert_eq!(world.who(), [A, B, A, B]);
}

#[test]
fn retry_after_is_heeded_and_pauses_grow() {
    let mut world = World::of(&[A]);
    let answers = vec![no_until("overloaded", 503, "2"), no_connection(), no_connection(), no_connection(), done()];
    world.write(&mut new_session(), answers).unwrap();
    assert_eq!(world.when(), [(A, 0), (A, 2000), (A, 2100), (A, 2300), (A, 2700)]);
}

#[test]
fn all_nodes_are_tried_before_backoff() {
    let mut world = World::new();
    let busy = || no_until("overloaded", 503, "1");
    world.write(&mut new_session(), vec![busy(), busy(), busy(), done()]).unwrap();
    assert_eq!(world.when(), [(A, 0), (B, 0), (C, 0), (A, 1000)]);
}

#[test]
fn retries_stop_at_the_deadline() {
    let mut world = World::new();
    let unreachable = world.write_with(&mut new_session(), WriteOptions::new(), None, repeat(no_connection()));
    let Err(Error::Unreachable { reasons }) = unreachable else { panic!("{unreachable:?}") };
    assert_eq!(reasons, [A, B, C].map(|node| (node.to_owned(), "refused".to_owned())).into());
    let took = world.now - world.began;
    assert!(took > Duration::from_secs(7) && took <= Duration::from_secs(10), "{took:?}");
    for seconds in ["10", "99999999999999999999999"] {
        let mut world = World::of(&[A]);
        let error = world.write(&mut new_session(), vec![no_until("insufficient-storage", 507, seconds)]).unwrap_err();
        assert_eq!((error.kind(), world.now), (Some(ProblemKind::Unavailable), world.began));
    }
}

#[test]
fn a_refusal_is_final() {
    let mut world = World::new();
    let members = json!({"limit": 5, "detail": "it is", "key": "k", "title": "Too long"});
    let error = world.write(&mut new_session(), vec![no_with("value-too-long", 413, members)]).unwrap_err();
    assert_eq!(error.to_string(), "Too long: it is (/problems/value-too-long, 413 of http://a)");
    let problem = error.problem().unwrap();
    assert_eq!((problem.kind(), problem.limit(), problem.node.as_str()), (ProblemKind::TooLarge, Some(5), A));
    let bare = world.write(&mut new_session(), vec![Ok(answer(431, &[], ""))]).unwrap_err();
    let bare = bare.problem().unwrap();
    assert_eq!((bare.problem_type.as_str(), bare.title.as_str()), ("about:blank", "HTTP status 431"));
}

#[test]
fn unreached_context_fails_over_unless_lost() {
    let mut world = World::new();
    let mut session = seen("before");
    world.write(&mut session, vec![lacks(true), done()]).unwrap();
    assert_eq!((world.who(), session.home), (vec![A, B], Some(1)));
    // Lacking the context does not make a node unavailable.
    world.write(&mut new_session(), vec![done()]).unwrap();
    assert_eq!(world.who().last(), Some(&A));
    let error = world.write(&mut session, vec![lacks(false)]).unwrap_err();
    assert_eq!(error.kind(), Some(ProblemKind::ContextNotReached));
    let lacking = error.problem().unwrap().lacking();
    assert_eq!((lacking[0].origin.as_str(), lacking[0].obtainable), ("0.1", false));
}

#[test]
fn server_wait_fits_within_the_timeout() {
    let seconds = Duration::from_secs_f64;
    let wait = |wait| WriteOptions::new().wait(seconds(wait));
    let asked = |session: &SessionState, options: WriteOptions, timeout| {
        let mut world = World::new();
        world.write_with(&mut session.clone(), options, timeout, [done()]).unwrap();
        let request = &world.requests[0];
        (header(request, "prefer").map(str::to_owned), request.answer_within.as_secs_f64(), request.url.clone())
    };
    let told = |prefer: &str, within, path: &str| (Some(prefer.to_owned()), within, format!("{A}{path}"));
    let (new, old) = (new_session(), seen("before"));
    let all = asked(&new, wait(60.0).acks(crate::Acks::All), None);
    assert_eq!(all, told("wait=9.000", 10.0, "/set?acks=all"));
    let two = asked(&new, wait(5.0).acks(crate::Acks::Nodes(2)), Some(2));
    assert_eq!(two, told("wait=1.500", 2.0, "/set?acks=2"));
    assert_eq!(asked(&new, WriteOptions::new(), None), (None, 3.0, format!("{A}/set")));
    assert_eq!(asked(&old, wait(0.5), None), told("wait=0.500", 3.0, "/set"));
    let held = asked(&old, wait(4.0).replaces(crate::Replaces::Held), None);
    assert_eq!(held, told("wait=4.000", 5.0, "/set?replaces=held"));
}

#[test]
fn request_has_token_and_user_agent() {
    let mut world = World::new();
    Arc::get_mut(&mut world.settings).unwrap().token = Some("secret".to_owned());
    world.write(&mut new_session(), vec![done()]).unwrap();
    let request = &world.requests[0];
    assert_eq!(header(request, "authorization"), Some("Bearer secret"));
    assert_eq!(header(request, "user-agent"), Some(concat!("causeway-client/", env!("CARGO_PKG_VERSION"))));
    assert_eq!(header(request, "content-type"), Some("application/json"));
    assert_eq!((request.method, str::from_utf8(&request.body).unwrap()), ("PATCH", r#"{"values":{"k":"v"}}"#));
}

#[test]
fn invalid_settings_are_refused() {
    for urls in [&[][..], &["localhost:8000"], &["ftp://a"], &["http://"], &["http://a?b"]] {
        assert!(matches!(Nodes::new(urls), Err(Error::Unusable(_))), "{urls:?}");
    }
    let nodes = Nodes::new(["http://a/", "http://a", "https://b/x/"]).unwrap();
    assert_eq!(nodes.urls(), ["http://a", "https://b/x"]);
    let client = || crate::Client::builder([A]);
    for timeout in [0, 301] {
        assert!(matches!(client().timeout(Duration::from_secs(timeout)).build(), Err(Error::Unusable(_))));
    }
    assert!(matches!(client().connect_timeout(Duration::ZERO).build(), Err(Error::Unusable(_))));
    assert!(matches!(client().token("a\nb").build(), Err(Error::Unusable(_))));
    assert_eq!(crate::Client::new(["https://a"]).is_ok(), cfg!(feature = "rustls"));
    #[cfg(feature = "rustls")]
    assert!(matches!(client().root_certificates("nothing").build(), Err(Error::Unusable(_))));
    let mut world = World::new();
    assert!(matches!(world.write(&mut seen("a\r\nb"), vec![]), Err(Error::Unusable(_))));
}

#[test]
fn a_write_that_an_older_member_prevents_is_not_retried() {
    let refusal = no_with("not-supported-yet", 409, json!({"node": 2}));
    let error = World::new().write(&mut new_session(), vec![refusal]).unwrap_err();
    assert_eq!(error.kind(), Some(ProblemKind::NotSupportedYet));
}

#[test]
fn text_write_sends_no_unused_fields() {
    let values = Values::new().set("a", "1").set_bytes("b", "2").add("c", 1).delete("c");
    assert_eq!(values.body(), json!({"values": {"a": "1", "b": "2", "c": null}}));
    assert_eq!(json!(values), values.body()["values"]);
}
