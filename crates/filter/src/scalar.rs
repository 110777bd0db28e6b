//! Compares values. Unlike in RFC 9535, a text counts as the number or time that it spells: keys and headers have no
//! types, and Protobuf's JSON has numbers of 64 bits as strings.

use std::borrow::Cow;
use std::cmp::Ordering::{self, Equal};

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::Offset;
use serde_json::Value;

use crate::json;

const MILLI_NANOS: i128 = 1_000_000;
/// A number that is compared with a time counts days, seconds, milliseconds or microseconds if it is below these bounds.
const UNITS: [(u128, i128); 4] = [
    (10_u128.pow(7), 86_400_000 * MILLI_NANOS),
    (10_u128.pow(10), 1_000 * MILLI_NANOS),
    (3 * 10_u128.pow(14), MILLI_NANOS),
    (3 * 10_u128.pow(17), 1_000),
];

#[derive(Debug, Clone)]
pub(crate) enum Scalar<'a> {
    /// What a path gives that selects nothing.
    Nothing,
    Null,
    Bool(bool),
    Number(Number),
    /// The timestamp of a record.
    Millis(i64),
    Text(Cow<'a, str>),
    /// A key, value or header without a schema.
    Bytes(&'a [u8]),
    /// The JSON of an object or array.
    Document(&'a str),
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum Number {
    Integer(i128),
    Float(f64),
}

impl Number {
    /// Takes neither `007` nor `inf`.
    pub fn parse(text: &str) -> Option<Self> {
        match text.trim_start_matches('-').as_bytes() {
            [b'0', b'0'..=b'9', ..] => None,
            [b'0'..=b'9', ..] => {
                text.parse().map(Self::Integer).or_else(|_| text.parse().map(Self::Float)).ok()
            }
            _ => None,
        }
    }

    fn float(self) -> f64 {
        match self {
            Self::Integer(it) => it as f64,
            Self::Float(it) => it,
        }
    }

    fn order(self, other: Self) -> Option<Ordering> {
        match (self, other) {
            (Self::Integer(left), Self::Integer(right)) => Some(left.cmp(&right)),
            _ => self.float().partial_cmp(&other.float()),
        }
    }

    fn as_nanos(self) -> i128 {
        let unit = UNITS.iter().find(|it| (self.float().abs() as u128) < it.0).map_or(1, |it| it.1);
        match self {
            Self::Integer(it) => it * unit,
            Self::Float(it) => (it * unit as f64) as i128,
        }
    }
}

impl<'a> Scalar<'a> {
    pub fn of_json(text: &'a str) -> Self {
        match text {
            "null" => Self::Null,
            "true" | "false" => Self::Bool(text == "true"),
            _ => json::string(text)
                .map(Self::Text)
                .or_else(|| Number::parse(text).map(Self::Number))
                .unwrap_or(Self::Document(text)),
        }
    }

    /// `None` if the two differ and have no order.
    pub fn order(&self, other: &Scalar<'_>) -> Option<Ordering> {
        self.order_one_way(other).or_else(|| other.order_one_way(self).map(Ordering::reverse))
    }

    fn order_one_way(&self, other: &Scalar<'_>) -> Option<Ordering> {
        match (self, other) {
            (Self::Nothing, Scalar::Nothing) | (Self::Null, Scalar::Null) => Some(Equal),
            (Self::Bool(left), Scalar::Bool(right)) => (left == right).then_some(Equal),
            (Self::Number(left), Scalar::Number(right)) => left.order(*right),
            (Self::Number(number), Scalar::Text(text)) => match Number::parse(text) {
                Some(spelled) => number.order(spelled),
                None => Some(number.as_nanos().cmp(&nanos(text)?)),
            },
            (Self::Millis(time), Scalar::Text(text)) if Number::parse(text).is_none() => {
                Some((i128::from(*time) * MILLI_NANOS).cmp(&nanos(text)?))
            }
            (Self::Millis(time), _) => Self::Number(Number::Integer((*time).into())).order(other),
            (Self::Text(left), Scalar::Text(right)) => Some(
                nanos(right)
                    .and_then(|it| Some(nanos(left)?.cmp(&it)))
                    .unwrap_or_else(|| (**left).cmp(right)),
            ),
            (Self::Document(left), Scalar::Text(right)) => (*left == &**right).then_some(Equal),
            (Self::Document(left), Scalar::Document(right)) => {
                (left.parse::<Value>().ok()? == right.parse::<Value>().ok()?).then_some(Equal)
            }
            (Self::Bytes(bytes), _) => order_of_bytes(bytes, other),
            _ => None,
        }
    }
}

/// The digits in lower case, if the text is hex or a UUID.
pub fn hex_digits(text: &str) -> Option<String> {
    let is_uuid = text.split('-').map(str::len).eq([8, 4, 4, 4, 12]);
    let is_hex = text.bytes().all(|it| it.is_ascii_hexdigit() || (is_uuid && it == b'-'));
    is_hex.then(|| text.replace('-', "").to_ascii_lowercase())
}

/// `None` for binary data.
pub fn as_text(bytes: &[u8]) -> Option<&str> {
    let has_controls = || bytes.iter().fold(false, |any, it| any | (*it < b' ' && !it.is_ascii_whitespace()));
    str::from_utf8(bytes).ok().filter(|_| !has_controls())
}

/// A number of up to eight bytes, as Kafka's serializers write it.
pub(crate) fn big_endian(bytes: &[u8]) -> Option<i64> {
    let (first, rest) = bytes.split_first()?;
    Some(rest.iter().fold(i64::from(*first as i8), |sum, byte| sum << 8 | i64::from(*byte)))
}

fn order_of_bytes(bytes: &[u8], other: &Scalar<'_>) -> Option<Ordering> {
    let as_integer = || {
        let number = matches!(bytes.len(), 2 | 4 | 8).then(|| big_endian(bytes))??;
        Scalar::Number(Number::Integer(number.into())).order(other)
    };
    match (as_text(bytes), other) {
        (_, Scalar::Bytes(other)) => Some(bytes.cmp(other)),
        (_, Scalar::Text(text)) if text.as_bytes() == bytes => Some(Equal),
        (None, Scalar::Text(text)) => {
            (text.len() >= 2 * bytes.len() && hex_digits(text)? == hex::encode(bytes)).then_some(Equal)
        }
        (None, _) => as_integer(),
        (Some(text), Scalar::Bool(_)) => Scalar::of_json(text).order(other),
        // The bytes of a large number can look like text.
        (Some(text), _) => Scalar::Text(json::string(text).unwrap_or(text.into()))
            .order(other)
            .or_else(|| as_integer().filter(|it| it.is_eq() && bytes.len() > 2)),
    }
}

fn begins_with_year(text: &str) -> bool {
    matches!(text.as_bytes(), [b'0'..=b'9', _, _, _, b'-', ..])
}

/// Nanoseconds since 1970. A date or time without a zone is in UTC.
fn nanos(text: &str) -> Option<i128> {
    let in_utc = || Offset::UTC.to_timestamp(text.parse::<DateTime>().ok()?).ok();
    begins_with_year(text).then(|| text.parse().ok().or_else(in_utc))?.map(Timestamp::as_nanosecond)
}
