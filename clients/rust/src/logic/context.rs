//! The causal context of a session, and the contexts that it deferred.

use super::nodes::Node;

/// Separates the context that a session sends from the deferred ones. No context contains it.
const SEPARATOR: &str = ".";

/// The causal context of a session, and the node that answered last. This node has everything except what was deferred.
#[derive(Clone, Debug, Default)]
pub(crate) struct SessionState {
    pub(crate) context: Option<String>,
    pub(crate) home: Option<Node>,
}

impl SessionState {
    pub(crate) fn new(home: Node, carried: &str, deferred: &[&str]) -> Self {
        let context = deferred.iter().fold(carried.to_owned(), |context, deferred| context + SEPARATOR + deferred);
        Self { context: Some(context), home: Some(home) }
    }

    /// Defers the context that the session sends.
    pub(crate) fn defer(&mut self) {
        if self.carried().is_some() {
            self.context = self.context.take().map(|context| format!("{SEPARATOR}{context}"));
        }
    }

    /// Returns the context that the session sends with each request.
    pub(crate) fn carried(&self) -> Option<&str> {
        self.context.as_deref()?.split(SEPARATOR).next().filter(|context| !context.is_empty())
    }

    pub(crate) fn deferred(&self) -> Vec<&str> {
        self.context.iter().flat_map(|context| context.split(SEPARATOR).skip(1)).collect()
    }
}
