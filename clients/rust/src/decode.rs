//! Decodes the JSON fields that nodes send as text: times, bytes and scores.

use std::time::SystemTime;

use base64::prelude::{BASE64_STANDARD, Engine};
use serde::de::Error;
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

pub(crate) fn time<'de, D: Deserializer<'de>>(deserializer: D) -> Result<SystemTime, D::Error> {
    humantime::parse_rfc3339(&String::deserialize(deserializer)?).map_err(Error::custom)
}

pub(crate) fn optional_time<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<SystemTime>, D::Error> {
    let text = Option::<String>::deserialize(deserializer)?;
    text.map(|text| humantime::parse_rfc3339(&text).map_err(Error::custom)).transpose()
}

pub(crate) fn optional_base64<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Vec<u8>>, D::Error> {
    let text = Option::<String>::deserialize(deserializer)?;
    text.map(|text| BASE64_STANDARD.decode(text).map_err(Error::custom)).transpose()
}

/// Parses a number, `"Infinity"` or `"-Infinity"`. Uses the standard library's parser, because that of `serde_json` can be
/// wrong in the last digit.
pub(crate) fn optional_score<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<f64>, D::Error> {
    let parse = |json: Box<RawValue>| {
        let score = json.get().trim_matches('"').parse().ok().filter(|score: &f64| !score.is_nan());
        score.ok_or_else(|| Error::custom("a score is not a number"))
    };
    Option::deserialize(deserializer)?.map(parse).transpose()
}

/// Returns the bytes of an object that has either the field `value` or the field `base64`.
pub(crate) fn value_or_base64<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<u8>, D::Error> {
    #[derive(Deserialize)]
    struct ValueFields {
        value: Option<String>,
        #[serde(default, deserialize_with = "optional_base64")]
        base64: Option<Vec<u8>>,
    }
    let ValueFields { value, base64 } = ValueFields::deserialize(deserializer)?;
    base64.or(value.map(String::into_bytes)).ok_or_else(|| Error::missing_field("value"))
}
