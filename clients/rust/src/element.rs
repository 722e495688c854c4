//! The elements of hashes and sets.

use serde::Deserialize;

use crate::decode;

/// A field of a hash or a member of a set, from [`Session::elements`](crate::Session::elements).
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "ElementFields")]
#[non_exhaustive]
pub struct Element {
    /// The name of the field, or the member; text is in UTF-8.
    pub name: Vec<u8>,
    /// The value of the field; `None` for a member of a set.
    pub value: Option<Vec<u8>>,
}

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
}

impl TryFrom<ElementFields> for Element {
    type Error = &'static str;

    fn try_from(ElementFields { name, name_base64, value, base64 }: ElementFields) -> Result<Self, Self::Error> {
        let name = name_base64.or(name.map(String::into_bytes)).ok_or("an element has no name")?;
        Ok(Self { name, value: base64.or(value.map(String::into_bytes)) })
    }
}
