//! The part of JSONPath with which operators name and check claims. All other syntax is refused, never guessed.

use serde_json::{Map, Value};

/// The place of a claim in a token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClaimPath {
    /// A claim of exactly this name comes first. Names of claims may have dots.
    whole: Option<String>,
    names: Vec<String>,
}

impl ClaimPath {
    /// The claim with this name, whatever characters it has.
    pub fn named(name: &str) -> Self {
        Self { whole: None, names: vec![name.to_owned()] }
    }

    /// Reads a name, or a path such as `$.realm_access.roles` or `['kubernetes.io'].namespace`.
    pub fn parse(text: &str) -> Option<Self> {
        let text = text.trim();
        if !text.contains(['$', '@', '[', ']', '*', '(']) && !text.split('.').any(str::is_empty) {
            return Some(Self {
                whole: text.contains('.').then(|| text.to_owned()),
                names: text.split('.').map(str::to_owned).collect(),
            });
        }
        let mut text = Text(text.strip_suffix("[*]").unwrap_or(text));
        let _ = text.take("$") || text.take("@");
        text.path().filter(|_| text.0.is_empty())
    }

    /// The name of the outermost claim.
    pub(super) fn first(&self) -> &str {
        &self.names[0]
    }

    /// The value; `None` if it is missing or null.
    pub(super) fn find<'a>(&self, claims: &'a Map<String, Value>) -> Option<&'a Value> {
        let nested =
            || self.names[1..].iter().try_fold(claims.get(self.first())?, |value, name| value.get(name));
        self.whole.as_ref().and_then(|it| claims.get(it)).or_else(nested).filter(|it| !it.is_null())
    }

    /// For messages.
    pub(super) fn name(&self) -> String {
        self.names.join(".")
    }
}

/// A condition that the claims of a token must meet: tests, joined by `&&` and `||`.
///
/// There is no negation, so a test that is stricter here than in JSONPath can only refuse more tokens.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClaimCheck(Vec<Vec<(ClaimPath, Test)>>);

#[derive(Debug, Clone, PartialEq, Eq)]
enum Test {
    IsSet,
    IsOneOf(Vec<String>),
    HasOneOf(Vec<String>),
}

impl ClaimCheck {
    /// The forms that [`ClaimCheck::parse`] knows, for messages.
    pub const FORMS: &str =
        "@.a, @.a == 'x', @.a in ['x', 'y'], 'x' in @.a and @.a anyof ['x', 'y'], joined by && and ||";

    /// Reads a filter as Strimzi's `oauth.custom.claim.check` has it. `None` unless it has one of the known forms.
    pub fn parse(text: &str) -> Option<Self> {
        let (mut text, mut alternatives) = (Text(text), vec![Vec::new()]);
        loop {
            alternatives.last_mut()?.push(text.test()?);
            if text.word("||") {
                alternatives.push(Vec::new());
            } else if !text.word("&&") {
                return text.0.is_empty().then_some(Self(alternatives));
            }
        }
    }

    pub(super) fn accepts(&self, claims: &Map<String, Value>) -> bool {
        let holds =
            |(path, test): &(ClaimPath, Test)| path.find(claims).is_some_and(|value| test.holds(value));
        self.0.iter().any(|tests| tests.iter().all(holds))
    }
}

impl Test {
    fn holds(&self, value: &Value) -> bool {
        let is_one_of = |texts: &[String], value: &Value| texts.iter().any(|text| value == text);
        match (self, value) {
            (Self::IsSet, Value::Array(values)) => !values.is_empty(),
            (Self::IsSet, Value::Object(values)) => !values.is_empty(),
            (Self::IsSet, _) => value != "" && value != false,
            (Self::IsOneOf(texts), _) => is_one_of(texts, value),
            (Self::HasOneOf(texts), _) => {
                value.as_array().is_some_and(|all| all.iter().any(|it| is_one_of(texts, it)))
            }
        }
    }
}

/// What is left to read.
struct Text<'a>(&'a str);

impl Text<'_> {
    fn test(&mut self) -> Option<(ClaimPath, Test)> {
        if !self.word("@") {
            let text = self.quoted()?;
            return (self.word("in") && self.word("@"))
                .then(|| Some((self.path()?, Test::HasOneOf(vec![text]))))?;
        }
        let path = self.path()?;
        let test = match () {
            () if self.word("==") => Test::IsOneOf(vec![self.quoted()?]),
            () if self.word("in") => Test::IsOneOf(self.list()?),
            () if self.word("anyof") => Test::HasOneOf(self.list()?),
            () => Test::IsSet,
        };
        Some((path, test))
    }

    fn path(&mut self) -> Option<ClaimPath> {
        let mut names = Vec::new();
        loop {
            if self.take(".[") || self.take("[") {
                names.push(self.quoted().filter(|_| self.word("]"))?);
            } else if self.take(".") {
                let is_plain = |it: char| it.is_alphanumeric() || "_-:".contains(it);
                let (name, rest) = self.0.split_at(self.0.find(|it| !is_plain(it)).unwrap_or(self.0.len()));
                names.push(Some(name.to_owned()).filter(|it| !it.is_empty())?);
                self.0 = rest;
            } else {
                return (!names.is_empty()).then_some(ClaimPath { whole: None, names });
            }
        }
    }

    fn list(&mut self) -> Option<Vec<String>> {
        let mut texts = Vec::new();
        while self.word(if texts.is_empty() { "[" } else { "," }) {
            texts.push(self.quoted()?);
        }
        (!texts.is_empty() && self.word("]")).then_some(texts)
    }

    /// A text in quotes, without escapes.
    fn quoted(&mut self) -> Option<String> {
        let quote = ["'", "\""].into_iter().find(|it| self.word(it))?;
        let (text, rest) = self.0.split_once(quote).filter(|it| !it.0.contains('\\'))?;
        self.0 = rest;
        Some(text.to_owned())
    }

    /// Takes `word` if it comes next, after any blanks.
    fn word(&mut self, word: &str) -> bool {
        self.0 = self.0.trim_start();
        self.take(word)
    }

    fn take(&mut self, start: &str) -> bool {
        self.0.strip_prefix(start).inspect(|rest| self.0 = rest).is_some()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    fn claims() -> Map<String, Value> {
        let claims = json!({
            "kubernetes.io": { "namespace": "shop" }, "realm_access": { "roles": ["a", "b"] },
            "https://id.example/groups": "c", "cognito:groups": "d", "empty": "", "no": false,
        });
        claims.as_object().unwrap().clone()
    }

    #[test]
    fn paths_find_their_claim_or_are_refused() {
        for (texts, want) in [
            (
                &["$.realm_access.roles", "realm_access.roles", "$['realm_access'].roles[*]"][..],
                Some(json!(["a", "b"])),
            ),
            (&["$['kubernetes.io'].namespace", "[\"kubernetes.io\"].['namespace']"], Some(json!("shop"))),
            (&["https://id.example/groups"], Some(json!("c"))),
            (&["cognito:groups", "$.cognito:groups"], Some(json!("d"))),
            (&["$.kubernetes.io.namespace", "other"], Some(Value::Null)),
            (
                &[
                    "",
                    "$",
                    "$..roles",
                    "a..b",
                    "$.a.*",
                    "$.a[0]",
                    "$.a[*].b",
                    "$.a[?(@.b)]",
                    "$['a'",
                    "$.a b",
                ],
                None,
            ),
        ] {
            for text in texts {
                let found = ClaimPath::parse(text).map(|it| it.find(&claims()).cloned().unwrap_or_default());
                assert_eq!(found, want, "{text}");
            }
        }
    }

    #[test]
    fn checks_hold_fail_or_are_refused() {
        for (text, want) in [
            ("@.['kubernetes.io'] && @.['kubernetes.io'].['namespace'] in ['x', 'shop']", Some(true)),
            ("@.['kubernetes.io'] && @.['kubernetes.io'].['namespace'] in ['x']", Some(false)),
            ("'b' in @.realm_access.roles", Some(true)),
            ("'c' in @.realm_access.roles", Some(false)),
            ("@.realm_access.roles anyof ['c', 'a']", Some(true)),
            ("@.realm_access.roles == 'a'", Some(false)),
            ("@.cognito:groups == 'd' || @.other && @.empty", Some(true)),
            ("@.other || @.empty || @.no", Some(false)),
            ("!@.other", None),
            ("@.a != 'x'", None),
            ("@.a =~ /x/", None),
            ("@.a == 7", None),
            ("(@.a || @.b) && @.c", None),
            ("@.a &&", None),
            ("", None),
        ] {
            assert_eq!(ClaimCheck::parse(text).map(|it| it.accepts(&claims())), want, "{text}");
        }
    }

    proptest! {
        #[test]
        fn no_text_panics_or_accepts_a_token_without_claims(text in r#"(@|\$|\.|\[|\]|'a'|'|é| |in|==|&&|\|\||,|!){0,12}"#) {
            prop_assert!(ClaimPath::parse(&text).is_none_or(|it| it.find(&Map::new()).is_none()));
            prop_assert!(ClaimCheck::parse(&text).is_none_or(|it| !it.accepts(&Map::new())));
        }
    }
}
