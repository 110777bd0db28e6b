//! Prometheus' text format, version 0.0.4: families of samples with labels.

use std::fmt::{Display, Write};

/// The format's media type.
pub(super) const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Type of a metric family.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// Only grows during the life of the process.
    Counter,
    /// Can go up and down.
    Gauge,
    /// Samples with the suffixes `_bucket`, `_sum` and `_count`.
    Histogram,
}

/// Beginnings of names in Strimzi's spelling and in Confluent's.
const SPELLINGS: [(&str, &str); 3] = [
    ("kafka_server_raftmetrics_", "kafka_server_raft_metrics_"),
    (
        "kafka_network_socketserver_networkprocessoravgidle_percent",
        "kafka_network_socketserver_networkprocessoravgidlepercent",
    ),
    (
        "kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent",
        "kafka_server_kafkarequesthandlerpool_requesthandleravgidlepercent_oneminuterate",
    ),
];

/// What a scraper asks for.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Scrape {
    /// `names=confluent`: the names of Confluent's dashboards and of Grafana's mixin.
    pub(super) confluent: bool,
    /// `names=strimzi-reporter`: those of Strimzi's Metrics Reporter. They are Confluent's, but counters keep `_total`.
    reporter: bool,
    /// `partitions=all`: every series of every partition, however many there are.
    pub(super) all_partitions: bool,
}

impl Scrape {
    /// Reads the query of an address.
    pub(super) fn parse(query: &str) -> Self {
        let has = |wanted| query.split('&').any(|pair| pair == wanted);
        let (confluent, reporter) = (has("names=confluent"), has("names=strimzi-reporter"));
        Self { confluent, reporter, all_partitions: has("partitions=all") }
    }

    fn spell(self, name: &str) -> String {
        if !(self.confluent || self.reporter) || !name.starts_with("kafka_") {
            return name.to_owned();
        }
        let other =
            SPELLINGS.iter().find_map(|(ours, other)| Some(format!("{other}{}", name.strip_prefix(ours)?)));
        let total = if self.reporter { "_total" } else { "" };
        other
            .or_else(|| Some(format!("{}persec{total}", name.strip_suffix("_total")?)))
            .unwrap_or_else(|| name.to_owned())
    }
}

/// A page of metrics. Samples follow the header of their family.
#[derive(Debug, Default)]
pub(super) struct Page {
    pub(super) scrape: Scrape,
    text: String,
}

impl Page {
    pub(super) fn new(scrape: Scrape) -> Self {
        Self { scrape, text: String::new() }
    }

    /// Adds the header of a family. `name` is in Strimzi's spelling.
    pub(super) fn family(&mut self, name: &str, kind: Kind, help: &str) -> Family<'_> {
        let name = self.scrape.spell(name);
        let kind = match kind {
            Kind::Counter => "counter",
            Kind::Gauge => "gauge",
            Kind::Histogram => "histogram",
        };
        // Writing to a string does not fail.
        let _ = write!(self.text, "# HELP {name} {help}\n# TYPE {name} {kind}\n");
        Family { page: self, name }
    }

    /// A family of one gauge without labels.
    pub(super) fn gauge(&mut self, name: &str, help: &str, value: impl Display) {
        self.family(name, Kind::Gauge, help).sample(&[], value);
    }

    /// As [`Self::gauge`], for a value that may be unknown; then the family has no sample.
    pub(super) fn known_gauge(&mut self, name: &str, help: &str, value: Option<f64>) {
        let mut family = self.family(name, Kind::Gauge, help);
        if let Some(value) = value {
            family.sample(&[], format_args!("{value:.3}"));
        }
    }

    /// A family of one counter without labels.
    pub(super) fn counter(&mut self, name: &str, help: &str, value: impl Display) {
        self.family(name, Kind::Counter, help).sample(&[], value);
    }

    pub(super) fn into_text(self) -> String {
        self.text
    }
}

/// A family to which samples are added.
pub(super) struct Family<'a> {
    page: &'a mut Page,
    name: String,
}

impl Family<'_> {
    pub(super) fn sample(&mut self, labels: &[(&str, &dyn Display)], value: impl Display) {
        self.sample_of("", labels, value);
    }

    /// A sample of a histogram, with the suffix of its name.
    pub(super) fn sample_of(&mut self, suffix: &str, labels: &[(&str, &dyn Display)], value: impl Display) {
        let text = &mut self.page.text;
        text.push_str(&self.name);
        text.push_str(suffix);
        for (at, (label, value)) in labels.iter().enumerate() {
            text.extend([if at == 0 { "{" } else { "," }, label, "=\""]);
            let _ = write!(Escaping(text), "{value}");
            text.push('"');
        }
        if !labels.is_empty() {
            text.push('}');
        }
        let _ = writeln!(text, " {value}");
    }
}

/// Escapes a label's value for use between quotes.
struct Escaping<'a>(&'a mut String);

impl Write for Escaping<'_> {
    fn write_str(&mut self, text: &str) -> std::fmt::Result {
        for letter in text.chars() {
            match letter {
                '\\' | '"' => self.0.extend(['\\', letter]),
                '\n' => self.0.push_str("\\n"),
                _ => self.0.push(letter),
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_of_kafka_have_two_spellings() {
        for (name, want) in [
            ("kafka_in_total", "kafka_inpersec"),
            ("kafka_size", "kafka_size"),
            ("milena_elections_total", "milena_elections_total"),
            ("kafka_server_raftmetrics_current_epoch", "kafka_server_raft_metrics_current_epoch"),
        ] {
            assert_eq!(Scrape::parse("partitions=all&names=confluent").spell(name), want);
            assert_eq!(Scrape::parse("").spell(name), name);
        }
    }

    #[test]
    fn a_family_has_its_head_once_and_its_labels_in_quotes() {
        let mut page = Page::default();
        page.gauge("up", "Whether it is.", 1);
        let mut family = page.family("size", Kind::Counter, "Bytes.");
        family.sample(&[("topic", &"a\"b\\c\nd"), ("partition", &0)], 17);
        family.sample(&[], 0.5);
        assert_eq!(
            page.into_text(),
            "# HELP up Whether it is.\n# TYPE up gauge\nup 1\n\
             # HELP size Bytes.\n# TYPE size counter\nsize{topic=\"a\\\"b\\\\c\\nd\",partition=\"0\"} 17\nsize 0.5\n"
        );
    }
}
