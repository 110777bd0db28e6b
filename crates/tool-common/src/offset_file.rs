//! Files of committed offsets: lines of `topic,partition,offset` or `group,topic,partition,offset`, as Apache's tool and
//! `milena group export-offsets` write them, and as a spreadsheet saves them again, with semicolons or tabs.

use milena_admin::TopicPartition;

/// One line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// The group, if the line names one.
    pub group: Option<String>,
    pub partition: TopicPartition,
    pub offset: i64,
}

impl Entry {
    /// Whether the line applies to this group. A line without a group applies to all.
    pub fn is_of(&self, group: &str) -> bool {
        self.group.as_deref().is_none_or(|it| it == group)
    }

    fn read(cells: &[&str]) -> Option<Self> {
        let (group, topic, partition, offset) = match *cells {
            [topic, partition, offset] => (None, topic, partition, offset),
            [group, topic, partition, offset] => (Some(group.to_owned()), topic, partition, offset),
            _ => return None,
        };
        let partition = TopicPartition::new(topic, partition.parse().ok()?);
        Some(Self { group, partition, offset: offset.parse().ok()? })
    }
}

/// Reads the lines. `Err` is the number of the first invalid one, counted from 1.
pub fn parse(text: &str) -> Result<Vec<Entry>, u64> {
    let with = |separator: u8| -> Result<Vec<Entry>, u64> {
        let mut reader = csv::ReaderBuilder::new();
        reader.delimiter(separator).has_headers(false).flexible(true).trim(csv::Trim::All);
        let mut entries = Vec::new();
        for record in reader.from_reader(text.as_bytes()).records() {
            let record = record.map_err(|error| error.position().map_or(0, csv::Position::line))?;
            let line = record.position().map_or(0, csv::Position::line);
            let mut cells: Vec<&str> = record.iter().collect();
            // Spreadsheets end lines with empty cells.
            while cells.last() == Some(&"") {
                cells.pop();
            }
            // Excel writes the separator into the first line.
            let is_about_separator = line == 1 && cells.first().is_some_and(|it| it.starts_with("sep="));
            if !cells.is_empty() && !is_about_separator {
                entries.push(Entry::read(&cells).ok_or(line)?);
            }
        }
        Ok(entries)
    };
    // With a wrong separator the first line is a single cell. The error is that of the separator that gets furthest.
    let mut refused = 0;
    for separator in *b",;\t" {
        match with(separator) {
            Ok(entries) => return Ok(entries),
            Err(line) => refused = refused.max(line),
        }
    }
    Err(refused)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_forms_are_read_with_every_separator() {
        let entry = |group: Option<&str>, topic, partition, offset| Entry {
            group: group.map(str::to_owned),
            partition: TopicPartition::new(topic, partition),
            offset,
        };
        for (text, want) in [
            ("a,0,5\n\"b\",1,6\n\n", Ok(vec![entry(None, "a", 0, 5), entry(None, "b", 1, 6)])),
            ("a;0;5\r\na;1;6\r\n", Ok(vec![entry(None, "a", 0, 5), entry(None, "a", 1, 6)])),
            ("a\t0\t5\ra\t1\t6", Ok(vec![entry(None, "a", 0, 5), entry(None, "a", 1, 6)])),
            ("sep=;\r\na;0;5;;\r\n", Ok(vec![entry(None, "a", 0, 5)])),
            ("g, a, 0, 5\n", Ok(vec![entry(Some("g"), "a", 0, 5)])),
            ("\"one, \"\"two\"\"\",a,0,5\n", Ok(vec![entry(Some("one, \"two\""), "a", 0, 5)])),
            ("g;x;a;0;5\n", Err(1)),
            ("a,0,5\n,,\na,0\n", Err(3)),
            ("a;0;5\na;x;5\n", Err(2)),
            ("", Ok(vec![])),
        ] {
            assert_eq!(parse(text), want, "{text:?}");
        }
    }

    proptest::proptest! {
        #[test]
        fn any_text_is_read_or_refused(text in "[a0-9,;\t\"\r\n-]{0,40}") {
            let _ = parse(&text);
        }
    }
}
