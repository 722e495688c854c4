//! What a node finds wrong with its cluster: `GET /findings`.

use std::time::Duration;

use serde_json::{Value, json};

use crate::api::Api;
use crate::cluster::Cluster;
use crate::process::Process;
use crate::{HANG_TIMEOUT, until, until_within};

impl Api {
    /// Returns the findings. Asserts that critical findings come first, and that each text ends like a sentence.
    pub async fn findings(&self) -> Vec<Value> {
        let answer = self.get("/findings").await;
        assert_eq!(answer.status, 200, "{}", answer.body);
        let findings = answer.json()["findings"].as_array().unwrap().clone();
        assert!(findings.is_sorted_by_key(|finding| finding["severity"] != "critical"), "{}", answer.body);
        for finding in &findings {
            for field in ["message", "effect", "remedy"] {
                assert!(finding[field].as_str().unwrap().ends_with('.'), "the {field} is no sentence: {finding}");
            }
        }
        findings
    }

    pub async fn until_finding(&self, kind: &str) -> Value {
        self.until_finding_says(kind, "").await
    }

    /// Waits for a finding that names exactly these nodes.
    pub async fn until_finding_at(&self, kind: &str, nodes: &[usize]) -> Value {
        let is_wanted = |finding: &Value| finding["kind"] == kind && finding["nodes"] == json!(nodes);
        self.until_exported(&format!("{kind} at {nodes:?}"), is_wanted).await
    }

    /// Waits for a finding whose message contains `text`.
    pub async fn until_finding_says(&self, kind: &str, text: &str) -> Value {
        let is_wanted =
            |finding: &Value| finding["kind"] == kind && finding["message"].as_str().unwrap().contains(text);
        self.until_exported(&format!("{kind} with '{text}'"), is_wanted).await
    }

    /// Waits until the node has reported a finding for long enough that its history keeps it.
    pub async fn until_lasting_finding(&self, kind: &str) {
        let reported_at = async || {
            let answer = self.get("/findings").await.json();
            let is_found = answer["findings"].as_array().unwrap().iter().any(|finding| finding["kind"] == kind);
            is_found.then(|| humantime::parse_rfc3339(answer["at"].as_str().unwrap()).unwrap())
        };
        let describe = async || format!("waited for {kind}: {}", self.get("/findings").await.body);
        let first = until_within(2 * HANG_TIMEOUT, &reported_at, &describe).await;
        until(async || reported_at().await.filter(|at| *at > first + Duration::from_secs(3)), &describe).await;
    }

    pub async fn until_no_finding(&self, kind: &str) {
        let is_gone = async |all: Vec<Value>| all.iter().all(|finding| finding["kind"] != kind).then_some(());
        self.until_findings(&format!("the end of {kind}"), is_gone).await;
    }

    /// Waits until the node has no finding.
    pub async fn until_healthy(&self) {
        self.until_findings("the end of all findings", async |all| all.is_empty().then_some(())).await;
    }

    /// Waits until the kinds of the findings are exactly these, and returns the findings.
    pub async fn until_only_findings(&self, kinds: &[&str]) -> Vec<Value> {
        let are_wanted = |all: &Vec<Value>| all.iter().map(|finding| &finding["kind"]).eq(kinds);
        self.until_findings(&format!("only {kinds:?}"), async |all| Some(all).filter(are_wanted)).await
    }

    /// Waits for a finding that the metrics count, too.
    async fn until_exported(&self, wanted: &str, is_wanted: impl Fn(&Value) -> bool) -> Value {
        let select = async |all: Vec<Value>| {
            let finding = all.into_iter().find(&is_wanted)?;
            let series = format!("causeway_findings{{kind={},severity={}}}", finding["kind"], finding["severity"]);
            (self.metric(&series).await.expect(&series) > 0.0).then_some(finding)
        };
        self.until_findings(wanted, select).await
    }

    async fn until_findings<T>(&self, wanted: &str, select: impl AsyncFn(Vec<Value>) -> Option<T>) -> T {
        let describe = async || format!("waited for {wanted}: {}", self.get("/findings").await.body);
        // Some findings take up to 30 seconds to come or go, even if nothing hangs.
        until_within(2 * HANG_TIMEOUT, async || select(self.findings().await).await, describe).await
    }
}

impl Cluster {
    /// Waits at each node until it has no finding.
    pub async fn until_healthy(&self) {
        for node in &self.nodes {
            node.api.until_healthy().await;
        }
    }
}

impl Process {
    /// Waits until the log has at least `count` lines about findings of a kind, and returns all of them.
    pub async fn until_finding_logged(&self, kind: &str, count: usize) -> Vec<Value> {
        let logged = async || {
            let log = self.log();
            let lines = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
            let lines = Vec::from_iter(lines.filter(|line| line["finding"] == kind));
            (lines.len() >= count).then_some(lines)
        };
        until_within(2 * HANG_TIMEOUT, logged, async || format!("{kind} is not logged {count} times")).await
    }
}
