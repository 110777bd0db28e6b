//! Reads options without their definitions, which a schema need not import.

use super::tokens::{Tokens, is_string};
use crate::protobuf::Result;
use crate::protobuf::tree::{Setting, Value};

/// Deepest nesting of aggregates in an option. Each part of its path counts as one.
const MAX_OPTION_DEPTH: usize = 32;

/// Options with commas between them.
pub(super) fn read_list(tokens: &mut Tokens<'_>) -> Result<Vec<Setting>> {
    let mut options = vec![read_one(tokens)?];
    while tokens.skip(",")? {
        options.push(read_one(tokens)?);
    }
    Ok(options)
}

pub(super) fn read_one(tokens: &mut Tokens<'_>) -> Result<Setting> {
    let is_custom = tokens.skip("(")?;
    let name = tokens.word("the name of an option")?.to_owned();
    let mut path = Vec::new();
    if is_custom {
        tokens.expect(")")?;
        while tokens.current.starts_with('.') {
            path.extend(tokens.advance()?.split('.').filter(|it| !it.is_empty()).map(str::to_owned));
            if tokens.skip("(")? {
                path.push(format!("({})", tokens.word("the name of an extension")?));
                tokens.expect(")")?;
            }
        }
    }
    tokens.expect("=")?;
    Ok(Setting { name, is_custom, value: value(tokens, path.len())?, path })
}

fn value(tokens: &mut Tokens<'_>, depth: usize) -> Result<Value> {
    if depth > MAX_OPTION_DEPTH {
        return Err(tokens.fault(&format!("an option is nested more than {MAX_OPTION_DEPTH} deep")));
    }
    match tokens.current {
        "{" => aggregate(tokens, "}", depth),
        "<" => aggregate(tokens, ">", depth),
        "[" => list(tokens, depth),
        token if is_string(token) => tokens.string().map(Value::Text),
        _ => Ok(Value::Word(tokens.word("a value")?.to_owned())),
    }
}

fn list(tokens: &mut Tokens<'_>, depth: usize) -> Result<Value> {
    let mut elements = Vec::new();
    tokens.advance()?;
    while !tokens.skip("]")? {
        // Only a list in a list counts: repeated keys are printed as a list, and that text must be within the limit too.
        elements.push(value(tokens, depth + usize::from(tokens.current == "["))?);
        if tokens.current != "]" {
            tokens.expect(",")?;
        }
    }
    Ok(Value::List(elements))
}

fn aggregate(tokens: &mut Tokens<'_>, end: &str, depth: usize) -> Result<Value> {
    let mut entries = Vec::new();
    tokens.advance()?;
    while !tokens.skip(end)? {
        let key = key(tokens)?;
        if !matches!(tokens.current, "{" | "<" | "[") {
            tokens.expect(":")?;
        }
        entries.push((key, value(tokens, depth + 1)?));
        if matches!(tokens.current, "," | ";") {
            tokens.advance()?;
        }
    }
    Ok(Value::aggregate(entries))
}

/// The name of a field, or in brackets that of an extension or the type of an `Any`.
fn key(tokens: &mut Tokens<'_>) -> Result<String> {
    if !tokens.skip("[")? {
        return tokens.word("the name of a field").map(str::to_owned);
    }
    let mut parts = vec![tokens.word("the name of an extension")?];
    while tokens.skip("/")? {
        parts.push(tokens.word("the name of a type")?);
    }
    tokens.expect("]")?;
    Ok(format!("[{}]", parts.join("/")))
}
