//! Recognises text that a template engine has yet to process.

/// The brackets of envsubst and Flux, kustomize, Helm, Jinja, Terraform, Azure Pipelines, ERB, Concourse, Argo CD's
/// plug-in for Vault, and SOPS.
const BRACKETS: [(&str, &str); 11] = [
    ("${", "}"),
    ("$(", ")"),
    ("{{", "}}"),
    ("{%", "%}"),
    ("%{", "}"),
    ("#{", "}"),
    ("<%", "%>"),
    ("((", "))"),
    ("<path:", ">"),
    ("<secret:", ">"),
    ("ENC[", "]"),
];
/// The marks around a word that sed, Maven, a script or the reader is to replace. They also occur within real names.
const MARKS: [(&str, &str); 4] = [("<", ">"), ("@", "@"), ("__", "__"), ("%", "%")];
/// The consumer group that applications bring along from Azure Event Hubs.
const AZURE_GROUP: &str = "$Default";

/// Whether a name or a setting has a placeholder, also one without brackets such as `$TEAM`.
pub(super) fn has_placeholder(text: &str) -> bool {
    let is_variable = |rest: &str| rest.starts_with(|it: char| it.is_ascii_alphabetic() || it == '_');
    // Underscores are legal in the name of a topic, so only capitals between them count.
    let has_word = |(open, close): &(&str, &str)| {
        text.match_indices(open).any(|(at, _)| {
            let Some((word, after)) = text[at + open.len()..].split_once(close) else { return false };
            let is_apart =
                !text[..at].ends_with(char::is_alphanumeric) && !after.starts_with(char::is_alphanumeric);
            is_word(word) && is_apart && !(*open == "__" && word.contains(char::is_lowercase))
        })
    };
    BRACKETS.iter().any(|it| text.contains(it.0))
        || MARKS.iter().any(has_word)
        || (text != AZURE_GROUP && text.split('$').skip(1).any(is_variable))
}

/// As [`has_placeholder`], for a password, which may have any character by chance.
pub(super) fn password_has_placeholder(text: &str) -> bool {
    let is_name = |it: &str| it.len() > 1 && it.chars().all(|it| it.is_alphanumeric() || " _.".contains(it));
    let text = text.trim();
    let has = |(open, close): &(&str, &str)| {
        let is_whole = text.starts_with(open) && text.ends_with(close);
        is_whole || text.split(open).skip(1).any(|it| it.split_once(close).is_some_and(|it| is_name(it.0)))
    };
    let is_marked = |(open, close): &(&str, &str)| {
        text.strip_prefix(open).and_then(|it| it.strip_suffix(close)).is_some_and(names_a_password)
    };
    BRACKETS.iter().any(has) || MARKS.iter().chain(&[("$", "")]).any(is_marked) || is_reference(text)
}

fn is_word(text: &str) -> bool {
    text.starts_with(|it: char| it.is_ascii_alphabetic() || it == '_')
        && text.chars().all(|it| it.is_ascii_alphanumeric() || "_-. ".contains(it))
}

/// Tells the variables `PW`, `S3_KEY` and `my-password` from the rest of a password such as `$ECRET123`.
fn names_a_password(text: &str) -> bool {
    let is_constant = text.chars().all(|it| it.is_ascii_uppercase() || it.is_ascii_digit() || it == '_')
        && (text.contains('_') || text.contains("PASSWORD") || !text.contains(char::is_numeric));
    let says_so = text.ends_with("Password") || text.split(['_', '-', '.', ' ']).any(|it| it == "password");
    is_word(text) && (is_constant || says_so)
}

/// Vals and Bank-Vaults replace such a value with a secret.
fn is_reference(text: &str) -> bool {
    (text.starts_with("ref+") && text.contains("://")) || (text.starts_with("vault:") && text.contains('#'))
}

/// The first line, from 1, with a directive of ytt. YAML takes one for a comment, and its field for an empty one.
pub(super) fn ytt_line(text: &str) -> Option<usize> {
    let has_directive = |line: &str| {
        let Some((before, rest)) = line.split_once("#@") else { return false };
        (before.is_empty() || before.ends_with([' ', '\t']))
            && !before.trim_start().starts_with('#')
            && [" ", "overlay/", "data/", "yaml/"].iter().any(|it| rest.starts_with(it))
    };
    text.lines().position(has_directive).map(|it| it + 1)
}

/// Whether a text has this kind of resource, in the syntax of YAML, JSON, Jsonnet or Terraform.
pub(super) fn has_kind(text: &str, kinds: &[&str]) -> bool {
    text.split("kind").skip(1).any(|rest| {
        let mut words =
            rest.trim_start_matches([' ', ':', '=', '"', '\'', '\\']).split(|it: char| !it.is_alphanumeric());
        words.next().is_some_and(|it| kinds.contains(&it))
    })
}
