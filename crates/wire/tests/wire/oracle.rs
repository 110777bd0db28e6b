//! The crate `kafka-protocol` reads and writes every message as we do.
//!
//! It knows Kafka 4.1; versions that are newer are covered by `layout.rs` alone.

use crate::common::{
    notation::{Api, Role},
    random::{Encoder, Random},
};
use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::{ApiKey as OracleKey, RequestKind, ResponseKind};
use milena_wire::{AnyRequest, AnyResponse, ApiKey, Reader, Uuid, Writer};

/// Random messages per API, version and direction.
const ROUNDS: u64 = 25;

/// Field names and values in the order of a `Debug` text, without what differs by design: names
/// of types and wrappers, unknown tagged fields, how ids and record batches are printed.
fn facts(debug: &str) -> Vec<String> {
    let mut words = Vec::new();
    let mut rest = debug;
    while let Some(c) = rest.chars().next() {
        let length = match c {
            '"' => quoted(rest, 1),
            'b' if rest.starts_with("b\"") => quoted(rest, 2),
            _ if is_word(c) => rest.find(|c| !is_word(c)).unwrap_or(rest.len()),
            _ => {
                rest = &rest[c.len_utf8()..];
                continue;
            }
        };
        let (word, after) = rest.split_at(length);
        rest = after;
        if word == "Records" {
            // Ours prints the length only, theirs the bytes; the bytes are compared elsewhere.
            rest = after.trim_start_matches(is_not(')'));
            words.push("bytes".to_owned());
        } else if word.starts_with("b\"") && words.last().is_some_and(|last| last == "records") {
            words.push("bytes".to_owned());
        } else if !after.starts_with(['(']) && !after.starts_with(" {") {
            // Words of a field name are cut differently next to digits: `enable2_pc`.
            let name = || if word.contains('"') { word.to_owned() } else { word.replace('_', "") };
            words.push(canonical_uuid(word).unwrap_or_else(name));
        }
    }
    words.retain(|word| word != "unknowntaggedfields");
    words
}

fn is_not(end: char) -> impl Fn(char) -> bool {
    move |c| c != end
}

/// An id in hexadecimal groups, printed as Kafka does.
fn canonical_uuid(word: &str) -> Option<String> {
    let groups: Vec<usize> = word.split('-').map(str::len).collect();
    (groups == [8, 4, 4, 4, 12]).then_some(())?;
    let bits = u128::from_str_radix(&word.replace('-', ""), 16).ok()?;
    Some(Uuid(bits.to_be_bytes()).to_string().replace('_', ""))
}

fn is_word(c: char) -> bool {
    c.is_alphanumeric() || matches!(c, '_' | '-' | '.')
}

/// Length of a quoted text that starts at the beginning and whose content starts at `from`.
fn quoted(text: &str, from: usize) -> usize {
    let mut escaped = false;
    for (at, c) in text.char_indices().skip(from) {
        match c {
            '"' if !escaped => return at + 1,
            '\\' => escaped = !escaped,
            _ => escaped = false,
        }
    }
    text.len()
}

/// What the oracle makes of a message: itself printed, and its bytes.
type Reading = Result<(String, Bytes), String>;

/// Compares the two readings of random messages of every API and version that the oracle knows.
fn compare(
    role: Role,
    theirs: impl Fn(OracleKey, i16, &mut Bytes) -> Reading,
    ours: impl Fn(ApiKey, i16, Bytes) -> (String, Bytes),
) {
    let mut versions = 0;
    for api in &crate::common::schemas() {
        let own = own_fields(api);
        let api = &without(api, &own);
        let Ok(oracle) = OracleKey::try_from(api.key) else { continue };
        let known = oracle.valid_versions();
        for version in api.versions.0.max(known.min)..=api.versions.1.min(known.max) {
            versions += 1;
            for seed in 0..ROUNDS {
                let mut bytes = Vec::new();
                let mut encoder = Encoder { api, version, random: Random(seed), unknown_tags: false };
                encoder.encode(api.message(role), &mut bytes);
                let what = format!("{} v{version} {bytes:x?}", api.name);

                let mut left = Bytes::from(bytes.clone());
                let theirs = match theirs(oracle, version, &mut left) {
                    // The oracle's table names versions which its messages do not know.
                    Err(error) if error.contains("version not supported") => {
                        versions -= 1;
                        break;
                    }
                    theirs => theirs.expect(&what),
                };
                assert!(left.is_empty(), "{what}: {} bytes left", left.len());
                let ours = ours(ApiKey::from_code(api.key).unwrap(), version, theirs.1);
                let printed = match oracle {
                    // The oracle keeps a field of version 0, which Kafka has withdrawn.
                    OracleKey::ShareFetch => cut_field(&theirs.0, "partition_max_bytes"),
                    // Kafka has renamed the field, which changes no byte.
                    OracleKey::TxnOffsetCommit => {
                        theirs.0.replace("generation_id_or_member_epoch", "generation_id")
                    }
                    _ => theirs.0,
                };
                assert_eq!(known_facts(&ours.0, api, known.max, &own), facts(&printed), "{what}");
                assert_eq!(ours.1, bytes, "{what}");
            }
        }
    }
    assert!(versions > 170, "the oracle was asked about {versions} versions only");
}

/// Tags from here on are Milena's own.
const OWN_TAGS: u32 = 10_000;

/// Names of the fields that Apache Kafka does not have.
fn own_fields(api: &Api) -> Vec<String> {
    let fields = api.structs.iter().flat_map(|it| &it.fields);
    fields
        .filter(|field| field.tag.is_some_and(|tag| tag >= OWN_TAGS))
        .map(|field| field.name.clone())
        .collect()
}

fn without(api: &Api, fields: &[String]) -> Api {
    let mut api = api.clone();
    api.structs.iter_mut().for_each(|it| it.fields.retain(|field| !fields.contains(&field.name)));
    api
}

/// The facts of `debug` without the fields `own`, and without those that came after version `max`.
fn known_facts(debug: &str, api: &Api, max: i16, own: &[String]) -> Vec<String> {
    let fields = api.structs.iter().flat_map(|it| &it.fields);
    let newer = fields.filter(|field| field.versions.0 > max).map(|field| &field.name);
    facts(&own.iter().chain(newer).fold(debug.to_owned(), |text, name| cut_field(&text, name)))
}

/// `debug` without the fields of this name. Their values must have no brackets or commas inside quotes.
fn cut_field(debug: &str, name: &str) -> String {
    let label = format!(" {name}: ");
    let mut pieces = debug.split(&label);
    let mut kept = pieces.next().unwrap().to_owned();
    for piece in pieces {
        let mut depth = 0;
        let end = piece.find(|c| {
            depth += i32::from("([{".contains(c)) - i32::from(")]}".contains(c));
            depth < 0 || (depth == 0 && c == ',')
        });
        kept += &piece[end.unwrap()..];
    }
    kept
}

#[test]
fn requests_are_read_and_written_alike() {
    let theirs = |key, version, bytes: &mut Bytes| {
        let it = RequestKind::decode(key, bytes, version).map_err(|error| format!("{error:#}"))?;
        let mut written = BytesMut::new();
        it.encode(&mut written, version).map_err(|error| format!("{error:#}"))?;
        Ok((format!("{it:?}"), written.freeze()))
    };
    compare(Role::Request, theirs, |key, version, bytes| {
        let it = AnyRequest::decode(key, version, &mut Reader::new(bytes)).unwrap();
        let mut w = Writer::new();
        it.encode(&mut w, version).unwrap();
        (format!("{it:?}"), w.into_bytes())
    });
}

#[test]
fn responses_are_read_and_written_alike() {
    let theirs = |key, version, bytes: &mut Bytes| {
        let it = ResponseKind::decode(key, bytes, version).map_err(|error| format!("{error:#}"))?;
        let mut written = BytesMut::new();
        it.encode(&mut written, version).map_err(|error| format!("{error:#}"))?;
        Ok((format!("{it:?}"), written.freeze()))
    };
    compare(Role::Response, theirs, |key, version, bytes| {
        let it = AnyResponse::decode(key, version, &mut Reader::new(bytes)).unwrap();
        let mut w = Writer::new();
        it.encode(&mut w, version).unwrap();
        (format!("{it:?}"), w.into_bytes())
    });
}
