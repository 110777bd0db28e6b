//! Which schemas are valid, how they are printed, and where their references lead.

use super::{parse, refusal, schema};
use crate::testing::{findings, quoted, rows};
use crate::{Form, Format, SchemaSource};

#[test]
fn only_normalizing_sorts_keys_and_nothing_sorts_arrays() {
    let schema = schema("{\r\n 'title': '\\u00fc',\r\n 'enum': [1e2, 1.50, {'b':1, 'a':2}] }\r\n");
    assert_eq!(schema.print(Form::Plain), quoted("{'title':'ü','enum':[1E+2,1.50,{'b':1,'a':2}]}"));
    assert_eq!(schema.print(Form::Normalized), quoted("{'enum':[1E+2,1.50,{'a':2,'b':1}],'title':'ü'}"));
    assert_eq!(schema.record_name(&[]).as_deref(), Some("ü"));
}

#[test]
fn faults_are_refused_with_their_place() {
    let table = "
        true |
        'string' | #: expected a schema: an object, true or false
        {'type':'record'}
            | #: `type` must be null, boolean, integer, number, string, array or object, or an array of these
        {'properties':{'a':{'required':true}}} | #/properties/a: `required` must be an array of strings
        {'anyOf':[{'pattern':'['}]} | #/anyOf/0: `pattern` must be a regular expression
        {'exclusiveMinimum':true} | #: `exclusiveMinimum` must be a number
        {DRAFT4,'exclusiveMinimum':1} | #: `exclusiveMinimum` must be true or false
        {'$schema':'unknown','x':{'type':1},'definitions':{'unused':{'type':1}}} |
        {DRAFT2020,'$defs':{'unused':{'enum':1}}} | #/$defs/unused: `enum` must be an array
        {'$ref':'#/definitions/a'} | #: `#/definitions/a` is neither in the schema nor in one of its references
        {'$ref':'other.json'} | #: `other.json` is neither in the schema nor in one of its references
        {'$ref':'http://json-schema.org/draft-07/schema#'}
            | #: meta-schemas are not built in; register `http://json-schema.org/draft-07/schema`, and add a reference with that name
        {'$schema':'https://example.invalid/dialect','type':'string','format':'uri'} |
        {'$schema':'https://example.invalid/dialect','prefixItems':[INT]}
            | #: `prefixItems` needs a `$schema` that names a draft, such as `https://json-schema.org/draft/2020-12/schema`
        {'items':{DRAFT2020,'$id':'inner','items':INT}} |
        {'items':{DRAFT2020,'$id':'inner','prefixItems':[INT]}}
            | #/items: `prefixItems` means something else in the draft around it; make this part a reference
        {DRAFT2020,'$ref':'#/a','$dynamicRef':'#/a','a':INT}
            | #: `$dynamicRef` stands beside another reference; move it into an `allOf`";
    for [text, want] in rows(table) {
        assert_eq!(parse(&text, &[]).err().unwrap_or_default(), want, "{text}");
    }
}

#[test]
fn stored_schema_may_have_malformed_keywords() {
    let source =
        SchemaSource { text: r#"{"type":"string","required":true}"#, references: &[], is_new: false };
    assert_eq!(refusal(&*Format::Json.parse(source).unwrap(), "1"), "$: expected string, found number");
}

#[test]
fn references_are_found_by_pointer_anchor_name_and_id() {
    let references = [
        ("leaf.json", "{'$id':'urn:leaf','type':'string'}"),
        ("dir/a.json", "{'$defs':{'a':{'$ref':'#/$defs/b'},'b':{'$ref':'leaf.json'}}}"),
    ];
    for text in [
        "{'$ref':'#/definitions/a~1b%20c/0','definitions':{'a/b c':[TEXT]}}",
        "{DRAFT2020,'$ref':'#/$defs/a','definitions':{'a':TEXT}}",
        "{DRAFT2020,'$ref':'#a','$defs':{'b':{'$anchor':'a','type':'string'}}}",
        "{DRAFT4,'$ref':'#a','definitions':{'b':{'id':'#a','type':'string'}}}",
        "{'$ref':'in.json#/a','a':INT,'definitions':{'b':{'$id':'in.json','a':TEXT}}}",
        "{'$id':'https://example.invalid/x/root.json','$ref':'https://example.invalid/x/leaf.json'}",
        "{'$id':'urn:root','$ref':'./leaf.json#'}",
        "{'$ref':'urn:leaf'}",
        "{'$ref':'dir/a.json#/$defs/a'}",
    ] {
        let parsed = parse(text, &references).unwrap();
        assert_eq!(refusal(&*parsed, "1"), "$: expected string, found number", "{text}");
        assert_eq!(
            ["TEXT", "INT"].map(|it| findings(&*parsed, &*schema(it), false)),
            ["", "TYPE_CHANGED #/"]
        );
    }
}

#[test]
fn dynamic_reference_leads_to_the_extending_schema() {
    let tree = [("tree", "{'$dynamicAnchor':'node','items':{'$dynamicRef':'#node'}}")];
    let narrow = parse("{DRAFT2020,'$dynamicAnchor':'node','$ref':'tree','maxItems':2}", &tree).unwrap();
    assert_eq!(refusal(&*narrow, "[[1,2,3]]"), "$[0]: expected at most 2 items");
}
