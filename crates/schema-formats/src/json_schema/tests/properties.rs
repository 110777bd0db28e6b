//! What holds for generated schemas and values.

use proptest::prelude::*;
use proptest::sample::select;

use super::{parse, refusal, schema};
use crate::testing::{damaged, findings, quoted, with_cases};
use crate::{Form, Unions};

const SAMPLE: &str = "{'$id':'urn:a','properties':{'a':{'$ref':'#/d/0'},'b':{'pattern':'^[a-z]*$'}},
    'd':[{'oneOf':[{'multipleOf':0.25},{'items':[{'$ref':'#'}],'maxItems':10}]}],'required':['a']}";

/// Schemas around a schema, each with a valid value around a valid value.
const WRAPPERS: &[(&str, &str)] = &[
    ("{'required':['a'],'properties':{'z':false,'a':_}}", "{'b':null,'a':_}"),
    ("{'patternProperties':{'^a':_},CLOSED}", "{'ab':_}"),
    ("{'type':['array','null'],'items':_}", "[_,_]"),
    ("{'items':[true,_]}", "[0,_]"),
    ("{'anyOf':[TEXT,_]}", "_"),
    ("{'not':{'not':_}}", "_"),
];

fn schema_and_value() -> impl Strategy<Value = (String, String)> {
    let leaf = prop_oneof![
        any::<f32>().prop_map(|it| (format!("{{'type':'number','default':{it:e}}}"), format!("{it:e}"))),
        "[a-zé🙂]{0,4}".prop_map(|it| (format!("{{'type':'string','enum':['{it}']}}"), format!("'{it}'"))),
    ];
    leaf.prop_recursive(4, 8, 1, |inner| {
        (select(WRAPPERS), inner)
            .prop_map(|(outer, it)| (outer.0.replace('_', &it.0), outer.1.replace('_', &it.1)))
    })
}

proptest! {
    #![proptest_config(with_cases(500))]

    #[test]
    fn printing_twice_changes_nothing((text, _) in schema_and_value()) {
        for form in [Form::Plain, Form::Normalized] {
            let printed = schema(&text).print(form);
            prop_assert_eq!(&schema(&printed).print(form), &printed);
            prop_assert_eq!(findings(&*schema(&text), &*schema(&printed), false), "");
        }
    }

    #[test]
    fn values_keep_their_text((text, value) in schema_and_value()) {
        let (schema, value) = (schema(&text), quoted(&value));
        let payload = schema.encode(&[], &value).unwrap();
        prop_assert_eq!(schema.to_json(&[], &payload, Unions::Plain), Ok(value));
    }

    #[test]
    fn damage_does_not_panic(text in damaged(SAMPLE), value in damaged("{'a':[{'a':1.5}],'b':'c'}")) {
        if let Ok(parsed) = parse(&text, &[]) {
            let _ = (parsed.print(Form::Normalized), parsed.reads(&*schema(SAMPLE), false), refusal(&*parsed, &value));
        }
    }
}
