//! `ssl.principal.mapping.rules`: the name of a client that logs in with a certificate.
//!
//! ACLs name clients as Kafka would, so the rules are split, matched and replaced step by step as Kafka does it.

use std::sync::LazyLock;

use regex::Regex;
use thiserror::Error;

use crate::pattern::{Pattern, Search, TooComplex};

/// Kafka's regular expression for one rule.
const RULE: &str = r"(DEFAULT)|RULE:((\\.|[^\\/])*)/((\\.|[^\\/])*)/([LU]?).*?|(.*?)";

static SPLITTER: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(&format!(r"\s*({RULE})\s*(,\s*|$)")).expect("the pattern is valid"));
static PARSER: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(&format!("^(?:{RULE})")).expect("the pattern is valid"));

/// Rules that derive a name from a certificate's subject.
#[derive(Debug, Clone)]
pub struct MappingRules(Vec<Rule>);

/// A rule that cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum InvalidRule {
    #[error("invalid rule `{rule}`: a rule is DEFAULT or RULE:pattern/replacement/ with L or U at its end")]
    Form { rule: String },
    #[error("invalid pattern `{pattern}` in a rule: {cause}")]
    Pattern { pattern: String, cause: String },
    #[error("invalid replacement `{replacement}` in a rule: {cause}")]
    Replacement { replacement: String, cause: String },
}

#[derive(Debug, Clone)]
enum Rule {
    /// The subject as it is.
    Default,
    Replace {
        /// The pattern, which must match the whole subject.
        pattern: Pattern,
        replacement: Vec<Piece>,
        case: Case,
    },
}

/// A part of a replacement.
#[derive(Debug, Clone, Copy)]
enum Piece {
    Sign(char),
    Group(usize),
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
    /// `None` if no rule matches: the client must be refused. An empty name counts as none, because all subjects that a
    /// rule maps to nothing would share it.
    pub fn name(&self, subject: &str) -> Option<String> {
        // A rule that is too complex for the subject ends the search: a later one could give another name.
        let name = self.0.iter().find_map(|rule| rule.apply(subject).transpose())?;
        name.ok().filter(|name| !name.is_empty())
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
        let pattern = Pattern::parse(pattern)
            .map_err(|cause| InvalidRule::Pattern { pattern: pattern.to_owned(), cause })?;
        let replacement = pieces(&found[4], &pattern)
            .map_err(|cause| InvalidRule::Replacement { replacement: found[4].to_owned(), cause })?;
        Ok(Some(Self::Replace {
            pattern,
            replacement,
            case: match &found[6] {
                "L" => Case::Lower,
                "U" => Case::Upper,
                _ => Case::Kept,
            },
        }))
    }

    fn apply(&self, subject: &str) -> Result<Option<String>, TooComplex> {
        let Self::Replace { pattern, replacement, case } = self else { return Ok(Some(subject.to_owned())) };
        let subject: Vec<char> = subject.chars().collect();
        if !Search::new(pattern, &subject).matches_all()? {
            return Ok(None);
        }
        let name = replace_all(pattern, &subject, replacement)?;
        Ok(Some(match case {
            Case::Kept => name,
            Case::Lower => name.to_lowercase(),
            Case::Upper => name.to_uppercase(),
        }))
    }
}

/// Replaces as Java does, which finds an empty match after the last one, too.
fn replace_all(pattern: &Pattern, subject: &[char], replacement: &[Piece]) -> Result<String, TooComplex> {
    let (mut search, mut name) = (Search::new(pattern, subject), String::new());
    let (mut copied, mut from) = (0, 0);
    while let Some(groups) = search.find(from)? {
        let all = groups[0].clone().expect("group 0 is the match");
        name.extend(&subject[copied..all.start]);
        for piece in replacement {
            match *piece {
                Piece::Sign(sign) => name.push(sign),
                Piece::Group(group) => name.extend(&subject[groups[group].clone().unwrap_or_default()]),
            }
        }
        (copied, from) = (all.end, all.end + usize::from(all.is_empty()));
    }
    name.extend(&subject[copied..]);
    Ok(name)
}

/// Reads a replacement, in which `$1` and `${name}` stand for groups.
///
/// A number that is not a group stays as it is, as in Kafka. That is refused if nothing else refers to a group: all
/// clients would get the same name.
fn pieces(replacement: &str, pattern: &Pattern) -> Result<Vec<Piece>, String> {
    let (mut pieces, mut signs, mut misses_group) = (Vec::new(), replacement.chars(), false);
    while let Some(sign) = signs.next() {
        let rest = signs.as_str();
        if sign == '\\' {
            // Other tools write a group as `\1`.
            misses_group |= rest.starts_with(|it: char| it.is_ascii_digit());
            pieces.extend(signs.next().map(Piece::Sign));
        } else if sign != '$' {
            pieces.push(Piece::Sign(sign));
        } else if let Some((group, rest)) = group(rest, pattern)? {
            pieces.push(Piece::Group(group));
            signs = rest.chars();
        } else {
            misses_group = true;
            pieces.push(Piece::Sign('$'));
        }
    }
    if misses_group && !pieces.iter().any(|piece| matches!(piece, Piece::Group(_))) {
        return Err(
            "it refers to no group of the pattern, so all clients would get the same name; write $1 for the \
                    first group"
                .to_owned(),
        );
    }
    Ok(pieces)
}

/// The group that the text after a `$` refers to, and the rest of the text. The longest number that is a group counts:
/// `$12` is group 1 and a 2 if there are fewer than 12.
fn group<'a>(text: &'a str, pattern: &Pattern) -> Result<Option<(usize, &'a str)>, String> {
    if let Some(named) = text.strip_prefix('{') {
        let (name, rest) = named.split_once('}').ok_or("a `}` is missing")?;
        let group = pattern.group(name).ok_or_else(|| format!("the pattern has no group (?<{name}>...)"))?;
        return Ok(Some((group, rest)));
    }
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    let mut numbers = (1..=digits).rev().filter_map(|end| Some((text[..end].parse().ok()?, &text[end..])));
    Ok(numbers.find(|(group, _)| *group <= pattern.groups()))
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
            // Java's syntax.
            ("RULE:^CN=(?<n>[^,]+).*$/${n}/", "CN=svc,O=x", Some("svc")),
            (r"RULE:^CN=([\w-.]+).*$/$1/", "CN=a-b.c,O=x", Some("a-b.c")),
            (r"RULE:^CN=(\p{Alnum}+).*$/$01/", "CN=svc,O=x", Some("svc")),
            ("RULE:^CN=(?!admin)([^,]+).*$/$1/", "CN=svc,O=x", Some("svc")),
            ("RULE:^CN=(?!admin)([^,]+).*$/$1/", "CN=admin,O=x", None),
            // Several clients may get the same name. That is intended.
            ("RULE:^CN=(a|b)$/brokers/", "CN=b", Some("brokers")),
            ("RULE:^CN=([a-z]*).*$/$1/,DEFAULT", "CN=Über", None),
            (r"RULE:(a+)+\1b/x/,DEFAULT", &"a".repeat(200), None),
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
        let error = MappingRules::parse(r"RULE:CN=\X/x/").unwrap_err().to_string();
        assert_eq!(error, r"invalid pattern `CN=\X` in a rule: `\X` is not supported");
    }

    #[test]
    fn replacement_that_would_give_all_clients_one_name_by_mistake_is_refused() {
        let same = "it refers to no group of the pattern, so all clients would get the same name; write $1 for the \
                    first group";
        for (replacement, cause) in [
            ("$2", same),
            ("$n", same),
            (r"\1", same),
            ("${m}", "the pattern has no group (?<m>...)"),
            ("${n", "a `}` is missing"),
        ] {
            let error = MappingRules::parse(&format!("RULE:^CN=(?<n>.*)$/{replacement}/")).unwrap_err();
            let want = InvalidRule::Replacement { replacement: replacement.into(), cause: cause.into() };
            assert_eq!(error, want);
        }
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
            for pattern in ["(.*?)", "(.*)", "(a)|(.*)", "[^=]*=(.*)"] {
                let rules = MappingRules::parse(&format!("RULE:{pattern}/$1{replacement}/L")).unwrap();
                let _ = rules.name(&subject);
            }
        }
    }
}
