//! `multipleOf` with a decimal fraction.
//!
//! boon divides in floating point, where 19.99 is no multiple of 0.01. Such a divisor becomes a format that limits the
//! digits after the point. That is exact for powers of ten; with 0.05 it lets 0.07 pass.

use boon::Format;
use serde_json::Value;

use crate::tree::number::Exact;

macro_rules! formats {
    ($($digits:literal)*) => { [$(Format { name: stringify!($digits), func: has_at_most::<$digits> }),*] };
}

/// Each is named by its number of digits. boon takes only plain functions.
pub(super) const FORMATS: [Format; 18] = formats!(1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18);

/// The keyword and the value that stand for `multipleOf` with this divisor.
pub(super) fn keyword(divisor: &str) -> (&'static str, Value) {
    let (number, digits) = (divisor.parse::<f64>().unwrap_or_default().abs(), digits_after_point(divisor));
    let is_exact_in_binary = digits <= 15 && (number * f64::from(1 << digits)).fract() == 0.0;
    if is_exact_in_binary { ("multipleOf", number.into()) } else { ("format", digits.to_string().into()) }
}

fn has_at_most<const DIGITS: i64>(value: &Value) -> Result<(), Box<dyn std::error::Error>> {
    match value {
        Value::Number(number) if digits_after_point(&number.to_string()) > DIGITS => {
            Err("too many digits".into())
        }
        _ => Ok(()),
    }
}

fn digits_after_point(number: &str) -> i64 {
    Exact::reduced(number).map_or(0, |it| -it.exponent.min(0))
}
