//! Each row has the writer's schema, the reader's, and the findings.

use super::schema;
use crate::Format;
use crate::testing::{self, findings, rows};

fn check(table: &str) {
    for [old, new, want] in rows(table) {
        assert_eq!(findings(&*schema(&old), &*schema(&new), false), want, "{old} to {new}");
    }
}

#[test]
fn field_needs_a_source_or_a_default() {
    check(
        "R({'name':'a','type':'int'}) | R() |
        R({'name':'a','type':'int'},{'name':'b','type':'null'})
            | R({'name':'b','type':'null'},{'name':'a','type':'int'}) |
        R() | R({'name':'a','type':'int','default':1}) |
        R() | R({'name':'a','type':['null','int']}) | READER_FIELD_MISSING_DEFAULT_VALUE /fields/0
        R() | R({'name':'a','type':{'type':'enum','name':'E','symbols':['A'],'default':'A'}})
            | TYPE_MISMATCH /fields/0/type
        R({'name':'a','type':'int'}) | R({'name':'b','type':'int','aliases':['a']}) |
        R({'name':'a','type':'int','aliases':['b']}) | R({'name':'b','type':'int'})
            | READER_FIELD_MISSING_DEFAULT_VALUE /fields/0
        R({'name':'a','type':'int'},{'name':'b','type':'int'}) | R({'name':'b','type':'int','aliases':['a']})
            | READER_FIELD_AMBIGUOUS /fields/0",
    );
}

#[test]
fn primitives_are_only_promoted() {
    let all = ["int", "long", "float", "double", "string", "bytes", "boolean", "null"];
    for (from, old) in all.iter().enumerate() {
        for (to, new) in all.iter().enumerate() {
            let passes = from == to || (from < to && to < 4) || matches!((from, to), (4, 5) | (5, 4));
            let want = |path| if passes { String::new() } else { format!("TYPE_MISMATCH /{path}") };
            check(&format!("'{old}' | '{new}' | {}", want("")));
            for (kind, key) in [("array", "items"), ("map", "values")] {
                check(&format!(
                    "{{'type':'{kind}','{key}':'{old}'}} | {{'type':'{kind}','{key}':'{new}'}} | {}",
                    want(key)
                ));
            }
        }
    }
}

#[test]
fn named_types_need_the_name_the_size_and_the_symbols() {
    check(
        "R() | {'type':'record','name':'other.R','fields':[]} |
        R() | {'type':'record','name':'S','fields':[]} | NAME_MISMATCH /name
        R() | {'type':'record','name':'S','fields':[],'aliases':['R']} |
        R() | {'type':'record','name':'other.S','fields':[],'aliases':['R','.R']} | NAME_MISMATCH /name
        {'type':'fixed','name':'F','size':1} | {'type':'fixed','name':'F','size':2} | FIXED_SIZE_MISMATCH /size
        E('A') | E('B','A') |
        E('A','B') | {'type':'enum','name':'E','symbols':['A'],'default':'A'} |
        R({'name':'a','type':E('A','B')}) | R({'name':'a','type':E('A'),'default':'A'})
            | MISSING_ENUM_SYMBOLS /fields/0/type/symbols",
    );
}

#[test]
fn each_branch_of_the_writer_must_be_readable() {
    check(
        "'int' | ['null','long'] |
        ['int','long'] | 'double' |
        ['int','null'] | 'int' | TYPE_MISMATCH /1
        'int' | [] | MISSING_UNION_BRANCH /
        ['null','string'] | ['int','null'] | MISSING_UNION_BRANCH /1
        ['null',E('A')] | ['null',E('B')] | MISSING_UNION_BRANCH /1, MISSING_ENUM_SYMBOLS /1/symbols
        R({'name':'a','type':['int','R']}) | R({'name':'a','type':['R','long']}) |",
    );
}

#[test]
fn logical_change_is_a_warning() {
    check(
        "{'type':'bytes','logicalType':'decimal','scale':2} | {'type':'bytes','logicalType':'decimal','scale':3}
            | (LOGICAL_TYPE_CHANGED /)
        ['null',{'type':'int','logicalType':'time-millis'}] | ['null',{'type':'long','logicalType':'time-micros'}]
            | (LOGICAL_TYPE_CHANGED /1)",
    );
}

#[test]
fn references_are_compared_and_a_finding_tells_what_would_pass() {
    let with =
        |reference| testing::parse(Format::Avro, "'R'", &[("r", &super::expanded(reference))]).unwrap();
    let found = with("R({'name':'b','type':'int'})").reads(&*with("R()"), false).unwrap();
    let texts: Vec<_> = found.iter().map(|it| (&*it.description, &*it.remedy)).collect();
    assert_eq!(
        texts,
        [("the reader's field `b` has no default, and the writer lacks it", "give `b` a default")]
    );
}

#[test]
fn formats_are_not_compared_with_each_other() {
    let (avro, json) = (schema("'int'"), testing::parse(Format::Json, "{}", &[]).unwrap());
    assert_eq!(findings(&*json, &*avro, false), "the writer's schema is not Avro");
    assert_eq!(findings(&*avro, &*json, false), "the writer's schema is not a JSON schema");
}
