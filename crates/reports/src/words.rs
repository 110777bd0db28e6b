//! Parts of the sentences in reports and errors.

use std::fmt::Display;

/// Most names that a sentence lists.
const NAMED: usize = 5;

/// The first names, and the number of the others.
pub fn some_of<T: Display>(names: impl IntoIterator<Item = T>) -> String {
    let mut names = names.into_iter();
    let first: Vec<String> = names.by_ref().take(NAMED).map(|name| name.to_string()).collect();
    match names.count() {
        0 => first.join(", "),
        more => format!("{} and {more} more", first.join(", ")),
    }
}

/// As [`some_of`]; `None` if there are no names.
pub fn listed<T: Display>(names: impl IntoIterator<Item = T>) -> Option<String> {
    Some(some_of(names)).filter(|names| !names.is_empty())
}

/// `1 record`, `2 records`.
pub fn counted(count: usize, what: &str) -> String {
    format!("{count} {what}{}", if count == 1 { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_lists_end_with_the_number_of_the_others() {
        let partitions = |count| (0..count).map(|index| format!("t-{index}"));
        assert_eq!(some_of(partitions(7)), "t-0, t-1, t-2, t-3, t-4 and 2 more");
        assert_eq!(some_of(partitions(2)), "t-0, t-1");
    }
}
