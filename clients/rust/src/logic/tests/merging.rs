//! How sessions read and merge siblings.

use super::*;
use crate::logic::operations::Key;

fn joined(siblings: &Siblings) -> Result<Option<String>, Error> {
    Ok(Some(siblings.values().collect::<Vec<_>>().join("+")))
}

fn update(world: &mut World, answers: Vec<Outcome>) -> Result<Written, Error> {
    world.run(&mut new_session(), None, answers, async |it| it.update("k", &WriteOptions::new(), joined).await)
}

#[test]
fn an_update_merges_again_when_siblings_came_in_between() {
    let mut world = World::new();
    let too_many = no("too-many-siblings", 409);
    let written = update(&mut world, vec![found(&["a", "b"]), too_many, found(&["a", "b", "c"]), done()]).unwrap();
    assert_eq!(written.value(), Some("a+b+c"));
    let writes = [&world.requests[1], &world.requests[3]];
    assert_eq!(writes.map(|request| header(request, "causal-context").unwrap()), ["seen-2", "seen-3"]);
    assert_ne!(header(writes[0], "idempotency-key"), header(writes[1], "idempotency-key"));
    for read in [&world.requests[0], &world.requests[2]] {
        assert_eq!(str::from_utf8(&read.body).unwrap(), r#"{"keys":["k"]}"#);
    }
}

#[test]
fn a_merge_that_fails_writes_nothing() {
    let mut world = World::new();
    let merge = |_: &Siblings| Err::<Option<String>, _>(std::io::Error::other("no cart").into());
    let options = WriteOptions::new();
    let merged: Result<_, Box<dyn std::error::Error>> =
        world.run(&mut new_session(), None, [found(&["a", "b"])], async |it| it.update("k", &options, merge).await);
    assert_eq!(merged.unwrap_err().to_string(), "no cart");
    assert_eq!(world.requests.len(), 1);
}

#[test]
fn resolve_writes_only_on_conflict() {
    let resolve = |answers: Vec<Outcome>| {
        World::new().run(&mut new_session(), None, answers, async |it| it.resolve("k", joined).await).unwrap()
    };
    assert_eq!(resolve(vec![found(&["a"])]).as_deref(), Some("a"));
    assert_eq!(resolve(vec![found(&["a", "b"]), done()]).as_deref(), Some("a+b"));
}

#[test]
fn truncated_siblings_are_not_merged() {
    let mut world = World::new();
    let body = r#"{"keys":[{"key":"k","siblings":[],"left_out":2}],"context":"c"}"#;
    let error = update(&mut world, vec![Ok(answer(200, &[("causal-context", "c")], body))]).unwrap_err();
    assert!(matches!(error, Error::SiblingsLeftOut { left_out: 2, .. }), "{error}");
}

#[test]
fn omitted_keys_are_requested_again() {
    let mut world = World::new();
    let keys = ["a", "b", "a", "c"].map(str::to_owned);
    let answers = ["a", "b", "c"].map(|key| {
        let body = json!({"keys": [{"key": key, "siblings": []}], "context": "c"}).to_string();
        Ok(answer(200, &[("causal-context", "c")], &body))
    });
    let found = world.run(&mut new_session(), None, answers, async |it| it.read(keys.into()).await).unwrap();
    assert_eq!(found.keys().collect::<Vec<_>>(), ["a", "b", "c"]);
    let asked: Vec<_> = world.requests.iter().map(|request| str::from_utf8(&request.body).unwrap()).collect();
    assert_eq!(asked, [r#"{"keys":["a","b","c"]}"#, r#"{"keys":["b","c"]}"#, r#"{"keys":["c"]}"#]);
}

#[test]
fn list_queries_are_form_encoded() {
    let mut world = World::new();
    let body = r#"{"keys":[{"key":"a b&/1","siblings":1}],"context":"c","next":null}"#;
    let answers = [Ok(answer(200, &[("causal-context", "c")], body))];
    let after = Some("ä+".to_owned());
    let page =
        world.run(&mut new_session(), None, answers, async |it| it.page::<Key>("/keys", 1000, "a b&", after).await);
    let page = page.unwrap();
    assert_eq!((page.keys[0].key.as_str(), page.next), ("a b&/1", None));
    assert_eq!(world.requests[0].url, format!("{A}/keys?prefix=a+b%26&after=%C3%A4%2B&limit=1000"));
}

#[test]
fn answer_from_a_non_node_is_an_error() {
    let mut world = World::new();
    for bad in [answer(200, &[], "{}"), answer(200, &[("causal-context", "c")], "<html>")] {
        let error = world.write(&mut new_session(), vec![Ok(bad)]).unwrap_err();
        assert!(matches!(error, Error::BadAnswer(_)), "{error}");
    }
}
