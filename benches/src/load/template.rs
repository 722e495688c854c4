//! A prepared request in which only the keys change.

/// The place of a key's number: nine digits. They are valid as plain text and as base64 (etcd).
pub const KEY: &str = "#########";

/// The bytes of a request, with places for the numbers of its keys.
#[derive(Clone, Debug)]
pub struct Template {
    bytes: Vec<u8>,
    keys: Vec<usize>,
}

impl Template {
    /// Prepares the request in this text. Every [`KEY`] in it is the number of a key.
    pub fn new(text: &str) -> Self {
        Self { bytes: text.as_bytes().to_vec(), keys: text.match_indices(KEY).map(|(at, _)| at).collect() }
    }

    pub fn keys(&self) -> usize {
        self.keys.len()
    }

    /// Fills in the numbers of the keys, and returns the request.
    pub fn with(&mut self, numbers: impl Iterator<Item = u64>) -> &[u8] {
        for (at, number) in self.keys.iter().zip(numbers) {
            let mut rest = number;
            for digit in self.bytes[*at..*at + KEY.len()].iter_mut().rev() {
                *digit = b'0' + (rest % 10) as u8;
                rest /= 10;
            }
        }
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[test]
    fn template_substitutes_key_numbers() {
        let mut template = Template::new("a#########b#########");
        assert_eq!(template.with([7, 123_456_789].into_iter()), b"a000000007b123456789");
        assert_eq!(template.with([1, 2].into_iter()), b"a000000001b000000002");
    }

    #[test]
    fn lengths_count_the_body() {
        let mut template = Template::new(&crate::client::request("PATCH", "/set", "", "{}"));
        let text = String::from_utf8(template.with(std::iter::empty()).to_vec()).unwrap();
        assert!(text.ends_with("Content-Length: 2\r\n\r\n{}"), "{text}");
    }
}
