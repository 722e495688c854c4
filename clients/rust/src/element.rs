//! The elements of hashes, sets, sorted sets, lists and streams.

use serde::Deserialize;

use crate::decode;

/// An element of a collection, from [`Session::elements`](crate::Session::elements).
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(try_from = "ElementFields")]
#[non_exhaustive]
pub struct Element {
    /// The name of the field, the member, or the id of an entry; text is in UTF-8. It is empty in a list.
    pub name: Vec<u8>,
    /// The value in a hash or a list; `None` for other elements.
    pub value: Option<Vec<u8>>,
    /// The score of a member of a sorted set, which may be infinite; `None` for other elements.
    pub score: Option<f64>,
    /// The fields of an entry of a stream, each with its value; empty for other elements.
    pub fields: Vec<(Vec<u8>, Vec<u8>)>,
}

// A score is never NaN.
impl Eq for Element {}

impl Element {
    /// Returns the name, if it is text.
    pub fn name_text(&self) -> Option<&str> {
        str::from_utf8(&self.name).ok()
    }

    /// Returns the value, if there is one and it is text.
    pub fn value_text(&self) -> Option<&str> {
        str::from_utf8(self.value.as_ref()?).ok()
    }
}

#[derive(Deserialize)]
struct ElementFields {
    name: Option<String>,
    #[serde(default, deserialize_with = "decode::optional_base64")]
    name_base64: Option<Vec<u8>>,
    value: Option<String>,
    #[serde(default, deserialize_with = "decode::optional_base64")]
    base64: Option<Vec<u8>>,
    #[serde(default, deserialize_with = "decode::optional_score")]
    score: Option<f64>,
    #[serde(default, deserialize_with = "decode::optional_score")]
    infinite_score: Option<f64>,
    #[serde(default)]
    fields: Vec<String>,
    #[serde(default)]
    fields_base64: Vec<EncodedWord>,
}

#[derive(Deserialize)]
struct EncodedWord(#[serde(deserialize_with = "decode::optional_base64")] Option<Vec<u8>>);

impl TryFrom<ElementFields> for Element {
    type Error = &'static str;

    fn try_from(fields: ElementFields) -> Result<Self, Self::Error> {
        let ElementFields { name, name_base64, value, base64, score, infinite_score, fields, fields_base64 } = fields;
        let mut words =
            fields.into_iter().map(String::into_bytes).chain(fields_base64.into_iter().filter_map(|word| word.0));
        let fields = std::iter::from_fn(|| words.next().zip(words.next())).collect();
        match (name_base64.or(name.map(String::into_bytes)), base64.or(value.map(String::into_bytes))) {
            (None, None) => Err("an element has neither a name nor a value"),
            (name, value) => {
                Ok(Self { name: name.unwrap_or_default(), value, score: score.or(infinite_score), fields })
            }
        }
    }
}
