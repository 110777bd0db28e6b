//! What a topic requires of the schemas of its records, by Confluent's, Redpanda's and Milena's settings.

use crate::{Invalid, TopicConfig};

/// Prefixes of the names of those settings.
const PREFIXES: [&str; 5] =
    ["confluent.key.", "confluent.value.", "redpanda.key.", "redpanda.value.", "milena.schema."];

/// Which subject a record's schema must be in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NameStrategy {
    /// `TOPIC-key` or `TOPIC-value`.
    Topic,
    /// The full name of its type.
    Record,
    /// The topic, a hyphen, and that name.
    TopicRecord,
}

/// The rules of a topic that has any.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SchemaRules {
    /// `None` if keys are not checked.
    pub key: Option<NameStrategy>,
    /// As `key`, for values.
    pub value: Option<NameStrategy>,
    /// Whether a payload must be a value of its schema.
    pub checks_payloads: bool,
    /// Whether a bad record is refused, or only counted.
    pub refuses: bool,
}

impl SchemaRules {
    /// Whether a setting of a topic is one of these rules.
    pub fn has_setting(name: &str) -> bool {
        PREFIXES.iter().any(|it| name.starts_with(it))
    }

    /// Whether the check needs more than ids.
    pub fn needs_parsing(self) -> bool {
        self.checks_payloads
            || [self.key, self.value].into_iter().flatten().any(|it| it != NameStrategy::Topic)
    }
}

impl NameStrategy {
    fn of_class(class: &str) -> Option<Self> {
        match class.rsplit('.').next()? {
            "TopicNameStrategy" => Some(Self::Topic),
            "RecordNameStrategy" => Some(Self::Record),
            "TopicRecordNameStrategy" => Some(Self::TopicRecord),
            _ => None,
        }
    }
}

impl TopicConfig {
    /// `None` if the topic takes any record.
    pub fn schema_rules(&self) -> Option<SchemaRules> {
        let keys = self.confluent_key_validation() || self.redpanda_key_validation();
        let values = self.confluent_value_validation()
            || self.redpanda_value_validation()
            || self.schema_validation() != "none";
        (keys || values).then(|| {
            let [key, value] = self
                .strategy_classes()
                .map(|it| it.and_then(NameStrategy::of_class).unwrap_or(NameStrategy::Topic));
            SchemaRules {
                key: keys.then_some(key),
                value: values.then_some(value),
                checks_payloads: self.schema_validation() == "payload",
                refuses: self.schema_validation_action() == "refuse",
            }
        })
    }

    pub(crate) fn check_schema_rules(&self) -> Result<(), Invalid> {
        match self.strategy_classes().into_iter().flatten().find(|it| NameStrategy::of_class(it).is_none()) {
            Some(class) => Err(Invalid::Conflict(format!(
                "the subject name strategy {class} is not known; use TopicNameStrategy, RecordNameStrategy or TopicRecordNameStrategy"
            ))),
            None => Ok(()),
        }
    }

    fn strategy_classes(&self) -> [Option<&str>; 2] {
        [
            self.confluent_key_strategy().or(self.redpanda_key_strategy()),
            self.confluent_value_strategy().or(self.redpanda_value_strategy()),
        ]
    }
}
