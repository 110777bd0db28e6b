//! References whose target depends on the path to them, or on the draft.

use super::{parse, refusal, schema};
use crate::testing::{joined, quoted};
use crate::{Format, SchemaSource};

#[test]
fn dynamic_reference_has_a_target_for_each_path() {
    let dynamic = [
        ("list", "{'items':{'$dynamicRef':'#item'},'$defs':{'any':{'$dynamicAnchor':'item'}}}"),
        ("short", "{'$ref':'list','$defs':{'it':{'$dynamicAnchor':'item','maxLength':1}}}"),
    ];
    let recursive = [
        ("list", "{'$recursiveAnchor':true,'items':{'$recursiveRef':'#'}}"),
        ("short", "{'$recursiveAnchor':true,'$ref':'list','maxLength':1}"),
    ];
    for references in [dynamic, recursive] {
        let both =
            parse("{DRAFT2020,'prefixItems':[{'$ref':'list'},{'$ref':'short'}]}", &references).unwrap();
        assert_eq!(refusal(&*both, "[['ab'],['a']]"), "");
        assert_eq!(refusal(&*both, "[['ab'],['ab']]"), "$[1][0]: expected at most 1 characters");
    }
}

#[test]
fn dynamic_reference_by_pointer_is_not_overridden() {
    let list = [("list", "{'items':{'$dynamicRef':'#/$defs/a'},'$defs':{'a':{'$dynamicAnchor':'a'}}}")];
    let outer = parse("{DRAFT2020,'$ref':'list','$dynamicAnchor':'a','type':'array'}", &list).unwrap();
    assert_eq!(refusal(&*outer, "[1]"), "");
}

#[test]
fn id_beside_a_reference_changes_its_base_only_from_2019_on() {
    let body = "'a':TEXT,'items':{'$id':'inner','$ref':'#/a','a':INT}";
    assert_eq!(refusal(&*schema(&format!("{{{body}}}")), "[1]"), "$[0]: expected string, found number");
    assert_eq!(refusal(&*schema(&format!("{{DRAFT2020,{body}}}")), "[1]"), "");
}

#[test]
fn meta_schema_can_be_a_reference() {
    let meta = [("http://json-schema.org/draft-07/schema", "{'type':'object'}")];
    let parsed = parse("{'$ref':'http://json-schema.org/draft-07/schema#'}", &meta).unwrap();
    assert_eq!(refusal(&*parsed, "1"), "$: expected object, found number");
}

#[test]
fn stored_schema_opens_although_a_new_one_is_refused() {
    // Each subset of these resources is a dynamic scope.
    let all = joined(24, |it| format!("{{'$ref':'r{it}'}}"));
    let each = joined(24, |it| format!("{{'$id':'r{it}','$dynamicAnchor':'a{it}','items':[{all}]}}"));
    for (keywords, why) in [
        (&*format!("'items':[{each}]"), "the paths through dynamic anchors take more than"),
        ("'items':{'$ref':'http://json-schema.org/draft-07/schema#'}", "meta-schemas are not built in"),
        ("'$schema':'https://example.invalid/dialect','minContains':1", "names a draft"),
        ("'a':1,'items':{'$id':'inner','$ref':'#/a','a':{}}", "expected a schema"),
    ] {
        let text = &quoted(&format!("{{'type':'array',{keywords}}}"));
        let parse = |is_new| Format::Json.parse(SchemaSource { text, references: &[], is_new });
        assert!(parse(true).err().unwrap().0.contains(why), "{why}");
        assert_eq!(refusal(&*parse(false).unwrap(), "1"), "$: expected array, found number");
    }
}
