//! Checks the host name, the origin and the token of each request (docs/operating/security.md).
//!
//! The node reads no part of a body before it has checked the token. A route without a rule in [`routes::needs`] requires a
//! token, too. No message or log line shows a token. This module does not know where the tokens come from.

use std::future::ready;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::Request;
use axum::http::header::AUTHORIZATION;
use axum::http::{Extensions, HeaderMap};
use axum::response::IntoResponse;
use causeway_net::security::auth::{ClientAccess, Grant, Scope, ends_with_hash};
use futures_util::future::Either;
use tower::service_fn;

use super::metrics::HttpMetrics;
use super::options::HttpOptions;
use super::problem::{Kind, Problem, shown};
use super::routes::{self, RequiredScope};
use super::{RouteService, headers};

/// The keys that the client of a request may read or write.
#[derive(Clone)]
pub(crate) struct KeyAccess(Option<(Arc<Grant>, HttpMetrics)>);

impl KeyAccess {
    /// Returns the rights of the request's token, which the access check has stored in the request's extensions.
    pub(crate) fn of(extensions: &Extensions) -> Self {
        extensions.get().cloned().unwrap_or(Self(None))
    }

    /// Returns whether the token is still valid, with the same rights as when the request was admitted.
    pub(crate) fn stands(&self, clients: &ClientAccess) -> bool {
        self.0.as_ref().is_none_or(|(grant, _)| clients.stands(grant))
    }

    /// Returns whether the token may read this key. Routes that don't require the scope `read` check this before they show a key.
    pub(crate) fn may_read(&self, key: &str) -> bool {
        self.0.as_ref().is_none_or(|(grant, _)| grant.has(Scope::Read) && grant.is_for(key))
    }

    /// Rejects a token that lacks the scope. If the node has no tokens configured, the check always passes.
    pub(crate) fn require(&self, scope: Scope) -> Result<(), Problem> {
        match &self.0 {
            Some((grant, metrics)) if !grant.has(scope) => {
                metrics.access_denied(Kind::NotAllowed);
                Err(lacks(grant, scope))
            }
            _ => Ok(()),
        }
    }

    /// Rejects the request if the token does not cover the key.
    pub(crate) fn to_key(&self, key: &str) -> Result<(), Problem> {
        self.check(key, "the key").map_err(|problem| problem.about(key))
    }

    /// Rejects the request unless the token covers all keys with this prefix in one Redis database: the one to which the prefix
    /// itself would belong as a key. For example, `db` belongs to database 0, but also matches `db1/cart` in database 1, which the
    /// token may not cover. So check [`may_read`](Self::may_read) before showing a key.
    pub(crate) fn to_prefix(&self, prefix: &str) -> Result<(), Problem> {
        self.check(prefix, "all keys with the prefix").map_err(|problem| problem.with("prefix", shown(prefix)))
    }

    fn check(&self, text: &str, what: &str) -> Result<(), Problem> {
        match &self.0 {
            Some((grant, metrics)) if !grant.is_for(text) => {
                metrics.access_denied(Kind::NotAllowed);
                let detail = format!("the token '{}' does not cover {what} '{}'", grant.name(), shown(text));
                Err(Problem::new(Kind::NotAllowed, detail))
            }
            _ => Ok(()),
        }
    }
}

/// Wraps a service in access control: passes admitted requests to `inner`, and rejects the others.
pub(crate) fn guarded(mut inner: impl RouteService<Body>, options: Arc<HttpOptions>) -> impl RouteService<Body> {
    service_fn(move |mut request: Request| {
        let HttpOptions { hosts, clients, metrics, .. } = &*options;
        match hosts.check(&request).and_then(|()| admit(clients, metrics, &mut request)) {
            Ok(()) => Either::Right(inner.call(request)),
            Err(problem) => {
                metrics.access_denied(problem.kind());
                Either::Left(ready(Ok(problem.into_response())))
            }
        }
    })
}

/// Admits or rejects a request by its token.
fn admit(clients: &ClientAccess, metrics: &HttpMetrics, request: &mut Request) -> Result<(), Problem> {
    let Some(tokens) = clients.tokens() else { return Ok(()) };
    let needs = routes::needs(request.method(), request.uri().path());
    if matches!(needs, RequiredScope::Nothing) {
        return Ok(());
    }
    let token = token(request.headers())?;
    let grant = tokens.find(token).ok_or_else(|| unknown(token))?;
    let (scope, for_all) = match needs {
        RequiredScope::Nothing | RequiredScope::Token => (None, false),
        RequiredScope::ForSome(scope) => (Some(scope), false),
        RequiredScope::ForAll(scope) => (Some(scope), true),
    };
    if let Some(scope) = scope.filter(|scope| !grant.has(*scope)) {
        return Err(lacks(&grant, scope));
    }
    if for_all && !grant.is_for_all() {
        let detail = format!("the token '{}' covers only some keys, but this call needs access to all", grant.name());
        return Err(Problem::new(Kind::NotAllowed, detail));
    }
    request.extensions_mut().insert(KeyAccess(Some((grant, metrics.clone()))));
    Ok(())
}

fn lacks(grant: &Grant, scope: Scope) -> Problem {
    let detail = format!("the token '{}' lacks the scope '{}'", grant.name(), scope.name());
    Problem::new(Kind::NotAllowed, detail).with("scope", scope.name())
}

fn unknown(token: &str) -> Problem {
    let detail = if ends_with_hash(token) {
        "this looks like a hash from CAUSEWAY_TOKENS_FILE: send the token itself, which begins with 'causeway_'"
    } else {
        "this node does not know the token: its CAUSEWAY_TOKENS_FILE needs the line that 'causeway token' made for it"
    };
    Problem::new(Kind::NotAuthenticated, detail)
}

fn token(headers: &HeaderMap) -> Result<&str, Problem> {
    let wanted = |why: &str| {
        let detail =
            format!("{why}: this node needs 'Authorization: Bearer TOKEN', because it has CAUSEWAY_TOKENS_FILE");
        Problem::new(Kind::NotAuthenticated, detail)
    };
    let value = headers::single(headers, AUTHORIZATION, || wanted("Authorization is given more than once"))?;
    let value = value.ok_or_else(|| wanted("there is no token"))?;
    let (scheme, token) = value.to_str().ok().and_then(|value| value.split_once(' ')).unwrap_or_default();
    if scheme.eq_ignore_ascii_case("bearer") {
        Ok(token.trim())
    } else {
        Err(wanted("Authorization has another scheme"))
    }
}
