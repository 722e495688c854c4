//! Checks the host name and the origin of requests. Without the checks, a malicious web page could use its visitor's browser to
//! reach nodes in a private network (docs/operating/security.md). There are two attacks:
//!
//! - DNS rebinding: the attacker makes the page's host name resolve to a node's address. The browser then treats the page and the
//!   node as one origin. But the header `Host` still names the attacker's host.
//! - Cross-site requests: the page sends requests to the node's own name, although it can't read the responses. If such a request
//!   could change something, the header `Origin` names the page.
//!
//! The checks use only the request line and the headers, and keep no state. A client that is not a browser can fail only the
//! check of the host name.

use std::net::{Ipv4Addr, Ipv6Addr};

use axum::extract::Request;
use axum::http::header::{HOST, ORIGIN};
use axum::http::{HeaderMap, HeaderValue, Method};

use super::problem::{Kind, Problem, shown};

/// Public DNS has no names with these suffixes, so an attacker can't own such a name.
const NOT_PUBLIC: [&str; 5] = ["localhost", "local", "internal", "svc", "home.arpa"];

/// The configured host names that a node accepts. IP addresses and names that an attacker can't own are always accepted.
#[derive(Clone, Debug, Default)]
pub struct AllowedHosts {
    any: bool,
    names: Vec<String>,
    /// The allowed suffixes, without their leading dot.
    endings: Vec<String>,
}

impl AllowedHosts {
    /// Allows these names. `.edge` matches all names with that suffix, and `*` matches any name.
    pub fn new<'a>(names: impl IntoIterator<Item = &'a str>) -> Self {
        let mut known = Self::default();
        for name in names {
            match name.strip_prefix('.') {
                _ if name == "*" => known.any = true,
                Some(ending) => known.endings.push(ending.to_owned()),
                None => known.names.push(name.to_owned()),
            }
        }
        known
    }

    /// Rejects a request that may come from an attacker's web page.
    pub(crate) fn check(&self, request: &Request) -> Result<(), Problem> {
        let named = request.uri().authority();
        let headers = request.headers();
        let in_headers = headers.get_all(HOST).iter().map(HeaderValue::as_bytes);
        for host in named.map(|named| named.as_str().as_bytes()).into_iter().chain(in_headers) {
            let known = std::str::from_utf8(host).is_ok_and(|host| self.answers_to(name_of(host)));
            if !known {
                return Err(wrong_host(&String::from_utf8_lossy(host)));
            }
        }
        if matches!(*request.method(), Method::GET | Method::HEAD) {
            return Ok(());
        }
        // A browser sends only one `Origin`.
        headers.get_all(ORIGIN).iter().try_for_each(|origin| self.check_origin(origin, headers))
    }

    fn answers_to(&self, host: &str) -> bool {
        let name = host.strip_suffix('.').unwrap_or(host);
        let is_address = host.parse::<Ipv4Addr>().is_ok() || bracketed(host).is_some();
        self.any
            || is_address
            || !name.contains(['.', '['])
            || NOT_PUBLIC.iter().any(|ending| is_below(name, ending))
            || self.names(name)
    }

    /// Returns whether a configured name or suffix matches `name`. The wildcard `*` does not count here.
    fn names(&self, name: &str) -> bool {
        self.names.iter().any(|known| known.eq_ignore_ascii_case(name))
            || self.endings.iter().any(|ending| is_below(name, ending))
    }

    fn check_origin(&self, origin: &HeaderValue, headers: &HeaderMap) -> Result<(), Problem> {
        let text = origin.to_str().unwrap_or_default();
        let from = text.strip_prefix("http://").or_else(|| text.strip_prefix("https://"));
        let own = headers.get(HOST).and_then(|host| host.to_str().ok());
        // A proxy may rewrite `Host`, so that it differs from `Origin`. The operator must then list the page's host in the
        // settings.
        let known =
            from.is_some_and(|from| own.is_some_and(|own| own.eq_ignore_ascii_case(from)) || self.names(name_of(from)));
        if known { Ok(()) } else { Err(cross_origin(text)) }
    }
}

/// Strips the port from `host:port`.
fn name_of(authority: &str) -> &str {
    match authority.rsplit_once(':') {
        Some((name, port)) if !port.contains(']') => name,
        _ => authority,
    }
}

fn bracketed(host: &str) -> Option<Ipv6Addr> {
    host.strip_prefix('[')?.strip_suffix(']')?.parse().ok()
}

/// Returns whether `name` is the domain `ending` or one of its subdomains.
fn is_below(name: &str, ending: &str) -> bool {
    let Some(start) = name.len().checked_sub(ending.len()) else { return false };
    let (before, end) = name.as_bytes().split_at(start);
    end.eq_ignore_ascii_case(ending.as_bytes()) && before.last().is_none_or(|last| *last == b'.')
}

fn wrong_host(host: &str) -> Problem {
    let host = shown(host);
    let detail = format!(
        "this node does not accept the host name '{host}', as a protection against DNS rebinding; to allow the name, \
         add it to CAUSEWAY_HOSTS"
    );
    Problem::new(Kind::WrongHost, detail).with("host", host)
}

fn cross_origin(origin: &str) -> Problem {
    let origin = shown(origin);
    let detail = format!(
        "pages of the origin '{origin}' may not make this request; if that origin is a proxy for this node, \
         add its host to CAUSEWAY_HOSTS"
    );
    Problem::new(Kind::CrossOrigin, detail).with("origin", origin)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use axum::body::Body;

    use super::*;

    fn judged(hosts: &AllowedHosts, method: &str, headers: &[(&str, &str)]) -> Option<Kind> {
        let request = headers.iter().fold(Request::builder().method(method), |request, (name, value)| {
            request.header(*name, HeaderValue::from_bytes(value.as_bytes()).unwrap())
        });
        hosts.check(&request.body(Body::empty()).unwrap()).err().map(|problem| problem.kind())
    }

    #[test]
    fn unknown_public_host_is_refused() {
        let hosts = AllowedHosts::new(["kv.example.com", ".edge"]);
        let known = [
            "127.0.0.1:8000",
            "127.0.0.1",
            "[::1]:8000",
            "[::1]",
            "localhost:8000",
            "LOCALHOST",
            "node0",
            "node0:8000",
            "node0.",
            "a.localhost",
            "printer.local",
            "kv.svc",
            "kv.ns.svc.cluster.local:80",
            "vm.c.project.internal",
            "kv.example.com",
            "KV.Example.Com.:443",
            "node0.edge",
            "edge",
            "a.b.EDGE:1",
            "",
        ];
        for host in known {
            assert_eq!(judged(&hosts, "GET", &[("host", host)]), None, "{host}");
        }
        let unknown = [
            "evil.example",
            "evil.example:8000",
            "evil.example.",
            "localhost.evil.example",
            "local.evil.example:80",
            "notlocal.host",
            "xlocalhost.com",
            "127.0.0.1.evil.example",
            "[::1].evil.example",
            "[evil.example]",
            "[",
            "a[.b",
            "x.kv.example.com",
            "example.com",
            "node0.ledge",
            "evil.example@x.y",
            "ü.example",
            "[::1]:80:evil.com",
        ];
        for host in unknown {
            assert_eq!(judged(&hosts, "GET", &[("host", host)]), Some(Kind::WrongHost), "{host}");
            assert_eq!(judged(&AllowedHosts::new(["*"]), "GET", &[("host", host)]), None, "{host}");
        }
        assert_eq!(judged(&hosts, "GET", &[]), None, "HTTP/1.0");
        assert_eq!(judged(&hosts, "GET", &[("host", "node0"), ("host", "evil.example")]), Some(Kind::WrongHost));
        let absolute = Request::builder().uri("http://evil.example/read").header("host", "node0");
        assert!(hosts.check(&absolute.body(Body::empty()).unwrap()).is_err());
    }

    #[test]
    fn cross_origin_writes_are_refused() {
        let hosts = AllowedHosts::new(["kv.example.com", "*"]);
        let from =
            |host: &str, origin: &str, method: &str| judged(&hosts, method, &[("host", host), ("origin", origin)]);
        for (host, origin) in [
            ("localhost:8000", "http://localhost:8000"),
            ("Node0:8000", "http://node0:8000"),
            ("[::1]:8000", "http://[::1]:8000"),
            ("other.example", "https://other.example"),
            ("node0:8000", "https://kv.example.com"),
        ] {
            assert_eq!(from(host, origin, "PATCH"), None, "{origin}");
        }
        for (host, origin) in [
            ("localhost:8000", "http://localhost:3000"),
            ("localhost:8000", "http://127.0.0.1:8000"),
            ("localhost:8000", "null"),
            ("localhost:8000", ""),
            ("localhost:8000", "http://evil.example"),
            ("localhost:8000", "file://localhost:8000"),
        ] {
            for method in ["PATCH", "PUT", "POST", "DELETE", "OPTIONS"] {
                assert_eq!(from(host, origin, method), Some(Kind::CrossOrigin), "{method} {origin}");
            }
            assert_eq!(from(host, origin, "GET"), None, "what it is answered no page of another origin sees");
        }
        assert_eq!(judged(&hosts, "PATCH", &[("origin", "http://x")]), Some(Kind::CrossOrigin));
        assert_eq!(judged(&hosts, "PATCH", &[("host", "x")]), None, "no browser");
    }
}
