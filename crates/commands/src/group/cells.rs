//! Cells of the tables about groups. An unknown value leaves its cell empty.

pub fn number(number: Option<i64>) -> String {
    number.map(|number| number.to_string()).unwrap_or_default()
}

pub fn seconds(seconds: Option<f64>) -> String {
    seconds.map(|it| format!("{it:.1}")).unwrap_or_default()
}
