//! The ordered databases of a cluster: the options of `init`, and their value in a configuration.

use clap::Args;
use config::{Value, ValueKind};

use crate::failure::CliError;

const DATABASES: u8 = 16;
/// With fewer members, a majority needs every node.
const MIN_MAJORITY_HOSTS: usize = 3;

/// They apply to a new cluster. An added host gets the settings of the others.
#[derive(Clone, Debug, Args)]
pub(super) struct OrderedArgs {
    /// The Redis databases whose writes run at one primary: all, or a list such as 0,2
    #[arg(long, value_name = "DATABASES", default_value = "none", value_parser = databases, conflicts_with = "action")]
    pub(super) ordered: String,
    /// Refuses these writes unless a majority follows the primary; choose it for ids, locks and queues
    #[arg(long, conflicts_with = "action")]
    pub(super) ordered_majority: bool,
}

impl OrderedArgs {
    /// Refuses options with which the nodes would not start.
    pub(super) fn check(&self, hosts: usize) -> Result<(), CliError> {
        if self.ordered_majority && self.ordered == "none" {
            return Err(CliError::Usage("--ordered-majority needs ordered databases: add --ordered all".to_owned()));
        }
        if self.ordered_majority && hosts < MIN_MAJORITY_HOSTS {
            return Err(CliError::Usage(format!("--ordered-majority needs at least {MIN_MAJORITY_HOSTS} hosts")));
        }
        Ok(())
    }
}

fn databases(text: &str) -> Result<String, String> {
    let text = text.to_ascii_lowercase();
    let parts: Vec<&str> = text.split(',').map(str::trim).collect();
    let is_database = |part: &&str| (0..DATABASES).any(|number| number.to_string() == *part);
    match parts[..] {
        [""] | ["none"] => Ok("none".to_owned()),
        ["all"] => Ok("all".to_owned()),
        _ if parts.iter().all(is_database) => Ok(parts.join(",")),
        _ => Err(format!("expected all, none, or numbers from 0 to {}, such as 0,2", DATABASES - 1)),
    }
}

/// Returns the setting `redis_ordered` as one text. The user may have made it a number or a list.
pub(super) fn setting_text(setting: &Value) -> String {
    match &setting.kind {
        ValueKind::Nil => "none".to_owned(),
        ValueKind::Array(parts) => parts.iter().map(Value::to_string).collect::<Vec<_>>().join(","),
        other => other.to_string(),
    }
}
