//! `ssl.principal.mapping.rules`: the name of a client that logs in with a certificate.
//!
//! ACLs name clients as Kafka would, so the rules are split, matched and replaced step by step as Kafka does it.

use std::sync::LazyLock;

use regex::{Captures, Regex};
use thiserror::Error;

/// Kafka's regular expression for one rule.
const RULE: &str = r"(DEFAULT)|RULE:((\\.|[^\\/])*)/((\\.|[^\\/])*)/([LU]?).*?|(.*?)";

static SPLITTER: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(&format!(r"\s*({RULE})\s*(,\s*|$)")).expect("the pattern is valid"));
static PARSER: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(&format!("^(?:{RULE})")).expect("the pattern is valid"));

/// Rules that make a name of a certificate's subject.
#[derive(Debug, Clone)]
pub struct MappingRules(Vec<Rule>);

/// A rule that cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[allow(missing_docs, reason = "each variant's text says what it means")]
pub enum InvalidRule {
    #[error("invalid rule `{rule}`: a rule is DEFAULT or RULE:pattern/replacement/ with L or U at its end")]
    Form { rule: String },
    #[error("invalid pattern `{pattern}` in a rule: {cause}")]
    Pattern { pattern: String, cause: String },
}

#[derive(Debug, Clone)]
enum Rule {
    /// The subject as it is.
    Default,
    Replace {
        /// The pattern, which has to match the whole subject.
        whole: Regex,
        /// The same, to find what is replaced.
        part: Regex,
        replacement: String,
        case: Case,
    },
}

#[derive(Debug, Clone, Copy)]
enum Case {
    Kept,
    Lower,
    Upper,
}

impl MappingRules {
    /// Reads the setting.
    pub fn parse(text: &str) -> Result<Self, InvalidRule> {
        let rules =
            SPLITTER.captures_iter(text.trim()).map(|found| found.get(1).map_or("", |rule| rule.as_str()));
        Ok(Self(rules.filter_map(|rule| Rule::parse(rule).transpose()).collect::<Result<_, _>>()?))
    }

    /// The name of the client with this subject, written as RFC 2253 has it: `CN=app,OU=dev,O=Acme`.
    ///
    /// Nothing if no rule fits: the client must not get in.
    pub fn name(&self, subject: &str) -> Option<String> {
        self.0.iter().find_map(|rule| rule.apply(subject))
    }
}

/// The subject as it is.
impl Default for MappingRules {
    fn default() -> Self {
        Self(vec![Rule::Default])
    }
}

impl Rule {
    /// Reads one rule; nothing if it is empty.
    fn parse(rule: &str) -> Result<Option<Self>, InvalidRule> {
        let found = PARSER.captures(rule).filter(|found| found[0].len() == rule.len());
        let found = found.ok_or_else(|| InvalidRule::Form { rule: rule.to_owned() })?;
        if found.get(1).is_some() {
            return Ok(Some(Self::Default));
        }
        let Some(pattern) = found.get(2).map(|pattern| pattern.as_str()) else { return Ok(None) };
        let compile = |text: &str| {
            Regex::new(text).map_err(|error| InvalidRule::Pattern {
                pattern: pattern.to_owned(),
                cause: error.to_string().lines().last().unwrap_or_default().to_owned(),
            })
        };
        Ok(Some(Self::Replace {
            part: compile(pattern)?,
            whole: compile(&format!("^(?:{pattern})$"))?,
            replacement: found[4].to_owned(),
            case: match &found[6] {
                "L" => Case::Lower,
                "U" => Case::Upper,
                _ => Case::Kept,
            },
        }))
    }

    fn apply(&self, subject: &str) -> Option<String> {
        let Self::Replace { whole, part, replacement, case } = self else { return Some(subject.to_owned()) };
        if !whole.is_match(subject) {
            return None;
        }
        let name = replace_all(part, subject, replacement);
        Some(match case {
            Case::Kept => name,
            Case::Lower => name.to_lowercase(),
            Case::Upper => name.to_uppercase(),
        })
    }
}

/// Replaces as Java does, which finds an empty match after the last one, too.
fn replace_all(pattern: &Regex, subject: &str, replacement: &str) -> String {
    let mut name = String::new();
    let (mut copied, mut from) = (0, 0);
    while let Some(found) = (from <= subject.len()).then(|| pattern.captures_at(subject, from)).flatten() {
        let all = found.get_match();
        name.push_str(&subject[copied..all.start()]);
        expand(replacement, &found, &mut name);
        copied = all.end();
        let next = subject[copied..].chars().next().map_or(1, char::len_utf8);
        from = if all.is_empty() { copied + next } else { copied };
    }
    name.push_str(&subject[copied..]);
    name
}

/// Puts the groups in the places of `$1`; a reference to a group that the pattern does not have stays as it is.
fn expand(replacement: &str, found: &Captures<'_>, name: &mut String) {
    let mut signs = replacement.chars();
    while let Some(sign) = signs.next() {
        match sign {
            '\\' => name.extend(signs.next()),
            '$' => {
                let Some((group, length)) = group(signs.as_str(), found.len()) else {
                    name.push('$');
                    continue;
                };
                name.push_str(found.get(group).map_or("", |group| group.as_str()));
                signs = signs.as_str()[length..].chars();
            }
            sign => name.push(sign),
        }
    }
}

/// The longest number at the beginning of a text that is one of the groups, and its length: `$12` is group 1 and a 2
/// if there are fewer than 12.
fn group(text: &str, groups: usize) -> Option<(usize, usize)> {
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    let first = text[..digits].chars().next()?;
    // A leading 0 ends the number.
    let longest = if first == '0' { 1 } else { digits.min(4) };
    let numbers = (1..=longest).rev().filter_map(|length| Some((text[..length].parse().ok()?, length)));
    numbers.into_iter().find(|(group, _)| *group < groups)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// The cases of Apache Kafka's own tests, and some around `$`.
    #[test]
    fn the_first_rule_that_fits_names_the_client() {
        const RULES: &str = "RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/L, \
            RULE:^CN=(.*?),OU=(.*?),O=(.*?),L=(.*?),ST=(.*?),C=(.*?)$/$1@$2/L, \
            RULE:^cn=(.*?),ou=(.*?),dc=(.*?),dc=(.*?)$/$1@$2/U, \
            RULE:^.*[Cc][Nn]=([a-zA-Z0-9.]*).*$/$1/U, DEFAULT";
        for (rules, subject, want) in [
            (RULES, "CN=Duke,OU=ServiceUsers,O=Org,C=US", Some("duke")),
            (RULES, "CN=Duke,OU=SME,O=mycp,L=Fulton,ST=MD,C=US", Some("duke@sme")),
            (RULES, "cn=duke,ou=sme,dc=mycp,dc=com", Some("DUKE@SME")),
            (RULES, "cN=duke,OU=JavaSoft,O=Sun Microsystems", Some("DUKE")),
            (RULES, "OU=JavaSoft,O=Sun Microsystems,C=US", Some("OU=JavaSoft,O=Sun Microsystems,C=US")),
            (
                r"RULE:^CN=((\\, *|\w)+)(,.*|$)/$1/,DEFAULT",
                r"CN=Tkac\, Adam,OU=ITZ,DC=geodis,DC=cz",
                Some(r"Tkac\, Adam"),
            ),
            ("RULE:^CN=([^,]*).*$/$1/", "OU=dev,CN=app", None),
            // The whole subject has to match.
            ("RULE:CN=app/x/", "CN=app,OU=dev", None),
            ("", "CN=app", None),
            ("RULE:^CN=(.*?),(.*)$/$1@$4/", "CN=app,OU=dev", Some("app@$4")),
            ("RULE:^CN=(.*?),(.*)$/$12$/", "CN=app,OU=dev", Some("app2$")),
            (r"RULE:^CN=(.*)$/a\/$1\$1/", "CN=app", Some("a/app$1")),
            // Java replaces each place that the pattern finds, here the rest of the subject remains.
            ("RULE:CN=(.*?),OU=(.*?)/$1/", "CN=app,OU=dev", Some("appdev")),
            ("RULE:.*/x/", "CN=app", Some("xx")),
        ] {
            let rules = MappingRules::parse(rules).unwrap();
            assert_eq!(rules.name(subject).as_deref(), want, "{rules:?} {subject}");
        }
    }

    #[test]
    fn rules_that_kafka_refuses_are_refused() {
        for rules in [
            "default",
            "DEFAUL",
            "DEFAULT/L",
            "RULE:CN=(.*?),OU=ServiceUsers.*/$1",
            "rule:^CN=(.*?),OU=ServiceUsers.*$/$1/",
            "RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/L/U",
            "RULE:^CN=(.*?),OU=ServiceUsers.*$/L",
            "RULE:^CN=(.*?),OU=ServiceUsers.*$/LU",
            "DEFAULT,RULE:(/x/",
        ] {
            assert!(MappingRules::parse(rules).is_err(), "{rules}");
        }
        let error = MappingRules::parse("RULE:CN=(?=a)/x/").unwrap_err().to_string();
        assert!(error.starts_with("invalid pattern `CN=(?=a)` in a rule: error: look-around"), "{error}");
    }

    #[test]
    fn rules_are_separated_by_commas_outside_of_them() {
        for (rules, want) in [
            (",   , , ,      , , ,   ", 0),
            (",,RULE://,,,DEFAULT,,", 2),
            ("  RULE:  /     /U   ,DEFAULT  ", 2),
            (r"RULE:\**\/+/*/L,RULE:\/*\**/**/", 2),
            ("RULE:^CN=([^,ADEFLTU,]+)(,.*|$)/$1/", 1),
            (
                r"RULE:,RULE:,/,RULE:,\//U,RULE:,/RULE:,/,RULE:,RULE:,/L,RULE:,/L,RULE:, DEFAULT, /DEFAULT/,DEFAULT",
                5,
            ),
        ] {
            assert_eq!(MappingRules::parse(rules).map(|rules| rules.0.len()), Ok(want), "{rules}");
        }
    }

    proptest! {
        #[test]
        fn no_subject_panics(subject: String, replacement in r"([a$0-9é]|\\[$1/]){0,8}") {
            for pattern in ["(.*?)", ".*", "(a)|(.*)", "[^=]*=(.*)"] {
                let rules = MappingRules::parse(&format!("RULE:{pattern}/{replacement}/L")).unwrap();
                let _ = rules.name(&subject);
            }
        }
    }
}
