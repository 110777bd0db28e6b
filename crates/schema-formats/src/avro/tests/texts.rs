//! Which schemas are valid, and how they are printed.

use super::{expanded, parse, schema};
use crate::testing::{self, quoted, rows};
use crate::{AvroSchema, Form, Format, SchemaSource};

fn check_printed(form: Form, table: &str) {
    for [text, want] in rows(table) {
        assert_eq!(schema(&text).print(form), quoted(&expanded(&want)));
    }
}

#[test]
fn plain_form_is_that_of_java() {
    let table = "
        { 'type' : 'int', 'doc' : 'dropped' } | 'int'
        {'z':1e10,'a':1.50,'type':'int'} | {'type':'int','z':1.0E10,'a':1.5}
        {'aliases':['a.B'],'z':1,'default':'X','symbols':['X'],'doc':'','name':'a.E','type':'enum'}
            | {'type':'enum','name':'E','namespace':'a','doc':'','symbols':['X'],'default':'X','z':1,'aliases':['B']}
        R({'z':1,'aliases':['b'],'order':'IGNORE','default':1,'doc':'d','type':'double','name':'a'})
            | R({'name':'a','type':'double','doc':'d','default':1,'order':'ignore','aliases':['b'],'z':1})
        R({'name':'a','type':'float','order':'ascending','default':'2'}) | R({'name':'a','type':'float','default':2.0})
        {'type':'error','name':'n.R','fields':[{'name':'a','type':['n.R',{'type':'enum','name':'n.E','symbols':[]}]}]}
            | {'type':'error','name':'R','namespace':'n','fields':[{'name':'a','type':['R',E()]}]}
        R({'name':'a','type':'E'},{'name':'b','type':E('X')}) | R({'name':'a','type':E('X')},{'name':'b','type':'E'})
        R({'name':'a','type':E()},{'name':'b','type':E()}) | R({'name':'a','type':E()},{'name':'b','type':'E'})";
    check_printed(Form::Plain, table);
}

#[test]
fn normalized_form_is_sorted_and_has_typed_defaults() {
    let table = "
        {'type':'int','z':[{'b':1,'a':2}],'a':1} | {'type':'int','a':1,'z':[{'a':2,'b':1}]}
        {'type':'int','connect.name':'d','logicalType':'date'} | {'type':'int','logicalType':'date','connect.name':'d'}
        {'type':'long','logicalType':'date','a':1} | {'type':'long','a':1,'logicalType':'date'}
        {'type':'fixed','name':'F','doc':'','size':1,'aliases':['B','A']}
            | {'type':'fixed','name':'F','size':1,'aliases':['A','B']}
        R({'name':'a','type':'double','doc':'','default':1,'aliases':['c','b']})
            | R({'name':'a','type':'double','doc':'','default':1.0,'aliases':['b','c']})
        R({'name':'a','type':'float','default':0.123456789}) | R({'name':'a','type':'float','default':0.12345679})
        R({'name':'a','type':['null','int'],'default':1}) | R({'name':'a','type':['null','int']})";
    check_printed(Form::Normalized, table);
}

#[test]
fn referenced_types_stay_names_unless_resolved() {
    let (referring, written_out) =
        (expanded("R({'name':'a','type':'E'})"), expanded("R({'name':'a','type':E()})"));
    for text in [&referring, &written_out] {
        let schema = testing::parse(Format::Avro, text, &[("any name", &expanded("E()"))]).unwrap();
        let printed = [Form::Plain, Form::Normalized, Form::Resolved].map(|it| schema.print(it));
        assert_eq!(printed, [&referring, &referring, &written_out].map(|it| quoted(it)));
        assert_eq!(schema.record_name(&[]).as_deref(), Some("R"));
    }
}

#[test]
fn comments_and_line_ends_do_not_count() {
    assert_eq!(
        schema("// a\r\n[ /* b\r\n */ 'int',\r\n'null' ]\r\n").print(Form::Plain),
        r#"["int","null"]"#
    );
}

#[test]
fn faults_are_refused_with_their_place() {
    let table = "
        R({'name':'a-b','type':'int'})
            | record `R`: invalid name `a-b`: use ASCII letters, digits and `_`, and no digit first
        {'type':'fixed','name':'1.F','size':1}
            | invalid name `1.F`: use ASCII letters, digits and `_`, and no digit first
        {'type':'fixed','name':'F','size':-1} | fixed `F`: `size` must be an integer from 0 to 2147483647
        R({'name':'a','type':'int'},{'name':'a','type':'int'}) | record `R`: the field `a` occurs twice
        R({'name':'a'}) | field `a` of `R`: `type` is missing
        E('A','A') | enum `E`: the symbol `A` occurs twice
        {'type':'enum','name':'E','symbols':[],'default':'A'} | enum `E`: the default is not one of the symbols
        ['int',{'type':'int','logicalType':'date'}] | a union has the branch `int` twice
        [['int']] | a union cannot be a branch of a union
        [E('A'),E('B')] | `E` has two different definitions
        'a.B' | unknown type `a.B`: define it, or add a reference to it
        R({'name':'a','type':'int','default':2147483648}) | field `a` of `R`: the default is not of the type `int`
        R({'name':'a','type':['null','int'],'default':1}) |
        R({'name':'a','type':'double','default':'NaN'}) |
        {'type':'string','logicalType':'decimal','scale':'x'} |";
    for [text, want] in rows(table) {
        assert_eq!(parse(&text).err().unwrap_or_default(), want, "{text}");
    }
}

#[test]
fn stored_schema_may_have_bad_names_and_defaults() {
    let text = &quoted(&expanded("R({'name':'a-b','type':'int','default':null})"));
    let stored = Format::Avro.parse(SchemaSource { text, references: &[], is_new: false }).unwrap();
    assert_eq!(stored.print(Form::Plain), *text);
    assert_eq!(
        stored.encode(&[], "{}").unwrap_err().0,
        "$.a-b: it is missing, and its default is not of its type"
    );
}

#[test]
fn values_are_shown_despite_faults_in_other_branches_and_the_order_of_references() {
    let record = "{'type':'record','name':'n.R','fields':[{'name':'a','type':['E','int','int','Unknown']}]}";
    let schema = AvroSchema::parse(r#""n.R""#, &[record, "E('A')"].map(|it| quoted(&expanded(it)))).unwrap();
    assert_eq!(schema.decode(&[0, 0]).as_deref(), Ok(r#"{"a":"A"}"#));
    assert_eq!(schema.decode(&[6]).unwrap_err().0, "the schema is not valid Avro");
}
