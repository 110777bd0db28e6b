//! Sets of characters that have a name in Java's patterns. Most are ASCII only, unless the flag `U` is set.

use regex_syntax::hir::{Class, ClassUnicode, ClassUnicodeRange, HirKind};

/// Which letters match without regard to their case.
#[derive(Debug, Clone, Copy)]
pub(super) enum Folding {
    Ascii,
    Unicode,
}

pub(super) const LINE_TERMINATORS: [char; 5] = ['\n', '\r', '\u{85}', '\u{2028}', '\u{2029}'];

/// Name, members in ASCII and members in Unicode, in the syntax of `regex_syntax`.
const POSIX: [(&str, &str, &str); 13] = [
    ("Lower", "[a-z]", r"\p{Lowercase}"),
    ("Upper", "[A-Z]", r"\p{Uppercase}"),
    ("ASCII", "[[:ascii:]]", "[[:ascii:]]"),
    ("Alpha", "[[:alpha:]]", r"\p{Alphabetic}"),
    ("Digit", "[0-9]", r"\d"),
    ("Alnum", "[[:alnum:]]", r"[\p{Alphabetic}\d]"),
    ("Punct", "[[:punct:]]", r"\p{P}"),
    ("Graph", "[[:graph:]]", r"[^\s\p{Cc}\p{Cn}]"),
    ("Print", "[[:print:]]", r"[^\p{Zl}\p{Zp}\p{Cc}\p{Cn}]"),
    ("Blank", r"[ \t]", r"[\p{Zs}\t]"),
    ("Cntrl", "[[:cntrl:]]", r"\p{Cc}"),
    ("XDigit", "[[:xdigit:]]", r"[\d\p{Hex_Digit}]"),
    ("Space", "[[:space:]]", r"\s"),
];

pub(super) fn range(first: char, last: char) -> ClassUnicode {
    ClassUnicode::new([ClassUnicodeRange::new(first, last)])
}

pub(super) fn contains(set: &ClassUnicode, sign: char) -> bool {
    let ranges = set.ranges();
    ranges.get(ranges.partition_point(|it| it.end() < sign)).is_some_and(|it| it.start() <= sign)
}

/// The set, or all characters outside of it.
pub(super) fn negated_if(negated: bool, mut set: ClassUnicode) -> ClassUnicode {
    if negated {
        set.negate();
    }
    set
}

/// The set with the other case of each letter.
pub(super) fn folded(mut set: ClassUnicode, folding: Option<Folding>) -> ClassUnicode {
    let Some(folding) = folding else { return set };
    let affected = match folding {
        Folding::Ascii => range('\0', '\x7f'),
        Folding::Unicode => range('\0', char::MAX),
    };
    let mut letters = set.clone();
    letters.intersect(&affected);
    letters.case_fold_simple();
    letters.intersect(&affected);
    set.union(&letters);
    set
}

/// What a dot matches.
pub(super) fn any(with_line_terminators: bool) -> ClassUnicode {
    let excluded = LINE_TERMINATORS.into_iter().filter(|_| !with_line_terminators);
    negated_if(true, ClassUnicode::new(excluded.map(|it| ClassUnicodeRange::new(it, it))))
}

/// The set of an escape such as `\w` or `\W`.
pub(super) fn of_letter(letter: char, unicode: bool) -> Option<ClassUnicode> {
    let members = match (letter.to_ascii_lowercase(), unicode) {
        ('d', false) => "[0-9]",
        ('d', true) => r"\d",
        ('s', false) => "[[:space:]]",
        ('s', true) => r"\s",
        ('w', false) => "[[:word:]]",
        ('w', true) => r"\w",
        ('h', _) => r"[\p{Zs}\t\x{180e}]",
        ('v', _) => r"[\n-\r\x{85}\x{2028}\x{2029}]",
        _ => return None,
    };
    Some(negated_if(letter.is_ascii_uppercase(), parse(members)?))
}

/// The set of `\p{name}`; nothing for an unknown name, a block of Unicode and most of the names `javaXxx`.
pub(super) fn of_property(name: &str, unicode: bool) -> Option<ClassUnicode> {
    let (name, unicode) = name.strip_prefix("Is").map_or((name, unicode), |name| (name, true));
    if let Some((_, ascii, all)) = POSIX.iter().find(|(known, ..)| *known == name) {
        return parse(if unicode { all } else { ascii });
    }
    match name {
        "javaLowerCase" => parse(r"\p{Lowercase}"),
        "javaUpperCase" => parse(r"\p{Uppercase}"),
        "javaAlphabetic" => parse(r"\p{Alphabetic}"),
        "javaLetter" => parse(r"\p{L}"),
        "javaDigit" => parse(r"\d"),
        "javaLetterOrDigit" | "LD" => parse(r"[\p{L}\d]"),
        _ => parse(&format!(r"\p{{{name}}}")),
    }
}

fn parse(members: &str) -> Option<ClassUnicode> {
    match regex_syntax::parse(members).ok()?.into_kind() {
        HirKind::Class(Class::Unicode(set)) => Some(set),
        // A set with one member.
        HirKind::Literal(bytes) => std::str::from_utf8(&bytes.0).ok()?.chars().next().map(|it| range(it, it)),
        _ => None,
    }
}
