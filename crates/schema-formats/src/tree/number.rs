//! The exact value of a JSON number, and the ways in which Java prints it.

use super::Json;

/// Java's names for the numbers that JSON lacks.
pub(crate) const NON_FINITE: [&str; 3] = ["NaN", "Infinity", "-Infinity"];

/// `digits` × 10^`exponent`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Exact {
    pub is_negative: bool,
    /// Without leading zeros, so empty for zero.
    pub digits: String,
    pub exponent: i64,
}

impl Exact {
    /// Takes the text of a JSON number. `None` if its exponent needs more than 32 bits.
    pub fn parse(text: &str) -> Option<Self> {
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let digits = [whole, fraction].concat().trim_start_matches(['-', '0']).to_owned();
        let exponent = i64::from(exponent.parse::<i32>().ok()?) - fraction.len() as i64;
        Some(Self { is_negative: text.starts_with('-') && !digits.is_empty(), digits, exponent })
    }

    /// As [`Exact::parse`], without trailing zeros: equal numbers give equal results.
    pub fn reduced(text: &str) -> Option<Self> {
        let exact = Self::parse(text)?;
        let digits = exact.digits.trim_end_matches('0').to_owned();
        let zeros = (exact.digits.len() - digits.len()) as i64;
        Some(Self { exponent: if digits.is_empty() { 0 } else { exact.exponent + zeros }, digits, ..exact })
    }

    /// Both must be reduced. A divisor of more than 64 bits divides only itself.
    pub fn is_multiple_of(&self, divisor: &Self) -> bool {
        let (Ok(modulus), zeros @ 0..) = (divisor.digits.parse::<u64>(), self.exponent - divisor.exponent)
        else {
            return self == divisor || self.digits.is_empty();
        };
        // The modulus has fewer than 64 factors 2 or 5, so further zeros change nothing.
        let digits = self.digits.bytes().chain(std::iter::repeat_n(b'0', zeros.min(64) as usize));
        digits.fold(0, |rest, digit| (rest * 10 + u128::from(digit - b'0')) % u128::from(modulus)) == 0
    }
}

/// A number as Java's `BigDecimal` prints it.
pub(crate) fn as_big_decimal(text: &str) -> Json {
    let Some(Exact { is_negative, digits, exponent }) = Exact::parse(text) else {
        return Json::Number(text.to_owned());
    };
    let sign = if is_negative { "-" } else { "" };
    let digits = format!("{digits:0>1}");
    let magnitude = exponent + digits.len() as i64 - 1;
    Json::Number(match exponent <= 0 && magnitude >= -6 {
        true => format!("{sign}{}", with_point(&digits, -exponent as usize)),
        false => format!("{sign}{}E{magnitude:+}", with_point(&digits, digits.len() - 1)),
    })
}

/// An integer with all its digits, and any other number as a [`double`].
pub(crate) fn as_integer_or_double(text: &str) -> Json {
    match text.parse() {
        Ok(number) if text.contains(['.', 'e', 'E']) => double(number),
        _ => as_big_decimal(text),
    }
}

/// A number as Java prints a `double`. It becomes a string unless it is finite.
pub(crate) fn double(number: f64) -> Json {
    if let Some(name) = non_finite_name(number) {
        return name.into();
    }
    if number == 0.0 || (1e-3..1e7).contains(&number.abs()) {
        return Json::Number(format!("{number:?}"));
    }
    // Java prints at least two digits, and of two equally near texts the even one.
    let shortest = format!("{number:E}");
    let digits = shortest.bytes().take_while(|it| *it != b'E').filter(u8::is_ascii_digit).count();
    let nearest = format!("{number:.0$E}", digits.max(2) - 1);
    Json::Number(if nearest.parse() == Ok(number) { nearest } else { shortest })
}

/// One of [`NON_FINITE`].
pub(crate) fn non_finite_name(number: f64) -> Option<&'static str> {
    match number {
        f64::INFINITY => Some("Infinity"),
        f64::NEG_INFINITY => Some("-Infinity"),
        _ => number.is_nan().then_some("NaN"),
    }
}

fn with_point(digits: &str, decimals: usize) -> String {
    let mut text = format!("{digits:0>0$}", decimals + 1);
    if decimals > 0 {
        text.insert(text.len() - decimals, '.');
    }
    text
}
