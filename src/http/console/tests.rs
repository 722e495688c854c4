#![allow(clippy::unwrap_used)]

use std::fs;
use std::path::Path;

use axum::body::{Body, to_bytes};
use axum::http::Request;
use tower::ServiceExt;

use super::*;

/// The size limit for all files together, so that the page loads quickly over a slow connection.
const MAX_BYTES: usize = 200 << 10;

async fn get(path: &str, headers: &[(&str, &str)]) -> Response {
    request("GET", path, headers).await
}

async fn request(method: &str, path: &str, headers: &[(&str, &str)]) -> Response {
    let mut request = Request::builder().method(method).uri(path);
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    router().oneshot(request.body(Body::empty()).unwrap()).await.unwrap()
}

async fn body(response: Response) -> Vec<u8> {
    to_bytes(response.into_body(), MAX_BYTES).await.unwrap().to_vec()
}

#[tokio::test]
async fn every_file_is_served_and_revalidated_by_its_etag() {
    for asset in ASSETS {
        let first = get(asset.path, &[]).await;
        assert_eq!(first.status(), StatusCode::OK, "{}", asset.path);
        assert_eq!(first.headers()[CONTENT_TYPE], asset.content_type);
        let tag = first.headers()[ETAG].to_str().unwrap().to_owned();
        assert!(tag.starts_with('"') && tag.ends_with('"') && tag.len() == 34, "{tag}");
        assert_eq!(body(first).await, asset.bytes);

        for known in [tag.clone(), format!("\"other\", W/{tag}"), "*".to_owned()] {
            let again = get(asset.path, &[("if-none-match", &known)]).await;
            assert_eq!((again.status(), again.headers()[ETAG].to_str().unwrap()), (StatusCode::NOT_MODIFIED, &*tag));
            assert_eq!(body(again).await, b"");
        }
        let changed = get(asset.path, &[("if-none-match", "\"0123\"")]).await;
        assert_eq!(changed.status(), StatusCode::OK);

        let head = request("HEAD", asset.path, &[]).await;
        assert_eq!((head.status(), head.headers()[ETAG].to_str().unwrap()), (StatusCode::OK, &*tag));
        assert_eq!(body(head).await, b"");
    }
}

#[tokio::test]
async fn every_answer_carries_the_policy() {
    for headers in [&[][..], &[("if-none-match", "*")]] {
        let response = get("/", headers).await;
        let policy = response.headers()[CONTENT_SECURITY_POLICY].to_str().unwrap();
        assert!(policy.starts_with("default-src 'self'; ") && !policy.contains("unsafe"), "{policy}");
        assert_eq!(response.headers()[X_CONTENT_TYPE_OPTIONS], "nosniff");
        assert_eq!(response.headers()[REFERRER_POLICY], "no-referrer");
        assert_eq!(response.headers()[CACHE_CONTROL], "no-cache");
    }
}

#[tokio::test]
async fn assets_allow_only_get_and_head() {
    let response = request("PUT", "/console/main.js", &[]).await;
    assert_eq!(response.status(), StatusCode::METHOD_NOT_ALLOWED);
    assert_eq!(response.headers()[ALLOW], "GET,HEAD");
    let problem: serde_json::Value = serde_json::from_slice(&body(response).await).unwrap();
    assert_eq!(problem["type"], "/problems/method-not-allowed");
}

#[test]
fn assets_are_listed_small_and_self_contained() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("console/assets");
    let files = fs::read_dir(directory).unwrap().count();
    assert_eq!(files, ASSETS.len(), "a file in assets/ is not in the list");
    let bytes: usize = ASSETS.iter().map(|asset| asset.bytes.len()).sum();
    assert!(bytes <= MAX_BYTES, "{bytes} bytes");
    for asset in ASSETS {
        let text = std::str::from_utf8(asset.bytes).unwrap();
        // Paths must be relative, because a proxy may add a prefix.
        assert!(!text.contains("\"/console/"), "{}", asset.path);
        let named = ["\"./", "\"console/"].into_iter().flat_map(|start| text.split(start).skip(1));
        for piece in named {
            let path = format!("/console/{}", piece.split('"').next().unwrap());
            assert!(ASSETS.iter().any(|asset| asset.path == path), "{} names {path}", asset.path);
        }
    }
}

/// The Content-Security-Policy forbids these constructs. This test finds them without a browser.
#[test]
fn text_never_becomes_markup_and_nothing_comes_from_elsewhere() {
    const MARKUP: [&str; 7] = [
        "innerHTML",
        "outerHTML",
        "insertAdjacentHTML",
        "document.write",
        "eval(",
        "DOMParser",
        "setAttribute(\"style\"",
    ];
    for asset in ASSETS {
        let text = std::str::from_utf8(asset.bytes).unwrap();
        for word in MARKUP {
            assert!(!text.contains(word), "{} has {word}", asset.path);
        }
        let elsewhere =
            text.match_indices("://").filter(|(at, _)| !text[..*at].ends_with(r"\:") && !is_namespace(text, *at));
        assert_eq!(elsewhere.count(), 0, "{} names another host", asset.path);
    }
    let page = std::str::from_utf8(ASSETS[0].bytes).unwrap();
    assert!(!page.contains(" style=") && !page.contains(" onclick=") && !page.contains("<script>"));
}

/// Whether this is the SVG namespace, which looks like a URL but is never fetched.
fn is_namespace(text: &str, at: usize) -> bool {
    text[at..].starts_with("://www.w3.org/2000/svg")
}
