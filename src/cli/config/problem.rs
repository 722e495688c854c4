//! The problems that a configuration can have.

use std::fmt;

use causeway_util::text::BOM;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigProblem {
    /// A setting has an invalid value.
    #[error("{name} is {}: expected {expected}", shown(.value))]
    Invalid {
        /// The setting as the user wrote it: a variable, a key in the file, or an argument.
        name: String,
        /// The value or, for a list, its invalid item.
        value: String,
        /// A description of valid values.
        expected: String,
    },
    /// A setting without a default is not set.
    #[error("{name} is not set: expected {expected}")]
    Missing {
        name: String,
        /// A description of valid values.
        expected: String,
    },
    /// There is no setting with this name.
    #[error("{name} is not a setting{}", .nearest.as_ref().map(|nearest| format!("; did you mean {nearest}?")).unwrap_or_default())]
    Unknown {
        /// The name as the user wrote it.
        name: String,
        /// The setting with the most similar name, if there is a similar one.
        nearest: Option<String>,
    },
    /// The configuration file can't be read or parsed.
    #[error("CAUSEWAY_CONFIG is '{path}': {problem}")]
    File { path: String, problem: String },
}

/// Returns a value in quotes. If it has invisible characters, these are escaped.
fn shown(value: &str) -> String {
    let is_hidden = |c: char| c.is_control() || (c.is_whitespace() && c != ' ') || c == BOM;
    if value.contains(is_hidden) { format!("{value:?}") } else { format!("'{value}'") }
}

/// All problems of a configuration: at least one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigProblems(pub Vec<ConfigProblem>);

impl fmt::Display for ConfigProblems {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let plural = if self.0.len() == 1 { "" } else { "s" };
        write!(f, "{} problem{plural} in the configuration:", self.0.len())?;
        self.0.iter().try_for_each(|problem| write!(f, "\n  - {problem}"))
    }
}

impl std::error::Error for ConfigProblems {}

/// Returns the most similar of `names`, if `name` may be a typo for it. The edit distance must be at most three, and at most a third
/// of the length of `name`.
pub(crate) fn nearest<'a>(name: &str, names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let (distance, nearest) = names.map(|known| (strsim::levenshtein(name, known), known)).min()?;
    (distance <= (name.len() / 3).min(3)).then_some(nearest)
}
