//! Reads the validity and the name of a certificate from its DER, since rustls does not return them.

use rustls::pki_types::CertificateDer;

/// The first and the last second, since 1970, at which a certificate is valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Validity {
    pub not_before: i64,
    pub not_after: i64,
}

const SEQUENCE: u8 = 0x30;
const SET: u8 = 0x31;
const OBJECT_IDENTIFIER: u8 = 0x06;
const VERSION: u8 = 0xa0;
const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;
/// The object identifier 2.5.4.3.
const COMMON_NAME: &[u8] = &[0x55, 0x04, 0x03];

/// Reads the validity of a certificate (RFC 5280, 4.1). Returns `None` if the bytes are not a certificate.
pub fn validity(certificate: &CertificateDer<'_>) -> Option<Validity> {
    let mut validity = fields_after_issuer(certificate)?.expect(SEQUENCE)?;
    Some(Validity { not_before: validity.time()?, not_after: validity.time()? })
}

/// Reads the common name of a certificate's subject, if it has one.
pub(super) fn common_name(certificate: &CertificateDer<'_>) -> Option<String> {
    let mut fields = fields_after_issuer(certificate)?;
    let _validity = fields.next()?;
    let mut subject = fields.expect(SEQUENCE)?;
    loop {
        let mut attribute = subject.expect(SET)?.expect(SEQUENCE)?;
        if attribute.expect(OBJECT_IDENTIFIER)?.0 == COMMON_NAME {
            let (_, DerReader(name)) = attribute.next()?;
            return Some(String::from_utf8_lossy(name).replace(char::is_control, ""));
        }
    }
}

fn fields_after_issuer<'a>(certificate: &'a CertificateDer<'_>) -> Option<DerReader<'a>> {
    let mut certificate = DerReader(certificate.as_ref()).expect(SEQUENCE)?;
    let mut signed = certificate.expect(SEQUENCE)?;
    if signed.0.first() == Some(&VERSION) {
        signed.next()?;
    }
    // Serial number, algorithm of the signature, issuer.
    for _ in 0..3 {
        signed.next()?;
    }
    Some(signed)
}

/// A sequence of values, each with its tag and length.
struct DerReader<'a>(&'a [u8]);

impl<'a> DerReader<'a> {
    fn next(&mut self) -> Option<(u8, DerReader<'a>)> {
        let (&[tag, first], rest) = self.0.split_first_chunk::<2>()?;
        let (length, rest) = match first {
            0..=0x7f => (usize::from(first), rest),
            // The low bits say how many bytes the length has. No certificate needs more than three.
            0x81..=0x83 => {
                let (bytes, rest) = rest.split_at_checked(usize::from(first & 0x7f))?;
                (bytes.iter().fold(0, |length, byte| length << 8 | usize::from(*byte)), rest)
            }
            _ => return None,
        };
        let (value, rest) = rest.split_at_checked(length)?;
        self.0 = rest;
        Some((tag, DerReader(value)))
    }

    fn expect(&mut self, tag: u8) -> Option<DerReader<'a>> {
        self.next().filter(|(found, _)| *found == tag).map(|(_, value)| value)
    }

    fn time(&mut self) -> Option<i64> {
        let (tag, DerReader(text)) = self.next()?;
        let (year, rest) = match tag {
            UTC_TIME => {
                let (year, rest) = digits(text, 2)?;
                (if year < 50 { 2000 + year } else { 1900 + year }, rest)
            }
            GENERALIZED_TIME => digits(text, 4)?,
            _ => return None,
        };
        let (month, rest) = digits(rest, 2)?;
        let (day, rest) = digits(rest, 2)?;
        let (hour, rest) = digits(rest, 2)?;
        let (minute, rest) = digits(rest, 2)?;
        let (second, rest) = digits(rest, 2)?;
        let is_time = (1..=12).contains(&month) && (1..=31).contains(&day) && hour < 24 && minute < 60 && second < 60;
        (is_time && rest == b"Z").then(|| ((days(year, month, day) * 24 + hour) * 60 + minute) * 60 + second)
    }
}

fn digits(text: &[u8], count: usize) -> Option<(i64, &[u8])> {
    let (digits, rest) = text.split_at_checked(count)?;
    digits
        .iter()
        .all(u8::is_ascii_digit)
        .then(|| (digits.iter().fold(0, |number, digit| number * 10 + i64::from(digit - b'0')), rest))
}

/// The days from 1970-01-01 to a date. Years begin in March here, so that a leap day is the last day of its year.
fn days(year: i64, month: i64, day: i64) -> i64 {
    let (year, month) = if month > 2 { (year, month - 3) } else { (year - 1, month + 9) };
    let before_month = (153 * month + 2) / 5;
    365 * year + year / 4 - year / 100 + year / 400 + before_month + day - 1 - 719_468
}
