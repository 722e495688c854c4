//! Controls Chromium through chromedriver, with the few WebDriver calls needed here: one browser for each test.

use std::fs;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use causeway_testkit::{KillOnDrop, Process, WORK_TIMEOUT, client, free_ports, until};
use reqwest::{Client, Method};
use serde_json::{Value, json};
use tempfile::TempDir;

/// The screens of a computer and of a phone.
const DESK: (u32, u32) = (1280, 900);
const PHONE: (u32, u32) = (375, 812);

/// The field that contains an element's id in WebDriver.
const ELEMENT: &str = "element-6066-11e4-a52e-4f735466cecf";

/// A browser, which is closed when dropped.
pub(super) struct Browser {
    client: Client,
    port: u16,
    /// The session's id; empty until there is a session.
    session: String,
    _driver: Driver,
}

/// A key without a character, and its code in WebDriver.
#[derive(Clone, Copy)]
pub(super) enum Key {
    Tab = 0xe004,
    Enter = 0xe007,
    Down = 0xe015,
}

/// Theme and screen of the browser.
#[derive(Clone, Copy)]
pub(super) enum Look {
    Light,
    Dark,
    Phone,
}

impl Browser {
    pub(super) async fn start() -> Self {
        let driver = Driver::start().await;
        let port = driver.port;
        let arguments = [
            "--headless=new",
            "--no-sandbox",
            "--disable-gpu",
            "--disable-dev-shm-usage",
            "--hide-scrollbars",
            // The browser must reach only the test's nodes.
            "--no-proxy-server",
            "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
        ];
        let options = json!({
            "goog:chromeOptions": { "args": arguments },
            "goog:loggingPrefs": { "browser": "ALL", "performance": "ALL" },
        });
        // The first request starts the browser, which takes long on a busy machine.
        let client = client(&[]).timeout(WORK_TIMEOUT).build().unwrap();
        let mut browser = Self { client, port, session: String::new(), _driver: driver };
        let made = browser.call(Method::POST, "/session", json!({ "capabilities": { "alwaysMatch": options } })).await;
        browser.session = made["sessionId"].as_str().unwrap().to_owned();
        browser.look(Look::Light).await;
        browser
    }

    /// Loads a view of a node's page, such as `/#/keys`. A new fragment alone would not reload the page.
    pub(super) async fn open(&self, node: &Process, path: &str) {
        self.open_url(&node.api.url(path)).await;
    }

    pub(super) async fn open_url(&self, url: &str) {
        self.command("url", json!({ "url": "about:blank" })).await;
        self.command("url", json!({ "url": url })).await;
    }

    /// Runs a script with these `arguments` and returns its result.
    pub(super) async fn run(&self, script: &str, arguments: &[&str]) -> Value {
        self.command("execute/sync", json!({ "script": script, "args": arguments })).await
    }

    /// Runs a script until it calls its only argument.
    pub(super) async fn run_until_done(&self, script: &str) {
        self.command("execute/async", json!({ "script": script, "args": [] })).await;
    }

    /// The visible text of each element that matches.
    pub(super) async fn texts(&self, selector: &str) -> Vec<String> {
        let script = "return [...document.querySelectorAll(arguments[0])].map((found) => \
                      found.checkVisibility() ? found.innerText ?? found.textContent : '')";
        let found = self.run(script, &[selector]).await;
        // No-break spaces join units to their numbers.
        let texts =
            found.as_array().unwrap().iter().map(|text| text.as_str().unwrap_or_default().replace('\u{a0}', " "));
        texts.collect()
    }

    pub(super) async fn text(&self) -> String {
        self.texts("body").await.join("")
    }

    /// Waits until an element that matches contains `part`, and returns its text.
    pub(super) async fn until(&self, selector: &str, part: &str) -> String {
        let found = async || self.texts(selector).await.into_iter().find(|text| text.contains(part));
        until(found, async || format!("no {selector} shows '{part}'; the page:\n{}", self.text().await)).await
    }

    /// Like `until`, but opens the details of all findings, including those that appear meanwhile.
    pub(super) async fn until_unfolded(&self, selector: &str, part: &str) {
        let found = async || {
            self.run("for (const finding of document.querySelectorAll('.finding')) finding.open = true", &[]).await;
            self.texts(selector).await.iter().any(|text| text.contains(part)).then_some(())
        };
        until(found, async || format!("no {selector} shows '{part}'; the page:\n{}", self.text().await)).await;
    }

    /// Waits until no element that matches contains `part`.
    pub(super) async fn until_gone(&self, selector: &str, part: &str) {
        let gone = async || self.texts(selector).await.iter().all(|text| !text.contains(part)).then_some(());
        until(gone, async || format!("a {selector} still shows '{part}'; the page:\n{}", self.text().await)).await;
    }

    /// Clicks the first element that matches and contains `part`.
    pub(super) async fn click(&self, selector: &str, part: &str) {
        let script = "const found = [...document.querySelectorAll(arguments[0])].find((found) => found.innerText.includes(arguments[1])); \
                      found?.click(); return Boolean(found)";
        let clicked = async || self.run(script, &[selector, part]).await.as_bool()?.then_some(());
        until(clicked, async || format!("no {selector} shows '{part}'; the page:\n{}", self.text().await)).await;
    }

    /// Types into the element that has the focus.
    pub(super) async fn keys(&self, text: &str) {
        let active = self.call(Method::GET, &format!("/session/{}/element/active", self.session), json!({})).await;
        let element = active[ELEMENT].as_str().unwrap();
        self.command(&format!("element/{element}/value"), json!({ "text": text })).await;
    }

    /// Types over the text in the field for a key's value.
    pub(super) async fn type_value(&self, text: &str) {
        self.run("const field = document.querySelector('#key-value'); field.focus(); field.select()", &[]).await;
        self.keys(text).await;
    }

    pub(super) async fn press(&self, key: Key) {
        self.keys(&char::from_u32(key as u32).unwrap().to_string()).await;
    }

    /// Presses Tab until `wanted`, a JavaScript condition for the focused element `at`, is true. Every element on the
    /// way must show its focus.
    pub(super) async fn tab_until(&self, wanted: &str) {
        for _ in 0..60 {
            self.press(Key::Tab).await;
            let script = format!(
                "const at = document.activeElement; const style = getComputedStyle(at); \
                 return [Boolean({wanted}), style.outlineStyle !== 'none' && style.outlineWidth !== '0px', at.outerHTML]"
            );
            let found = self.run(&script, &[]).await;
            assert_eq!(found[1], true, "the focus can't be seen on {}", found[2]);
            if found[0] == true {
                return;
            }
        }
        panic!("the tab key does not lead to {wanted}; the page:\n{}", self.text().await);
    }

    /// Sets the system's theme and the screen size.
    pub(super) async fn look(&self, look: Look) {
        let (width, height) = if matches!(look, Look::Phone) { PHONE } else { DESK };
        let scheme = if matches!(look, Look::Dark) { "dark" } else { "light" };
        let phone = matches!(look, Look::Phone);
        let metrics = json!({ "width": width, "height": height, "deviceScaleFactor": 1, "mobile": phone });
        self.devtools("Emulation.setDeviceMetricsOverride", metrics).await;
        let media = json!({ "features": [{ "name": "prefers-color-scheme", "value": scheme }] });
        self.devtools("Emulation.setEmulatedMedia", media).await;
    }

    /// Saves a screenshot of the whole page under this name.
    pub(super) async fn picture(&self, name: &str) {
        let shot = self.devtools("Page.captureScreenshot", json!({ "captureBeyondViewport": true })).await;
        let bytes = base64::Engine::decode(&base64::prelude::BASE64_STANDARD, shot["data"].as_str().unwrap()).unwrap();
        fs::write(kept(&format!("{name}.png")), bytes).unwrap();
    }

    /// Saves screenshots: light, dark, and on a phone, where nothing may be wider than the screen.
    pub(super) async fn pictures(&self, name: &str) {
        for (look, suffix) in [(Look::Light, "light"), (Look::Dark, "dark"), (Look::Phone, "phone")] {
            self.look(look).await;
            self.picture(&format!("{name}-{suffix}")).await;
        }
        // A phone's browser widens `innerWidth` to fit the page.
        let width = self.run("return document.documentElement.scrollWidth", &[]).await;
        assert!(width.as_u64() <= Some(PHONE.0.into()), "{name} is wider than a phone: {width}");
        self.look(Look::Light).await;
    }

    /// Continues in a new, empty tab.
    pub(super) async fn new_tab(&self) {
        let made = self.command("window/new", json!({ "type": "tab" })).await;
        self.command("window", json!({ "handle": made["handle"] })).await;
    }

    /// From now on, every page runs this script before its own.
    pub(super) async fn run_in_every_page(&self, script: &str) {
        self.devtools("Page.addScriptToEvaluateOnNewDocument", json!({ "source": script })).await;
    }

    /// Fails if the browser's console has an error, such as a violation of the page's policy or a failed script.
    pub(super) async fn assert_no_errors(&self) {
        self.assert_no_errors_but(&[]).await;
    }

    /// Like `assert_no_errors`, except for errors with one of these texts.
    pub(super) async fn assert_no_errors_but(&self, expected: &[&str]) {
        let mut errors = self.log("browser").await;
        errors.retain(|entry| {
            let message = entry["message"].as_str().unwrap();
            entry["level"] == "SEVERE" && !expected.iter().any(|expected| message.contains(expected))
        });
        assert!(errors.is_empty(), "{errors:?}");
    }

    /// The URLs requested since the last call.
    pub(super) async fn requested(&self) -> Vec<String> {
        let entries = self.log("performance").await.into_iter();
        let events = entries.map(|entry| serde_json::from_str::<Value>(entry["message"].as_str().unwrap()).unwrap());
        let requests = events.filter(|event| event["message"]["method"] == "Network.requestWillBeSent");
        requests.map(|event| event["message"]["params"]["request"]["url"].as_str().unwrap().to_owned()).collect()
    }

    async fn log(&self, kind: &str) -> Vec<Value> {
        self.command("se/log", json!({ "type": kind })).await.as_array().unwrap().clone()
    }

    async fn devtools(&self, name: &str, parameters: Value) -> Value {
        self.command("goog/cdp/execute", json!({ "cmd": name, "params": parameters })).await
    }

    /// Sends a command to the browser.
    async fn command(&self, path: &str, body: Value) -> Value {
        self.call(Method::POST, &format!("/session/{}/{path}", self.session), body).await
    }

    async fn call(&self, method: Method, path: &str, body: Value) -> Value {
        let url = format!("http://127.0.0.1:{}{path}", self.port);
        let answer =
            self.client.request(method, url).body(body.to_string()).send().await.unwrap().text().await.unwrap();
        let mut answer: Value = serde_json::from_str(&answer).unwrap();
        assert!(answer["value"]["error"].is_null(), "{path}: {answer}");
        answer["value"].take()
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        // Also after a failed test: a chromedriver that ends leaves its browser running.
        let Ok(mut stream) = TcpStream::connect((Ipv4Addr::LOCALHOST, self.port)) else { return };
        let _ = stream.set_read_timeout(Some(Duration::from_secs(10)));
        let request =
            format!("DELETE /session/{} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n", self.session);
        let _ = stream.write_all(request.as_bytes());
        let _ = stream.read(&mut [0; 256]);
    }
}

struct Driver {
    _child: KillOnDrop,
    port: u16,
    /// Takes the temporary files that Chromium leaves behind.
    _scratch: TempDir,
}

impl Driver {
    async fn start() -> Self {
        let [port] = free_ports::<1>();
        let log =
            fs::File::create(Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("chromedriver-{port}.log"))).unwrap();
        let mut command = Command::new("chromedriver");
        command.arg(format!("--port={port}")).stdin(Stdio::null()).stdout(log.try_clone().unwrap()).stderr(log);
        let scratch = TempDir::new().unwrap();
        command.env("TMPDIR", scratch.path());
        let child = command.spawn().expect("chromedriver can be started: Debian's package chromium-driver has it");
        let driver = Self { _child: KillOnDrop(child), port, _scratch: scratch };
        let began = Instant::now();
        let ready = async || TcpStream::connect((Ipv4Addr::LOCALHOST, port)).ok().map(drop);
        until(ready, async || format!("no chromedriver after {:?}", began.elapsed())).await;
        driver
    }
}

/// The path of a file that is kept for the person who runs the tests.
pub(super) fn kept(name: &str) -> PathBuf {
    let directory = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).parent().unwrap().join("console");
    fs::create_dir_all(&directory).unwrap();
    directory.join(name)
}
