//! `GET /openapi.json` describes exactly the existing routes.

use reqwest::Method;

use crate::local::{Cluster, Node, Setup, checked, document};

#[tokio::test]
async fn paths_allow_exactly_the_documented_methods() {
    let node = Node::alone(Setup::default()).await;
    for (path, mut methods) in document().await.paths() {
        let path = path.replace(['{', '}'], "");
        let reply = node.request(Method::from_bytes(b"BREW").unwrap(), &path).send().await.unwrap();
        assert_eq!(reply.status(), 405, "{path}");
        let mut allowed: Vec<_> = reply.headers()["allow"].to_str().unwrap().split(',').map(str::to_owned).collect();
        allowed.sort();
        // The document omits `HEAD`, which every `GET` route supports.
        if methods.contains(&"GET".to_owned()) {
            methods.push("HEAD".to_owned());
        }
        // The document also omits `OPTIONS`, which HAProxy sends as a health check, and which no generated client needs.
        if path == "/livez" || path.starts_with("/readyz") {
            methods.push("OPTIONS".to_owned());
        }
        methods.sort();
        assert_eq!(allowed, methods, "{path}");
    }
}

#[tokio::test]
async fn head_matches_the_documented_get() {
    let node = Node::alone(Setup::default()).await;
    for (_, path, query) in document().await.calls().into_iter().filter(|(method, ..)| method == "GET") {
        assert_eq!(checked(node.request(Method::HEAD, &format!("{path}?{query}"))).await.body, "", "{path}");
    }
}

#[tokio::test]
async fn document_is_revalidated_by_etag() {
    let node = Node::alone(Setup::default()).await;
    let reply = node.get("/openapi.json").await;
    assert_eq!((reply.status, reply.header("content-type")), (200, Some("application/json")));
    assert_eq!(reply.header("cache-control"), Some("no-store"));
    assert_eq!(reply.json()["openapi"], "3.1.0");
    let again = node.get_with("/openapi.json", &[("If-None-Match", reply.header("etag").unwrap())]).await;
    assert_eq!((again.status, &*again.body), (304, ""));
    assert_eq!(again.header("etag"), reply.header("etag"));
    assert_eq!(node.get("/openapi.json?pretty=1").await.problem(), "unknown-parameter");
}

/// Errors that many calls share must be documented for exactly those calls that can return them.
#[tokio::test]
async fn query_and_session_errors_match_the_document() {
    let node = Node::alone(Setup::default()).await;
    let document = document().await;
    for (method, path, query) in document.calls() {
        let name = document.parameter(&method, &path).unwrap_or("none");
        for (kind, query, header) in [
            ("bad-query", format!("{query}a=%zz"), ("accept", "*/*")),
            ("unknown-parameter", format!("{query}colour=red"), ("accept", "*/*")),
            ("duplicate-parameter", format!("{name}=1&{name}=1"), ("accept", "*/*")),
            ("bad-context", query.clone(), ("causal-context", "nonsense")),
        ] {
            let request = node.request(method.parse().unwrap(), &format!("{path}?{query}"));
            let reply = request.header(header.0, header.1).send().await.unwrap();
            // Read the body only of a refusal: other answers may never end.
            let refused = reply.status() == 400 && reply.text().await.unwrap().contains(&format!("/problems/{kind}\""));
            assert_eq!(refused, document.refuses(&method, &path, kind), "{method} {path}?{query}: {kind}");
        }
    }
}

/// Uses a cluster, so that the answers contain peers. The client checks each answer against the document.
#[tokio::test(flavor = "multi_thread")]
async fn peer_fields_match_the_document() {
    let cluster = Cluster::of(3).await;
    for path in ["/status", "/cluster", "/fingerprint"] {
        let reply = cluster.nodes[0].get(path).await;
        assert_eq!(reply.status, 200, "{path}: {}", reply.body);
    }
}
