//! The console of a node that requires tokens.

use std::path::PathBuf;

use causeway_testkit::tokens::{Issued, issue, write};
use causeway_testkit::{Launch, Process, send, send_ok, until};
use serde_json::{Value, json};

use super::driver::{Browser, Key};

const ALL_SCOPES: &str = "read,write,status,admin";
/// The browser's own messages about refused requests.
const REFUSED: [&str; 2] = ["401 (Unauthorized)", "403 (Forbidden)"];
const IS_HIDDEN: &str = "return document.querySelector('#token').hidden";

/// A node that requires tokens, and a token with all scopes.
struct Locked {
    node: Process,
    root: Issued,
    path: PathBuf,
}

impl Locked {
    /// Starts the node with root's token and `others`.
    async fn start(others: &[&Issued]) -> Self {
        let launch = Launch::temporary();
        let path = launch.directory.join("tokens");
        let root = issue(&["root", "--scope", ALL_SCOPES]);
        write(&path, &[&[&root], others].concat());
        let node = launch.with_path("CAUSEWAY_TOKENS_FILE", &path).start_ready().await;
        Self { node, root, path }
    }

    /// Writes a key, and returns the write's dot.
    async fn set(&self, key: &str, value: &str) -> String {
        send_ok(self.node.api.patch("", &json!({ key: value })).bearer_auth(&self.root.token)).await.dot()
    }

    async fn read(&self, key: &str) -> String {
        let request = self.node.api.request(reqwest::Method::GET, &format!("/read?key={key}"));
        send(request.bearer_auth(&self.root.token)).await.unwrap().body
    }

    /// Writes root's token and `others` to the file, and waits until the node uses them.
    async fn exchange(&self, others: &[&Issued]) {
        let times = || self.node.times_logged("tokens of clients were reloaded");
        let before = times();
        write(&self.path, &[&[&self.root], others].concat());
        until(async || (times() > before).then_some(()), async || self.node.log()).await;
    }
}

/// Waits until the page asks for a token, and types one.
async fn give(browser: &Browser, token: &str) {
    browser.until("#token h2", "This node requires a token").await;
    browser.run("document.querySelector('#token-field').focus()", &[]).await;
    browser.keys(token).await;
    browser.press(Key::Enter).await;
}

async fn until_let_in(browser: &Browser) {
    let is_hidden = async || browser.run(IS_HIDDEN, &[]).await.as_bool()?.then_some(());
    until(is_hidden, async || browser.text().await).await;
}

/// Clicks the button, which reloads the page.
async fn forget(browser: &Browser) {
    browser.click("#forget", "Forget the token").await;
    browser.until("#token h2", "This node requires a token").await;
    assert_eq!(browser.run("return sessionStorage.length", &[]).await, 0);
}

/// The token is only in the tab's session storage.
async fn assert_token_only_in_session_storage(browser: &Browser, locked: &Locked, token: &str) {
    let kept = browser.run("return { ...sessionStorage }", &[]).await;
    assert_eq!(kept, json!({ "causeway-token": token }));
    let elsewhere = "return JSON.stringify([location.href, document.referrer, document.title, document.cookie, { ...localStorage }, \
                     history.state, document.documentElement.outerHTML, [...document.querySelectorAll('input, textarea')].map(({ value }) => value), \
                     performance.getEntries().map(({ name }) => name)])";
    let elsewhere = browser.run(elsewhere, &[]).await;
    let elsewhere = elsewhere.as_str().unwrap();
    assert!(elsewhere.contains("All is well") && !elsewhere.contains(token), "{elsewhere}");
    let requested = browser.requested().await;
    assert!(requested.iter().any(|url| url.ends_with("/cluster/events")), "{requested:?}");
    assert!(!requested.iter().any(|url| url.contains(token)), "{requested:?}");
    assert!(!locked.node.log().contains(token));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium"]
async fn token_is_requested_stored_per_tab_and_forgotten() {
    let browser = Browser::start().await;
    let locked = Locked::start(&[]).await;
    let token = &locked.root.token;
    browser.open(&locked.node, "/#/feed").await;
    browser.until("#token", "The views need these scopes:").await;
    browser.until("#liveness", "no token").await;
    let field = "const at = document.activeElement; return [at.id, at.type, at.autocomplete, at.labels[0].innerText]";
    assert_eq!(browser.run(field, &[]).await, json!(["token-field", "password", "off", "Token"]));
    browser.pictures("token").await;

    for (wrong, told) in [("causeway_wrong", "does not know that token"), ("two words", "has no spaces")] {
        give(&browser, wrong).await;
        browser.until("#token-problem", told).await;
        browser.run("document.querySelector('#token-field').value = ''", &[]).await;
    }
    assert_eq!(browser.run("return sessionStorage.length", &[]).await, 0, "only what is good is kept");

    give(&browser, token).await;
    until_let_in(&browser).await;
    assert_eq!(browser.run("return document.activeElement.tagName", &[]).await, "H1");
    browser.until("#verdict", "All is well. 1 node, no findings.").await;
    browser.until("#liveness", "live").await;
    browser.until(".view", "Nothing yet.").await;
    locked.set("parcel", "sent").await;
    browser.until(".feed li", "parcel = sent").await;
    browser.click("nav a", "Cluster").await;
    browser.until("[aria-labelledby=nodes-title] tbody td[data-label=Keys]", "1").await;
    locked.set("letter", "sent").await;
    browser.until("[aria-labelledby=nodes-title] tbody td[data-label=Keys]", "2").await;
    browser.pictures("token-used").await;
    assert_token_only_in_session_storage(&browser, &locked, token).await;

    browser.run("location.reload()", &[]).await;
    browser.until("#verdict", "All is well").await;
    assert_eq!(browser.run(IS_HIDDEN, &[]).await, true, "the tab has it");
    forget(&browser).await;
    assert!(!browser.text().await.contains("All is well"), "what was seen by it is gone");
    browser.assert_no_errors_but(&REFUSED).await;
    give(&browser, token).await;
    browser.until("#verdict", "All is well").await;
    browser.new_tab().await;
    browser.open(&locked.node, "/").await;
    browser.until("#token h2", "This node requires a token").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium"]
async fn missing_permission_is_shown_in_its_view() {
    let browser = Browser::start().await;
    let reader = issue(&["reader", "--scope", "read"]);
    let ops = issue(&["ops", "--scope", "status"]);
    let shop = issue(&["shop", "--scope", "read,write", "--prefix", "cart/"]);
    let locked = Locked::start(&[&reader, &ops, &shop]).await;
    locked.set("cart/1", "apples").await;
    let dot = locked.set("private", "diary").await;

    browser.open(&locked.node, "/#/keys?key=private").await;
    give(&browser, &reader.token).await;
    browser
        .until(
            "#verdict",
            "No cluster status. The token does not permit this request: the token 'reader' lacks the scope 'status'.",
        )
        .await;
    browser.until(".key-list", "cart/1").await;
    browser.until(".held", "diary").await;
    browser.click(".one button", "Save").await;
    browser.until(".one .problem", "the token 'reader' lacks the scope 'write'").await;
    browser.pictures("token-forbidden").await;
    locked.set("private", "letters").await;
    browser.until(".held", "letters").await;
    browser.click("nav a", "Feed").await;
    browser.until(".view", "in the feed").await;
    locked.set("cart/1", "pears").await;
    browser.until(".feed li", "cart/1 = pears").await;
    browser.run(&format!("location.hash = '#/write/{dot}'"), &[]).await;
    browser.until(".view", "It is on this node, the only one.").await;

    forget(&browser).await;
    give(&browser, &ops.token).await;
    browser.until("#verdict", "All is well").await;
    browser.until(".view .problem", "the token 'ops' lacks the scope 'read'").await;
    for view in ["Keys", "Conflicts", "Feed"] {
        browser.click("nav a", view).await;
        browser.until(".view h1", view).await;
        browser.until(".view .problem", "the token 'ops' lacks the scope 'read'").await;
    }

    forget(&browser).await;
    give(&browser, &shop.token).await;
    browser.until(".view .problem", "'shop' does not cover all keys with the prefix ''. Enter a prefix").await;
    browser.run("document.querySelector('#feed-prefix').value = 'cart/'; document.querySelector('#feed-prefix').form.requestSubmit()", &[]).await;
    browser.until(".view", "in the feed").await;
    browser.click("nav a", "Keys").await;
    browser.until(".view .problem", "'shop' does not cover all keys with the prefix ''").await;
    browser.run("location.hash = '#/keys?prefix=cart/&key=cart/1'", &[]).await;
    browser.until(".key-list", "cart/1").await;
    browser.until(".held", "pears").await;
    browser.type_value("plums").await;
    browser.click(".one button", "Save").await;
    browser.until("#announcement", "Saved cart/1").await;
    assert_eq!(locked.read("cart/1").await, "plums");
    browser.click("#announcement a.dot", "0.").await;
    browser.until(".view .problem", "the token 'shop' covers only some keys").await;
    browser.assert_no_errors_but(&REFUSED).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium"]
async fn token_is_rotated_without_a_reload() {
    let browser = Browser::start().await;
    let old = issue(&["desk", "--scope", ALL_SCOPES]);
    let next = issue(&["desk", "--scope", ALL_SCOPES]);
    let locked = Locked::start(&[&old]).await;
    locked.set("cart", "apples").await;
    browser.open(&locked.node, "/#/feed").await;
    give(&browser, &old.token).await;
    browser.until(".view", "in the feed").await;
    locked.set("cart", "pears").await;
    browser.until(".feed li", "cart = pears").await;
    browser.click(".feed a.key", "cart").await;
    browser.until(".held", "pears").await;
    browser.run("window.loaded = 'once'", &[]).await;
    browser.type_value("plums").await;

    locked.exchange(&[&next]).await;
    browser.click(".one button", "Save").await;
    browser.until("#token-problem", "This node no longer accepts your token.").await;
    browser.until("#liveness", "no token").await;
    browser.until("#verdict", "Last known: All is well.").await;
    assert_eq!(
        browser.run("return document.querySelector('#key-value').value", &[]).await,
        "plums",
        "what was typed stays"
    );
    assert_eq!(locked.read("cart").await, "pears");
    browser.pictures("token-exchanged").await;

    give(&browser, &old.token).await;
    browser.until("#token-problem", "does not know that token").await;
    browser.run("document.querySelector('#token-field').value = ''", &[]).await;
    give(&browser, &next.token).await;
    browser.until("#announcement", "Saved cart").await;
    browser.until(".held", "plums").await;
    assert_eq!(locked.read("cart").await, "plums", "what was asked for is done with the new one");
    browser.until("#verdict", "All is well").await;
    browser.until("#liveness", "live").await;
    locked.set("cart", "cherries").await;
    browser.until(".held", "cherries").await;
    browser.click("nav a", "Feed").await;
    browser.until(".feed li", "cart = cherries").await;
    let fed = browser.texts(".feed li .entry bdi.value").await;
    assert_eq!(fed, ["cherries", "plums", "pears", "apples"], "nothing is missing and nothing is there twice");
    assert_eq!(browser.run("return window.loaded", &[]).await, "once", "it was loaded anew");
    let kept: Value = browser.run("return { ...sessionStorage }", &[]).await;
    assert_eq!(kept, json!({ "causeway-token": next.token }));
    browser.assert_no_errors_but(&REFUSED).await;
}
