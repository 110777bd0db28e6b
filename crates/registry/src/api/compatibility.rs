//! Compares a schema with earlier versions, as the level of its subject requires.

use milena_schema_formats::{Finding, Invalid};
use milena_security::Operation::Describe;
use serde_json::json;

use super::draft::Draft;
use super::target::version_number;
use super::{Call, Reply};
use crate::settings::Config;
use crate::{Code, Refusal, Version};

/// Most findings of each kind that an answer has.
const MOST_FINDINGS: usize = 100;

#[derive(Default)]
pub(super) struct Compatibility {
    /// Empty if the schema is compatible.
    pub messages: Vec<String>,
    pub warnings: Vec<String>,
    /// The number of versions that were compared.
    compared: usize,
}

impl Call<'_> {
    pub(super) fn test(&self, subject: &str, number: Option<&str>) -> Reply {
        self.require(Describe, subject)?;
        let (live, is_verbose) = (self.at.registry.live(subject), self.target.flag("verbose"));
        let earlier = match number.map(version_number).transpose()? {
            None => live.collect(),
            Some(None) => live.take(1).collect(),
            Some(number) => vec![
                self.version(subject, number, false).map_err(|it| Refusal { code: Code::NoVersion, ..it })?,
            ],
        };
        let config = self.at.registry.config(subject, self.at.policy);
        let compatibility = match self.draft(subject, &self.read()?, &config, true) {
            Ok(mut draft) => {
                draft.inherit(
                    self.at.registry.live(subject).next(),
                    &config,
                    self.next_number(subject)?,
                    false,
                );
                self.compare(&draft, &config, earlier)
            }
            Err(it) if is_verbose && it.code == Code::InvalidSchema => {
                Compatibility { messages: vec![it.message], ..Compatibility::default() }
            }
            Err(refusal) => return Err(refusal),
        };
        let mut answer = json!({ "is_compatible": compatibility.messages.is_empty() });
        if is_verbose {
            answer["messages"] = compatibility.messages.into();
        }
        if self.target.flag("explain") {
            answer["compared"] = compatibility.compared.into();
            answer["warnings"] = compatibility.warnings.into();
        }
        Ok(answer.to_string())
    }

    /// `earlier` has the newest first. The comparison ends with the first version that fails.
    pub(super) fn compare(&self, draft: &Draft, config: &Config, earlier: Vec<&Version>) -> Compatibility {
        let (level, mut compatibility) =
            (config.compatibility_level.as_deref().unwrap_or_default(), Compatibility::default());
        let group = config.compatibility_group.as_ref().map(|name| (name, draft.content.property(name)));
        let earlier = earlier
            .into_iter()
            .filter(|it| group.as_ref().is_none_or(|(name, own)| it.content.property(name) == *own));
        let earlier = earlier.take(if level.ends_with("_TRANSITIVE") {
            usize::MAX
        } else {
            usize::from(level != "NONE")
        });
        let is_for_people = self.target.flag("explain");
        let directions =
            [(true, "FORWARD"), (false, "BACKWARD")].into_iter().filter(|(_, not)| !level.starts_with(not));
        for old in earlier {
            compatibility.compared += 1;
            for (new_reads, _) in directions.clone() {
                for finding in self.findings(draft, old, new_reads, config) {
                    let all = if finding.is_warning {
                        &mut compatibility.warnings
                    } else {
                        &mut compatibility.messages
                    };
                    all.extend((all.len() < MOST_FINDINGS).then(|| {
                        in_words(&finding, old.number, new_reads, is_for_people || finding.is_warning)
                    }));
                }
            }
            if !compatibility.messages.is_empty() {
                compatibility.messages.extend(match is_for_people {
                    true => vec![format!("compared with version {} at the level {level}", old.number)],
                    false => vec![
                        format!("{{oldSchemaVersion: {}}}", old.number),
                        format!("{{compatibility: '{level}'}}"),
                    ],
                });
                break;
            }
        }
        compatibility
    }

    fn findings(&self, draft: &Draft, old: &Version, new_reads: bool, config: &Config) -> Vec<Finding> {
        let compared = self.at.parsed.of(self.at.registry, old).and_then(|old| {
            let (reader, writer) = if new_reads { (&draft.parsed, &*old) } else { (&*old, &draft.parsed) };
            match reader.format == writer.format {
                true => reader
                    .schema
                    .reads(&*writer.schema, config.compatibility_policy.as_deref() == Some("LENIENT")),
                false => Err(Invalid("Incompatible because of different schema type".to_owned())),
            }
        });
        compared.unwrap_or_else(|Invalid(description)| {
            let remedy = "use another subject, or the level NONE".to_owned();
            vec![Finding {
                kind: "NOT_COMPARABLE",
                path: "/".to_owned(),
                description,
                remedy,
                is_warning: false,
            }]
        })
    }
}

fn in_words(finding: &Finding, old: i32, new_reads: bool, is_for_people: bool) -> String {
    let (new, old) = ("the new schema", &*format!("version {old}"));
    let (reader, writer) = if new_reads { (new, old) } else { (old, new) };
    let Finding { kind, path, description, remedy, .. } = finding;
    let [description, remedy] =
        [description, remedy].map(|it| it.replace("the reader", reader).replace("the writer", writer));
    if is_for_people {
        return format!("{path}: {description}; {remedy} ({kind})");
    }
    format!("{{errorType:'{kind}', path:'{path}', description:'{description}', remedy:'{remedy}'}}")
}
