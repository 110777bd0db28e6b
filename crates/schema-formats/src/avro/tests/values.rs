//! Values: encoded, checked, and as JSON again.

use super::schema;
use crate::Unions;
use crate::testing::{quoted, rows};

#[test]
fn plain_and_wrapped_json_stand_for_the_same_bytes() {
    let table = r"
        'long' | -65 | -65 | 8101
        'bytes' | 'aÿ' | 'aÿ' | 61ff
        'float' | '-Infinity' | '-Infinity' | 000080ff
        ['null','bytes'] | 'a' | {'bytes':'a'} | 020261
        ['string','bytes'] | {'bytes':'a'} | {'bytes':'a'} | 020261
        [R(),{'type':'map','values':'int'}] | {'map':{}} | {'map':{}} | 0200
        ['string','null'] | null | null | 02
        ['float','int','long'] | 4294967296 | {'long':4294967296} | 048080808020
        ['float','double'] | 0.1 | {'double':0.1} | 029a9999999999b93f
        [{'type':'enum','name':'n.E','symbols':['A','B']}] | 'B' | {'n.E':'B'} | 0002
        [R({'name':'R','type':'int'})] | {'R':1} | {'R':{'R':1}} | 0002
        {'type':'map','values':{'type':'array','items':'int'}} | {'a':[]} | {'a':[]} | 0202610000
        {'type':'bytes','logicalType':'decimal','precision':4,'scale':2} | 12.34 | '\u0004Ò' | 04d2
        {'type':'fixed','name':'F','size':2,'logicalType':'decimal','scale':2} | -0.05 | 'ÿû' | fffb";
    for [text, plain, wrapped, want] in rows(table) {
        for (unions, json) in [(Unions::Plain, quoted(&plain)), (Unions::Wrapped, quoted(&wrapped))] {
            let payload = schema(&text).encode(&[], &json).unwrap();
            assert_eq!(
                (hex::encode(&payload), schema(&text).to_json(&[], &payload, unions)),
                (want.clone(), Ok(json))
            );
        }
    }
}

#[test]
fn encoder_fills_defaults_and_names_the_path_of_a_fault() {
    let table = "
        R({'name':'a','type':['float','int'],'default':0},{'name':'b','type':'int'}) | {'b':1} | 000000000002
        R({'name':'a','type':['null','int']}) | {} | $.a: it is missing and has no default
        R() | {'b':1} | $.b: the schema has no such field
        R({'name':'a','type':['null',{'type':'array','items':'R'}]}) | {'a':[{'a':null},{'a':1}]}
            | $.a[1].a: expected one of `null`, `array`
        'int' | 2147483648 | $: expected an integer of 32 bits
        'float' | 1e39 | $: expected a number in the range of a float
        E('A') | 'secret' | $: expected one of `A`
        {'type':'fixed','name':'F','size':2} | 'a' | $: expected 2 bytes, found 1
        {'type':'bytes','logicalType':'decimal','precision':3,'scale':1} | 1.2e1 | 78
        {'type':'bytes','logicalType':'decimal','precision':3,'scale':1} | 0.05
            | $: expected a decimal of at most 3 digits, 1 of them after the point
        {'type':'bytes','logicalType':'decimal'} | 1e999999999
            | $: expected a decimal of at most 1000 digits, 0 of them after the point";
    for [text, json, want] in rows(table) {
        assert_eq!(schema(&text).encode(&[], &quoted(&json)).map_or_else(|it| it.0, hex::encode), want);
    }
}

#[test]
fn string_for_a_decimal_has_digits_or_bytes_by_the_style() {
    let schema = schema("{'type':'bytes','logicalType':'decimal','precision':9,'scale':2}");
    let found =
        [Unions::Plain, Unions::Wrapped].map(|it| hex::encode(schema.encode_as(&[], r#""10""#, it).unwrap()));
    assert_eq!(found, ["03e8", "3130"]);
}

#[test]
fn check_names_the_path_of_a_fault() {
    let schema = schema("R({'name':'a','type':{'type':'array','items':['boolean','int','string']}})");
    for (payload, want) in [
        (&b"\x01\x04\x00\x01\x00"[..], ""),
        (b"\x04\x00\x01\x00\x02\x00", "$.a[1]: a boolean is neither 0 nor 1"),
        (b"\x02\x02\xff\xff\xff\xff\x1f\x00", "$.a[0]: an int has more than 32 bits"),
        (b"\x02\x04\x02\xff\x00", "$.a[0]: a string is not UTF-8"),
        (b"\x02\x01", "$.a[0]: it has a choice that its schema lacks"),
        (b"", "$.a: it ends too early"),
        (b"\x00\x00", "$: it is longer than its schema"),
    ] {
        assert_eq!(schema.check(&[], payload).map_or_else(|it| it.0, |()| String::new()), want);
    }
}
