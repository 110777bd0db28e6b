//! Small pieces of Java's library as the tools' users see them: log lines, column formats, properties files.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::sync::LazyLock;

use jiff::SignedDuration;
use milena_config::{properties, providers};
use milena_tool_common::outside::{Outside, read_settings};
use regex::Regex;

use super::exception::Exception;

/// Prints a log line on standard error, in the form that Apache's `tools-log4j2.yaml` gives it.
pub fn log(level: &str, message: &str, logger: &str) {
    let now = jiff::ZonedDateTime::now().strftime("%Y-%m-%d %H:%M:%S,%3f").to_string();
    // If standard error is closed, the failure cannot be reported.
    let _ = writeln!(io::stderr(), "[{now}] {level} {message} ({logger})");
}

/// `value` in a column of at least `width`, as `%-<width>s` has it.
pub fn column(value: &str, width: usize) -> String {
    format!("{value:<width$}")
}

/// Width of a column: the longest of `cells`, but no less than `least`.
pub fn width<'a>(least: usize, cells: impl IntoIterator<Item = &'a str>) -> usize {
    cells.into_iter().map(|cell| cell.chars().count()).fold(least, usize::max)
}

/// The text of a properties file.
pub fn read_file(path: &str) -> Result<String, Exception> {
    read_settings(path).map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => Exception::new("java.nio.file.NoSuchFileException", path),
        _ => Exception::new("java.io.IOException", format!("{path}: {error}")),
    })
}

pub fn read_properties(path: &str) -> Result<BTreeMap<String, String>, Exception> {
    let found = properties::parse(path, &read_file(path)?)
        .map_err(|error| Exception::illegal_argument(error.to_string()))?;
    for warning in properties::comments_in_values(&found) {
        log("WARN", &format!("{path}: {warning}"), "org.apache.kafka.common.utils.Utils");
    }
    Ok(found)
}

/// Reads a client's properties file, with what `config.providers` puts into it.
pub fn load_properties(path: &str) -> Result<BTreeMap<String, String>, Exception> {
    let mut found = read_properties(path)?;
    providers::resolve(&mut found, &Outside).map_err(|error| Exception::config(error.to_string()))?;
    Ok(found)
}

/// Splits `key=value` arguments at their first equals sign; a lone key has an empty value.
pub fn key_values<'a>(arguments: impl IntoIterator<Item = &'a str>) -> BTreeMap<String, String> {
    let split = |argument: &'a str| argument.split_once('=').unwrap_or((argument, ""));
    arguments.into_iter().map(split).map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

/// Reads a duration as `java.time.Duration.parse` does: `PnDTnHnMn.nS`, a day having 24 hours. The whole and each
/// number may have a sign; letters may be lower-case.
pub fn parse_duration(text: &str) -> Option<SignedDuration> {
    static FORM: LazyLock<Regex> = LazyLock::new(|| {
        let date = "(?:([-+]?[0-9]+)D)?";
        let time = "(?:([-+]?[0-9]+)H)?(?:([-+]?[0-9]+)M)?(?:([-+]?)([0-9]+)(?:[.,]([0-9]{0,9}))?S)?";
        Regex::new(&format!("(?i)^([-+]?)P{date}(?:T{time})?$")).expect("the form is an expression")
    });
    let parts = FORM.captures(text)?;
    let part = |group: usize| parts.get(group).map(|part| part.as_str());
    // A `P` or a `T` must be followed by something.
    if text.ends_with(['P', 'p', 'T', 't']) {
        return None;
    }
    let mut total = SignedDuration::ZERO;
    for (group, seconds) in [(2, 86_400), (3, 3_600), (4, 60)] {
        let Some(number) = part(group) else { continue };
        let number: i64 = number.parse().ok()?;
        total = total.checked_add(SignedDuration::from_secs(number.checked_mul(seconds)?))?;
    }
    if let Some(seconds) = part(6) {
        let nanos = format!("{:0<9}", part(7).unwrap_or_default());
        let seconds = SignedDuration::new(seconds.parse().ok()?, nanos.parse().ok()?);
        total = total.checked_add(if part(5) == Some("-") { -seconds } else { seconds })?;
    }
    if part(1) == Some("-") { total.checked_neg() } else { Some(total) }
}

/// A pattern of `java.text.SimpleDateFormat` as one of `strftime`: years to milliseconds, and text in quotes.
pub fn date_format(pattern: &str) -> Result<String, Exception> {
    let mut format = String::new();
    let mut is_quoted = false;
    let mut rest = pattern;
    while let Some(letter) = rest.chars().next() {
        let length = rest.len() - rest.trim_start_matches(letter).len();
        let run = &rest[..length];
        rest = &rest[length..];
        match run {
            "'" => is_quoted = !is_quoted,
            "''" => format.push('\''),
            _ if letter == '%' => format.push_str(&run.replace('%', "%%")),
            _ if is_quoted || !letter.is_ascii_alphabetic() => format.push_str(run),
            "yy" => format.push_str("%y"),
            "y" | "yyyy" => format.push_str("%Y"),
            "MM" => format.push_str("%m"),
            "MMM" => format.push_str("%b"),
            "dd" => format.push_str("%d"),
            "HH" => format.push_str("%H"),
            "mm" => format.push_str("%M"),
            "ss" => format.push_str("%S"),
            "SSS" => format.push_str("%3f"),
            "Z" => format.push_str("%z"),
            _ => return Err(Exception::illegal_argument(format!("Illegal pattern '{run}' in {pattern}"))),
        }
    }
    Ok(format)
}

/// Java's reading of a boolean property.
pub fn is_true(text: &str) -> bool {
    text.trim().eq_ignore_ascii_case("true")
}

/// A number as `Double.toString` writes it.
pub fn double(value: f64) -> String {
    if value == 0.0 || (1e-3..1e7).contains(&value.abs()) || !value.is_finite() {
        return format!("{value:?}").replace("inf", "Infinity");
    }
    let text = format!("{value:E}");
    if text.contains('.') { text } else { text.replace('E', ".0E") }
}

/// Names in the order in which Java's `HashMap` iterates over them, which is the order of Apache's output.
pub fn hash_order<T>(items: Vec<T>, name: impl Fn(&T) -> &str) -> Vec<T> {
    hash_order_by(items, 16, |item| milena_group::java_hash(name(item)))
}

/// As [`hash_order`], for items that have another `hash`, in a table of at least so many buckets.
///
/// The table doubles whenever it is more than three quarters full; an item's bucket is its spread hash in that table.
pub fn hash_order_by<T>(mut items: Vec<T>, mut buckets: usize, hash: impl Fn(&T) -> i32) -> Vec<T> {
    while items.len() * 4 > buckets * 3 {
        buckets *= 2;
    }
    items.sort_by_key(|item| {
        let hash = hash(item).cast_unsigned();
        (hash ^ (hash >> 16)) as usize & (buckets - 1)
    });
    items
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_ordered_as_by_javas_hash_map() {
        // As Apache's kafka-configs 4.3.1 prints them.
        let names = hash_order(vec!["__consumer_offsets", "a.b_c", "foo"], |name| name);
        assert_eq!(names, ["a.b_c", "foo", "__consumer_offsets"]);
    }

    #[test]
    fn numbers_are_written_as_by_java() {
        for (value, want) in [
            (0.0, "0.0"),
            (0.5, "0.5"),
            (1_048_576.0, "1048576.0"),
            (9_999_999.0, "9999999.0"),
            (1e7, "1.0E7"),
            (12_345_678.0, "1.2345678E7"),
            (1e-4, "1.0E-4"),
            (f64::INFINITY, "Infinity"),
        ] {
            assert_eq!(double(value), want);
        }
    }

    #[test]
    fn durations_have_the_forms_of_java() {
        for (text, want_ms) in [
            ("PT24H", Some(86_400_000)),
            ("P1D", Some(86_400_000)),
            ("P0DT5H30M0S", Some(19_800_000)),
            ("P1DT2H", Some(93_600_000)),
            ("pt1.5s", Some(1_500)),
            ("PT0,25S", Some(250)),
            ("PT1.S", Some(1_000)),
            ("PT-0.5S", Some(-500)),
            ("PT-6H+3M", Some(-21_420_000)),
            ("-PT-6H+3M", Some(21_420_000)),
            ("+P2D", Some(172_800_000)),
            ("", None),
            ("P", None),
            ("PT", None),
            ("P1DT", None),
            ("1D", None),
            ("P1M", None),
            ("PT1.5H", None),
            ("P1W", None),
            ("PT99999999999999999999S", None),
            ("P999999999999999999D", None),
        ] {
            assert_eq!(parse_duration(text).map(|it| it.as_millis()), want_ms, "{text}");
        }
    }

    proptest::proptest! {
        #[test]
        fn a_written_duration_is_read(days in -9_999i64..9_999, minutes in -9_999i64..9_999, ms in 0i64..99_999_999) {
            let text = format!("P{days}DT{minutes}M{}.{:03}S", ms / 1000, ms % 1000);
            let want = i128::from(days * 86_400_000 + minutes * 60_000 + ms);
            proptest::prop_assert_eq!(parse_duration(&text).map(|it| it.as_millis()), Some(want));
        }

        #[test]
        fn any_text_is_a_duration_or_not(text in "[-+]?P?[0-9DTHMS.,+-]{0,30}") {
            let _ = parse_duration(&text);
        }
    }

    #[test]
    fn date_patterns_become_formats() {
        for (pattern, want) in [
            ("yyyy-MM-dd HH:mm:ss:SSS", Some("%Y-%m-%d %H:%M:%S:%3f")),
            ("dd.MM.yy 'at' HH''mm", Some("%d.%m.%y at %H'%M")),
            ("100%", Some("100%%")),
            ("EEEE", None),
        ] {
            assert_eq!(date_format(pattern).ok().as_deref(), want, "{pattern}");
        }
    }

    #[test]
    fn key_values_split_at_the_first_equals_sign() {
        let pairs = key_values(["a=b=c", "lone", "empty="]);
        let want = [("a", "b=c"), ("empty", ""), ("lone", "")];
        assert_eq!(pairs, want.map(|(key, value)| (key.to_owned(), value.to_owned())).into());
    }
}
