//! Numbers as C reads and prints them.

use std::io::Write;

/// The number of significant digits that Lua 5.1 prints.
pub(super) const LUA_DIGITS: usize = 14;

/// Parses a text that consists of exactly one number.
pub(super) fn parse(text: &[u8]) -> Option<f64> {
    let (number, length) = parse_prefix(text)?;
    (length == text.len()).then_some(number)
}

/// Reads the longest number at the beginning, as `strtod` does. Returns it with its length.
pub(super) fn parse_prefix(text: &[u8]) -> Option<(f64, usize)> {
    match text {
        [b'-', rest @ ..] => parse_unsigned(rest).map(|(number, length)| (-number, length + 1)),
        [b'+', rest @ ..] => parse_unsigned(rest).map(|(number, length)| (number, length + 1)),
        _ => parse_unsigned(text),
    }
}

fn parse_unsigned(text: &[u8]) -> Option<(f64, usize)> {
    if let [b'0', b'x' | b'X', digits @ ..] = text
        && let Some((number, length)) = parse_hexadecimal(digits)
    {
        return Some((number, length + 2));
    }
    let Some(mantissa) = mantissa_length(text, u8::is_ascii_digit) else { return parse_word(text) };
    let length = mantissa + exponent_length(&text[mantissa..], b'e');
    Some((parse_decimal(&text[..length])?, length))
}

fn parse_decimal(text: &[u8]) -> Option<f64> {
    str::from_utf8(text).ok()?.parse().ok()
}

fn parse_hexadecimal(text: &[u8]) -> Option<(f64, usize)> {
    let (digits, rest) = text.split_at(mantissa_length(text, u8::is_ascii_hexdigit)?);
    let suffix = &rest[..exponent_length(rest, b'p')];
    let mut exponent = suffix.get(1..).map_or(Some(0.0), parse_decimal)?;
    if let Some(fraction_digits) = digits.iter().rev().position(|byte| *byte == b'.') {
        exponent -= 4.0 * fraction_digits as f64;
    }
    let mut mantissa = 0_u64;
    for digit in digits.iter().filter_map(|byte| char::from(*byte).to_digit(16)) {
        if mantissa < 1 << 60 {
            mantissa = mantissa * 16 + u64::from(digit);
        } else {
            // The mantissa is full. A further nonzero digit only sets its lowest bit (a sticky bit), which breaks ties in rounding.
            mantissa |= u64::from(digit != 0);
            exponent += 4.0;
        }
    }
    // Multiply in two halves, because 2^exponent alone can overflow even if the result does not.
    let exponent = exponent.clamp(-2_000.0, 2_000.0) as i32;
    let number = mantissa as f64 * 2_f64.powi(exponent / 2) * 2_f64.powi(exponent - exponent / 2);
    Some((number, digits.len() + suffix.len()))
}

/// Reads `inf`, `infinity`, `nan` or `nan(name)`, in any letter case.
pub(super) fn parse_word(text: &[u8]) -> Option<(f64, usize)> {
    let begins = |word: &&str| text.get(..word.len()).is_some_and(|start| start.eq_ignore_ascii_case(word.as_bytes()));
    let word = ["infinity", "inf", "nan"].into_iter().find(begins)?;
    if word != "nan" {
        return Some((f64::INFINITY, word.len()));
    }
    if let [b'(', rest @ ..] = &text[word.len()..] {
        let name = run_length(rest, |byte| byte.is_ascii_alphanumeric() || *byte == b'_');
        if rest.get(name) == Some(&b')') {
            return Some((f64::NAN, "nan()".len() + name));
        }
    }
    Some((f64::NAN, word.len()))
}

fn run_length(text: &[u8], belongs: impl Fn(&u8) -> bool) -> usize {
    text.iter().position(|byte| !belongs(byte)).unwrap_or(text.len())
}

fn mantissa_length(text: &[u8], is_digit: impl Fn(&u8) -> bool) -> Option<usize> {
    let whole = run_length(text, &is_digit);
    let [b'.', rest @ ..] = &text[whole..] else { return (whole > 0).then_some(whole) };
    let digits = whole + run_length(rest, is_digit);
    (digits > 0).then_some(digits + 1)
}

fn exponent_length(text: &[u8], letter: u8) -> usize {
    if !text.first().is_some_and(|first| first.eq_ignore_ascii_case(&letter)) {
        return 0;
    }
    let start = if matches!(text.get(1), Some(b'+' | b'-')) { 2 } else { 1 };
    let digits = run_length(&text[start..], u8::is_ascii_digit);
    if digits == 0 { 0 } else { start + digits }
}

/// Appends a number as `%g` prints it, with 1 to [`LUA_DIGITS`] digits.
pub(super) fn print(output: &mut Vec<u8>, number: f64, digits: usize) {
    let whole = number as i64;
    if (whole as f64).to_bits() == number.to_bits() && whole.unsigned_abs() < 10_u64.pow(digits as u32) {
        return output.extend_from_slice(itoa::Buffer::new().format(whole).as_bytes());
    }
    let scientific = format!("{number:.0$e}", digits - 1);
    let Some((mantissa, Ok(exponent))) = scientific.split_once('e').map(|(left, right)| (left, right.parse::<i32>()))
    else {
        return output.extend_from_slice(scientific.to_lowercase().as_bytes());
    };
    // `%g` drops trailing zeros. To get that, parse the rounded number and print it again: a double preserves 15 digits, so Rust's
    // shortest form has the same digits, without trailing zeros.
    let shortest = |rounded: &str| rounded.parse::<f64>().expect("Rust reads the numbers that it prints");
    let result = if (-4..digits as i32).contains(&exponent) {
        write!(output, "{}", shortest(&scientific))
    } else {
        write!(output, "{}e{exponent:+03}", shortest(mantissa))
    };
    result.expect("a vector takes all bytes");
}
