#![allow(clippy::unwrap_used)]

use std::collections::BTreeSet;

use super::*;
use crate::common::problem::Kind;
use crate::common::routes::{PATHS, RequiredScope, needs};

fn document() -> Value {
    let document = Document::new(&HttpOptions::default(), 3);
    serde_json::from_slice(&document.bytes).unwrap()
}

/// Every operation with its method and path.
fn operations(document: &Value) -> Vec<(String, &Value)> {
    let paths = document["paths"].as_object().unwrap().iter();
    let operations = paths.flat_map(|(path, item)| {
        item.as_object().unwrap().iter().map(move |(method, operation)| (format!("{method} {path}"), operation))
    });
    operations.collect()
}

/// Every object in a value, at any depth.
fn objects(value: &Value) -> Vec<&Value> {
    match value {
        Value::Object(members) => members.values().flat_map(objects).chain([value]).collect(),
        Value::Array(items) => items.iter().flat_map(objects).collect(),
        _ => Vec::new(),
    }
}

#[test]
fn document_lists_exactly_the_routes() {
    let document = document();
    let documented: BTreeSet<&str> = document["paths"].as_object().unwrap().keys().map(String::as_str).collect();
    assert_eq!(documented, BTreeSet::from_iter(PATHS.iter().copied()));
}

/// A route without a rule would accept any valid token.
#[test]
fn every_route_requires_a_scope() {
    for path in PATHS {
        assert!(!matches!(needs(&axum::http::Method::GET, path), RequiredScope::Token), "{path}");
    }
}

#[test]
fn schemas_are_defined_and_used() {
    let document = document();
    let named: BTreeSet<&str> = objects(&document).into_iter().filter_map(|object| object["$ref"].as_str()).collect();
    let schemas = document["components"]["schemas"].as_object().unwrap();
    for name in &named {
        assert!(document.pointer(name.trim_start_matches('#')).is_some(), "{name}");
    }
    // The router gives these answers, not an operation.
    let of_no_operation = ["NotFoundProblem", "MethodNotAllowedProblem"];
    for name in schemas.keys().filter(|name| !of_no_operation.contains(&name.as_str())) {
        assert!(named.contains(&*format!("#/components/schemas/{name}")), "{name} is not used");
    }
}

#[test]
fn operations_have_unique_ids_and_summaries() {
    let document = document();
    let mut ids = BTreeSet::new();
    for (name, operation) in operations(&document) {
        assert!(ids.insert(operation["operationId"].as_str().unwrap()), "{name}: its id is another's too");
        assert!(!operation["summary"].as_str().unwrap().is_empty(), "{name}");
        let tags = operation["tags"].as_array().unwrap();
        let known = document["tags"].as_array().unwrap();
        assert!(tags.iter().all(|tag| known.iter().any(|known| known["name"] == *tag)), "{name}: {tags:?}");
    }
    assert_eq!(document["info"]["version"], env!("CARGO_PKG_VERSION"));
    assert_eq!(document["info"]["license"]["identifier"], "MIT OR Apache-2.0");
}

#[test]
fn document_shows_the_configured_limits() {
    let mut options = HttpOptions::default();
    options.limits.page_keys = 7;
    let document: Value = serde_json::from_slice(&Document::new(&options, 5).bytes).unwrap();
    let schemas = &document["components"]["schemas"];
    assert_eq!(schemas["PageLimit"]["maximum"], 7);
    assert_eq!(schemas["Acks"]["pattern"], "^(1|2|3|4|5|majority|all)$");
}

/// Follows a `$ref`.
fn resolved<'a>(document: &'a Value, schema: &'a Value) -> &'a Value {
    let path = schema.get("$ref").and_then(Value::as_str);
    path.map_or(schema, |path| document.pointer(path.trim_start_matches('#')).unwrap())
}

#[test]
fn generated_clients_can_send_every_parameter() {
    let document = document();
    for (name, operation) in operations(&document) {
        for parameter in operation["parameters"].as_array().into_iter().flatten() {
            let schema = resolved(&document, &parameter["schema"]);
            assert!(schema.get("oneOf").is_none(), "{name}: '{}' has one of several types", parameter["name"]);
        }
    }
}

/// Generators name the parameters of the operation `read_many` together `ReadManyRequest`. Only the body of the same
/// operation may have that name, too.
#[test]
fn schema_names_do_not_clash_with_generated_names() {
    let document = document();
    let operations = operations(&document).into_iter();
    for (name, operation) in operations.filter(|(_, operation)| operation.get("parameters").is_some()) {
        let words = operation["operationId"].as_str().unwrap().split('_');
        let words = words.map(|word| word[..1].to_uppercase() + &word[1..]);
        let taken = words.collect::<String>() + "Request";
        let own = &operation["requestBody"]["content"]["application/json"]["schema"]["$ref"];
        let is_free = document["components"]["schemas"].get(&taken).is_none();
        assert!(is_free || *own == format!("#/components/schemas/{taken}"), "{name}: {taken}");
    }
}

#[test]
fn every_integer_has_64_bits() {
    for object in objects(&document()) {
        let kind = object.get("type").map(Value::to_string).unwrap_or_default();
        assert!(!kind.contains("\"integer\"") || object["format"] == "int64", "{object}");
    }
}

#[test]
fn text_is_the_first_content_type() {
    let document = Document::new(&HttpOptions::default(), 3);
    let text = str::from_utf8(&document.bytes).unwrap();
    let types = r#""content":{"text/plain; charset=utf-8":{"schema":{"type":"string"}},"application/json":"#;
    assert!(text.contains(types));
}

#[test]
fn each_problem_has_a_schema() {
    let document = document();
    let schemas = document["components"]["schemas"].as_object().unwrap().values();
    let types = BTreeSet::from_iter(schemas.filter_map(|schema| schema["properties"]["type"]["const"].as_str()));
    for kind in Kind::ALL {
        assert!(types.contains(kind.fields().1), "{kind:?}");
    }
}

#[test]
fn slot_of_a_wrong_shard_is_an_integer() {
    assert_eq!(document()["components"]["schemas"]["WrongShardProblem"]["properties"]["slot"]["type"], "integer");
}

#[test]
fn groups_may_say_that_the_node_catches_up() {
    let document = document();
    assert!(document["paths"]["/groups"]["get"]["responses"]["200"]["headers"]["Causeway-Catching-Up"].is_object());
}
