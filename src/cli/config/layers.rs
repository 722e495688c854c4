//! Reads and merges the layers of the configuration: defaults, file, environment and command line.

use std::ffi::OsString;
use std::fs;
use std::io::IsTerminal;
use std::ops::RangeInclusive;
use std::path::Path;

use causeway_util::text;
use config::{Environment, File, FileFormat, Map, Source, Value, ValueKind};

use super::parse;
use super::problem::{ConfigProblem, ConfigProblems, nearest};
use super::settings::SETTINGS;
use super::system_memory::SystemMemory;
use crate::{NodeArguments, comma_separated};

/// The prefix of all environment variables. In the file, the names have no prefix and are in lower case.
const PREFIX: &str = "CAUSEWAY_";

/// The variable that names the configuration file.
const FILE_VARIABLE: &str = "CAUSEWAY_CONFIG";

/// Environment variables that the CLI commands and the files in `deploy/` use, but that are not settings of a node. A node normally
/// rejects an unknown `CAUSEWAY_…` variable. It ignores these, and those of the tests (`CAUSEWAY_TEST_…`), so that it can start from
/// a shell that exports them.
const IGNORED_VARIABLES: &[&str] = &[
    "CAUSEWAY_EDGE_NETWORK",
    "CAUSEWAY_IMAGE",
    "CAUSEWAY_IMAGES",
    "CAUSEWAY_JAEGER_IMAGE",
    "CAUSEWAY_MEMORY",
    "CAUSEWAY_NODE",
    "CAUSEWAY_OTLP_ENDPOINT",
    "CAUSEWAY_PORT_0",
    "CAUSEWAY_PORT_1",
    "CAUSEWAY_PORT_2",
    "CAUSEWAY_PROMETHEUS_IMAGE",
    "CAUSEWAY_REPLICATION_NETWORK",
    "CAUSEWAY_SECRET_NAME",
    "CAUSEWAY_TOKEN",
    "CAUSEWAY_TOKEN_FILE",
];

/// The sources of a configuration, except for the file.
#[derive(Clone, Debug, Default)]
pub struct ConfigSources {
    pub(crate) environment: Vec<(OsString, OsString)>,
    /// The arguments of the node, if the command line has any.
    pub(crate) arguments: Option<NodeArguments>,
    /// Whether the log goes to a terminal.
    pub(crate) terminal: bool,
    pub(crate) memory: SystemMemory,
}

impl ConfigSources {
    pub fn of_process(arguments: Option<NodeArguments>) -> Self {
        Self {
            environment: std::env::vars_os().collect(),
            arguments,
            terminal: std::io::stderr().is_terminal(),
            memory: SystemMemory::read(Path::new("/")),
        }
    }

    /// Returns the path of the configuration file, if there is one.
    pub(super) fn file(&self) -> Option<&OsString> {
        self.variable(FILE_VARIABLE)
    }

    /// Returns `None` for a variable that is missing or empty.
    pub(super) fn variable(&self, wanted: &str) -> Option<&OsString> {
        let variable = self.environment.iter().find(|(name, value)| name == wanted && !value.is_empty());
        variable.map(|(_, value)| value)
    }
}

/// The unparsed values of all layers, and the problems found so far. If a value is invalid, the method that parses it
/// records a problem and returns `None`.
pub(super) struct MergedValues {
    /// The values by their keys. The `origin` of a value is the setting's name as the user wrote it. Defaults have no `origin`.
    merged: Map<String, Value>,
    problems: Vec<ConfigProblem>,
    /// Problems that do not prevent the start.
    pub(super) warnings: Vec<String>,
    pub(super) has_arguments: bool,
}

impl MergedValues {
    /// Merges the layers. If several layers have a value for a key, the last one wins.
    pub(super) fn collect(input: &ConfigSources) -> Self {
        let mut problems = Vec::new();
        let mut warnings = Vec::new();
        let environment = environment(&input.environment, &mut problems, &mut warnings);
        let file = input.file().and_then(|path| file_layer(path, &mut problems)).unwrap_or_default();
        let defaults =
            SETTINGS.iter().filter_map(|setting| Some((setting.key.to_owned(), Value::new(None, setting.default?))));
        let arguments = input.arguments.iter().flat_map(argument_layer);
        let merged = defaults.chain(file).chain(environment).chain(arguments).collect();
        Self { merged, problems, warnings, has_arguments: input.arguments.is_some() }
    }

    /// Returns the result, or all problems if there are any.
    pub(super) fn finish<T>(mut self, result: Option<T>) -> Result<T, ConfigProblems> {
        // An unreadable file may contain the missing settings, so don't report them as missing.
        if self.problems.iter().any(|problem| matches!(problem, ConfigProblem::File { .. })) {
            self.problems.retain(|problem| !matches!(problem, ConfigProblem::Missing { .. }));
        }
        match result {
            Some(result) if self.problems.is_empty() => Ok(result),
            _ => Err(ConfigProblems(self.problems)),
        }
    }

    /// Parses a string setting that has a default.
    pub(super) fn text<T>(&mut self, key: &str, parse: fn(&str) -> Result<T, String>) -> Option<T> {
        let parsed = self.optional_text(key, parse)?;
        Some(parsed.expect("a setting with a default is in some layer"))
    }

    /// Parses an optional string setting. Returns `Some(None)` if it is not set.
    pub(super) fn optional_text<T>(&mut self, key: &str, parse: fn(&str) -> Result<T, String>) -> Option<Option<T>> {
        let Some(value) = self.merged.get(key) else { return Some(None) };
        let parsed = match &value.kind {
            ValueKind::String(text) => parse(text),
            // Only the TOML file can supply a value that is not a string. A number or a list is rejected, not converted to text.
            _ => Err("a text in quotes".to_owned()),
        };
        match parsed {
            Ok(parsed) => Some(Some(parsed)),
            Err(expected) => self.invalid(key, &expected),
        }
    }

    /// Parses a required number. A number of bytes may have a unit.
    pub(super) fn number(&mut self, key: &str, range: RangeInclusive<u64>) -> Option<u64> {
        let is_size = key.contains("_bytes");
        let form = if is_size { "in bytes or with a unit, such as 256Mi or 1GB" } else { "without leading zeros" };
        let expected = format!("a whole number from {} to {}, {form}", range.start(), range.end());
        let text = as_text(self.required(key, &expected)?);
        let has_unit = text.as_deref().is_some_and(parse::has_unit);
        let number = text.and_then(|text| if is_size { parse::size(&text) } else { parse::number(&text) });
        match number {
            Some(number) if range.contains(&number) => Some(number),
            // The message explains the units, because a user may expect `256m` to mean 256 MiB, as it does in Docker.
            Some(bytes) if has_unit => self.invalid(
                key,
                &format!("{expected}; it has {bytes} bytes, because only Ki, Mi and Gi are powers of 1,024"),
            ),
            _ => self.invalid(key, &expected),
        }
    }

    /// Like [`Self::number`], but returns 0 for an invalid value. The problem is still recorded, so [`Self::finish`] fails later.
    /// Don't use the result to validate other settings, because it may be that 0.
    pub(super) fn limit(&mut self, key: &str, range: RangeInclusive<u64>) -> u64 {
        self.number(key, range).unwrap_or(0)
    }

    pub(super) fn is_default(&self, key: &str) -> bool {
        self.merged.get(key).is_none_or(|value| value.origin().is_none())
    }

    /// Returns a setting as it was written, without any check.
    pub(super) fn peek_text(&self, key: &str) -> Option<String> {
        as_text(self.merged.get(key)?)
    }

    pub(super) fn optional_limit(&mut self, key: &str, range: RangeInclusive<u64>) -> Option<u64> {
        self.merged.contains_key(key).then(|| self.limit(key, range))
    }

    /// Parses a boolean setting that has a default.
    pub(super) fn switch(&mut self, key: &str) -> Option<bool> {
        const EXPECTED: &str = "1, true, yes or on; or 0, false, no or off";
        match self.required(key, EXPECTED)?.kind.to_string().to_ascii_lowercase().as_str() {
            "1" | "true" | "yes" | "on" => Some(true),
            "0" | "false" | "no" | "off" => Some(false),
            _ => self.invalid(key, EXPECTED),
        }
    }

    fn required(&mut self, key: &str, expected: &str) -> Option<&Value> {
        if !self.merged.contains_key(key) {
            self.problems.push(ConfigProblem::Missing { name: variable(key), expected: expected.to_owned() });
        }
        self.merged.get(key)
    }

    /// Parses an optional list. The list is empty if the setting is not set.
    pub(super) fn optional_list(&mut self, key: &str, expected: &str) -> Option<Vec<String>> {
        if self.merged.contains_key(key) { self.list(key, expected) } else { Some(Vec::new()) }
    }

    /// Parses a required list: a TOML array, or a string with commas. Trims each item, and drops empty items.
    pub(super) fn list(&mut self, key: &str, expected: &str) -> Option<Vec<String>> {
        let value = self.required(key, expected)?;
        let items = match &value.kind {
            ValueKind::Array(items) => items.iter().map(as_text).collect::<Option<Vec<_>>>(),
            _ => as_text(value).map(|text| comma_separated(&text).map(str::to_owned).collect()),
        };
        let Some(items) = items else { return self.invalid(key, expected) };
        let items = items.into_iter().map(|item| item.trim().to_owned());
        Some(items.filter(|item| !item.is_empty()).collect())
    }

    /// Records a problem for each item of a list that `check` rejects. The error of `check` describes the valid values.
    pub(super) fn check_each(
        &mut self,
        key: &str,
        items: &[String],
        mut check: impl FnMut(&str) -> Result<(), &'static str>,
    ) -> Option<()> {
        let mut outcome = Some(());
        for item in items {
            if let Err(expected) = check(item) {
                outcome = self.invalid_item(key, item, expected);
            }
        }
        outcome
    }

    /// Records that the value of `key` is invalid, and returns `None`.
    pub(super) fn invalid<T>(&mut self, key: &str, expected: &str) -> Option<T> {
        let value = self.merged.get(key).map(|value| value.kind.to_string()).unwrap_or_default();
        self.invalid_item(key, if key.ends_with("_file") { shown_path(&value) } else { &value }, expected)
    }

    /// Records that one item of a value is invalid, and returns `None`.
    fn invalid_item<T>(&mut self, key: &str, item: &str, expected: &str) -> Option<T> {
        let origin = self.merged.get(key).and_then(Value::origin);
        let name = origin.map_or_else(|| variable(key), str::to_owned);
        self.problems.push(ConfigProblem::Invalid { name, value: item.to_owned(), expected: expected.to_owned() });
        None
    }
}

/// Returns the text of a string or an integer, and `None` for the other types of TOML.
fn as_text(value: &Value) -> Option<String> {
    matches!(value.kind, ValueKind::String(_) | ValueKind::I64(_)).then(|| value.kind.to_string())
}

/// Returns a path for an error message. Hides a value that does not look like a path: the user may have set the secret
/// itself instead of its file name.
fn shown_path(path: &str) -> &str {
    const SHORT: usize = 16;
    let is_path = path.len() < SHORT || path.starts_with(['/', '.']) || Path::new(path).exists();
    if is_path { path } else { "(not shown: there is no such file, and the value may be a secret)" }
}

pub(super) fn variable(key: &str) -> String {
    format!("{PREFIX}{}", key.to_uppercase())
}

/// The values from one source of settings, such as the file or the environment, by key. The `origin` of each value holds the
/// setting's name as the user wrote it.
type Layer = Map<String, Value>;

/// Keeps the values with known keys, and records a problem for each other key.
fn known_settings(values: Layer, name: impl Fn(&str) -> String, problems: &mut Vec<ConfigProblem>) -> Layer {
    let mut known = Map::new();
    let mut unknown = Vec::new();
    for (key, value) in values {
        if SETTINGS.iter().any(|setting| setting.key == key) {
            known.insert(key.clone(), Value::new(Some(&name(&key)), value.kind));
        } else {
            let nearest = nearest(&key, SETTINGS.iter().map(|setting| setting.key)).map(&name);
            unknown.push(ConfigProblem::Unknown { name: name(&key), nearest });
        }
    }
    // The map iterates in random order. Sorting makes the output the same at every start.
    unknown.sort_by_key(ToString::to_string);
    problems.extend(unknown);
    known
}

/// Returns the layer of the environment. Empty variables count as not set.
fn environment(
    environment: &[(OsString, OsString)],
    problems: &mut Vec<ConfigProblem>,
    warnings: &mut Vec<String>,
) -> Layer {
    let mut texts = Map::new();
    let services = linked_services(environment);
    for (name, value) in environment {
        let is_ours = |name: &&str| {
            name.starts_with(PREFIX)
                && *name != FILE_VARIABLE
                && !IGNORED_VARIABLES.contains(name)
                && !name.starts_with("CAUSEWAY_TEST_")
                && !services.iter().any(|service| is_service_link(name, service))
        };
        let Some(name) = name.to_str().filter(is_ours) else { continue };
        match value.to_str() {
            Some(text) => {
                let trimmed = without_wrapping(name, text);
                if trimmed != text {
                    warnings.push(format!("{name} is {text:?}: using '{trimmed}'"));
                }
                texts.insert(name.to_owned(), trimmed.to_owned());
            }
            None => problems.push(ConfigProblem::Invalid {
                name: name.to_owned(),
                value: value.to_string_lossy().into_owned(),
                expected: "UTF-8".to_owned(),
            }),
        }
    }
    let source = Environment::with_prefix("CAUSEWAY").ignore_empty(true).source(Some(texts));
    let values = source.collect().expect("every value is a text");
    known_settings(values, variable, problems)
}

/// Removes the spaces, the carriage return and the quotes that `docker run --env-file` and other tools leave around a value. A path
/// that exists exactly as written stays unchanged: it may be a directory that has the node's data.
fn without_wrapping<'t>(name: &str, text: &'t str) -> &'t str {
    let is_path = name.ends_with("_DIR") || name.ends_with("_FILE");
    if is_path && Path::new(text).exists() {
        return text;
    }
    let text = text.trim();
    let quoted = |quote: char| text.strip_prefix(quote)?.strip_suffix(quote);
    quoted('"').or_else(|| quoted('\'')).unwrap_or(text).trim()
}

/// Kubernetes sets variables for each service in every container. Returns the prefixes of these variables, such as
/// `CAUSEWAY` for a service called causeway.
fn linked_services(environment: &[(OsString, OsString)]) -> Vec<&str> {
    let names = environment.iter().filter_map(|(name, _)| name.to_str());
    names.filter_map(|name| name.strip_suffix("_SERVICE_HOST")).collect()
}

/// Whether Kubernetes sets the variable `name` for `service`. For a service `X`, these are `X_SERVICE_HOST`, `X_PORT`,
/// `X_PORT_8000_TCP_ADDR` and others.
fn is_service_link(name: &str, service: &str) -> bool {
    let rest = name.strip_prefix(service);
    rest.is_some_and(|rest| rest.starts_with("_SERVICE_") || rest == "_PORT" || rest.starts_with("_PORT_"))
}

fn file_layer(path: &OsString, problems: &mut Vec<ConfigProblem>) -> Option<Layer> {
    let shown = shown_path(&path.to_string_lossy()).to_owned();
    let file = fs::read(path).map_err(|error| error.to_string());
    // Pass the file's text to the `config` crate, not its path. For a missing file, the crate would try similar file names.
    let values = file.and_then(|bytes| {
        let text = text::decode(&bytes).map_err(|error| format!("it {error}"))?;
        File::from_str(&text, FileFormat::Toml).collect().map_err(|error| text::toml_fault(&text, &error.to_string()))
    });
    match values {
        Ok(values) => Some(known_settings(values, |key| format!("{key} (in {shown})"), problems)),
        Err(problem) => {
            problems.push(ConfigProblem::File { path: shown, problem });
            None
        }
    }
}

fn argument_layer(arguments: &NodeArguments) -> Layer {
    let NodeArguments { id, port, peer_ports } = arguments;
    let argument = |key: &str, name: &str, value: &str| (key.to_owned(), Value::new(Some(&name.to_owned()), value));
    Layer::from([
        argument("node_id", "ID", id),
        argument("listen", "PORT", port),
        argument("peers", "PEER_PORTS", peer_ports),
    ])
}
