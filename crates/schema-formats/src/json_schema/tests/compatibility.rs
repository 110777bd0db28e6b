//! Each row has the writer's schema, the reader's, and the findings.

use super::schema;
use crate::testing::{findings, rows};

fn check(table: &str) {
    for [old, new, want] in rows(table) {
        for is_lenient in [false, true] {
            assert_eq!(findings(&*schema(&old), &*schema(&new), is_lenient), want, "{old} to {new}");
        }
    }
}

/// Also checks that the opposite change passes.
fn check_tightened(table: &str) {
    check(table);
    rows(table).iter().for_each(|[old, new, _]| check(&format!("{new} | {old} |")));
}

#[test]
fn type_may_only_grow() {
    check_tightened(
        "NUMBER | INT | TYPE_NARROWED #/
        {} | TEXT | TYPE_CHANGED #/
        TEXT | false | TYPE_CHANGED #/
        {'type':['null','string']} | TEXT | TYPE_CHANGED #/
        TEXT | {'type':'string','enum':['a']} | TYPE_CHANGED #/
        {'enum':[1,2]} | {'enum':[1]} | ENUM_ARRAY_NARROWED #/enum
        {'type':'integer','enum':[1,2]} | {'type':'integer','enum':[1]}
            | COMBINED_TYPE_SUBSCHEMAS_CHANGED #/, ENUM_ARRAY_NARROWED #/enum",
    );
    check(
        "{'const':1} | {'enum':[1,2]} | TYPE_CHANGED #/
        {'const':1} | {'const':2} | ENUM_ARRAY_CHANGED #/const
        {'type':'string','connect.type':'bytes'} | {'type':'number','connect.type':'bytes'} |",
    );
}

#[test]
fn added_or_removed_property_must_be_covered() {
    check(
        "{CLOSED} | {CLOSED,'properties':{'a':INT}} |
        OBJECT | {'properties':{'a':{}}} |
        {'properties':{'a':INT}} | OBJECT |
        {'additionalProperties':INT} | {'properties':{'a':NUMBER}} |
        {'patternProperties':{'^a':INT}} | {'properties':{'ab':NUMBER,'b':TEXT}} |
        {'patternProperties':{'^a':INT}} | {'properties':{'ab':TEXT}}
            | TYPE_CHANGED #/properties/ab, PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL #/properties/ab
        {CLOSED,'properties':{'a':INT}} | {'additionalProperties':NUMBER} |
        {CLOSED,'properties':{'a':INT}} | {'additionalProperties':TEXT}
            | TYPE_CHANGED #/properties/a, PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL #/properties/a
        {DRAFT2020,'unevaluatedProperties':false} | {'properties':{'a':INT}} |",
    );
}

#[test]
fn lenient_policy_allows_the_refusals_that_name_it() {
    let table = "
        OBJECT | {'properties':{'a':INT}} | OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL #/properties/a
        OBJECT | {'properties':{'a':{'type':'null','default':null}},'required':['a']}
            | REQUIRED_PROPERTY_WITH_DEFAULT_ADDED_TO_OPEN_CONTENT_MODEL #/properties/a
        {CLOSED,'properties':{'a':INT}} | {CLOSED} | PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL #/properties/a
        OBJECT | {CLOSED} | ADDITIONAL_PROPERTIES_REMOVED #/additionalProperties
        OBJECT | {'additionalProperties':{}} | ADDITIONAL_PROPERTIES_NARROWED #/additionalProperties
        OBJECT | {DRAFT2020,'unevaluatedProperties':false} | UNEVALUATED_PROPERTIES_REMOVED #/unevaluatedProperties";
    for [old, new, want] in rows(table) {
        let (old, new) = (schema(&old), schema(&new));
        assert_eq!([false, true].map(|it| findings(&*old, &*new, it)), [&want, ""]);
        assert!(new.reads(&*old, false).unwrap()[0].remedy.ends_with("or set compatibilityPolicy=LENIENT"));
        assert_eq!(findings(&*new, &*old, false), "");
    }
}

#[test]
fn newly_required_property_needs_a_default() {
    check("{'properties':{'a':{}}} | {'properties':{'a':{'default':1}},'required':['a']} |");
    check(
        "{CLOSED} | {'properties':{'a':INT},'required':['a']}
            | REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL #/properties/a",
    );
    check_tightened(
        "{'properties':{'a':INT}} | {'properties':{'a':INT},'required':['a']} | REQUIRED_ATTRIBUTE_ADDED #/required/a
        OBJECT | {'properties':{'a':INT},'required':['a']}
            | REQUIRED_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL #/properties/a",
    );
}

#[test]
fn bounds_may_only_loosen() {
    let table = "
        string | maxLength | MAX_LENGTH
        string | minLength | MIN_LENGTH
        number | maximum | MAXIMUM
        number | minimum | MINIMUM
        number | exclusiveMaximum | EXCLUSIVE_MAXIMUM
        number | exclusiveMinimum | EXCLUSIVE_MINIMUM
        array | maxItems | MAX_ITEMS
        array | minItems | MIN_ITEMS
        object | maxProperties | MAX_PROPERTIES
        object | minProperties | MIN_PROPERTIES";
    for [kind, keyword, name] in rows(table) {
        let (tighter, change) = if name.contains("MAX") { (4, "DECREASED") } else { (6, "INCREASED") };
        check_tightened(&format!(
            "{{'type':'{kind}'}} | {{'{keyword}':5}} | {name}_ADDED #/{keyword}
            {{'{keyword}':5}} | {{'{keyword}':{tighter}}} | {name}_{change} #/{keyword}"
        ));
    }
}

#[test]
fn other_restrictions_may_only_loosen() {
    check_tightened(
        "TEXT | {'pattern':'a'} | PATTERN_ADDED #/pattern
        NUMBER | {'multipleOf':2} | MULTIPLE_OF_ADDED #/multipleOf
        {'multipleOf':0.02} | {'multipleOf':0.3} | MULTIPLE_OF_EXPANDED #/multipleOf
        {'uniqueItems':false} | {'uniqueItems':true} | UNIQUE_ITEMS_ADDED #/uniqueItems
        {'additionalProperties':NUMBER} | {'additionalProperties':INT} | TYPE_NARROWED #/additionalProperties
        OBJECT | {'dependencies':{'a':['b']}} | DEPENDENCY_ARRAY_ADDED #/dependencies/a
        OBJECT | {'dependencies':{'a':OBJECT}} | DEPENDENCY_SCHEMA_ADDED #/dependencies/a
        {'dependencies':{'a':['b']}} | {DRAFT2020,'dependentRequired':{'a':['b','c']}}
            | DEPENDENCY_ARRAY_EXTENDED #/dependencies/a",
    );
    check(
        "{'pattern':'a'} | {'pattern':'a?'} | PATTERN_CHANGED #/pattern
        {'multipleOf':2} | {'multipleOf':3} | MULTIPLE_OF_CHANGED #/multipleOf",
    );
}

#[test]
fn tuples_are_like_properties() {
    check_tightened(
        "{'type':'array'} | {'items':INT} | SCHEMA_ADDED #/items
        {'items':NUMBER} | {'items':INT} | TYPE_NARROWED #/items
        {'items':[INT]} | {'items':[INT,INT]} | ITEM_ADDED_TO_OPEN_CONTENT_MODEL #/items/1
        {'items':[INT]} | {'items':[INT],'additionalItems':false} | ADDITIONAL_ITEMS_REMOVED #/additionalItems
        {'type':'array'} | {DRAFT2020,'unevaluatedItems':INT} | UNEVALUATED_ITEMS_NARROWED #/unevaluatedItems
        {'items':[INT,INT],'additionalItems':false} | {DRAFT2020,'prefixItems':[INT],'items':false}
            | ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL #/items/1",
    );
}

#[test]
fn each_branch_needs_a_counterpart_of_its_own() {
    check_tightened(
        "{'oneOf':[TEXT,INT]} | {'oneOf':[INT]} | SUM_TYPE_NARROWED #/
        {'anyOf':[TEXT,INT]} | {'oneOf':[INT,TEXT]} | COMBINED_TYPE_CHANGED #/
        {'allOf':[TEXT]} | {'allOf':[TEXT,{'minLength':1}]} | PRODUCT_TYPE_EXTENDED #/
        {'not':INT} | {'not':NUMBER} | NOT_TYPE_EXTENDED #/not
        TEXT | {'type':'string','if':{}} | TYPE_CHANGED #/",
    );
    check(
        "{'anyOf':[INT,NUMBER]} | {'anyOf':[NUMBER,INT]} |
        {'anyOf':[INT,INT]} | {'anyOf':[INT]} |
        {'anyOf':[INT,NUMBER]} | {'anyOf':[NUMBER,TEXT]} | COMBINED_TYPE_SUBSCHEMAS_CHANGED #/",
    );
}

#[test]
fn overlooked_change_is_a_warning() {
    check("{'title':'a','description':'a','default':1} | {'title':'b','description':'b','default':2} |");
    check_tightened(
        "OBJECT | {'required':['a']} | (UNDECLARED_PROPERTY_REQUIRED #/required/a)
        TEXT | {'format':'email'} | (FORMAT_CHANGED #/format)
        {'patternProperties':{'a':NUMBER}} | {'patternProperties':{'a':INT}}
            | (PATTERN_PROPERTY_CHANGED #/patternProperties/a)
        {'if':{},'then':NUMBER} | {'if':{},'then':INT} | (CONDITION_CHANGED #/then)
        {'minimum':1} | {DRAFT4,'minimum':1,'exclusiveMinimum':true} | (EXCLUSIVE_MINIMUM_ADDED #/exclusiveMinimum)",
    );
}

#[test]
fn pair_that_passed_within_a_failing_cycle_is_tried_again() {
    // `contains` tries `a` without findings, and on the way `b`, which leads back to `a`.
    let version = |leaf| {
        schema(&format!(
            "{{'a':{{'items':[{{'$ref':'#/b'}},{leaf}]}},'b':{{'items':{{'$ref':'#/a'}}}},
            'items':[{{'contains':{{'$ref':'#/a'}}}},{{'contains':{{'$ref':'#/b'}}}}]}}"
        ))
    };
    let want = "(CONTAINS_CHANGED #/items/0/contains), (CONTAINS_CHANGED #/items/1/contains)";
    assert_eq!(findings(&*version("INT"), &*version("TEXT"), false), want);
}
