//! Parses and prints `.proto` text.
//!
//! `protox-parse` knows the grammar. It forgets how options were spelled, and it refuses some options, comments and
//! strings that registries accept. So it gets a copy of the text in which these are replaced by placeholders of the same
//! length, and its spans lead back to the original.

mod options;
mod printer;
mod tokens;

use std::collections::BTreeMap;
use std::ops::Range;

use prost_reflect::prost_types::source_code_info::Location;

pub(super) use self::printer::print;
use self::tokens::{Tokens, fault_at, is_string};
pub(super) use self::tokens::{integer, is_word, unescaped};
use super::descriptor::{OptionsByPath, to_tree};
use super::tree::{File, Setting};
use super::{MAX_NAME_BYTES, Result, without_panic};

/// The limit is that of `protoc` and of the parser.
pub(super) const TOO_DEEP: &str = "messages are nested more than 31 deep";
/// The innermost message may still have an enum or a oneof.
const MAX_BRACES: usize = 32;
/// Most ranges in one `extensions` statement with options. A descriptor repeats the options for each.
const MAX_RANGES_WITH_OPTIONS: usize = 32;
/// The shortest option, which fits in the place of any other.
const PLACEHOLDER: &str = "a=0";

/// Where the parts of a descriptor stand in its text.
pub(super) struct Spelling<'a> {
    text: &'a str,
    masked: &'a str,
    /// Sorted by path.
    locations: Vec<Location>,
}

/// The copy of a text for the parser. It has one line, so columns are offsets.
struct Masked {
    text: String,
    /// By the offset of their keyword, their bracket or the first of their extension ranges.
    options: BTreeMap<usize, Vec<Setting>>,
}

pub(super) fn parse(text: &str) -> Result<File> {
    let text = &text.trim_start_matches('\u{feff}').replace("\r\n", "\n");
    let masked = Masked::new(text)?;
    let mut file = without_panic(|| {
        protox_parse::parse("", &masked.text).map_err(|error| {
            let why =
                error.to_string().replace("reached maximum recursion limit for nested messages", TOO_DEEP);
            fault_at(text, error.span().map_or(text.len(), |it| it.start), &why)
        })
    })?;
    let locations = file.source_code_info.take().unwrap_or_default().location;
    let options = by_owner(masked.options, &locations);
    Ok(to_tree(&file, options, Some(&Spelling { text, masked: &masked.text, locations })))
}

impl Spelling<'_> {
    pub fn span(&self, path: &[i32]) -> Option<Range<usize>> {
        let at = self.locations.binary_search_by(|it| it.path[..].cmp(path)).ok()?;
        Some(span(&self.locations[at]))
    }

    /// The string in an import or in an item of `reserved`.
    pub fn string(&self, path: &[i32]) -> Option<String> {
        let span = self.span(path)?;
        let mut tokens = Tokens::new(self.text.get(span.start..)?).ok()?;
        while tokens.start < span.len() && !is_string(tokens.current) {
            tokens.advance().ok()?;
        }
        (tokens.start < span.len()).then(|| tokens.string().ok())?
    }

    pub fn follows_comma(&self, path: &[i32]) -> bool {
        self.span(path).is_some_and(|it| self.masked[..it.start].trim_end().ends_with(','))
    }

    pub fn is_range(&self, path: &[i32]) -> bool {
        self.span(path).is_some_and(|it| self.masked[it].contains("to"))
    }
}

impl Masked {
    fn new(text: &str) -> Result<Self> {
        let mut masked = Self { text: String::with_capacity(text.len()), options: BTreeMap::new() };
        let (mut tokens, mut braces) = (Tokens::new(text)?, 0_usize);
        while !tokens.current.is_empty() {
            let (start, keyword) = (tokens.start, tokens.current);
            if keyword == "edition" && braces == 0 {
                return Err(tokens.fault("editions are not supported; use the syntax proto2 or proto3"));
            }
            match masked.statement(&mut tokens)? {
                // The parser refuses an empty oneof, which means nothing.
                "{" if keyword == "oneof" && tokens.skip("}")? => masked.text.truncate(start),
                "{" if braces == MAX_BRACES => return Err(fault_at(text, start, TOO_DEEP)),
                "{" => braces += 1,
                "}" => braces = braces.saturating_sub(1),
                _ => {}
            }
        }
        Ok(masked)
    }

    /// Copies tokens up to the next semicolon or brace, and returns that.
    fn statement<'a>(&mut self, tokens: &mut Tokens<'a>) -> Result<&'a str> {
        let (first, keyword, mut commas) = (tokens.start, tokens.current, 0);
        loop {
            let (start, token) = (tokens.start, tokens.current);
            if token.len() > MAX_NAME_BYTES {
                return Err(tokens.fault(&format!("a name is longer than {MAX_NAME_BYTES} bytes")));
            }
            match keyword {
                "import" if is_string(token) && token.len() > 2 => self.put(start, "'a'"),
                "reserved" if is_string(token) => self.put(start, "1"),
                _ => self.put(start, token),
            }
            match tokens.advance()? {
                "" | ";" | "{" | "}" => return Ok(token),
                "," => commas += 1,
                "option" if start == first => {
                    let option = options::read_one(tokens)?;
                    self.put(start + "option ".len(), PLACEHOLDER);
                    self.options.insert(start, vec![option]);
                }
                "[" if keyword == "extensions" => self.range_options(tokens, first, commas + 1)?,
                "[" => {
                    self.options.insert(start, options::read_list(tokens)?);
                    self.put(start + 1, PLACEHOLDER);
                }
                _ => {}
            }
        }
    }

    /// The parser refuses options after a single number, so those of `extensions` get no placeholder.
    fn range_options(&mut self, tokens: &mut Tokens<'_>, statement: usize, range_count: usize) -> Result {
        if range_count > MAX_RANGES_WITH_OPTIONS {
            return Err(tokens.fault(&format!("more than {MAX_RANGES_WITH_OPTIONS} ranges share options")));
        }
        self.text.pop();
        let ranges = self.text[statement + "extensions".len()..].trim_start();
        self.options.insert(self.text.len() - ranges.len(), options::read_list(tokens)?);
        tokens.expect("]")?;
        if tokens.current == ";" { Ok(()) } else { Err(tokens.fault("expected ';'")) }
    }

    fn put(&mut self, offset: usize, token: &str) {
        self.text.extend(std::iter::repeat_n(' ', offset - self.text.len()));
        self.text.push_str(token);
    }
}

/// The shortest path at the offset of options leads to their owner, or one step further to its field `options`.
fn by_owner(options: BTreeMap<usize, Vec<Setting>>, locations: &[Location]) -> OptionsByPath {
    let mut owners = BTreeMap::new();
    for location @ Location { path, .. } in
        locations.iter().filter(|it| options.contains_key(&span(it).start))
    {
        owners.entry(span(location).start).or_insert(&path[..path.len() - path.len() % 2]);
    }
    let mut found = OptionsByPath::new();
    for (owner, options) in options.into_iter().filter_map(|(at, it)| Some((owners.get(&at)?, it))) {
        found.entry(owner.to_vec()).or_default().extend(options);
    }
    found
}

fn span(location: &Location) -> Range<usize> {
    match location.span[..] {
        [0, start, end] => start as usize..end as usize,
        _ => 0..0,
    }
}
