//! Numbers as people read them.

/// Stands for a figure that is not known.
pub(crate) const UNKNOWN: &str = "–";

/// A whole number with separators of thousands.
pub(crate) fn count(number: impl ToString) -> String {
    let mut text = number.to_string();
    for at in (1 + usize::from(text.starts_with('-'))..text.len().saturating_sub(2)).rev().step_by(3) {
        text.insert(at, ',');
    }
    text
}

pub(crate) fn size(bytes: i64) -> String {
    match bytes.max(1).ilog(1024).min(5) {
        0 => format!("{bytes} B"),
        power => format!(
            "{:.1} {}iB",
            bytes as f64 / 1024_f64.powi(power as i32),
            ["K", "M", "G", "T", "P"][power as usize - 1]
        ),
    }
}

/// A span in its two largest units.
pub(crate) fn span(seconds: f64) -> String {
    let whole = seconds as u64;
    let (first, unit, second, smaller) = match whole {
        0..60 => return format!("{} s", (seconds * 10.0).round() / 10.0),
        60..3_600 => (whole / 60, "min", whole % 60, "s"),
        3_600..86_400 => (whole / 3_600, "h", whole / 60 % 60, "min"),
        _ => (whole / 86_400, "d", whole / 3_600 % 24, "h"),
    };
    if second == 0 { format!("{first} {unit}") } else { format!("{first} {unit} {second} {smaller}") }
}

pub(crate) fn known(figure: Option<String>) -> String {
    figure.unwrap_or_else(|| UNKNOWN.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_short() {
        assert_eq!([0, 999, 1000, -123, -1_234_567].map(count), ["0", "999", "1,000", "-123", "-1,234,567"]);
        assert_eq!([0, 1023, 1536, i64::MAX].map(size), ["0 B", "1023 B", "1.5 KiB", "8192.0 PiB"]);
        assert_eq!([0.26, 61.0, 7_260.0, 604_800.0].map(span), ["0.3 s", "1 min 1 s", "2 h 1 min", "7 d"]);
    }
}
