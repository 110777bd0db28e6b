//! Words, quotes, comments and positions of a JAAS text.

use super::{JaasError, JaasFault};

/// A text that is read from its beginning.
#[derive(Clone)]
pub(super) struct Text<'a> {
    all: &'a str,
    rest: &'a str,
    /// Whether it was decoded from a file: invalid bytes are then U+FFFD, and UTF-16 without its mark has zeros.
    is_file: bool,
}

impl<'a> Text<'a> {
    pub fn new(all: &'a str) -> Self {
        Self { all, rest: all, is_file: false }
    }

    pub fn of_file(all: &'a str) -> Self {
        Self { is_file: true, ..Self::new(all) }
    }

    /// An error at the next character.
    pub fn error(&self, fault: JaasFault) -> JaasError {
        let before = &self.all[..self.all.len() - self.rest.len()];
        let line_start = before.rfind('\n').map_or(0, |at| at + 1);
        JaasError {
            line: 1 + before.matches('\n').count(),
            column: 1 + before[line_start..].chars().count(),
            fault,
        }
    }

    /// Skips blanks and comments.
    fn skip_blanks(&mut self) -> Result<(), JaasError> {
        loop {
            self.rest = self.rest.trim_start();
            // A backslash at the end of a line continues it in properties, and stays when the text moves elsewhere.
            let continued = ["\\\n", "\\\r\n"].iter().find_map(|end| self.rest.strip_prefix(end));
            if let Some(rest) = continued {
                self.rest = rest;
            } else if self.rest.starts_with("//") || self.rest.starts_with('#') {
                self.rest = self.rest.find(['\n', '\r']).map_or("", |at| &self.rest[at..]);
            } else if let Some(comment) = self.rest.strip_prefix("/*") {
                let Some(end) = comment.find("*/") else { return Err(self.error(JaasFault::Comment)) };
                self.rest = &comment[end + 2..];
            } else {
                return Ok(());
            }
        }
    }

    pub fn at_end(&mut self) -> Result<bool, JaasError> {
        self.skip_blanks()?;
        Ok(self.rest.is_empty())
    }

    pub fn next_is(&mut self, sign: char) -> Result<bool, JaasError> {
        self.skip_blanks()?;
        Ok(self.rest.starts_with(sign))
    }

    /// Skips this character; false if another comes next.
    pub fn take(&mut self, sign: char) -> Result<bool, JaasError> {
        let found = self.next_is(sign)?;
        if found {
            self.rest = &self.rest[sign.len_utf8()..];
        }
        Ok(found)
    }

    /// The next word, which ends at a blank or at one of these characters, or the content of quotation marks.
    pub fn word(&mut self, ends: &str) -> Result<String, JaasError> {
        self.skip_blanks()?;
        let start = self.clone();
        let word = self.bare_or_quoted(ends)?;
        let written = &start.rest[..start.rest.len() - self.rest.len()];
        if self.is_file && written.contains([char::REPLACEMENT_CHARACTER, '\0']) {
            return Err(start.error(JaasFault::Encoding));
        }
        Ok(word)
    }

    fn bare_or_quoted(&mut self, ends: &str) -> Result<String, JaasError> {
        if let Some(quote) = self.rest.chars().next().filter(|sign| ['"', '\''].contains(sign)) {
            return self.quoted(quote);
        }
        let end = self.rest.find(|sign: char| sign.is_whitespace() || ends.contains(sign));
        let (word, rest) = self.rest.split_at(end.unwrap_or(self.rest.len()));
        if word.is_empty() {
            return Err(self.error(JaasFault::Option));
        }
        self.rest = rest;
        Ok(word.to_owned())
    }

    fn quoted(&mut self, quote: char) -> Result<String, JaasError> {
        let mut signs = self.rest[1..].chars();
        let mut content = String::new();
        loop {
            match signs.next() {
                Some('\\') => content.push(escaped(&mut signs).ok_or_else(|| self.error(JaasFault::Quote))?),
                Some(sign) if sign == quote => break,
                Some('\n') | None => return Err(self.error(JaasFault::Quote)),
                Some(sign) => content.push(sign),
            }
        }
        self.rest = signs.as_str();
        Ok(content)
    }
}

/// The character that Java reads after a backslash.
fn escaped(signs: &mut std::str::Chars<'_>) -> Option<char> {
    Some(match signs.next()? {
        'a' => '\u{7}',
        'b' => '\u{8}',
        'f' => '\u{c}',
        'n' => '\n',
        'r' => '\r',
        't' => '\t',
        'v' => '\u{b}',
        first @ '0'..='7' => {
            // Up to three digits, and no more than 255.
            let most = if first <= '3' { 2 } else { 1 };
            let mut code = first.to_digit(8)?;
            for _ in 0..most {
                let Some(digit) = signs.as_str().chars().next().and_then(|sign| sign.to_digit(8)) else {
                    break;
                };
                signs.next();
                code = code * 8 + digit;
            }
            char::from_u32(code)?
        }
        other => other,
    })
}
